//! `weir flows suggest`: one NetworkPolicy for each workload, which admits the connections that were seen.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use anyhow::{Result, ensure};
use crds::flows::{End, Flow, Verdict};
use jiff::SignedDuration;
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::util::output::print;

/// Labels that differ between the pods of a workload, by the ends of their keys.
const UNSTABLE: [&str; 11] = [
    "pod-template-hash",
    "pod-template-generation",
    "controller-revision-hash",
    "controller-uid",
    "job-name",
    "job-completion-index",
    "/pod-name",
    "/pod-index",
    "kubevirt.io/created-by",
    "kubevirt.io/nodeName",
    "kubevirt.io/migrationJobUID",
];

#[derive(Debug, clap::Args)]
pub(super) struct Options {
    /// Use the connections of this long a time, such as 30m or 24h
    #[arg(long, value_name = "DURATION", default_value = "1h")]
    since: SignedDuration,
    /// Leave out the annotation that puts the policies into audit mode
    #[arg(long)]
    enforce: bool,
}

type Labels = BTreeMap<String, String>;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Peer<'a> {
    Pods(&'a Labels),
    Namespace(&'a str),
    Address(&'a str),
}

/// The protocols and ports of each peer.
type Rules<'a> = BTreeMap<Peer<'a>, BTreeSet<(&'a str, u16)>>;

pub(super) fn run(cluster: &Cluster, namespace: &str, options: &Options) -> Result<ExitCode> {
    let batch = super::read(cluster, Some(namespace), super::ago(options.since), true)?;
    let (policies, warnings) = policies(namespace, &batch.items, options.enforce);
    super::warn(&[batch.warnings, warnings.into_iter().collect()].concat());
    ensure!(!policies.is_empty(), "no connection of a labelled pod was recorded in namespace {namespace}");
    policies
        .iter()
        .try_for_each(|policy| anyhow::Ok(print(&format!("---\n{}", serde_yaml_ng::to_string(policy)?))?))?;
    Ok(ExitCode::SUCCESS)
}

/// The labels that all pods of each workload have, unless there are none.
fn selectors(flows: &[Flow]) -> BTreeMap<&str, Labels> {
    let mut all = BTreeMap::<&str, Labels>::new();
    for end in
        flows.iter().flat_map(|flow| [&flow.source, &flow.destination]).filter(|end| !end.labels.is_empty())
    {
        let labels = all.entry(&end.workload).or_insert_with(|| end.labels.clone());
        labels.retain(|key, value| {
            end.labels.get(key) == Some(value) && !UNSTABLE.iter().any(|it| key.ends_with(it))
        });
    }
    all.retain(|_, labels| !labels.is_empty());
    all
}

/// The policies, and what they leave out.
fn policies(namespace: &str, flows: &[Flow], enforce: bool) -> (Vec<Value>, BTreeSet<String>) {
    let (selectors, mut warnings) = (selectors(flows), BTreeSet::new());
    let mut workloads = BTreeMap::<&str, [Rules<'_>; 2]>::new();
    // What one end denies, the other end's record may show as allowed.
    let key =
        |flow: &Flow| (flow.source.address.clone(), flow.destination.address.clone(), super::target(flow));
    let of = |direction: &str, denied| {
        let all =
            flows.iter().filter(|it| it.direction == direction && (it.verdict == Verdict::Denied) == denied);
        BTreeSet::from_iter(all.map(key))
    };
    let refused = &of("ingress", true) - &of("ingress", false);
    for flow in flows.iter().filter(|flow| flow.verdict != Verdict::Denied && !refused.contains(&key(flow))) {
        let egress = flow.direction == "egress";
        let (own, other) =
            if egress { (&flow.source, &flow.destination) } else { (&flow.destination, &flow.source) };
        let unlabelled = |end: &End| {
            format!("{} has no labels or no running pod, so no policy names it", end.workload.escape_debug())
        };
        if !selectors.contains_key(&*own.workload) {
            warnings.insert(unlabelled(own));
            continue;
        }
        let rules = &mut workloads.entry(&own.workload).or_default()[usize::from(egress)];
        let peer = match selectors.get(&*other.workload) {
            // A pod and its own node may always talk.
            _ if other.node == flow.node => continue,
            _ if flow.port == 0 => {
                warnings.insert(format!("a policy with ports does not admit {}", flow.protocol));
                continue;
            }
            Some(labels) => Peer::Pods(labels),
            None if other.namespace == namespace => {
                warnings.insert(unlabelled(other));
                continue;
            }
            None if other.namespace.is_empty() => Peer::Address(&other.address),
            None => Peer::Namespace(&other.namespace),
        };
        rules.entry(peer).or_default().insert((&flow.protocol, flow.port));
    }
    let policy = |(workload, [ingress, egress]): (&&str, &[Rules<'_>; 2])| {
        let name = workload.to_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "-");
        let mut metadata =
            json!({ "name": format!("{name:.253}").trim_matches('-'), "namespace": namespace });
        if !enforce {
            metadata["annotations"] = json!({ crds::keys::AUDIT: "true" });
        }
        let spec = json!({
            "podSelector": { "matchLabels": selectors[workload] }, "policyTypes": ["Ingress", "Egress"],
            "ingress": rules("from", ingress), "egress": rules("to", egress),
        });
        json!({ "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata, "spec": spec })
    };
    (workloads.iter().map(policy).collect(), warnings)
}

/// One rule for the peers that have the same ports.
fn rules(side: &str, rules: &Rules<'_>) -> Vec<Value> {
    let mut by_ports = BTreeMap::<_, Vec<_>>::new();
    for (peer, ports) in rules {
        by_ports.entry(ports).or_default().push(match peer {
            Peer::Pods(labels) => json!({ "podSelector": { "matchLabels": labels } }),
            Peer::Namespace(name) => {
                json!({ "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": name } } })
            }
            Peer::Address(ip) => {
                json!({ "ipBlock": { "cidr": format!("{ip}/{}", if ip.contains(':') { 128 } else { 32 }) } })
            }
        });
    }
    let port = |(protocol, port): &(&str, u16)| json!({ "protocol": protocol, "port": port });
    by_ports
        .into_iter()
        .map(|(ports, peers)| json!({ side: peers, "ports": Vec::from_iter(ports.iter().map(port)) }))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_arrived_is_admitted() {
        let pod = |app: &str, hash: &str| {
            let labels = json!({ "app": app, "pod-template-hash": hash });
            json!({ "address": app, "namespace": "shop", "workload": format!("Deployment/{app}"), "labels": labels })
        };
        let flow = |direction, verdict, source: Value, destination: Value, port| {
            let flow = json!({
                "node": "n1", "direction": direction, "verdict": verdict, "source": source, "destination": destination,
                "protocol": "TCP", "port": port,
            });
            serde_json::from_value::<Flow>(flow).unwrap()
        };
        let flows = [
            flow("ingress", "audited", pod("web", "1"), pod("db", "2"), 5432),
            flow("ingress", "allowed", json!({ "namespace": "backup" }), pod("db", "3"), 5432),
            flow("ingress", "allowed", json!({ "node": "n1" }), pod("db", "3"), 8080),
            flow("egress", "allowed", pod("web", "1"), pod("db", "2"), 22),
            flow("ingress", "denied", pod("web", "1"), pod("db", "2"), 22),
            flow("egress", "allowed", pod("db", "2"), json!({ "address": "2001:db8::1" }), 443),
        ];
        let (policies, warnings) = policies("shop", &flows, false);
        let port = |port| json!([{ "protocol": "TCP", "port": port }]);
        let from = json!([
            { "podSelector": { "matchLabels": { "app": "web" } } },
            { "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": "backup" } } },
        ]);
        let spec = json!({
            "podSelector": { "matchLabels": { "app": "db" } }, "policyTypes": ["Ingress", "Egress"],
            "ingress": [{ "from": from, "ports": port(5432) }],
            "egress": [{ "to": [{ "ipBlock": { "cidr": "2001:db8::1/128" } }], "ports": port(443) }],
        });
        assert_eq!((policies.len(), &policies[0]["spec"], warnings.len()), (1, &spec, 0));
    }
}
