//! The definition of HostFirewall.

use super::*;
use crate::object::Kind;

pub(super) fn definition() -> Definition {
    let number = || int32().at_least(1).at_most(65_535);
    let port = object([
        ("protocol", text().one_of(&["TCP", "UDP", "SCTP"]).default("TCP").about("The protocol.")),
        ("port", number().about("The port, or the first of a range.")),
        ("endPort", number().about("The last port of the range.")),
    ])
    .required(&["port"])
    .rule("!has(self.endPort) || self.endPort >= self.port", "endPort must not be below port");
    let source = text().max_length(50).pattern("^[0-9a-fA-F.:]+(/[0-9]{1,3})?$");
    let rule = object([
        ("from", list(source).max_items(1024).about("Addresses and CIDRs; any source by default.")),
        ("ports", list(port).max_items(64).about("All protocols and ports by default.")),
    ]);
    let groups = list(text().one_of(&["SSH", "Kubernetes", "Weir"])).max_items(3).set();
    let spec = object([
        ("nodeSelector", label_selector().about("The nodes that it protects; all by default.")),
        ("audit", flag().about("Report what it would deny, and deny nothing.")),
        ("nodePorts", flag().about("Also filter NodePorts and hostPorts.")),
        ("close", groups.about("The groups of built-in ports that only the rules open.")),
        ("ingress", list(rule).max_items(128).about("The connections that it allows.")),
    ]);
    let columns = [column("Audit", ".spec.audit"), column("Ready", READY), age("Age")];
    Definition::strict(crate::HostFirewall::INFO, spec)
        .status(object([("conditions", conditions())]))
        .columns(columns)
}
