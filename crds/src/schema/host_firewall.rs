//! The definition of HostFirewall.

use super::*;
use crate::object::Kind;

pub(super) fn definition() -> Definition {
    let number = || int32().at_least(1).at_most(65_535);
    let names = crate::kinds::host_firewall::PROTOCOLS.map(|(name, _)| name);
    let choices = format!("{}, or the number of an IP protocol in quotes", names.join(", "));
    let protocol = text().keywords(&names).max_length(24).shaped(
        &format!("(?i){}|[1-9][0-9]?|1[0-9][0-9]|2[0-4][0-9]|25[0-5]", names.join("|")),
        &format!("must be one of: {choices}"),
    );
    let port = object([
        ("protocol", protocol.default("TCP").about(&format!("{choices}."))),
        ("port", number().about("The port, or the first of a range. Only TCP, UDP and SCTP have one.")),
        ("endPort", number().about("The last port of the range.")),
    ])
    .rule(
        "has(self.port) == self.protocol.matches('(?i)^[[:space:],]*(tcp|udp|sctp|6|17|132)?[[:space:],]*$')",
        "port is required for TCP, UDP and SCTP, and not allowed for other protocols",
    )
    .rule(
        "!has(self.endPort) || has(self.port) && self.endPort >= self.port",
        "endPort must not be below port",
    );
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
    Definition::new(crate::HostFirewall::INFO, spec.closed())
        .status(object([("conditions", conditions())]))
        .columns(columns)
}
