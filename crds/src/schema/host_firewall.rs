//! The definition of HostFirewall.

use super::*;
use crate::object::Kind;

pub(super) fn definition() -> Definition {
    let number = || int32().at_least(1).at_most(65_535);
    let port = object([
        ("protocol", text().only_keywords(&["TCP", "UDP", "SCTP"]).default("TCP").about("TCP, UDP or SCTP.")),
        ("port", number().about("The port, or the first of a range.")),
        ("endPort", number().about("The last port of the range.")),
    ])
    .required(&["port"])
    .rule("!has(self.endPort) || self.endPort >= self.port", "endPort must not be below port");
    // A stricter rule would exceed the API server's cost limit. The controller checks the rest.
    let source = text()
        .max_length(82)
        .rule("!self.matches('[g-zG-Z]')", "must be an address, a CIDR or a range FIRST-LAST");
    let rule = object([
        ("from", list(source).max_items(1024).about("Addresses, CIDRs and ranges; any source by default.")),
        ("ports", list(port.closed()).max_items(64).about("All protocols and ports by default.")),
    ]);
    let groups = list(text().only_keywords(&["SSH", "Kubernetes", "Weir"])).max_items(3).set();
    let spec = object([
        ("nodeSelector", closed_selector().about("The nodes that it protects; all by default.")),
        ("audit", flag().about("Report what it would deny, and deny nothing.")),
        ("nodePorts", flag().about("Also filter NodePorts and hostPorts.")),
        (
            "close",
            groups.about("The groups of built-in ports that only the rules open: SSH, Kubernetes or Weir."),
        ),
        ("ingress", list(rule.closed()).max_items(128).about("The connections that it allows.")),
    ]);
    let columns = [column("Audit", ".spec.audit"), column("Ready", READY), age("Age")];
    Definition::strict(crate::HostFirewall::INFO, spec.closed())
        .status(object([("conditions", conditions())]))
        .columns(columns)
}
