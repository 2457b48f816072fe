//! Properties of tenant isolation, on random mixes of features in a real OVN. `WEIR_ISOLATION_SEEDS` seeds are tried,
//! from `WEIR_ISOLATION_FIRST`.

mod connections;
mod limits;
mod links;
mod mistakes;
mod mix;
mod routed;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::rig::ovn::{End, Ovn, packet};
use crate::rig::tracer::Tracer;
use crate::rig::{Controller, Rig};
use mix::{Mix, PORTS, SUBNETS, TENANT, VIPS};

const API: &str = "/apis/kubeovn.io/v1";
const NODES: [(&str, &str); 2] = [("n1", "192.0.2.1"), ("n2", "192.0.2.2")];

/// A delivered packet.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Path {
    from: String,
    source: String,
    destination: (String, u16),
    to: String,
}

struct Port {
    end: End,
    subnet: String,
    vpc: String,
}

struct Cluster<'a> {
    rig: &'a Rig,
    controller: Controller,
    ovn: Ovn<'a>,
}

fn is_tenants(port: &str) -> bool {
    port.ends_with(TENANT)
}

impl Cluster<'_> {
    async fn apply(&self, objects: Vec<Value>) {
        for object in objects {
            println!("{object}");
            self.rig.apply(object);
        }
        self.rig.settled(&self.controller).await;
    }

    fn ports(&self) -> Vec<Port> {
        let port = |ip: &Value| {
            let text = |pointer| ip.pointer(pointer).unwrap().as_str().unwrap().to_owned();
            let subnet = text("/spec/subnet");
            let vpc = self.rig.api.get(&format!("{API}/subnets/{subnet}")).unwrap()["spec"]["vpc"].take();
            let vpc = vpc.as_str().unwrap_or("ovn-cluster").to_owned();
            let mut end = End {
                port: text("/metadata/name"),
                mac: text("/spec/macAddress"),
                ips: vec![text("/spec/ipAddress")],
            };
            end.ips.extend(
                NODES
                    .iter()
                    .filter(|node| end.port == format!("node-{}", node.0))
                    .map(|node| node.1.to_owned()),
            );
            Port { end, subnet, vpc }
        };
        self.rig.api.all(&format!("{API}/ips")).iter().map(port).collect()
    }

    /// Traces from every port to every address. The tenant also tries another source address.
    fn paths(&self) -> BTreeSet<Path> {
        self.ovn.sync();
        let (ports, mut routers, mut paths) = (self.ports(), BTreeMap::new(), BTreeSet::new());
        let addresses: BTreeSet<&str> =
            ports.iter().flat_map(|port| &port.end.ips).map(|ip| &**ip).chain(VIPS).collect();
        let mut tracer = Tracer::start(&self.ovn);
        for Port { end, subnet, vpc } in &ports {
            let router =
                routers.entry(subnet).or_insert_with(|| self.ovn.router_mac(&format!("{vpc}-{subnet}")));
            for source in end.ips.iter().cloned().chain(is_tenants(&end.port).then(|| mix::HOSTS[0].into())) {
                let from = End { port: end.port.clone(), mac: end.mac.clone(), ips: vec![source.clone()] };
                for (address, number) in
                    addresses.iter().flat_map(|address| PORTS.map(|port| (*address, port)))
                {
                    let neighbor =
                        ports.iter().find(|port| port.subnet == *subnet && port.end.ips[0] == address);
                    let packet = packet(&from, neighbor.map_or(router, |port| &port.end.mac), address);
                    let outputs = tracer
                        .outputs(subnet, &packet.replace("tcp.dst == 80", &format!("tcp.dst == {number}")));
                    paths.extend(outputs.iter().filter(|to| **to != end.port).map(|to| Path {
                        from: end.port.clone(),
                        source: source.clone(),
                        destination: (address.into(), number),
                        to: to.clone(),
                    }));
                }
            }
        }
        paths
    }

    /// Turns on `private`, or adds a drop rule of any kind.
    async fn tighten(&self, mix: &mut Mix, kind: usize) {
        let subnet = format!("{API}/subnets/{}", mix.pick(&SUBNETS[..4]).0);
        let list = |path: &str, field| {
            self.rig.api.get(path).unwrap()["spec"][field].as_array().cloned().unwrap_or_default()
        };
        let (path, spec) = match kind {
            0 => (subnet, json!({ "private": true })),
            1 => {
                let mut acls = list(&subnet, "acls");
                mix.add_acl(&mut acls, "drop");
                (subnet, json!({ "acls": acls }))
            }
            2 => {
                let group = format!("{API}/security-groups/{}", mix.pick(&["plain", "later", "red"]));
                let rules = [list(&group, "ingressRules"), vec![mix.group_rule("drop")]].concat();
                (group, json!({ "ingressRules": rules }))
            }
            _ => return self.apply(vec![mix.cluster_policy("Deny")]).await,
        };
        println!("{path}: {spec}");
        self.rig.api.patch(&path, json!({ "spec": spec }));
        self.rig.settled(&self.controller).await;
    }
}

#[track_caller]
fn assert_none<'a>(what: &str, paths: impl Iterator<Item = &'a Path>) {
    let paths: Vec<_> = paths.take(5).collect();
    assert!(paths.is_empty(), "{what}: {paths:#?}");
}

/// Returns how many paths the other parties had, and how many the drop rules closed.
async fn check(seed: u64) -> [usize; 2] {
    println!("seed {seed}");
    let (rig, mut mix) = (Rig::new().await, Mix::new(seed));
    NODES.iter().for_each(|(name, ip)| rig.node(name, ip));
    rig.api.install("/apis/policy.networking.k8s.io/v1alpha2/clusternetworkpolicies");
    let controller = rig.start(&[]).await;
    let cluster = Cluster { rig: &rig, controller, ovn: Ovn::start(&rig.database) };
    let networks = mix.networks();
    let baseline = networks.iter().any(|object| object["spec"]["tier"] == "Baseline");
    // A TenantNetwork can overlap a subnet of the default VPC only by being older.
    let (subnets, earlier) = networks.into_iter().partition(|object| object["kind"] == "Subnet");
    cluster.apply(earlier).await;
    cluster.apply(subnets).await;
    cluster.apply(mix.parties()).await;
    let others = cluster.ports();
    assert_eq!(others.len(), 10, "seed {seed}: eight pods and two nodes");
    let between_others = |paths: &BTreeSet<Path>| -> BTreeSet<Path> {
        let is_theirs = |path: &&Path| {
            let (from, address) =
                (others.iter().find(|port| port.end.port == path.from), &path.destination.0);
            from.is_some_and(|from| {
                let vips = match &*from.vpc {
                    "red" => &VIPS[1..],
                    "ovn-cluster" => &VIPS[..1],
                    _ => &VIPS,
                };
                vips.contains(&&**address)
                    || others.iter().any(|to| to.vpc == from.vpc && to.end.ips.contains(address))
            })
        };
        paths.iter().filter(is_theirs).cloned().collect()
    };
    let before = between_others(&cluster.paths());

    let neighbor = others.iter().find(|port| port.end.port == "p0.neighbor").unwrap();
    cluster.apply(mix.intrusions(&neighbor.subnet)).await;
    let without_policies = cluster.paths();
    cluster.apply((0..3).map(|_| mix.policy(TENANT)).collect()).await;
    let (mut paths, ports) = (cluster.paths(), cluster.ports());
    let port = |name: &str| ports.iter().find(|port| port.end.port == name).unwrap();
    assert!(ports.len() > others.len(), "seed {seed}: the tenant has no pod");
    for port in ports.iter().filter(|port| is_tenants(&port.end.port)) {
        assert!(port.subnet.starts_with(mix.home.0), "seed {seed}: {} is in {}", port.end.port, port.subnet);
    }
    for paths in [&without_policies, &paths] {
        assert_none(
            &format!("seed {seed}: the tenant changed"),
            before.symmetric_difference(&between_others(paths)),
        );
        let strays = |path: &&Path| {
            !port(&path.to).vpc.starts_with(mix.home.1) || port(&path.from).end.ips[0] != path.source
        };
        assert_none(
            &format!("seed {seed}: the tenant got"),
            paths.iter().filter(|path| is_tenants(&path.from)).filter(strays),
        );
    }
    // By its API, a baseline policy is a default that NetworkPolicies override.
    assert_none(
        &format!("seed {seed}: its policies opened"),
        paths.difference(&without_policies).filter(|_| !baseline),
    );

    let open = paths.len();
    for kind in [1, 0, 3, 2, 1, 0] {
        cluster.tighten(&mut mix, kind).await;
        let wider = std::mem::replace(&mut paths, cluster.paths());
        assert_none(&format!("seed {seed}: the last edit opened"), paths.difference(&wider));
    }
    let verified = cluster.controller.call("verify", json!([])).await;
    assert_eq!(verified["differences"], 0, "seed {seed}: {verified}");
    [before.len(), open - paths.len()]
}

fn seeds() -> std::ops::Range<u64> {
    let number = |name: &str, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let first = number("WEIR_ISOLATION_FIRST", 0);
    first..first + number("WEIR_ISOLATION_SEEDS", 4)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restricted_tenant_changes_no_path_of_others_and_a_drop_rule_opens_none() {
    let mut counts = Vec::new();
    for seed in seeds() {
        counts.push(check(seed).await);
    }
    assert!(
        counts.len() == 1 || counts.iter().any(|[open, closed]| *open > 0 && *closed > 0),
        "the traces show nothing: {counts:?}"
    );
}
