//! A pod gets the addresses of its IP object, whatever its author writes into the annotations.

use std::sync::Arc;
use std::time::Duration;

use daemon::host::netlink::Netlink;
use daemon::kube::PodView;
use daemon::pod::plug::Stage;
use serde_json::json;

use crate::support::process::{TestNode, pod_object, until};
use crate::support::{Node, addresses, delete_device, ip_objects, new_namespace, request, routed_pod};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pod_with_copied_annotations_is_rejected() {
    let mut node = Node::start().await;
    Arc::get_mut(&mut node.plugger).unwrap().patience.annotations = Duration::from_millis(200);
    let _controller = node.play_ovn_controller();
    let (original, namespace) = (routed_pod(1), new_namespace());
    node.route_pod(&original);
    node.plugger.add(&request(&original, &namespace, 1)).await.unwrap();
    let ports = node.pod_ports();

    let copy = PodView { annotations: original.annotations.clone(), ..routed_pod(2) };
    let mut same_port = copy.clone();
    same_port.annotations.insert(crds::keys::VIRTUAL_MACHINE.into(), original.name.clone());
    let inside = new_namespace();
    for (pod, allocated, reason) in
        [(&copy, false, "not found"), (&same_port, false, "not allocated to"), (&copy, true, "ip_address")]
    {
        if allocated {
            node.route_pod(&routed_pod(2));
        }
        node.write_pod(pod);
        node.plugger.prepare().await;
        let error = node.plugger.add(&request(pod, &inside, 1)).await.unwrap_err();
        assert!(error.stage == Stage::WaitAddress && error.message.contains(reason), "{error}");
        assert_eq!(node.pod_ports(), ports);
    }
    assert_eq!(node.interface(&ports[0]).unwrap().external_id("iface-id"), Some("pod-1.web"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_interface_comes_back_with_its_own_addresses_after_an_edit() {
    let node = Node::start().await;
    let _controller = node.play_ovn_controller();
    let (pod, namespace) = (routed_pod(1), new_namespace());
    node.route_pod(&pod);
    node.plugger.add(&request(&pod, &namespace, 1)).await.unwrap();
    let mut copied = routed_pod(2).annotations;
    copied.insert(crds::keys::VIRTUAL_MACHINE.into(), "pod-2".into());
    node.route_pod(&routed_pod(2));
    for annotations in [routed_pod(2).annotations, copied, [].into()] {
        node.write_pod(&PodView { annotations, ..pod.clone() });
        delete_device(&node.namespace, &namespace, "eth0").await;
        let repaired = node.plugger.replug(true).await;
        assert_eq!(repaired.done.len(), 1, "{repaired:?}");
        assert_eq!(addresses(&namespace, "eth0").await, ["10.16.0.11/16", "fd00::11/112"]);
        let link = Netlink::in_namespace(&namespace).await.unwrap().require_link("eth0").await.unwrap();
        assert_eq!(link.mac.unwrap().to_string(), "0a:58:0a:10:00:0b");
        assert_eq!(node.interface(&repaired.done[0]).unwrap().external_id("iface-id"), Some("pod-1.web"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ip_objects_are_watched_by_node_and_fetched_only_if_the_watch_lacks_them() {
    let machine = TestNode::boot().await;
    let _agent = machine.start_daemon();
    machine.wait_ready().await;
    // Of other nodes, it needs only the few that have an EIP.
    let selects = |query: &String| query.contains("node-name%3Dn1") || query.contains("rerouted%3Dnat&");
    assert!(machine.api.queries("ips").iter().all(selects));
    let (pod, namespace) = (routed_pod(1), new_namespace());
    machine.route_pod(&pod);
    machine.add(&request(&pod, &namespace, 1)).await;
    assert_eq!(machine.api.asked("ips", "pod-1.web"), 0);

    // The target of a migration: the IP object is still labelled with the source node.
    let (mut target, namespace) = (PodView { vmi: Some("vm".into()), ..routed_pod(2) }, new_namespace());
    target.annotations.insert(crds::keys::VIRTUAL_MACHINE.into(), "vm".into());
    target.annotations.insert("kubevirt.io/migrationJobName".into(), "job".into());
    machine.api.put_silently("ips", ip_objects(&target).remove(0));
    let mut object = pod_object(&target);
    object["metadata"]["ownerReferences"] =
        json!([{"apiVersion": "kubevirt.io/v1", "kind": "VirtualMachineInstance", "name": "vm"}]);
    machine.api.put("pods", object);
    assert_eq!(machine.add(&request(&target, &namespace, 1)).await.ips[0].ip, "10.16.0.12");
    assert_eq!(machine.api.asked("ips", "vm.web"), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn annotations_that_cannot_be_read_are_named_in_events() {
    let machine = TestNode::boot().await;
    let _agent = machine.start_daemon();
    machine.wait_ready().await;
    let (mut pod, namespace) = (routed_pod(1), new_namespace());
    for (key, value) in [
        ("ovn.kubernetes.io/mirror", "yes"),
        ("ovn.kubernetes.io/routes", r#"[{"dest":"10.73.0.0/24","gw":"10.16.0.254"}]"#),
        ("kubernetes.io/egress-bandwidth", "fast"),
        ("kubernetes.io/ingress-bandwidth", "1M"),
    ] {
        pod.annotations.insert(key.into(), value.into());
    }
    machine.route_pod(&pod);
    let answer = machine.add(&request(&pod, &namespace, 1)).await;
    assert!(answer.routes.iter().all(|route| route.gw != "10.16.0.254"), "{answer:?}");
    for word in ["mirror", "dest", "egress-bandwidth"] {
        let named = |event: &serde_json::Value| {
            event["reason"] == "PodNetworkOptionIgnored" && event["message"].to_string().contains(word)
        };
        until(&machine, word, async || machine.api.events().iter().any(named)).await;
    }
    let explained = machine.ask("explain", json!({"kind": "Pod", "namespace": "web", "name": "pod-1"})).await;
    assert_eq!(explained["interfaces"][0]["limits"]["effect"]["ingress"], "htb", "{explained}");
}
