//! Operator actions on a node: `--check`, deleting the daemon's files, changing the log level and `--cleanup`.

use std::process::{Command, Stdio};

use daemon::host::netlink::Veth;
use daemon::ovs::{PortSpec, plan};
use serde_json::json;

use crate::support;
use crate::support::process::{TestNode, call};
use crate::support::rates::until;
use crate::support::{addresses, answers, new_namespace, request, routed_pod};

/// Runs a script on the node and returns what it printed.
fn on_node(machine: &TestNode, script: &'static str) -> String {
    let run = move || Command::new("sh").args(["-c", script]).stdin(Stdio::null()).output();
    let output = machine.namespace.run(run).unwrap().unwrap();
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Every rule, chain and set of the host, in order, without the empty built-in chains that listing a table creates.
const FIREWALL: &str =
    "for save in iptables-nft-save ip6tables-nft-save; do $save | grep -E '^-A|^:.* - '; done; ipset save";
/// Routes and policy rules. The order of link-local prefixes depends on when each link got IPv6, which a bridged NIC
/// lacks.
const ROUTES: &str = "ip route; ip -6 route | sed 's/ expires.*//' | grep -v ^fe80; ip -6 route | grep ^fe80 | sort; \
    ip rule; ip -6 rule";
/// Foreign rules, including some in the chains that Weir hooks into.
const FOREIGN: &str = "iptables-nft -t nat -A POSTROUTING -s 192.0.2.0/24 -j MASQUERADE && \
    iptables-nft -t filter -N SITE && iptables-nft -A FORWARD -j SITE && iptables-nft -A SITE -s 192.0.2.1 -j DROP && \
    ip6tables-nft -A INPUT -s 2001:db8::/32 -j ACCEPT && \
    ipset create site4 hash:net && ipset add site4 192.0.2.0/25";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_checked_served_and_cleaned_up() {
    let machine = TestNode::boot().await;
    let (fit, table) = machine.run_daemon("--check");
    assert!(fit, "{table}");
    on_node(&machine, FOREIGN);
    let before = on_node(&machine, FIREWALL);
    let routes = on_node(&machine, ROUTES);

    let agent = machine.start_daemon();
    machine.wait_ready().await;
    let (pod, namespace) = (routed_pod(1), new_namespace());
    machine.route_pod(&pod);
    let added = request(&pod, &namespace, 1);
    machine.add(&added).await;
    assert!(answers(&namespace, "eth0", "10.16.0.1").await);
    until("Weir's rules", async || on_node(&machine, FIREWALL).contains("OVN-")).await;

    // Deleted files are restored and calls keep working.
    let (socket, conflist) = (machine.file("cni.sock"), machine.file("net.d/01-kube-ovn.conflist"));
    until("the configuration", async || conflist.exists()).await;
    std::fs::remove_file(&socket).unwrap();
    std::fs::remove_file(&conflist).unwrap();
    until("the socket is back", async || {
        call(&socket, "GET", "/api/v1/status", &json!({})).await.is_ok_and(|(code, _)| code == 200)
    })
    .await;
    until("the configuration is back", async || conflist.exists()).await;
    assert!(machine.get("/livez").await.contains("200 OK"));

    // The level changes while it runs.
    let reply = machine.ask("log", json!({"filter": "info,daemon=trace"})).await;
    assert_eq!(reply["filter"], "info,daemon=trace");
    assert_eq!(machine.ask("log", json!({})).await["filter"], "info,daemon=trace");
    assert_eq!(machine.ask("log", json!({"filter": ""})).await["filter"], "info,daemon=debug");

    // A running daemon would recreate everything.
    let (left, why) = machine.run_daemon("--cleanup");
    assert!(!left && why.contains("the daemon is still serving"), "{why}");
    drop(agent);
    std::fs::create_dir_all(machine.file("bin")).unwrap();
    // Leftovers of an interrupted repair or ADD.
    let veth = Veth { name: "0011223344ff_h", peer: "eth7", peer_mac: None, peer_namespace: None, mtu: None };
    machine.host.netlink.add_veth(&veth).await.unwrap();
    let notes =
        ["0011223344ff_h", "001122334400_c"].map(|port| (format!("weir-port-{port}"), "{}".to_owned()));
    machine.ovs.apply(|view| plan::set_root_external_ids(view, &notes.clone().into())).await.unwrap();
    for plugin in ["kube-ovn", "portmap"] {
        std::fs::write(machine.file("bin").join(plugin), "x").unwrap();
    }
    let (left, output) = machine.run_daemon("--cleanup");
    assert!(left, "{output}");
    assert_eq!(output.contains("eth1 has its addresses and routes back"), support::userspace(), "{output}");
    assert_eq!(on_node(&machine, FIREWALL), before, "others' rules and sets are as they were");
    assert_eq!(addresses(&machine.namespace, "eth1").await, ["10.9.0.11/24", "fd09::11/64"]);
    assert_eq!(on_node(&machine, ROUTES), routes);
    until("Weir's bridges and links are gone", async || {
        let links = on_node(&machine, "ip -o link");
        !links.contains("br-phy") && !links.contains("ovn0") && !links.contains("_h@")
    })
    .await;
    let view = machine.ovs.view();
    assert!(view.interface("ovn0").is_none() && view.root_external_id("ovn-encap-ip").is_none());
    assert_eq!(view.root_external_id("system-id"), Some("chassis-1"), "not managed by Weir");
    let notes = view.root_external_ids().filter(|(key, _)| key.starts_with("weir-port-")).count();
    assert_eq!(notes, 0, "{output}");
    assert!(view.interface("gw-port").is_some(), "not managed by Weir");
    assert!(!conflist.exists() && !socket.exists() && !machine.file("bin/kube-ovn").exists());
    assert!(machine.file("bin/portmap").exists(), "the node's");
    // A foreign port with the mirror's name, on a foreign bridge.
    let theirs = support::bridge("br-site");
    machine.ovs.apply(|view| plan::ensure_bridge(view, &theirs)).await.unwrap();
    let port = PortSpec {
        bridge: "br-site".into(),
        name: "mirror0".into(),
        kind: "internal".into(),
        ..PortSpec::default()
    };
    machine.ovs.apply(|view| plan::ensure_port(view, &port)).await.unwrap();
    let (left, output) = machine.run_daemon("--cleanup");
    assert!(left && output.contains("nothing to clean up on this node"), "{output}");
    assert!(machine.ovs.view().port_names("br-site").contains("mirror0"), "not managed by Weir");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cleanup_removes_stray_pairs_and_keeps_foreign_ones() {
    let machine = TestNode::boot().await;
    on_node(
        &machine,
        "for name in 0011223344ff_h 00112233_net1_h storage-link_h facade_h 5566778899aa_h; do
            ip link add name $name type veth
        done
        ip link add theirs type bridge; ip link set 5566778899aa_h master theirs",
    );
    let (left, output) = machine.run_daemon("--cleanup");
    assert!(left, "{output}");
    let links = machine.host.netlink.links().await.unwrap().into_iter().map(|link| link.name);
    let staying: Vec<String> = links.filter(|name| name.ends_with("_h")).collect();
    assert_eq!(staying, ["storage-link_h", "facade_h", "5566778899aa_h"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn contradictory_flags_fail_startup_with_a_remedy() {
    let machine = TestNode::boot().await;
    for (argument, word) in [
        ("--iface=eth[", "not a regular expression"),
        ("--cni-conf-name=kube-ovn.txt", "does not end in .conflist"),
        ("--mirror-iface=br-int", "reserved port name"),
    ] {
        let (started, why) = machine.run_daemon(argument);
        assert!(!started && (machine.log() + &why).contains(word), "{argument}: {why}");
    }
}
