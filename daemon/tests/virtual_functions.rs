//! SR-IOV on QEMU's `igb`, with the standard plugin `host-device` and Weir as its IPAM. `make test-sriov` boots the guest.

use std::process::Command;

use daemon::host::sys::Namespace;
use daemon::kube::PodView;
use serde_json::{Value, json};

use crate::cnitool::Runtime;
use crate::support::process::{TestNode, until};
use crate::support::{addresses, answers, new_namespace, routed_pod};

const PROVIDER: &str = "fast.web";

fn sh(namespace: &Namespace, script: &str) -> String {
    let mut command = Command::new("sh");
    command.args(["-ec", script]);
    let output = namespace.run(move || command.output()).unwrap().unwrap();
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Gives the node the NIC `pf` with two functions, and returns their PCI addresses.
fn give_nic(node: &TestNode) -> Vec<String> {
    let script = format!(
        "modprobe -a igb igbvf; device=$(dirname /sys/bus/pci/devices/*/sriov_numvfs)
        echo 2 >$device/sriov_numvfs
        ip link set $(ls $device/net) name pf
        for n in 0 1; do ip link set $(ls $device/virtfn$n/net) name vf$n; basename $(readlink $device/virtfn$n); done
        for link in pf vf0 vf1; do ip link set $link netns {}; done",
        crate::support::path_of(&node.namespace)
    );
    let functions = sh(&Namespace::current().unwrap(), &script);
    // The guest's /sys then shows the node's interfaces.
    sh(&node.namespace, "mount -t sysfs sysfs /sys; ip link set pf up");
    functions.lines().map(str::to_owned).collect()
}

/// The settings of each function, and how many functions are on the node.
fn state(node: &TestNode) -> (Value, usize) {
    let shown: Value = serde_json::from_str(&sh(&node.namespace, "ip -json link show pf")).unwrap();
    let mut functions = shown[0]["vfinfo_list"].clone();
    let mut returned = 0;
    for number in 0..2 {
        let read = format!("cat /sys/class/net/pf/device/virtfn{number}/net/*/address 2>/dev/null || true");
        let own_mac = sh(&node.namespace, &read);
        returned += own_mac.lines().count();
        // The physical function shows a function's own MAC only once the function has set it.
        if functions[number]["address"] == "00:00:00:00:00:00" {
            functions[number]["address"] = own_mac.trim().into();
        }
    }
    (functions, returned)
}

fn pod(node: &TestNode, number: u8, extra: &[(&str, &str)]) -> PodView {
    let mut pod = routed_pod(number);
    let address = format!("203.0.113.{}", 10 + number);
    let mac = format!("02:00:00:00:01:{number:02x}");
    let base =
        [("allocated", "true"), ("ip_address", &address), ("mac_address", &mac), ("cidr", "203.0.113.0/24")];
    for (key, value) in base.iter().chain(&[("logical_switch", "fast")]).chain(extra) {
        pod.annotations.insert(crds::keys::pod_key(PROVIDER, key), (*value).to_owned());
    }
    node.route_pod(&pod);
    pod
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a guest with SR-IOV"]
async fn functions_get_weirs_settings_and_return_to_the_node() {
    let node = TestNode::boot().await;
    let functions = give_nic(&node);
    node.api.put("namespaces", json!({"metadata": {"name": "web"}}));
    node.api.put("vlans", json!({"metadata": {"name": "v300"}, "spec": {"id": 300}}));
    node.api.put(
        "subnets",
        json!({
            "metadata": {"name": "fast"},
            "spec": {"cidrBlock": "203.0.113.0/24", "gateway": "203.0.113.1", "provider": PROVIDER, "vlan": "v300"},
            "status": {"conditions": [{"type": "Validated", "status": "True"}]},
        }),
    );
    let daemon = node.start_daemon();
    node.wait_ready().await;
    let runtime = Runtime::new(&node);
    for (number, address) in functions.iter().enumerate() {
        let ipam = json!({"type": "kube-ovn", "server_socket": node.file("cni.sock"), "provider": PROVIDER});
        // Multus adds both keys for the device that the kubelet assigned.
        let plugin = json!({"type": "host-device", "deviceID": address, "pciBusID": address, "ipam": ipam});
        let list = json!({"cniVersion": "1.0.0", "name": format!("vf{number}"), "plugins": [plugin]});
        runtime.write(&format!("vf{number}.conflist"), &list);
    }
    let unused = state(&node);
    assert_eq!(unused.1, 2);

    let server = pod(&node, 1, &[("egress_rate", "500")]);
    let server_namespace = new_namespace();
    runtime.must("add", "vf0", &server, &server_namespace);
    let imposed = &state(&node).0[0];
    assert_eq!(imposed["address"], "02:00:00:00:01:01", "{imposed}");
    assert_eq!(
        (&imposed["vlan_list"][0]["vlan"], &imposed["rate"]["max_tx"]),
        (&json!(300), &json!(500)),
        "{imposed}"
    );
    assert!(sh(&server_namespace, "ip link show eth0").contains("02:00:00:00:01:01"));
    assert!(addresses(&server_namespace, "eth0").await.contains(&"203.0.113.11/24".to_owned()));
    until(&node, "the event", async || node.api.reasons().contains(&"PodNetworkUnfiltered".to_owned())).await;

    for number in 2..22 {
        let client = pod(&node, number, &[]);
        let namespace = new_namespace();
        runtime.must("add", "vf1", &client, &namespace);
        until(&node, "an answer", async || answers(&namespace, "eth0", "203.0.113.11").await).await;
        runtime.must("del", "vf1", &client, &namespace);
        let (imposed, returned) = state(&node);
        assert_eq!((&imposed[1], returned), (&unused.0[1], 1), "after pod {number}");
    }

    let restricted = json!({"name": "web", "labels": {crds::keys::ISOLATION_LABEL: "restricted"}});
    node.api.put("namespaces", json!({"metadata": restricted}));
    let refused = pod(&node, 30, &[]);
    let namespace = new_namespace();
    let outcome = runtime.call("add", "vf1", &refused, &namespace, "");
    assert!(!outcome.success && outcome.text.contains("is restricted"), "{}", outcome.text);
    runtime.must("del", "vf1", &refused, &namespace);

    // The sandbox vanishes while the daemon is down, and no DEL follows.
    drop(daemon);
    drop(server_namespace);
    // The kernel returns the function to its first namespace, which on a real node is the node's.
    let hand_over = format!(
        "for link in $(ip -brief link | awk '/02:00:00:00:01:01/ {{ print $1 }}'); do ip link set $link netns {} name returned; done",
        crate::support::path_of(&node.namespace)
    );
    until(&node, "the kernel to return the function", async || {
        sh(&Namespace::current().unwrap(), &hand_over);
        state(&node).1 == 2
    })
    .await;
    let _daemon = node.start_daemon();
    until(&node, "both functions to be as they were", async || state(&node) == unused).await;
    let has_record = || node.ovs.view().root_external_ids().any(|(key, _)| key.starts_with("weir-vf-"));
    until(&node, "the records to go", async || !has_record()).await;
}
