//! Stored rules that will take effect, or will match other packets.

use std::collections::{BTreeMap, BTreeSet};

use crds::keys;
use serde_json::Value;

use super::snapshot::{Snapshot, annotation, selects};
use super::{Change, names};
use crate::util::object::{items, namespace, text};

pub(super) fn dormant_policies(cluster: &Snapshot) -> Change {
    let kinds = ["AdminNetworkPolicy", "BaselineAdminNetworkPolicy", "ClusterNetworkPolicy"];
    let policies = kinds.into_iter().flat_map(|kind| cluster.all(kind));
    let is_dormant = |policy: &&Value| {
        !cluster.flags.is_on("enable-anp") && annotation(policy, keys::AUDIT) != Some("true")
    };

    Change {
        name: "dormant-policies",
        consequence: "these cluster-wide policies have had no effect, and will be enforced",
        remedy: "delete them, or set their annotation ovn.kubernetes.io/audit to true",
        objects: names(policies.filter(is_dormant)),
    }
}

pub(super) fn refused_policies(cluster: &Snapshot) -> Change {
    let refused = cluster.all("Event").filter_map(|event| {
        let object = &event["involvedObject"];
        let policy = cluster.get(text(object, "/kind"), text(object, "/namespace"), text(object, "/name"))?;
        let is_refused = policy["kind"] == "NetworkPolicy" && policy["metadata"]["uid"] == object["uid"];
        (is_refused && !cluster.is_restricted(namespace(policy))).then_some(policy)
    });

    Change {
        name: "refused-policies",
        consequence: "these policies were over a flow budget; unless one is too large by itself, its rules will allow traffic",
        remedy: "remove the rules that you do not want",
        objects: names(refused),
    }
}

pub(super) fn dscp_matches(cluster: &Snapshot) -> Change {
    let compares_dscp = |object: &&Value| {
        let mut rules = ["acls", "policyRoutes"].into_iter().flat_map(|list| items(&object["spec"][list]));
        rules.any(|rule| text(rule, "/match").contains("ip.dscp"))
    };

    Change {
        name: "dscp-matches",
        consequence: "these objects compare ip.dscp, which OVN 26.03 ignores, and will be reported as invalid",
        remedy: "match addresses and ports instead",
        objects: names(cluster.all("Subnet").chain(cluster.all("Vpc")).filter(compares_dscp)),
    }
}

pub(super) fn equal_addresses(cluster: &Snapshot) -> Change {
    let twins = pods_with_twins(cluster);
    let selects_twin = |peer: &Value| {
        let is_selected = |pod: &&Value| {
            let home = cluster.get("Namespace", "", namespace(pod));
            home.is_some_and(|home| selects(&peer["namespaceSelector"], home))
                && selects(&peer["podSelector"], pod)
        };
        peer["namespaceSelector"].is_object() && twins.iter().any(is_selected)
    };
    let is_affected = |policy: &&Value| {
        !cluster.is_restricted(namespace(policy))
            && peers(policy, "ingress", "from").chain(peers(policy, "egress", "to")).any(selects_twin)
    };

    Change {
        name: "equal-addresses",
        consequence: "these policies select pods whose addresses also occur in another VPC, and will no longer match them there",
        remedy: "select the pods of that VPC too, or add an ipBlock",
        objects: names(cluster.all("NetworkPolicy").filter(is_affected)),
    }
}

/// The pods of unrestricted namespaces that share an address with a pod of another VPC.
fn pods_with_twins(cluster: &Snapshot) -> Vec<&Value> {
    let pods = || cluster.pods().filter(|pod| !cluster.is_restricted(namespace(pod)));
    let mut vpcs = BTreeMap::<_, BTreeSet<_>>::new();
    for pod in pods() {
        for address in addresses(pod) {
            vpcs.entry(address).or_default().extend(cluster.subnet_of(pod).map(|it| cluster.vpc_of(it)));
        }
    }

    pods().filter(|pod| addresses(pod).any(|address| vpcs[address].len() > 1)).collect()
}

pub(super) fn addresses(pod: &Value) -> impl Iterator<Item = &str> {
    items(&pod["status"]["podIPs"]).iter().map(|entry| text(entry, "/ip"))
}

/// The peers of a NetworkPolicy's rules in one direction.
pub(super) fn peers<'a>(
    policy: &'a Value,
    direction: &str,
    field: &'a str,
) -> impl Iterator<Item = &'a Value> + use<'a> {
    items(&policy["spec"][direction]).iter().flat_map(move |rule| items(&rule[field]))
}
