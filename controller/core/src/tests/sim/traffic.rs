//! Services, NetworkPolicies and underlay subnets under random orders, edits and faults.

use serde_json::{Value, json};

use super::independence::{Set, build, namespace, node, pod_of, subnet};
use super::orders::seeds;
use super::{Faults, Rng, canon};
use crate::model::compiled::{Kind, ObjectRef};

fn pick(rng: &mut Rng, choices: Value) -> Value {
    choices[rng.below(choices.as_array().unwrap().len())].clone()
}

fn selector(rng: &mut Rng) -> Value {
    let expression = |operator| json!({ "matchExpressions": [{ "key": "app", "operator": operator, "values": ["a", "b"] }] });
    pick(rng, json!([{}, { "matchLabels": { "app": "a" } }, expression("In"), expression("NotIn")]))
}

fn rule(rng: &mut Rng, side: &str) -> Value {
    let peers = json!([
        [],
        [{ "podSelector": selector(rng) }],
        [{ "namespaceSelector": selector(rng), "podSelector": selector(rng) }],
        [{ "ipBlock": { "cidr": "10.0.0.0/8", "except": ["10.16.0.0/16"] } }, { "namespaceSelector": {} }],
    ]);
    json!([{ side: pick(rng, peers), "ports": pick(rng, json!([[], [{ "port": 80 }], [{ "port": "http" }]])) }])
}

/// Always the same objects with the same addresses; labels and specs are random.
fn objects(rng: &mut Rng) -> Set {
    let labels = |rng: &mut Rng| json!({ "app": pick(rng, json!(["a", "b", "c"])) });
    let mode = rng.below(3);
    let lan = json!({
        "vlan": "v", "enableLb": rng.chance(50), "logicalGateway": mode == 1,
        "u2oInterconnection": mode == 2, "u2oInterconnectionIP": "172.18.0.2",
    });
    let mut set = vec![
        node("n-1", 1, true),
        node("n-2", 2, true),
        namespace("web", labels(rng)),
        namespace("ops", labels(rng)),
        (ObjectRef::cluster(Kind::ProviderNetwork, "net1"), json!({ "spec": {} })),
        (ObjectRef::cluster(Kind::Vlan, "v"), json!({ "spec": { "id": 7, "provider": "net1" } })),
        (ObjectRef::cluster(Kind::ServiceCidr, "more"), json!({ "spec": { "cidrs": ["10.200.0.0/16"] } })),
        subnet("lan", "172.18.0.0/24", lan),
    ];
    // Two of the names give one port group name.
    for (index, (namespace, name)) in [("web", "a-b"), ("web", "a.b"), ("ops", "c")].into_iter().enumerate() {
        let object = |kind| ObjectRef::namespaced(kind, namespace, name);
        let (switch, ip, node) = [
            ("ovn-default", "10.16.0.9", "n-1"),
            ("lan", "172.18.0.9", "n-2"),
            ("ovn-default", "10.16.0.8", "n-2"),
        ][index];
        let annotations =
            json!({ "ovn.kubernetes.io/logical_switch": switch, "ovn.kubernetes.io/ip_address": ip });
        let (pod, mut body) = pod_of(namespace, name, node, annotations);
        body["metadata"]["labels"] = labels(rng);
        body["spec"]["containers"] =
            json!([{ "ports": [{ "name": "http", "containerPort": 8080 + index }] }]);
        let service = json!({ "spec": {
            "clusterIPs": [format!("10.96.0.{}", index + 1)], "ports": [{ "port": 80 }],
            "internalTrafficPolicy": pick(rng, json!(["Cluster", "Local"])),
            "sessionAffinity": pick(rng, json!(["None", "ClientIP"])),
            "sessionAffinityConfig": { "clientIP": { "timeoutSeconds": pick(rng, json!([60, 10800])) } },
        } });
        let slice = json!({
            "metadata": { "labels": { "kubernetes.io/service-name": name } },
            "ports": [{ "port": 8080 }],
            "endpoints": [{ "addresses": [ip], "nodeName": node, "conditions": { "ready": rng.chance(70) },
                "targetRef": { "kind": "Pod", "name": name } }],
        });
        let policy = json!({
            "metadata": { "annotations": {
                "ovn.kubernetes.io/enable_log": rng.chance(30).to_string(),
                "ovn.kubernetes.io/acl_log_meter_rate": "5",
            } },
            "spec": { "podSelector": selector(rng), "ingress": rule(rng, "from"), "egress": rule(rng, "to") },
        });
        set.extend([
            (pod, body),
            (object(Kind::Service), service),
            (object(Kind::EndpointSlice), slice),
            (object(Kind::NetworkPolicy), policy),
        ]);
    }
    set
}

#[test]
fn every_order_of_creation_ends_the_same() {
    for seed in seeds(8) {
        let mut rng = Rng::new(seed);
        let set = objects(&mut rng);
        let mut order: Vec<usize> = (0..set.len()).collect();
        let expected = canon::content(&build(1, &set, &order, 0), true);
        rng.shuffle(&mut order);
        let differences = canon::differences(&expected, &canon::content(&build(seed, &set, &order, 1), true));
        assert!(differences.is_empty(), "seed {seed}:\n{}", differences.join("\n"));
    }
}

#[test]
fn incremental_changes_equal_a_full_recompute() {
    // The last one turns u2oInterconnection on again in a terminating subnet.
    for seed in seeds(8).chain([950]) {
        let mut rng = Rng::new(seed);
        let set = objects(&mut rng);
        let mut bench = build(seed, &set, &Vec::from_iter(0..set.len()), 0);
        (bench.faults, bench.verify_every) = (Faults { lost: 3, relist: 3, write: 3 }, 11);
        for _ in 0..80 {
            let (object, body) = objects(&mut rng).swap_remove(2 + rng.below(set.len() - 2));
            match bench.api.get(&object) {
                None => bench.api.create(&object, body).unwrap(),
                Some(_) if rng.chance(25) => bench.api.delete(&object, 0),
                Some(_) => bench.api.edit(&object, body),
            }
            for _ in 0..rng.below(12) {
                bench.step();
            }
        }
        bench.faults = Faults::default();
        bench.settle();
        assert!(bench.core().quiet(), "seed {seed}: {:#?}", bench.core().plan());
        assert_eq!(bench.core().counters().commit.failures, 0, "seed {seed}");
        let next = bench.succeed();
        assert_eq!((bench.writes_of(next), &bench.api.writes), (0, &Vec::new()), "seed {seed}");
    }
}
