//! Writes of the old leader that are in flight during a handover.

use serde_json::json;

use super::Bench;
use super::bench::pod;
use crate::model::compiled::{Kind, ObjectRef};

/// The leader has sent the removal of a deleted subnet's last finalizer when a new leader with a lagging
/// watch takes over. A pod that requests an address there gets none and reports why, whenever the write
/// arrives.
#[test]
fn a_subnet_deleted_during_a_handover_allocates_nothing() {
    let kinds = [json!({ "vpc": "ovn-cluster" }), json!({ "provider": "wan.web" })];
    // The arrival of the new leader's list is random too.
    for seed in 0..64 {
        let (overlay, arrives_late) = (seed & 1 == 0, seed & 2 == 0);
        let mut bench = Bench::cluster(seed);
        let extra = ObjectRef::cluster(Kind::Subnet, "extra");
        let mut spec = kinds[usize::from(!overlay)].clone();
        spec["cidrBlock"] = "10.20.0.0/24".into();
        bench.api.create(&extra, json!({ "spec": spec })).unwrap();
        let nad = ObjectRef::namespaced(Kind::Nad, "web", "wan");
        let config = json!({ "type": "macvlan", "ipam": { "type": "kube-ovn" } }).to_string();
        bench.api.create(&nad, json!({ "spec": { "config": config } })).unwrap();
        let old = bench.processes.len() - 1;
        let new = bench.start();
        bench.settle();
        assert!(bench.api.get(&extra).unwrap()["metadata"]["finalizers"][0].is_string());
        // Only the old leader sees the deletion and reacts.
        bench.processes[new].lagging.insert(Kind::Subnet);
        bench.api.delete(&extra, 0);
        bench.watch(old, Kind::Subnet);
        let in_flight = bench.take_writes(old);
        assert!(in_flight.iter().any(|write| format!("{write:?}").contains("finalizers")), "{in_flight:?}");
        bench.processes[old].paused = true;
        bench.elect(new);
        let arrive = |bench: &mut Bench| {
            for write in &in_flight {
                let _ = bench.api.write(write);
            }
        };
        if !arrives_late {
            arrive(&mut bench);
        }
        let requested = if overlay {
            json!({ "ovn.kubernetes.io/logical_switch": "extra" })
        } else {
            json!({ "k8s.v1.cni.cncf.io/networks": "wan" })
        };
        bench.add_pod_with("late", "n-1", requested);
        // Bound the time: with a permanently lagging watch, retries never end.
        while bench.step() {}
        if arrives_late {
            arrive(&mut bench);
        }
        bench.processes[new].lagging.clear();
        bench.settle();
        assert!(bench.api.get(&extra).is_none(), "seed {seed}, overlay: {overlay}, late: {arrives_late}");
        let key = if overlay { "ovn.kubernetes.io/ip_address" } else { "wan.web.kubernetes.io/ip_address" };
        assert_eq!(
            bench.api.annotation(&pod("web", "late"), key),
            None,
            "seed {seed}, overlay: {overlay}, late: {arrives_late}"
        );
        let said = bench.processes[new].events.iter().any(|event| {
            event.object == pod("web", "late")
                && event.warning
                && (event.message.contains("extra") || !overlay)
        });
        assert!(said, "seed {seed}, overlay: {overlay}, late: {arrives_late}");
    }
}

/// A list requested by an earlier election does not count for this one.
#[test]
fn each_election_asks_for_a_list_of_its_own() {
    use crate::model::io::{Input, Output};
    let mut bench = Bench::cluster(78);
    let core = &mut bench.processes[0].core;
    let mut numbers = Vec::new();
    for epoch in ["a", "b"] {
        core.handle(0, 0, Input::Deposed);
        let outputs = core.handle(0, 0, Input::Elected { epoch: epoch.into() });
        numbers.extend(outputs.iter().filter_map(|output| match output {
            Output::Refresh(Kind::Subnet, number) => Some(*number),
            _ => None,
        }));
        let again = core.handle(0, 0, Input::Tick);
        assert!(!again.iter().any(|output| matches!(output, Output::Refresh(..))));
    }
    assert!(numbers.len() == 2 && numbers[0] < numbers[1], "{numbers:?}");
}
