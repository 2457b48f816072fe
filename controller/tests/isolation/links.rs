//! Random histories of shared and exported Services, in both families. OVN must deliver exactly what the settings grant.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use serde_json::{Value, json};

use super::mix::{Mix, object};
use super::{API, Cluster, seeds};
use crate::rig::Rig;
use crate::rig::ovn::{End, Ovn, packet};
use crate::rig::tracer::Tracer;

/// Each has a pod `p` and a Service `p`. Both Vpcs have the CIDRs of the default subnet, and `peer` routes all its
/// traffic to `red`.
const NAMESPACES: [&str; 5] = ["one", "two", "red", "blue", "peer"];
const DEFAULT: [&str; 2] = ["one", "two"];
const LINKED: [&str; 2] = ["red", "blue"];
const CIDRS: &str = "10.16.0.0/16,fd00:16::/112";
const NODE: &str = "node-n1";

/// The sending port, the receiving port, and whether it is IPv6.
type Delivery = (String, String, bool);

fn port(namespace: &str) -> String {
    format!("p.{namespace}")
}

fn vips(index: usize) -> [String; 2] {
    [format!("10.96.0.{}", index + 1), format!("fd00:96::{}", index + 1)]
}

async fn start(rig: &Rig) -> Cluster<'_> {
    rig.node("n1", "192.0.2.1");
    let flags = [
        &format!("--default-cidr={CIDRS}"),
        "--node-switch-cidr=100.64.0.0/16,fd00:64::/112",
        "--service-cluster-ip-range=10.96.0.0/12,fd00:96::/112",
    ];
    let cluster = Cluster { rig, controller: rig.start(&flags).await, ovn: Ovn::start(&rig.database) };
    let peering = |remote: &str, host: u8| json!([{ "remoteVpc": remote, "localConnectIP": format!("169.254.0.{host}/30") }]);
    let routes = json!([{ "cidr": "0.0.0.0/0", "nextHopIP": "169.254.0.1" }]);
    let mut objects = Vec::from_iter(NAMESPACES.map(|name| object("Namespace", "", name, json!({}))));
    for (name, cidrs, table, spec) in [
        ("red", CIDRS, "", json!({ "vpcPeerings": peering("peer", 1) })),
        ("blue", CIDRS, "other", json!({})),
        (
            "peer",
            "10.17.0.0/16,fd00:17::/112",
            "",
            json!({ "vpcPeerings": peering("red", 2), "staticRoutes": routes }),
        ),
    ] {
        objects.push(object("Vpc", "", name, spec));
        let spec = json!({ "vpc": name, "cidrBlock": cidrs, "namespaces": [name], "routeTable": table });
        objects.push(object("Subnet", "", &format!("{name}-net"), spec));
    }
    cluster.apply(objects).await;
    cluster
        .apply(NAMESPACES.map(|name| object("Pod", name, "p", json!({ "nodeName": "n1" }))).to_vec())
        .await;
    for (index, name) in NAMESPACES.into_iter().enumerate() {
        let ips = rig.api.get(&format!("{API}/ips/{}", port(name))).unwrap()["spec"]["ipAddress"].take();
        let endpoint = |ip| json!({ "addresses": [ip], "targetRef": { "kind": "Pod", "name": "p" } });
        let mut slice = object("EndpointSlice", name, "p", Value::Null);
        slice["metadata"]["labels"] = json!({ "kubernetes.io/service-name": "p" });
        slice["ports"] = json!([{ "port": 8080 }]);
        slice["endpoints"] = ips.as_str().unwrap().split(',').map(endpoint).collect();
        rig.apply(slice);
        rig.apply(object(
            "Service",
            name,
            "p",
            json!({ "clusterIPs": vips(index), "ports": [{ "port": 80 }] }),
        ));
    }
    cluster
}

/// Gives a Vpc random settings, including entries that must have no effect, and returns what they grant.
fn configure(rig: &Rig, mix: &mut Mix, vpc: &str) -> BTreeSet<Delivery> {
    let [shared, exported, clients] =
        [50, 70, 50].map(|percent| Vec::from_iter(NAMESPACES.into_iter().filter(|_| mix.chance(percent))));
    let nodes = mix.chance(50);
    let services = |namespaces: &[&str]| Vec::from_iter(namespaces.iter().map(|name| format!("{name}/p")));
    let link = json!({ "sharedServices": services(&shared), "exportTo": { "namespaces": clients, "hostNetwork": nodes } });
    let spec = json!({ "serviceLink": link, "exportedServices": services(&exported) });
    println!("{vpc}: {spec}");
    rig.api.patch(&format!("{API}/vpcs/{vpc}"), json!({ "spec": spec }));
    let in_default =
        |names: Vec<&'static str>| names.into_iter().filter(|name| DEFAULT.contains(name)).map(port);
    let mut pairs = Vec::from_iter(in_default(shared).map(|server| (port(vpc), server)));
    if exported.contains(&vpc) {
        pairs.extend(in_default(clients).chain(nodes.then(|| NODE.into())).map(|client| (client, port(vpc))));
    }
    pairs
        .into_iter()
        .flat_map(|(from, to)| [false, true].map(|ipv6| (from.clone(), to.clone(), ipv6)))
        .collect()
}

/// Traces from every port to every VIP that OVN has, and to other ports of those and of all other addresses.
fn deliveries(cluster: &Cluster<'_>) -> BTreeSet<Delivery> {
    let ovn = &cluster.ovn;
    ovn.sync();
    ovn.resolve_routers();
    let ports = cluster.ports();
    let replica = cluster.rig.database.dump("OVN_Northbound").unwrap();
    let served = replica.rows("Load_Balancer").flat_map(|row| row.get("vips").unwrap().map_strings());
    let served: BTreeSet<SocketAddr> = served.map(|(vip, _)| vip.parse().unwrap()).collect();
    let hosts = ports
        .iter()
        .flat_map(|port| &port.end.ips)
        .flat_map(|ips| ips.split(','))
        .map(|ip| ip.parse().unwrap());
    let others = hosts.chain(served.iter().map(SocketAddr::ip)).chain(crds::service_link::INNER_ADDRESSES);
    let targets = &served | &others.map(|ip| SocketAddr::new(ip, 8080)).collect();
    let mut tracer = Tracer::start(ovn);
    let mut deliveries = BTreeSet::new();
    for from in &ports {
        let router = ovn.router_mac(&format!("{}-{}", from.vpc, from.subnet));
        let ips = from.end.ips[0].split(',').map(String::from).collect();
        let end = End { port: from.end.port.clone(), mac: from.end.mac.clone(), ips };
        for target in &targets {
            let packet = packet(&end, &router, &target.ip().to_string());
            let outputs = tracer.outputs(
                &from.subnet,
                &packet.replace("tcp.dst == 80", &format!("tcp.dst == {}", target.port())),
            );
            let receivers = ports.iter().filter(|to| outputs.contains(&to.end.port) && to.vpc != from.vpc);
            for to in receivers.filter(|to| (&*from.vpc, &*to.vpc) != ("peer", "red")) {
                assert!(served.contains(target), "{} reaches {} at {target}", end.port, to.end.port);
                deliveries.insert((end.port.clone(), to.end.port.clone(), target.is_ipv6()));
            }
        }
    }
    deliveries
}

#[tokio::test(flavor = "multi_thread")]
async fn only_shared_and_exported_services_cross_a_link() {
    for seed in seeds() {
        let rig = Rig::new().await;
        let mut mix = Mix::new(seed);
        let cluster = start(&rig).await;
        let mut granted = BTreeMap::new();
        for vpc in LINKED.into_iter().cycle().take(4) {
            granted.insert(vpc, configure(&rig, &mut mix, vpc));
            rig.settled(&cluster.controller).await;
            assert_eq!(deliveries(&cluster), granted.values().flatten().cloned().collect(), "seed {seed}");
        }
        let verified = cluster.controller.call("verify", json!([])).await;
        assert_eq!(verified["differences"], 0, "seed {seed}: {verified}");
    }
}
