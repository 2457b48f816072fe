//! The definition of EgressIP.

use super::*;
use crate::object::Kind;

pub(super) fn definition() -> Definition {
    let spec = object([]).with_fields_of::<crate::EgressIpSpec>().required(&["pool", "namespaceSelector"]);
    let status = object([
        ("egressIPs", texts().about("The addresses in effect.")),
        ("node", text().about("The node that has them.")),
        ("acceptedSpec", foreign_object().about("The last valid spec.")),
        ("conditions", conditions()),
    ]);
    let columns = [
        column("Addresses", ".status.egressIPs"),
        column("Node", ".status.node"),
        column("Ready", READY),
        age("Age"),
    ];

    Definition::new(crate::EgressIp::INFO, spec.closed()).status(status).columns(columns)
}
