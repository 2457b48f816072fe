//! Random routed classes in both families, beside policies that allow everything. A real switch must deliver exactly
//! what the classes grant.

use std::collections::BTreeSet;

use serde_json::json;

use super::links::{Delivery, NODE, add_apps, empty_cluster, parse_syn, port, syns, targets};
use super::mix::{Mix, object};
use super::{API, Cluster, Port, seeds};
use crate::rig::chassis::Chassis;
use crate::rig::{Rig, eventually};

const DEFAULT: [&str; 2] = ["one", "two"];
/// Each class with its tenants.
const CLASSES: [(&str, &[&str]); 2] = [("first", &["red", "green", "blue"]), ("second", &["gray"])];
const NAMESPACES: [&str; 6] = ["one", "two", "red", "green", "blue", "gray"];
/// The port of all Services' endpoints, and of the outside hosts.
const SERVED: u16 = 8080;

async fn start<'a>(rig: &'a Rig, mix: &mut Mix) -> Cluster<'a> {
    let cluster = empty_cluster(rig).await;
    let mut objects: Vec<_> = DEFAULT.map(|name| object("Namespace", "", name, json!({}))).into();

    for (number, (class, tenants)) in CLASSES.into_iter().enumerate() {
        // Small ranges give blocks that differ in one bit, and several segments.
        let length = mix.pick(&[24, 22, 16]);
        let cidrs = [
            format!("10.17{number}.0.0/{length}"),
            format!("10.18{number}.0.0/16"),
            format!("fd00:17{number}::/64"),
        ];
        let routed = json!({ "cidrs": cidrs, "blockSize": mix.pick(&[8, 64, 128]) });
        let selector = json!({ "matchLabels": { "class": class } });
        objects.push(object(
            "TenantNetworkClass",
            "",
            class,
            json!({ "namespaceSelector": selector, "routed": routed }),
        ));

        for tenant in tenants {
            let mut namespace = object("Namespace", "", tenant, json!({}));
            namespace["metadata"]["labels"] = json!({ crds::keys::ISOLATION_LABEL: "restricted", "pod-security.kubernetes.io/enforce": "baseline", "class": class });
            objects.push(namespace);
        }
    }
    for namespace in NAMESPACES.into_iter().filter(|_| mix.chance(60)) {
        let spec = json!({ "podSelector": {}, "policyTypes": ["Ingress", "Egress"], "ingress": [{}], "egress": [{}] });
        objects.push(object("NetworkPolicy", namespace, "all", spec));
    }

    cluster.apply(objects).await;
    add_apps(&cluster, NAMESPACES).await;
    cluster
}

/// Gives a class random settings, including entries that must have no effect, and returns what they grant.
fn configure(rig: &Rig, mix: &mut Mix, class: &str, tenants: &[&str]) -> Vec<Delivery> {
    let [shared, clients] =
        [50, 50].map(|percent| Vec::from_iter(NAMESPACES.into_iter().filter(|_| mix.chance(percent))));
    let nodes = mix.chance(60);
    let outside = mix.chance(60);
    let everyone = if nodes && mix.chance(60) { json!(["0.0.0.0/0", "::/0"]) } else { json!([]) };
    let routed = json!({
        "sharedServices": shared.iter().map(|name| format!("{name}/p")).collect::<Vec<_>>(),
        "clients": { "namespaces": clients, "hostNetwork": nodes }, "externalClients": everyone, "natOutgoing": outside,
    });
    println!("{class}: {routed}");
    rig.api.patch(&format!("{API}/tenant-network-classes/{class}"), json!({ "spec": { "routed": routed } }));

    let in_default = |names: &[&str], node: bool| -> Vec<String> {
        let pods = names.iter().filter(|name| DEFAULT.contains(name)).map(|name| port(name));
        pods.chain(node.then(|| NODE.into())).collect()
    };
    let mut granted = Vec::new();
    for (tenant, ipv6) in tenants.iter().flat_map(|name| [(port(name), false), (port(name), true)]) {
        granted.extend(in_default(&shared, outside).into_iter().map(|server| (tenant.clone(), server, ipv6)));
        // The node has no IPv6 address of its own, so its probes come from its join address.
        granted.extend(
            in_default(&clients, nodes || ipv6).into_iter().map(|client| (client, tenant.clone(), ipv6)),
        );
    }
    granted
}

/// The packets of one step that have left or reached a tenant.
fn deliveries(chassis: &Chassis, ports: &[Port], step: usize) -> BTreeSet<Delivery> {
    let is_tenant = |port: &Port| crds::routed::is_segment(&port.subnet);
    let mut deliveries = BTreeSet::new();
    for (index, to) in ports.iter().enumerate() {
        for (dscp, source, number) in
            chassis.recorded(&format!("p{index}")).iter().filter_map(|frame| parse_syn(frame))
        {
            let from = &ports[dscp % ports.len()];
            if dscp / ports.len() != step
                || from.end.port == to.end.port
                || !(is_tenant(from) || is_tenant(to))
            {
                continue;
            }

            let delivery = (from.end.port.clone(), to.end.port.clone(), source.is_ipv6());
            assert!(from.end.ips[0].contains(&source.to_string()), "{delivery:?} has the source {source}");
            assert!(!is_tenant(from) || number == SERVED, "{delivery:?} reaches port {number}");
            deliveries.insert(delivery);
        }
    }
    deliveries
}

#[tokio::test(flavor = "multi_thread")]
async fn only_what_a_class_grants_enters_or_leaves_a_block() {
    for seed in seeds() {
        let rig = Rig::new().await;
        let mut mix = Mix::new(seed);
        let cluster = start(&rig, &mut mix).await;
        let ports = cluster.ports();
        let chassis = Chassis::start(
            &cluster.ovn,
            "n1",
            "192.0.2.1",
            &ports.iter().map(|it| &*it.end.port).collect::<Vec<_>>(),
        );
        cluster.ovn.wait_up(NODE);
        (0..ports.len()).for_each(|index| chassis.record(&format!("p{index}")));

        for step in 0..2 {
            let granted: BTreeSet<_> = CLASSES
                .iter()
                .flat_map(|(class, tenants)| configure(&rig, &mut mix, class, tenants))
                .collect();
            rig.settled(&cluster.controller).await;
            cluster.ovn.sync_nodes().unwrap();
            chassis.revalidate();
            let targets = targets(&rig, &ports);

            // The second round finds the conntrack entries of the first.
            let mut rounds = 0;
            eventually(&format!("seed {seed}: {granted:?} arrive"), async || {
                cluster.ovn.sync_nodes().unwrap();
                for (index, port) in ports.iter().enumerate() {
                    let packets = syns(&cluster, port, step * ports.len() + index, &targets);
                    chassis.receive_on(
                        &format!("p{index}"),
                        &packets.iter().map(String::as_str).collect::<Vec<_>>(),
                    );
                }
                rounds += 1;
                rounds > 2 && deliveries(&chassis, &ports, step).is_superset(&granted)
            })
            .await;
            assert_eq!(deliveries(&chassis, &ports, step), granted, "seed {seed}");
        }
        let verified = cluster.controller.call("verify", json!([])).await;
        assert_eq!(verified["differences"], 0, "seed {seed}: {verified}");
    }
}
