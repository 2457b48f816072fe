//! The policies that would behave differently during or after the switch.

use crds::net::overlap;
use ipnet::IpNet;
use k8s_openapi::api::networking::v1::{NetworkPolicy, NetworkPolicyPeer};
use serde_json::Value;

use super::plugin::Plugin;
use super::record::Record;
use super::report::Report;
use super::snapshot::Snapshot;
use crate::cluster::MetaExt;
use crate::setup::found::cidrs;
use crate::util::json::field;

pub(super) fn check(snapshot: &Snapshot, record: &Record, report: &mut Report) {
    let plugin = record.plugin;
    let names_where = |holds: &dyn Fn(&NetworkPolicy) -> bool| -> Vec<String> {
        snapshot
            .policies
            .iter()
            .filter(|policy| holds(policy))
            .map(|policy| policy.metadata.full_name())
            .collect()
    };

    if !plugin.enforces_policies(snapshot) {
        let consequence = format!("{plugin} ignores these NetworkPolicies, and Weir will enforce them");
        report.differ("dormant-policies", &consequence, names_where(&|_| true));
    } else if plugin == Plugin::Cilium {
        report.differ(
            "policy-peers",
            "Cilium takes Weir's pods for outside hosts; until the pods of these NetworkPolicies have switched, their \
             selectors admit no switched pod, and their ipBlocks can admit any",
            names_where(&|policy| peers(policy).next().is_some()),
        );
    }

    let previous = record.ranges();
    let new = cidrs(field(&record.values, "/networking/podCIDR"));
    // In Cilium, an ipBlock never matches a pod.
    let previous = if plugin == Plugin::Cilium { &[] } else { &previous[..] };
    report.differ(
        "address-blocks",
        "an ipBlock of these NetworkPolicies will match other pods than before",
        names_where(&|policy| blocks(policy).any(|block| separates(block, previous, &new))),
    );

    let is_admin_policy =
        |object: &Value| field(object, "/apiVersion").starts_with("policy.networking.k8s.io/");
    let is_served = |object: &Value| object["kind"] == "IPPool" || is_admin_policy(object);
    let describe = |object: &Value| {
        let name = format!("{}/{}", field(object, "/metadata/namespace"), field(object, "/metadata/name"));
        format!("{} {}", field(object, "/kind"), name.trim_start_matches('/'))
    };
    report.differ(
        "cluster-policies",
        &format!("Weir enforces these cluster-wide policies on switched pods, even if {plugin} ignores them"),
        snapshot.vendor_objects.iter().filter(|object| is_admin_policy(object)).map(describe),
    );
    report.differ(
        "vendor-objects",
        "these objects are not converted, and have no effect on a switched pod",
        snapshot.vendor_objects.iter().filter(|object| !is_served(object)).map(describe),
    );
}

fn peers(policy: &NetworkPolicy) -> impl Iterator<Item = &NetworkPolicyPeer> {
    let sources = policy.spec.iter().flat_map(|spec| &spec.ingress).flatten().flat_map(|rule| &rule.from);
    let destinations = policy.spec.iter().flat_map(|spec| &spec.egress).flatten().flat_map(|rule| &rule.to);
    sources.chain(destinations).flatten()
}

/// The CIDRs and the exceptions of a policy's ipBlocks.
fn blocks(policy: &NetworkPolicy) -> impl Iterator<Item = IpNet> {
    let blocks = peers(policy).flat_map(|peer| &peer.ip_block);
    blocks.flat_map(|block| block.except.iter().flatten().chain([&block.cidr])).flat_map(|text| text.parse())
}

/// Whether a block contains some addresses of pods, but not those of both networks.
fn separates(block: IpNet, previous: &[IpNet], new: &[IpNet]) -> bool {
    let covers = |ranges: &[IpNet]| ranges.iter().any(|range| block.contains(range));
    previous.iter().chain(new).any(|range| overlap(&block, range)) && !(covers(previous) && covers(new))
}
