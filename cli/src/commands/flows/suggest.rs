//! `weir flows suggest`: one NetworkPolicy for each workload, which admits the connections that were seen.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::process::ExitCode;

use anyhow::{Result, ensure};
use crds::flows::{Batch, End, Flow, Verdict};
use ipnet::IpNet;
use jiff::SignedDuration;
use serde_json::{Value, json};

use super::selectors::{self, Labels, Selectors};
use crate::cluster::Cluster;
use crate::util::output::print;

const DNS_PORTS: [(&str, u16); 2] = [("TCP", 53), ("UDP", 53)];

#[derive(Debug, clap::Args)]
pub(super) struct Options {
    /// Use the connections of this long a time, such as 30m or 24h
    #[arg(long, value_name = "DURATION", default_value = "1h")]
    since: SignedDuration,
    /// Leave out the annotation that puts the policies into audit mode
    #[arg(long)]
    enforce: bool,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Peer<'a> {
    Pods(&'a Labels),
    Namespace(&'a str),
    ClusterDns,
    Cidr(String),
}

/// The protocols and ports of each peer.
type Rules<'a> = BTreeMap<Peer<'a>, BTreeSet<(&'a str, u16)>>;

pub(super) fn run(cluster: &Cluster, namespace: &str, options: &Options) -> Result<ExitCode> {
    let batch = super::read(cluster, Some(namespace), super::ago(options.since), true)?;
    let mut selectors = selectors::observed(&batch.items);
    match selectors::declared(cluster, namespace) {
        Ok(declared) => selectors.extend(declared),
        Err(error) => super::warn(&[format!(
            "failed to read the workloads, so check that a rollout keeps these labels: {error:#}"
        )]),
    }
    let (policies, warnings) = policies(namespace, &batch, &selectors, options.enforce);
    super::warn(&[batch.warnings, warnings.into_iter().collect()].concat());
    ensure!(!policies.is_empty(), "no connection of a labelled pod was recorded in namespace {namespace}");
    policies
        .iter()
        .try_for_each(|policy| anyhow::Ok(print(&format!("---\n{}", crate::yaml::to_string(policy)?))?))?;
    Ok(ExitCode::SUCCESS)
}

/// What one workload's policy admits.
#[derive(Default)]
struct Needs<'a> {
    ingress: Rules<'a>,
    egress: Rules<'a>,
    /// It uses a protocol without ports, which no rule can name.
    lax: bool,
}

/// The connections that arrived. What one end denies, the other end's record may show as allowed.
fn arrived(flows: &[Flow]) -> impl Iterator<Item = &Flow> {
    let key =
        |flow: &Flow| (flow.source.address.clone(), flow.destination.address.clone(), super::target(flow));
    let received = |denied| {
        let all =
            flows.iter().filter(|it| it.direction == "ingress" && (it.verdict == Verdict::Denied) == denied);
        BTreeSet::from_iter(all.map(key))
    };
    let refused = &received(true) - &received(false);
    flows.iter().filter(move |flow| flow.verdict != Verdict::Denied && !refused.contains(&key(flow)))
}

/// The peers that stand for the other end of a connection, now and after a rollout.
fn peers<'a>(
    end: &'a End,
    selectors: &'a Selectors,
    node_ranges: &[String],
    warnings: &mut BTreeSet<String>,
) -> Vec<Peer<'a>> {
    if let Some(labels) = selectors.get(&end.workload) {
        return vec![Peer::Pods(labels)];
    }
    if !end.workload.is_empty() {
        warnings.insert(format!(
            "{} has no stable label, so its whole namespace is admitted",
            end.workload.escape_debug()
        ));
    }
    if !end.namespace.is_empty() {
        return vec![Peer::Namespace(&end.namespace)];
    }
    if end.forgotten {
        warnings.insert(format!("no pod is known for {}, so its connections are not admitted", end.address));
        return Vec::new();
    }
    let Ok(ip) = end.address.parse::<IpAddr>() else { return Vec::new() };
    let address = Peer::Cidr(IpNet::from(ip).to_string());
    if end.node.is_empty() {
        warnings.insert(
            "other hosts are named by their addresses; widen each ipBlock whose hosts can change".into(),
        );
        return vec![address];
    }
    // NodePorts and LoadBalancers arrive from any node, and a rollout moves the pod away from its own.
    warnings
        .insert("connections with a node admit all current nodes; widen the ipBlocks for future ones".into());
    let is_covered = node_ranges.iter().any(|range| range.parse().is_ok_and(|net: IpNet| net.contains(&ip)));
    node_ranges.iter().cloned().map(Peer::Cidr).chain((!is_covered).then_some(address)).collect()
}

/// The policies, and what to check in them.
fn policies(
    namespace: &str,
    batch: &Batch<Flow>,
    selectors: &Selectors,
    enforce: bool,
) -> (Vec<Value>, BTreeSet<String>) {
    let mut warnings = BTreeSet::new();
    let mut workloads = BTreeMap::<&str, Needs<'_>>::new();
    for flow in arrived(&batch.items) {
        let egress = flow.direction == "egress";
        let [own, other] =
            if egress { [&flow.source, &flow.destination] } else { [&flow.destination, &flow.source] };
        let name = own.workload.escape_debug();
        if !selectors.contains_key(&own.workload) {
            warnings.insert(format!("no stable label is known for {name}, so it gets no policy"));
            continue;
        }
        let needs = workloads.entry(&own.workload).or_default();
        if flow.port == 0 {
            warnings.insert(format!(
                "{name} uses {}, so its policy restricts only TCP, UDP and SCTP",
                flow.protocol
            ));
            needs.lax = true;
            continue;
        }
        // A new pod repeats the lookups that this one made before the records began, and a long answer needs TCP.
        if egress {
            needs.egress.entry(Peer::ClusterDns).or_default().extend(DNS_PORTS);
        }
        let rules = if egress { &mut needs.egress } else { &mut needs.ingress };
        let port = (&*flow.protocol, flow.port);
        let ports = if DNS_PORTS.contains(&port) { &DNS_PORTS[..] } else { &[port] };
        for peer in peers(other, selectors, &batch.node_ranges, &mut warnings) {
            rules.entry(peer).or_default().extend(ports);
        }
    }
    let mut names = BTreeSet::new();
    let policy = |(workload, needs): (&&str, &Needs<'_>)| {
        let name = workload.to_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "-");
        let mut name = format!("{name:.245}").trim_matches('-').to_owned();
        while !names.insert(name.clone()) {
            name += &format!("-{}", names.len());
        }
        let mut metadata = json!({ "name": name, "namespace": namespace });
        if !enforce {
            // Applying it must not put an enforced suggestion back into audit mode. No other name has a dot.
            metadata["name"] = format!("{name}.audit").into();
            metadata["annotations"][crds::keys::AUDIT] = "true".into();
        }
        if needs.lax {
            metadata["annotations"][crds::keys::POLICY_ENFORCEMENT] = "lax".into();
        }
        let spec = json!({
            "podSelector": { "matchLabels": selectors[*workload] }, "policyTypes": ["Ingress", "Egress"],
            "ingress": rules("from", &needs.ingress), "egress": rules("to", &needs.egress),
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
            Peer::ClusterDns => json!({
                "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": "kube-system" } },
                "podSelector": { "matchLabels": { "k8s-app": "kube-dns" } },
            }),
            Peer::Cidr(cidr) => json!({ "ipBlock": { "cidr": cidr } }),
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
            let labels = json!({ "app": app, "pod-template-hash": hash, "app.kubernetes.io/version": "v1" });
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
            flow(
                "ingress",
                "allowed",
                json!({ "node": "n1", "address": "100.64.0.2" }),
                pod("db", "3"),
                8080,
            ),
            flow(
                "ingress",
                "allowed",
                json!({ "forgotten": true, "address": "10.16.0.9" }),
                pod("db", "3"),
                80,
            ),
            flow("egress", "allowed", pod("web", "1"), pod("db", "2"), 22),
            flow("ingress", "denied", pod("web", "1"), pod("db", "2"), 22),
            flow("egress", "allowed", pod("db", "2"), json!({ "address": "2001:db8::1" }), 443),
        ];
        let mut batch = Batch::new(0);
        batch.items.extend(flows);
        batch.node_ranges.push("100.64.0.0/16".into());
        let (policies, warnings) = policies("shop", &batch, &selectors::observed(&batch.items), false);
        let (enforced, _) = super::policies("shop", &batch, &selectors::observed(&batch.items), true);
        let names = [&policies, &enforced].map(|it| it[0]["metadata"]["name"].clone());
        assert_eq!(names, ["deployment-db.audit", "deployment-db"]);

        let nodes = json!([{ "ipBlock": { "cidr": "100.64.0.0/16" } }]);
        let dns = &policies[0]["spec"]["egress"][0];
        assert_eq!(dns["to"][0]["podSelector"]["matchLabels"]["k8s-app"], "kube-dns");
        let port = |port| json!([{ "protocol": "TCP", "port": port }]);
        let from = json!([
            { "podSelector": { "matchLabels": { "app": "web" } } },
            { "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": "backup" } } },
        ]);
        let spec = json!({
            "podSelector": { "matchLabels": { "app": "db" } }, "policyTypes": ["Ingress", "Egress"],
            "ingress": [{ "from": from, "ports": port(5432) }, { "from": nodes, "ports": port(8080) }],
            "egress": [dns, { "to": [{ "ipBlock": { "cidr": "2001:db8::1/128" } }], "ports": port(443) }],
        });
        assert_eq!((policies.len(), &policies[0]["spec"], warnings.len()), (1, &spec, 3));
    }
}
