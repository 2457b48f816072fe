//! How clients reach OVN's databases while a cluster moves to TLS and node certificates.
//!
//! The manifests always ask for both. The pods of Kube-OVN and of earlier releases may have neither, so the databases
//! stay plain for as long as such a pod runs, and a firewall table keeps everyone but nodes and listed clients out.

use std::collections::BTreeSet;
use std::net::IpAddr;

use k8s_openapi::api::core::v1::{Pod, PodSpec};

/// Selects the pods that serve the databases or connect a node to them.
pub const PODS: &str = "app in (ovn-central,ovs,ovs-dpdk)";
/// The label by which an `ovn-central` pod says whether all its ports require TLS.
pub const TLS_LABEL: &str = "ovn.kubernetes.io/database-tls";
/// The label, with its value, of the TLS Secret if `ovn-central` has generated it.
pub const GENERATED_SECRET: (&str, &str) = ("app.kubernetes.io/managed-by", "weir-central");
/// The nftables table, of the family `inet`, that guards plain databases.
pub const GUARD_TABLE: &str = "weir-databases";

/// What a pod uses on its database connections, the weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Access {
    /// No TLS.
    Plain,
    /// One certificate for the databases and all nodes.
    SharedCertificate,
    /// A certificate for each node.
    NodeCertificates,
}

impl Access {
    /// What a pod's variables ask for.
    pub fn of(pod: &PodSpec) -> Self {
        let is_on = |name: &str| {
            let mut variables = pod.containers.iter().flat_map(|container| container.env.iter().flatten());
            variables.any(|variable| variable.name == name && variable.value.as_deref() == Some("true"))
        };

        match (is_on("ENABLE_SSL"), is_on("OVN_NODE_CERTIFICATES")) {
            (false, _) => Self::Plain,
            (true, false) => Self::SharedCertificate,
            (true, true) => Self::NodeCertificates,
        }
    }

    /// The same for one of [`PODS`]. A pod that has ended or is being deleted needs nothing.
    pub fn needed_by(pod: &Pod) -> Option<Self> {
        let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
        let is_gone =
            pod.metadata.deletion_timestamp.is_some() || matches!(phase, Some("Failed" | "Succeeded"));
        let is_ours = |spec: &&PodSpec| {
            spec.containers.iter().any(|container| ["ovn-central", "openvswitch"].contains(&&*container.name))
        };

        pod.spec.as_ref().filter(is_ours).filter(|_| !is_gone).map(Self::of)
    }
}

/// Whether any of [`PODS`] keeps the databases plain.
pub fn are_plain(pods: &[Pod]) -> bool {
    pods.iter().any(|pod| Access::needed_by(pod) == Some(Access::Plain))
}

/// Whether an `ovn-central` pod accepts clients without TLS. `None` while a new one has not decided.
pub fn serves_plain(pod: &Pod) -> Option<bool> {
    if Access::of(pod.spec.as_ref()?) == Access::Plain {
        return Some(true);
    }
    pod.metadata.labels.as_ref()?.get(TLS_LABEL).map(|value| value != "true")
}

/// The script for `nft` that closes the database and Raft ports to all but these addresses.
pub fn guard_script(admitted: &BTreeSet<IpAddr>) -> String {
    let mut rules = String::new();
    for (family, is_ipv6) in [("ip", false), ("ip6", true)] {
        let addresses: Vec<_> =
            admitted.iter().filter(|address| address.is_ipv6() == is_ipv6).map(IpAddr::to_string).collect();
        if !addresses.is_empty() {
            rules += &format!("{family} saddr {{ {} }} accept\n", addresses.join(", "));
        }
    }

    format!(
        "table inet {GUARD_TABLE}\ndelete table inet {GUARD_TABLE}\ntable inet {GUARD_TABLE} {{\n\
         chain clients {{\niif lo accept\nct state established accept\n{rules}meta l4proto tcp reject with tcp reset\n}}\n\
         chain input {{\ntype filter hook input priority filter - 10\ntcp dport 6641-6644 jump clients\n}}\n}}\n"
    )
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn pod(container: &str, variables: &[(&str, &str)], metadata: &Value) -> Pod {
        let env: Vec<_> =
            variables.iter().map(|(name, value)| json!({"name": name, "value": value})).collect();
        let pod = json!({"metadata": metadata, "spec": {"containers": [{"name": container, "env": env}]}});
        serde_json::from_value(pod).unwrap()
    }

    #[test]
    fn only_a_running_pod_of_ours_without_tls_keeps_the_databases_plain() {
        let running = json!({});
        let deleted = json!({"deletionTimestamp": "2026-01-01T00:00:00Z"});

        assert!(are_plain(&[pod("openvswitch", &[("ENABLE_SSL", "false")], &running)]));
        assert!(are_plain(&[pod("ovn-central", &[], &running)]));
        assert!(!are_plain(&[
            pod("openvswitch", &[("ENABLE_SSL", "true")], &running),
            pod("openvswitch", &[], &deleted),
            pod("exporter", &[], &running),
        ]));
    }

    #[test]
    fn a_new_member_is_unknown_until_it_has_its_label() {
        let member = |metadata| serves_plain(&pod("ovn-central", &[("ENABLE_SSL", "true")], &metadata));

        assert_eq!(member(json!({})), None);
        assert_eq!(member(json!({"labels": {TLS_LABEL: "false"}})), Some(true));
        assert_eq!(member(json!({"labels": {TLS_LABEL: "true"}})), Some(false));
        assert_eq!(serves_plain(&pod("ovn-central", &[], &json!({}))), Some(true));
    }
}
