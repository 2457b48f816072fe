//! Definitions of SwitchLBRule, RouterLBRule and VpcDns.

use super::*;
use crate::object::Kind;

/// Spec fields that both rules share.
fn rule_spec(more: impl IntoIterator<Item = (&'static str, Schema)>) -> Schema {
    let port = || int32().range(1, 65535);
    let fields = [
        ("namespace", text().about("Namespace of the backends.")),
        ("selector", texts().about("key:value pairs that select backends.")),
        ("endpoints", list(address()).about("Backend addresses; they win over the selector.")),
        ("sessionAffinity", text().keywords(&["None", "ClientIP"]).about("None or ClientIP.")),
        (
            "ports",
            list(object([
                ("name", text().about("Name of the port.")),
                ("port", port().about("Port on the VIP.")),
                ("targetPort", port().about("Port on the backends; the same by default.")),
                ("protocol", text().about("TCP, UDP or SCTP.")),
            ]))
            .about("Ports of the VIP."),
        ),
    ];
    object(fields.into_iter().chain(more))
}

fn rule_status() -> Schema {
    object([("ports", text()), ("service", text()), ("conditions", conditions())])
}

pub(super) fn switch_lb_rule() -> Definition {
    Definition::new(
        crate::SwitchLbRule::INFO,
        rule_spec([("vip", address().about("One address per family, comma separated."))]),
    )
    .status(rule_status())
    .columns([
        column("vip", ".spec.vip"),
        column("port(s)", ".status.ports"),
        column("service", ".status.service"),
        age("age"),
    ])
}

pub(super) fn router_lb_rule() -> Definition {
    Definition::new(
        crate::RouterLbRule::INFO,
        rule_spec([
            ("ovnEip", text().about("The OvnEip that is the VIP.")),
            ("vpc", text().about("VPC that it serves.")),
        ]),
    )
    .status(rule_status())
    .columns([
        column("ovnEip", ".spec.ovnEip"),
        column("vpc", ".spec.vpc"),
        column("port(s)", ".status.ports"),
        column("service", ".status.service"),
        age("age"),
    ])
}

pub(super) fn vpc_dns() -> Definition {
    let spec = object([
        ("vpc", text().about("VPC that it serves.")),
        ("subnet", text().about("Subnet of its pods.")),
        ("replicas", int32().range(1, 3).about("The number of DNS servers; 2 by default.")),
        ("corefile", text().default("vpc-dns-corefile").about("ConfigMap with the Corefile.")),
    ]);
    let status = object([("active", flag()), ("conditions", conditions())]);
    Definition::new(crate::VpcDns::INFO, spec).status(status).columns([
        column("Active", ".status.active").typed("boolean"),
        column("Vpc", ".spec.vpc"),
        column("Subnet", ".spec.subnet"),
        column("Corefile", ".spec.corefile"),
    ])
}
