//! Drift repair of OVS rows and devices: each kind of external change is reverted within seconds, without waiting
//! for the resync.

use std::time::Duration;

use daemon::host::netlink::Netlink;
use daemon::host::sys::Namespace;
use daemon::kube::PodView;
use daemon::ovs::{Interface, View};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use ovsdb::{Operation, Value};
use serde_json::json;

use crate::support;
use crate::support::drift::{is_restored, node, plugged, run};
use crate::support::process::TestNode;
use crate::support::{addresses, answers, new_namespace, request, routed_pod, start_vswitchd};

fn remove_port(view: &View, name: &str) -> Vec<Operation> {
    daemon::ovs::plan::remove_port(view, name)
}

fn update_ids(row: &Interface, pairs: &[(&str, &str)]) -> Vec<Operation> {
    let ids = Value::string_map(pairs.iter().copied());
    vec![Operation::update("Interface").by_uuid(row.uuid()).column("external_ids", ids).build()]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pod_port_is_restored() {
    let (machine, _agent) = node().await;
    let (_pod, namespace, request, port) = plugged(&machine, &[]).await;
    let row = || machine.ovs.view().interface(&port);
    let ids = |row: &Interface| -> Vec<(String, String)> {
        row.external_ids().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    };
    let (before, uuid) = (ids(&row().unwrap()), row().unwrap().uuid());
    machine.ovs.commit(remove_port(&machine.ovs.view(), &port)).await.unwrap();
    is_restored(&machine, "a pod's port", async || {
        row().is_some_and(|row| row.uuid() != uuid && ids(&row) == before)
    })
    .await;
    assert!(answers(&namespace, "eth0", "10.16.0.1").await);

    // Even with external IDs that name another interface.
    let (other, ours) = (("iface-id", "other"), ("vendor", "kube-ovn"));
    for marks in [
        &[other, ours][..],
        &[other, ours, ("container_id", "other")],
        &[other, ours, ("container_id", "other"), ("ifname", "other")],
    ] {
        machine.ovs.commit(update_ids(&row().unwrap(), marks)).await.unwrap();
        is_restored(&machine, &format!("a port's marks from {marks:?}"), async || {
            row().is_some_and(|row| ids(&row) == before)
        })
        .await;
    }
    let mut theirs: Vec<(&str, &str)> =
        before.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
    theirs.retain(|(key, _)| *key != "container_id");
    theirs.push(("container_id", "other"));
    machine.ovs.commit(update_ids(&row().unwrap(), &theirs)).await.unwrap();
    is_restored(&machine, "its container", async || row().is_some_and(|row| ids(&row) == before)).await;
    // A port removed by DEL is not restored.
    machine.del(&request).await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert!(row().is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_node_port_is_restored() {
    let (machine, _agent) = node().await;
    machine.ovs.commit(remove_port(&machine.ovs.view(), "ovn0")).await.unwrap();
    let nets = ["100.64.0.2/16", "fd00:100::2/112"];
    is_restored(&machine, "ovn0", async || {
        let row = machine.ovs.view().interface("ovn0");
        row.is_some_and(|row| row.external_id("iface-id") == Some("node-n1"))
            && addresses(&machine.namespace, "ovn0").await == nets
            && answers(&machine.namespace, "ovn0", "100.64.0.1").await
    })
    .await;
    let row = machine.ovs.view().interface("ovn0").unwrap();
    machine.ovs.commit(update_ids(&row, &[("iface-id", "other")])).await.unwrap();
    is_restored(&machine, "its marks", async || {
        machine.ovs.view().interface("ovn0").unwrap().external_id("iface-id") == Some("node-n1")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pod_veth_is_restored() {
    let (machine, _agent) = node().await;
    let (_pod, namespace, _, port) = plugged(&machine, &[]).await;
    let nets = addresses(&namespace, "eth0").await;
    machine.host.netlink.delete_link(&port).await.unwrap();
    is_restored(&machine, "a pod's veth pair", async || {
        addresses(&namespace, "eth0").await == nets && answers(&namespace, "eth0", "10.16.0.1").await
    })
    .await;
    let broken = machine.ovs.view().interfaces().filter(|row| row.ofport() == Some(-1)).count();
    assert_eq!(broken, 0);
    is_restored(&machine, "and it is reported", async || {
        machine.api.reasons().contains(&"PodNetworkRestored".into())
    })
    .await;
}

/// Whether a pod's device has carrier.
async fn has_carrier(namespace: &Namespace) -> bool {
    let inside = Netlink::in_namespace(namespace).await.unwrap();
    inside.link("eth0").await.unwrap().is_some_and(|link| link.running)
        && addresses(namespace, "eth0").await.len() == 2
}

/// A second pod, whose device ovs-vswitchd makes.
async fn internal(machine: &TestNode, pairs: &[(&str, &str)]) -> (PodView, Namespace) {
    let (mut pod, namespace) = (routed_pod(2), new_namespace());
    for (key, value) in [("pod_nic_type", "internal-port")].iter().chain(pairs) {
        pod.annotations.insert(crds::keys::pod_key("ovn", key), (*value).to_owned());
    }
    machine.route_pod(&pod);
    machine.add(&request(&pod, &namespace, 1)).await;
    (pod, namespace)
}

/// Edits to a running pod's annotations do not cost it its network.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pod_with_wrong_annotations_keeps_its_network() {
    let (mut machine, _agent) = node().await;
    let limits = [("ingress_rate", "20"), ("egress_rate", "10")];
    let (pod, namespace, _, port) = plugged(&machine, &limits).await;
    let (second, second_namespace) = internal(&machine, &limits).await;
    for mut pod in [pod, second] {
        for (key, value) in [("ingress_rate", "abc"), ("egress_rate", "-"), ("routes", "{")] {
            pod.annotations.insert(crds::keys::pod_key("ovn", key), value.into());
        }
        machine.route_pod(&pod);
        is_restored(&machine, "its owner is notified", async || {
            machine.api.events().iter().any(|event| {
                event["reason"] == "ValidatePodNetworkFailed" && event["involvedObject"]["name"] == pod.name
            })
        })
        .await;
    }
    machine.host.netlink.delete_link(&port).await.unwrap();
    is_restored(&machine, "the pair", async || has_carrier(&namespace).await).await;
    let limited = |view: &View| {
        let policed = view.interface(&port)?.column("ingress_policing_rate").and_then(Value::as_i64)?;
        let qos = view.port(&port)?.get("qos")?.set_uuids().next()?;
        Some((policed, view.qos(&qos)?.map_get("other_config", "max-rate")?.to_owned()))
    };
    let as_before = Some((10_000, "20000000".to_owned()));
    // The pair is up before its row is written.
    is_restored(&machine, "limits as before", async || limited(&machine.ovs.view()) == as_before).await;
    for round in ["1", "2"] {
        // Any OVS change triggers a scan, so the daemon sees the intact port in between.
        let ids = [("round".to_owned(), round.to_owned())].into();
        machine.ovs.apply(|view| daemon::ovs::plan::set_root_external_ids(view, &ids)).await.unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;
        let uuid = machine.ovs.view().interface(&port).unwrap().uuid();
        machine.ovs.commit(remove_port(&machine.ovs.view(), &port)).await.unwrap();
        is_restored(&machine, "the port", async || {
            machine.ovs.view().interface(&port).is_some_and(|row| row.uuid() != uuid)
                && has_carrier(&namespace).await
        })
        .await;
        assert_eq!(limited(&machine.ovs.view()), as_before, "limits as before");
    }

    machine.vswitchd = None;
    if support::userspace() {
        is_restored(&machine, "without the switch it is dead", async || {
            !has_carrier(&second_namespace).await
        })
        .await;
    }
    machine.vswitchd = Some(start_vswitchd(&machine.namespace, &machine.server));
    is_restored(&machine, "the internal port", async || has_carrier(&second_namespace).await).await;
}

/// The daemon was away while a pair was deleted and OVS restarted; and the API server is slow to list the pods.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damage_during_downtime_is_repaired_once_pods_are_listed() {
    let (mut machine, agent) = node().await;
    let (_pod, namespace, _, port) = plugged(&machine, &[]).await;
    let (_second, second_namespace) = internal(&machine, &[]).await;
    drop(agent);
    machine.host.netlink.delete_link(&port).await.unwrap();
    machine.vswitchd = None;
    machine.vswitchd = Some(start_vswitchd(&machine.namespace, &machine.server));
    machine.api.hold("pods");
    let asked = machine.api.queries("subnets").len();
    let _agent = machine.start_daemon();
    is_restored(&machine, "the agent is there", async || machine.api.queries("subnets").len() > asked).await;
    // Long enough for the first repair pass and for orphan cleanup.
    tokio::time::sleep(Duration::from_secs(4)).await;
    assert!(machine.ovs.view().interface(&port).is_some(), "nobody is gone before pods are known");
    machine.api.release("pods");
    is_restored(&machine, "the pair", async || has_carrier(&namespace).await).await;
    is_restored(&machine, "the internal port", async || has_carrier(&second_namespace).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn qdiscs_are_restored_on_both_ends() {
    let (machine, agent) = node().await;
    let (_pod, namespace, _, port) =
        plugged(&machine, &[("ingress_rate", "20"), ("egress_rate", "10")]).await;
    let inside = Netlink::in_namespace(&namespace).await.unwrap();
    let (host, eth0) = (&machine.host.netlink, inside.require_link("eth0").await.unwrap().index);
    let end = host.require_link(&port).await.unwrap().index;
    let shaped = async || inside.qdiscs(eth0).await.unwrap().iter().any(|qdisc| qdisc.tbf.is_some());
    let ceiling = async || host.htb_ceiling(end, 1).await.unwrap();
    is_restored(&machine, "the limits", async || shaped().await && ceiling().await.is_some()).await;

    // A running daemon may restore the shaper before the test has seen it missing.
    let agent_pid = Pid::from_raw(agent.0.id().try_into().unwrap());
    kill(agent_pid, Signal::SIGSTOP).unwrap();
    run(&namespace, "tc qdisc del dev eth0 root");
    assert!(!shaped().await);
    kill(agent_pid, Signal::SIGCONT).unwrap();
    is_restored(&machine, "the pod's shaper", shaped).await;

    if !support::userspace() {
        let policed = async || !host.policing_rates(end).await.unwrap().is_empty();
        assert!(policed().await);
        run(&machine.namespace, &format!("tc qdisc del dev {port} ingress"));
        is_restored(&machine, "the policing", policed).await;
    }
    let before = ceiling().await;
    run(&machine.namespace, &format!("tc qdisc del dev {port} root"));
    is_restored(&machine, "the host's shaper", async || ceiling().await == before).await;
    run(
        &machine.namespace,
        &format!("tc class change dev {port} parent 1:fffe classid 1:1 htb rate 1mbit ceil 1mbit"),
    );
    is_restored(&machine, "its rate", async || ceiling().await == before).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn qos_rows_are_restored() {
    let (machine, _agent) = node().await;
    let (_pod, _namespace, _, port) =
        plugged(&machine, &[("ingress_rate", "20"), ("egress_rate", "10")]).await;
    let state = || {
        let view = machine.ovs.view();
        let policed = view.interface(&port)?.column("ingress_policing_rate").and_then(Value::as_i64)?;
        let qos = view.port(&port)?.get("qos")?.set_uuids().next()?;
        let rate = view.qos(&qos)?.map_get("other_config", "max-rate")?.to_owned();
        let queue = *view.queues_of(&qos).first()?;
        let ceiling = view.queue(&queue)?.map_get("other_config", "max-rate")?.to_owned();
        Some((policed, view.qos(&qos)?.str("type")?.to_owned(), rate, ceiling, view.all_qos().count()))
    };
    let right = (10_000, "linux-htb".to_owned(), "20000000".to_owned(), "20000000".to_owned(), 1);
    is_restored(&machine, "the rows", async || state().as_ref() == Some(&right)).await;
    let view = machine.ovs.view();
    let (row, of_port) = (view.interface(&port).unwrap(), view.port(&port).unwrap().uuid);
    // The only QoS and Queue rows; a repair may recreate them.
    let nothing = || Value::uuids(Vec::<ovsdb::Uuid>::new());
    for (what, operation) in [
        (
            "the policing",
            Operation::update("Interface").by_uuid(row.uuid()).column("ingress_policing_rate", 7).build(),
        ),
        (
            "the queue",
            Operation::update("Queue").column("other_config", Value::string_map([("max-rate", "5")])).build(),
        ),
        (
            "the discipline",
            Operation::update("QoS").column("other_config", Value::string_map([("max-rate", "5")])).build(),
        ),
        ("the port's", Operation::update("Port").by_uuid(of_port).column("qos", nothing()).build()),
    ] {
        machine.ovs.commit(vec![operation]).await.unwrap();
        is_restored(&machine, what, async || state().as_ref() == Some(&right)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mirror_rows_are_restored() {
    let (machine, _agent) = node().await;
    plugged(&machine, &[("mirror", "true")]).await;
    let members = || {
        let view = machine.ovs.view();
        let uuid = view.bridge("br-int")?.get("mirrors")?.set_uuids().next()?;
        Some((uuid, view.mirror(&uuid)?.get("select_dst_port")?.set_uuids().count()))
    };
    is_restored(&machine, "the mirror", async || members().is_some_and(|(_, count)| count == 1)).await;
    let (mirror, _) = members().unwrap();
    let nothing = Value::uuids(Vec::<ovsdb::Uuid>::new());
    let empty =
        Operation::update("Mirror").by_uuid(mirror).column("select_dst_port", nothing.clone()).build();
    machine.ovs.commit(vec![empty]).await.unwrap();
    is_restored(&machine, "a member", async || members().is_some_and(|(_, count)| count == 1)).await;
    let bridge = machine.ovs.view().bridge("br-int").unwrap().uuid;
    let none = Operation::update("Bridge").by_uuid(bridge).column("mirrors", nothing).build();
    machine.ovs.commit(vec![none]).await.unwrap();
    is_restored(&machine, "the mirror itself", async || members().is_some_and(|(_, count)| count == 1)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_node_identity_is_restored() {
    let (machine, _agent) = node().await;
    machine
        .api
        .wait_node("chassis", |node| node["metadata"]["annotations"][crds::keys::CHASSIS] == "chassis-1")
        .await;
    let mut node = machine.api.get("nodes", "", "n1").unwrap();
    node["metadata"]["annotations"][crds::keys::CHASSIS] = json!("another");
    machine.api.put("nodes", node);
    let annotation = || {
        machine.api.get("nodes", "", "n1").unwrap()["metadata"]["annotations"][crds::keys::CHASSIS].clone()
    };
    is_restored(&machine, "the chassis annotation", async || annotation() == "chassis-1").await;
    let ids = [("ovn-encap-ip".to_owned(), "192.0.2.1".to_owned())].into();
    machine.ovs.apply(|view| daemon::ovs::plan::set_root_external_ids(view, &ids)).await.unwrap();
    is_restored(&machine, "the encapsulation address", async || {
        machine.ovs.view().root_external_id("ovn-encap-ip") == Some("10.9.0.11")
    })
    .await;
}
