//! Definitions of TenantNetwork and TenantNetworkClass.

use super::*;
use crate::object::Kind;
use crate::spec::{Bandwidth, Routed, ServiceLink};
use crate::{TenantNetwork, TenantNetworkClass, TenantQuota};

const LABEL: &str = "[a-z0-9]([-a-z0-9]*[a-z0-9])?";
/// The shape of a CIDR. CEL's `isCIDR` needs Kubernetes 1.31, so the controller checks the rest.
const CIDR: &str = "[0-9a-fA-F.:]+/[0-9]{1,3}";

fn label() -> Schema {
    text().max_length(63).shaped(LABEL, "must consist of lower-case letters, digits and inner dashes")
}

fn reference() -> Schema {
    text().max_length(127).shaped(&format!("{LABEL}/{LABEL}"), "must be NAMESPACE/NAME in lower case")
}

pub(super) fn network() -> Definition {
    let cidr = text().max_length(80).shaped(
        &format!(r"{CIDR}(\s*,\s*{CIDR})?"),
        "must be one CIDR per family, such as 10.1.0.0/24,fd00:1::/64",
    );
    let role = text().only_keywords(&["Primary", "Secondary"]).default("Primary");
    let export = text().max_length(63).shaped(
        &format!("{LABEL}|[*]"),
        "must consist of lower-case letters, digits and inner dashes, or be *",
    );
    let spec = object([
        ("cidr", cidr.about("One CIDR per family, comma separated.").immutable()),
        ("join", reference().about("NAMESPACE/NAME of a shared network, instead of cidr.").immutable()),
        ("role", role.about("Primary is the pods' default interface; Secondary needs Multus.").immutable()),
        ("dns", flag().about("Run a DNS server in a primary network; true by default.")),
        ("external", flag().about("Connect to the external network, for LoadBalancer Services.")),
        (
            "natOutgoing",
            flag().about("Connect to the external network, and let pods open connections there."),
        ),
        ("sharedWith", list(label()).max_items(64).set().about("Namespaces that may join it.")),
        ("peers", list(reference()).max_items(16).set().about("NAMESPACE/NAME of networks to route to.")),
        (
            "exportedServices",
            list(export)
                .max_items(64)
                .set()
                .about("The namespace's Services that the clients of its class may reach, or * for all."),
        ),
    ])
    .rule("has(self.cidr) != has(self.join)", "set either cidr or join")
    .rule("has(self.cidr) == has(oldSelf.cidr)", "a network cannot change between cidr and join")
    .rule(
        "has(self.cidr) || !(has(self.dns) || has(self.external) || has(self.natOutgoing) || \
         has(self.sharedWith) || has(self.peers))",
        "with join, only role and exportedServices can be set; the network's owner decides the rest",
    );
    let status = object([
        ("vpc", text()),
        ("subnet", text()),
        ("cidr", text()),
        ("externalIPs", text()),
        ("namespaces", texts()),
        ("peers", texts()),
        ("consents", list(object([("name", text()), ("namespaceUID", text())]))),
        ("conditions", conditions()),
    ]);
    let metadata = object([("name", label())]);
    Definition { metadata: Some(metadata), ..Definition::new(TenantNetwork::INFO, spec) }
        .status(status)
        .columns([
            column("Role", ".spec.role"),
            column("CIDR", ".status.cidr"),
            column("External", ".status.externalIPs"),
            column("Ready", READY),
            column("Subnet", ".status.subnet").wide(),
            age("Age"),
        ])
}

pub(super) fn class() -> Definition {
    let (limit, default) = (|default: u32| int32().at_least(0).default(default), TenantQuota::default());
    let quota = object([
        ("networks", limit(default.networks()).about("Networks, without those that it joins.")),
        ("addresses", limit(default.addresses()).about("Interfaces in those networks.")),
        ("eips", limit(default.eips()).about("Networks with external access, plus LoadBalancer Services.")),
    ]);
    let allowed =
        list(text().max_length(50).shaped(CIDR, "must be a CIDR, such as 10.0.0.0/8")).max_items(64);
    let spec = object([
        (
            "namespaceSelector",
            closed_selector().about("The restricted namespaces that it applies to; all by default."),
        ),
        (
            "routed",
            derived::of::<Routed>().about(
                "Gives each namespace an isolated network with unique addresses, without a TenantNetwork.",
            ),
        ),
        ("allowedCIDRs", allowed.about("The ranges that networks must lie in.")),
        (
            "exclusiveCIDRs",
            flag().about("The default VPC rejects connections to all of those ranges, and not only to the networks in them."),
        ),
        ("externalSubnet", text().about("The Subnet of the external network.")),
        (
            "allowDefaultNetwork",
            flag().about(
                "Pods of a namespace without a primary network use the default subnet instead of waiting.",
            ),
        ),
        (
            "serverSocket",
            text().about("The daemon's socket, if the chart's hostPaths.ovsRun is not the default."),
        ),
        (
            "externalNameDomains",
            list(text().max_length(254)).max_items(64).about(
                "The outside domains, with their subdomains, to which the namespaces' ExternalName Services may lead.",
            ),
        ),
        ("quota", quota.closed().about("Limits for each namespace.")),
        (
            "serviceLink",
            derived::of::<ServiceLink>()
                .about("Connects each primary network to Services and clients of the default VPC."),
        ),
        ("externalBandwidth", derived::of::<Bandwidth>().about("Limits each network's external traffic.")),
    ])
    .rule(
        "has(self.routed) || has(self.allowedCIDRs) && size(self.allowedCIDRs) > 0",
        "allowedCIDRs needs at least one CIDR, unless the class is routed",
    )
    .refuse_new(
        "self.?routed.hasValue() && \
         (self.?externalBandwidth.?ingress.hasValue() || self.?externalBandwidth.?egress.hasValue())",
        "externalBandwidth does not limit the pods of a routed class; remove it, and limit each pod's rate instead",
    )
    .refuse_new(
        "self.?routed.hasValue() && self.?serviceLink.hasValue() && size(self.?allowedCIDRs.orValue([])) == 0",
        "serviceLink has no effect on the pods of a routed class; use the fields of routed instead",
    );
    Definition::new(TenantNetworkClass::INFO, spec.closed())
        .status(object([("conditions", conditions())]))
        .columns([
            column("Allowed", ".spec.allowedCIDRs"),
            column("External", ".spec.externalSubnet"),
            column("Ready", READY),
            age("Age"),
            column("Routed", ".spec.routed.cidrs").wide(),
        ])
}
