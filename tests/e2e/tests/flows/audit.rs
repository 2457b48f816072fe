//! Compares the verdicts of random policies in audit mode with what the same policies do to packets.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hasher};
use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use e2e::cluster::Cluster;
use e2e::manifest::Manifest;
use e2e::network::outside_address;
use e2e::servers::{self, eventually};
use e2e::settings::{Values, number};
use e2e::sockets::Host;
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::plan::Net;
use serde_json::{Value, json};

use super::flows;

/// Each path has its own target port, by which its records are found.
const FIRST_PORT: u16 = 7100;
const PORTS: u16 = 60;
const NODE_PORT_OFFSET: u16 = 24_000;

struct Random(DefaultHasher);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0.write_u8(0);
        self.0.finish() as usize % limit
    }

    fn pick(&mut self, choices: Value) -> Value {
        choices[self.below(choices.as_array().map_or(1, Vec::len))].clone()
    }

    fn pods(&mut self) -> Value {
        self.pick(json!([{}, { "matchLabels": { "app": "web" } }, { "matchLabels": { "app": "db" } }]))
    }

    fn namespaces(&mut self) -> Value {
        json!({ "matchLabels": { "kubernetes.io/metadata.name": self.pick(json!(["audit-a", "audit-b"])) } })
    }

    fn cidr(&mut self) -> Value {
        self.pick(json!(["0.0.0.0/0", "::/0", "10.16.0.0/16", "100.64.0.0/16", "198.18.0.0/15"]))
    }

    fn network_policy(&mut self) -> Value {
        let mut spec = json!({ "podSelector": self.pods() });
        spec["policyTypes"] = self.pick(json!([["Ingress"], ["Egress"], ["Ingress", "Egress"]]));
        for (direction, side) in [("ingress", "from"), ("egress", "to")] {
            let peers = json!([{ "podSelector": self.pods() }, { "namespaceSelector": self.namespaces() }, { "ipBlock": { "cidr": self.cidr() } }]);
            let last = FIRST_PORT + self.below(2 * usize::from(PORTS)) as u16;
            spec[direction] =
                json!([{ side: [self.pick(peers)], "ports": [{ "port": FIRST_PORT, "endPort": last }] }]);
        }
        json!({ "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": { "namespace": "audit-a" }, "spec": spec })
    }

    fn cluster_policy(&mut self, priority: usize) -> Value {
        let subject = json!({ "namespaces": self.namespaces() });
        let mut spec = json!({ "tier": self.pick(json!(["Admin", "Baseline"])), "priority": priority, "subject": subject });
        let pods = json!({ "pods": { "namespaceSelector": self.namespaces(), "podSelector": self.pods() } });
        let peers = json!([pods, { "nodes": {} }, { "networks": [self.cidr()] }]);
        let actions = json!(["Accept", "Deny", "Pass"]);
        spec["ingress"] = json!([{ "action": self.pick(actions.clone()), "from": [pods] }]);
        spec["egress"] = json!([{ "action": self.pick(actions), "to": [self.pick(peers)] }]);
        json!({ "apiVersion": "policy.networking.k8s.io/v1alpha2", "kind": "ClusterNetworkPolicy", "metadata": {}, "spec": spec })
    }
}

fn policies(seed: usize, audit: bool) -> String {
    let mut random = Random(DefaultHasher::new());
    random.0.write_usize(seed);
    let mut all = [
        random.network_policy(),
        random.network_policy(),
        random.cluster_policy(30),
        random.cluster_policy(31),
    ];
    for (index, policy) in all.iter_mut().enumerate() {
        policy["metadata"]["name"] = format!("random-{index}").into();
        policy["metadata"]["annotations"][crds::keys::AUDIT] = audit.to_string().into();
    }
    json!({ "apiVersion": "v1", "kind": "List", "items": all }).to_string()
}

struct Path<'a> {
    from: &'a Host,
    to: (IpAddr, u16),
}

/// The target ports of the paths that do not connect.
fn failing(paths: &[Path<'_>]) -> BTreeSet<u16> {
    std::thread::scope(|scope| {
        let tries = Vec::from_iter(paths.iter().map(|path| scope.spawn(|| path.from.ask(path.to).is_err())));
        let results = (FIRST_PORT..).zip(tries.into_iter().map(|it| it.join().unwrap_or(true)));
        results.filter_map(|(port, failed)| failed.then_some(port)).collect()
    })
}

#[apply(cluster_test)]
fn audit_verdicts_equal_enforced_ones(cluster: &Cluster) -> Result<()> {
    let _values = Values::set(cluster, &["flows.enabled=true"])?;
    let first = Namespace::create(cluster, "audit-a")?;
    let second = Namespace::create(cluster, "audit-b")?;
    let [web, db] = servers::start(&first, [("web", "n1", json!({})), ("db", "n2", json!({}))])?;
    let [other] = servers::start(&second, [("web-b", "n1", json!({}))])?;
    let ports = Vec::from_iter(FIRST_PORT..FIRST_PORT + PORTS);
    let entry =
        |port: &u16| json!({ "name": format!("p{port}"), "port": port, "nodePort": port + NODE_PORT_OFFSET });
    let spec = json!({ "type": "NodePort", "ports": Vec::from_iter(ports.iter().map(entry)) });
    let service = servers::service(cluster, &first, "web", spec)?[0];
    let mut hosts = Vec::new();
    for pod in [&web, &db, &other] {
        hosts.push(Host::pod(cluster, pod)?.serving(&ports)?);
    }
    let mut nodes = Vec::new();
    for node in cluster.nodes()? {
        hosts.push(Host::lab(cluster, &node.member())?.serving(&ports)?);
        nodes.push(cluster.lab.plan.primary(Net::Management, node.host()));
    }
    let outside = Host::lab(cluster, "out")?.serving(&ports)?;

    let mut paths = Vec::new();
    let mut add =
        |from, ip, offset| paths.push(Path { from, to: (ip, FIRST_PORT + paths.len() as u16 + offset) });
    let direct = [
        web.addresses[0],
        *db.addresses.last().context("no address")?,
        other.addresses[0],
        service,
        nodes[0],
        outside_address(cluster, true)?,
    ];
    for from in &hosts {
        direct.iter().for_each(|ip| add(from, *ip, 0));
    }
    for from in hosts.iter().chain([&outside]) {
        nodes.iter().for_each(|ip| add(from, *ip, NODE_PORT_OFFSET));
    }
    let describe = |ports: BTreeSet<u16>| {
        let selected = ports.iter().map(|port| &paths[usize::from(port - FIRST_PORT)]);
        Vec::from_iter(selected.map(|path| format!("{} to {:?}", path.from.name, path.to)))
    };
    cluster.settle_flows()?;
    eventually("all paths to work", || {
        let failed = failing(&paths);
        ensure!(failed.is_empty(), "{:?}", describe(failed));
        Ok(())
    })?;
    let last = FIRST_PORT + paths.len() as u16 - 1;
    super::expect_flow(cluster, "-A", |flow| flow.port == last)?;

    let _policies = Manifest::apply(cluster, &policies(0, true))?;
    let mut differences = Vec::new();
    let mut denials = 0;
    for seed in 0..number("WEIR_AUDIT_SEEDS", 10)? {
        lab::api::apply(&cluster.lab, &policies(seed, true))?;
        cluster.settle_flows()?;
        let records = flows(cluster, "-A --since 1h --verdict audited")?;
        let audited = BTreeSet::from_iter(
            records.iter().map(|flow| flow.port % NODE_PORT_OFFSET).filter(|port| ports.contains(port)),
        );
        lab::api::apply(&cluster.lab, &policies(seed, false))?;
        cluster.settle_flows()?;
        let denied = failing(&paths);
        denials += denied.len();
        if audited != denied {
            let [only_audited, only_denied] = [&audited - &denied, &denied - &audited].map(describe);
            differences.push(format!(
                "seed {seed}: only audited {only_audited:?}, only denied {only_denied:?}\n{}",
                policies(seed, false)
            ));
        }
    }
    ensure!(differences.is_empty() && denials > 0, "{denials} denials\n{}", differences.join("\n"));
    first.delete_pods(true).and(second.delete_pods(true))
}
