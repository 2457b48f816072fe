//! The kube-proxy replacement of the running daemon, with real packets in both families.
//!
//! The namespace behind `ovn0` plays all pods, and the one behind the NICs an external client.

use std::collections::BTreeSet;
use std::io::ErrorKind::{self, ConnectionRefused, TimedOut};
use std::net::UdpSocket;
use std::time::Duration;

use daemon::host::sys::Namespace;
use serde_json::{Value, json};

use crate::support::Process;
use crate::support::process::{TestNode, until};
use crate::support::services::{connect, endpoint, serve, service, sh, slice};

const FLAG: &str = "--kube-proxy-replacement";

/// The addresses of one family.
struct Family {
    name: &'static str,
    cluster_ip: &'static str,
    ingress: &'static str,
    external: &'static str,
    node: &'static str,
    join: &'static str,
    outside: &'static str,
    /// Endpoints on this node and on another.
    local: &'static str,
    remote: &'static str,
}

const FAMILIES: [Family; 2] = [
    Family {
        name: "IPv4",
        cluster_ip: "10.96.0.5",
        ingress: "192.0.2.5",
        external: "192.0.2.6",
        node: "10.9.0.11",
        join: "100.64.0.2",
        outside: "10.9.0.1",
        local: "10.16.0.5",
        remote: "10.16.0.6",
    },
    Family {
        name: "IPv6",
        cluster_ip: "fd96::5",
        ingress: "2001:db8::5",
        external: "2001:db8::6",
        node: "fd09::11",
        join: "fd00:100::2",
        outside: "fd09::1",
        local: "fd00::5",
        remote: "fd00::6",
    },
];

impl Family {
    /// The NodePort, the load balancer's address and the external IP.
    fn external_addresses(&self) -> [(&'static str, u16); 3] {
        [(self.node, 30080), (self.ingress, 80), (self.external, 80)]
    }

    fn endpoints(&self, machine: &TestNode, endpoints: &[Value]) {
        machine.api.put("endpointslices", slice("web", self.name, endpoints));
    }
}

/// A node with the Service `web`, which has every kind of address and two endpoints in each family.
async fn start() -> (TestNode, Process) {
    let machine = TestNode::boot().await;
    let addresses = FAMILIES.map(|family| json!({"type": "InternalIP", "address": family.node}));
    machine.api.edit("nodes", "", "n1", &json!({"status": {"addresses": addresses}}));
    let mut web = service("web", &FAMILIES.map(|family| family.cluster_ip));
    web["spec"]["type"] = json!("LoadBalancer");
    web["spec"]["externalIPs"] = json!(FAMILIES.map(|family| family.external));
    web["spec"]["ports"] = json!([
        {"name": "tcp", "protocol": "TCP", "port": 80, "nodePort": 30080},
        {"name": "udp", "protocol": "UDP", "port": 80, "nodePort": 30080},
        {"name": "sctp", "protocol": "SCTP", "port": 80},
    ]);
    web["status"] =
        json!({"loadBalancer": {"ingress": FAMILIES.map(|family| json!({"ip": family.ingress}))}});
    machine.api.put("services", web);
    sh(
        &machine.namespace,
        "echo 1 | tee /proc/sys/net/ipv4/ip_forward /proc/sys/net/ipv6/conf/all/forwarding",
    );
    for family @ Family { ingress, external, node, join, local, remote, .. } in &FAMILIES {
        family.endpoints(&machine, &[endpoint(local, "n1"), endpoint(remote, "n2")]);
        let nodad = if family.name == "IPv6" { "nodad preferred_lft 0" } else { "" };
        let pods = format!("for ip in {local} {remote}; do ip address add $ip dev gw {nodad}; done");
        sh(&machine.gateway, &format!("{pods}; ip route add default via {join}"));
        sh(
            &machine.underlay,
            &format!("ip route add {ingress} via {node}; ip route add {external} via {node}"),
        );
    }
    serve(&machine.gateway);
    let daemon = machine.start_daemon_with(&[FLAG]);
    machine.wait_ready().await;
    for family in &FAMILIES {
        wait_backends(&machine, &machine.namespace, (family.cluster_ip, 80), &[family.local, family.remote])
            .await;
    }
    (machine, daemon)
}

fn edit(machine: &TestNode, spec: Value) {
    machine.api.edit("services", "web", "web", &json!({"spec": spec})).unwrap();
}

fn ask(from: &Namespace, (ip, port): (&'static str, u16)) -> Result<(String, String), ErrorKind> {
    from.run(move || connect(ip, port)).unwrap()
}

/// The backends that 25 connections reach.
fn backends(from: &Namespace, to: (&'static str, u16)) -> Result<BTreeSet<String>, ErrorKind> {
    (0..25).map(|_| ask(from, to).map(|(backend, _)| backend)).collect()
}

async fn wait_backends(machine: &TestNode, from: &Namespace, to: (&'static str, u16), expected: &[&str]) {
    let expected = Ok(expected.iter().map(|backend| (*backend).to_owned()).collect());
    until(machine, &format!("{to:?} to lead to {expected:?}"), async || backends(from, to) == expected).await;
}

async fn wait_error(machine: &TestNode, from: &Namespace, to: (&'static str, u16), expected: ErrorKind) {
    until(machine, &format!("{to:?} to fail with {expected}"), async || ask(from, to) == Err(expected)).await;
}

/// Waits until a health check from outside has this status, and returns its body.
async fn wait_health(machine: &TestNode, target: &str, status: &str) -> String {
    let curl = format!("curl -sg --noproxy '*' -m 2 -w ' %{{http_code}}' http://{target} || true");
    until(machine, &format!("{status} from {target}"), async || {
        sh(&machine.underlay, &curl).ends_with(status)
    })
    .await;
    sh(&machine.underlay, &curl)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_address_follows_the_endpoints() {
    let (machine, _daemon) = start().await;
    let (node, outside, pods) = (&machine.namespace, &machine.underlay, &machine.gateway);
    for family in &FAMILIES {
        for to in family.external_addresses() {
            for from in [node, outside, pods] {
                wait_backends(&machine, from, to, &[family.local, family.remote]).await;
            }
            assert_eq!(ask(outside, to).unwrap().1, family.join, "the reply must return through this node");
        }
        let (cluster_ip, node_port) = ((family.cluster_ip, 80), (family.node, 30080));
        assert_eq!(ask(node, (family.cluster_ip, 81)), Err(ConnectionRefused));

        let with = |ip, conditions: Value| json!({"addresses": [ip], "conditions": conditions});
        let terminating = with(family.local, json!({"ready": false, "serving": true, "terminating": true}));
        family.endpoints(&machine, &[terminating.clone(), endpoint(family.remote, "n2")]);
        wait_backends(&machine, node, cluster_ip, &[family.remote]).await;
        family.endpoints(&machine, &[terminating, with(family.remote, json!({"ready": false}))]);
        wait_backends(&machine, outside, node_port, &[family.local]).await;

        // A process that listens on the NodePort must not get the Service's connections.
        let _listener = node.run(move || std::net::TcpListener::bind(node_port).unwrap()).unwrap();
        machine.api.delete("endpointslices", "web", &format!("web-{}", family.name.to_lowercase()));
        wait_error(&machine, node, cluster_ip, ConnectionRefused).await;
        for to in family.external_addresses() {
            assert_eq!(ask(outside, to), Err(ConnectionRefused), "{to:?}");
        }
    }
    machine.api.delete("services", "web", "web");
    until(&machine, "empty maps", async || {
        !sh(node, "nft list table ip weir-services; nft list table ip6 weir-services").contains("elements =")
    })
    .await;
    assert!(!machine.log().contains("rewriting"), "{}", machine.log());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn local_policies_keep_the_client_and_report_to_load_balancers() {
    let (machine, _daemon) = start().await;
    let (node, outside, pods) = (&machine.namespace, &machine.underlay, &machine.gateway);
    edit(&machine, json!({"externalTrafficPolicy": "Local", "healthCheckNodePort": 30100}));
    let body = wait_health(&machine, "[fd09::11]:30100/healthz", "200").await;
    assert!(body.contains(r#""localEndpoints":1"#) && body.contains(r#""name":"web""#), "{body}");
    for family in &FAMILIES {
        for to in family.external_addresses() {
            wait_backends(&machine, outside, to, &[family.local]).await;
            assert_eq!(ask(outside, to).unwrap().1, family.outside);
            wait_backends(&machine, node, to, &[family.local, family.remote]).await;
        }
        wait_backends(&machine, pods, (family.node, 30080), &[family.local]).await;
        wait_backends(&machine, pods, (family.external, 80), &[family.local, family.remote]).await;
    }
    // The node keeps its address with its own NodePort and with another node's.
    let peers = ["10.9.0.12", "fd09::12"];
    let addresses = peers.map(|ip| json!({"type": "InternalIP", "address": ip}));
    machine.api.put("nodes", json!({"metadata": {"name": "n2"}, "status": {"addresses": addresses}}));
    for (family, peer) in FAMILIES.iter().zip(peers) {
        wait_backends(&machine, node, (peer, 30080), &[family.remote]).await;
        for ip in [family.node, peer] {
            assert_eq!(ask(node, (ip, 30080)).unwrap().1, family.node);
        }
    }
    machine.api.delete("nodes", "", "n2");
    until(&machine, "the node to go", async || ask(node, (peers[0], 30080)).is_err()).await;

    edit(&machine, json!({"internalTrafficPolicy": "Local"}));
    for family in &FAMILIES {
        wait_backends(&machine, node, (family.cluster_ip, 80), &[family.local]).await;
        family.endpoints(&machine, &[endpoint(family.remote, "n2")]);
        wait_error(&machine, outside, (family.node, 30080), TimedOut).await;
        assert!(ask(node, (family.cluster_ip, 80)).is_err());
        wait_backends(&machine, pods, (family.ingress, 80), &[family.remote]).await;
    }
    wait_health(&machine, "10.9.0.11:30100/healthz", "503").await;
    edit(&machine, json!({"externalTrafficPolicy": "Cluster", "healthCheckNodePort": null}));
    wait_health(&machine, "10.9.0.11:30100/healthz", "000").await;

    wait_health(&machine, "10.9.0.11:10256/healthz", "200").await;
    machine.api.edit(
        "nodes",
        "",
        "n1",
        &json!({"spec": {"taints": [{"key": "ToBeDeletedByClusterAutoscaler"}]}}),
    );
    wait_health(&machine, "10.9.0.11:10256/healthz", "503").await;
    wait_health(&machine, "10.9.0.11:10256/livez", "200").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn source_ranges_fail_closed_and_no_service_takes_anothers_address() {
    let (machine, _daemon) = start().await;
    let (node, outside, [v4, v6]) = (&machine.namespace, &machine.underlay, &FAMILIES);
    edit(
        &machine,
        json!({"loadBalancerSourceRanges": ["198.51.100.0/24", "198.51.0.0/16", "; flush ruleset"]}),
    );
    for family in &FAMILIES {
        wait_error(&machine, outside, (family.ingress, 80), TimedOut).await;
        assert!(ask(outside, (family.node, 30080)).is_ok());
    }
    edit(&machine, json!({"loadBalancerSourceRanges": [" 10.9.0.1/24", "fd09::/64"]}));
    for family in &FAMILIES {
        wait_backends(&machine, outside, (family.ingress, 80), &[family.local, family.remote]).await;
    }
    assert_eq!(ask(&machine.gateway, (v6.ingress, 80)), Err(TimedOut));

    let mut other = service("other", &["10.96.0.6"]);
    other["spec"]["externalIPs"] = json!([v4.cluster_ip, v4.ingress]);
    machine.api.put("services", other);
    machine.api.put("endpointslices", slice("other", "IPv4", &[endpoint("10.16.0.1", "n1")]));
    wait_backends(&machine, node, ("10.96.0.6", 80), &["10.16.0.1"]).await;
    for ip in [v4.cluster_ip, v4.ingress] {
        wait_backends(&machine, node, (ip, 80), &[v4.local, v4.remote]).await;
    }
    machine.api.delete("services", "web", "web");
    wait_backends(&machine, outside, (v4.ingress, 80), &["10.16.0.1"]).await;
    assert!(!machine.log().contains("rewriting"), "{}", machine.log());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_udp_flow_moves_when_its_backend_goes() {
    let (machine, _daemon) = start().await;
    for family in &FAMILIES {
        for backend in [family.local, family.remote] {
            let socket = machine.gateway.run(move || UdpSocket::bind((backend, 8080)).unwrap()).unwrap();
            std::thread::spawn(move || {
                while let Ok((_, client)) = socket.recv_from(&mut [0; 8]) {
                    socket.send_to(backend.as_bytes(), client).unwrap();
                }
            });
        }
        let (from, to) = ((family.outside, 0), (family.node, 30080));
        let client = machine.underlay.run(move || UdpSocket::bind(from).unwrap()).unwrap();
        client.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
        for backend in [Some(family.local), Some(family.remote), None, Some(family.local)] {
            family.endpoints(&machine, backend.map(|ip| endpoint(ip, "n1")).as_slice());
            until(&machine, &format!("the flow to reach {backend:?}"), async || {
                let mut answer = [0; 64];
                client.send_to(b"?", to).unwrap();
                client.recv(&mut answer).ok().map(|length| &answer[..length]) == backend.map(str::as_bytes)
            })
            .await;
        }
        let mut draining = endpoint(family.local, "n1");
        draining["conditions"] = json!({"ready": false, "serving": true, "terminating": true});
        family.endpoints(&machine, &[draining, endpoint(family.remote, "n1")]);
        wait_backends(&machine, &machine.underlay, to, &[family.remote]).await;
        client.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
        for _ in 0..10 {
            tokio::time::sleep(Duration::from_millis(100)).await;
            let mut answer = [0; 64];
            client.send_to(b"?", to).unwrap();
            let length = client.recv(&mut answer).unwrap();
            assert_eq!(&answer[..length], family.local.as_bytes(), "a draining backend keeps its flow");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn topology_hints_follow_the_zone_of_the_node() {
    let ((machine, _daemon), family) = (start().await, &FAMILIES[0]);
    let hinted = [(family.local, "a"), (family.remote, "b")].map(|(ip, zone)| {
        let mut endpoint = endpoint(ip, "n2");
        endpoint["hints"] = json!({"forZones": [{"name": zone}]});
        endpoint
    });
    family.endpoints(&machine, &hinted);
    for (zone, expected) in
        [("a", &[family.local][..]), ("b", &[family.remote]), ("c", &[family.local, family.remote])]
    {
        machine.api.edit(
            "nodes",
            "",
            "n1",
            &json!({"metadata": {"labels": {crds::hints::ZONE_LABEL: zone}}}),
        );
        wait_backends(&machine, &machine.underlay, (family.node, 30080), expected).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_port_addresses_and_conntrack_timeouts_follow_their_flags() {
    let ((machine, daemon), family) = (start().await, &FAMILIES[0]);
    let timeout =
        || sh(&machine.namespace, "cat /proc/sys/net/netfilter/nf_conntrack_tcp_timeout_established");
    until(&machine, "kube-proxy's timeout", async || timeout() == "86400\n").await;
    drop(daemon);
    let _daemon = machine.start_daemon_with(&[
        FLAG,
        "--nodeport-addresses=10.9.0.128/25",
        "--conntrack-tcp-timeout-established=2h0m0s",
    ]);
    wait_error(&machine, &machine.underlay, (family.node, 30080), ConnectionRefused).await;
    sh(&machine.namespace, "ip address add 10.9.0.200/32 dev lo");
    wait_backends(&machine, &machine.underlay, ("10.9.0.200", 30080), &[family.local, family.remote]).await;
    assert_eq!(timeout(), "7200\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn affinity_lasts_until_the_backend_goes_or_the_timeout_ends() {
    let (machine, daemon) = start().await;
    let outside = &machine.underlay;
    edit(&machine, json!({"sessionAffinity": "ClientIP"}));
    let clients = || {
        sh(
            &machine.namespace,
            "for ip in ip ip6; do nft list set $ip weir-services affinity; done | grep -c expires",
        )
    };
    let mut chosen = Vec::new();
    for family in &FAMILIES {
        let sticks = async || backends(outside, (family.node, 30080)).is_ok_and(|seen| seen.len() == 1);
        until(&machine, "one backend", sticks).await;
        chosen.push(ask(outside, (family.node, 30080)).unwrap().0);
    }
    drop(daemon);
    let _daemon = machine.start_daemon_with(&[FLAG]);
    wait_health(&machine, "10.9.0.11:10256/healthz", "200").await;
    assert_eq!(clients(), "2\n", "a restart forgets clients");
    for (family, chosen) in FAMILIES.iter().zip(&chosen) {
        assert_eq!(backends(outside, (family.ingress, 80)), Ok([chosen.clone()].into()));
        let other = if chosen == family.local { family.remote } else { family.local };
        family.endpoints(&machine, &[endpoint(other, "n1")]);
        wait_backends(&machine, outside, (family.ingress, 80), &[other]).await;
    }

    let (family, to) = (&FAMILIES[0], (FAMILIES[0].ingress, 80));
    edit(&machine, json!({"sessionAffinityConfig": {"clientIP": {"timeoutSeconds": 1}}}));
    family.endpoints(&machine, &[endpoint(family.local, "n1"), endpoint(family.remote, "n2")]);
    let rules = || sh(&machine.namespace, "nft list table ip weir-services");
    until(&machine, "the timeout", async || {
        rules().contains("timeout 1s") && rules().contains("random mod 2 0")
    })
    .await;
    let first = ask(outside, to);
    until(&machine, "the affinity to expire", async || {
        tokio::time::sleep(Duration::from_millis(1100)).await;
        ask(outside, to) != first
    })
    .await;
    assert!(!machine.log().contains("rewriting"), "{}", machine.log());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_outlive_the_daemon_return_when_deleted_and_go_with_the_flag() {
    let (machine, daemon) = start().await;
    let (node, family) = (&machine.namespace, &FAMILIES[0]);
    let has_tables = || sh(node, "nft list tables").contains("weir-services");
    sh(node, "nft delete table ip weir-services");
    wait_backends(&machine, node, (family.cluster_ip, 80), &[family.local, family.remote]).await;

    // A daemon that has not listed the endpoints must not write rules without them.
    drop(daemon);
    machine.api.hold("endpointslices");
    let daemon = machine.start_daemon_with(&[FLAG]);
    machine.wait_ready().await;
    wait_health(&machine, "10.9.0.11:10256/healthz", "503").await;
    assert!(ask(node, (family.cluster_ip, 80)).is_ok());
    machine.api.release("endpointslices");

    drop(daemon);
    let daemon = machine.start_daemon();
    until(&machine, "the tables to go", async || !has_tables()).await;
    drop(daemon);
    let daemon = machine.start_daemon_with(&[FLAG]);
    until(&machine, "the tables", async || has_tables()).await;
    drop(daemon);
    let (cleaned, output) = machine.run_daemon("--cleanup");
    assert!(cleaned && !has_tables(), "{output}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slice_of_names_has_no_endpoints() {
    let (machine, _daemon) = start().await;
    let [v4, _] = &FAMILIES;
    machine.api.put("endpointslices", slice("web", "FQDN", &[endpoint("10.16.0.1", "n1")]));
    v4.endpoints(&machine, &[]);
    wait_error(&machine, &machine.namespace, (v4.cluster_ip, 80), ConnectionRefused).await;
}

/// Answers like a backend called `host`.
fn serve_host(namespace: &Namespace, port: u16) {
    let listener = namespace.run(move || std::net::TcpListener::bind(("::", port)).unwrap()).unwrap();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let _ = std::io::Write::write_all(&mut stream, b"host client");
        }
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_service_takes_the_reserved_ports_of_a_node() {
    let (machine, _daemon) = start().await;
    let (node, outside, [v4, v6]) = (&machine.namespace, &machine.underlay, &FAMILIES);
    let mut api = slice("kubernetes", "IPv4", &[endpoint(v4.node, "")]);
    api["metadata"]["namespace"] = json!("default");
    api["metadata"]["name"] = json!("kubernetes");
    api["ports"] = json!([{"port": 8443}]);
    machine.api.put("endpointslices", api);
    let status = json!({"status": {"loadBalancer": {"ingress": [{"ip": v6.node}]}}});
    machine.api.edit("services", "web", "web", &status);
    for port in [8443, 6443, 10250, 6642] {
        serve_host(node, port);
        let ports = json!([{"name": "tcp", "port": port}, {"name": "udp", "protocol": "UDP", "port": 6081}]);
        edit(&machine, json!({"externalIPs": [v4.node, v4.external, v4.outside], "ports": ports}));
        wait_backends(&machine, outside, (v4.external, port), &[v4.local, v4.remote]).await;
        for from in [node, outside] {
            assert_eq!(ask(from, (v4.node, port)).unwrap().0, "host", "{port}");
            assert_eq!(ask(from, (v6.node, port)).unwrap().0 == "host", port != 8443, "{port}");
        }
    }
    let rules = sh(node, "nft list map ip weir-services services");
    assert!(rules.contains("192.0.2.6 . udp . 6081") && !rules.contains("10.9.0.11 . udp"), "{rules}");
    let named = |event: &Value| {
        event["reason"] == "ServicePortReserved" && event["message"].to_string().contains("[fd09::11]:6642")
    };
    until(&machine, "the event", async || machine.api.events().iter().any(named)).await;

    // An address that becomes a node's is taken from the Service, and returned afterwards.
    serve_host(outside, 6642);
    let addresses = json!([{"type": "InternalIP", "address": v4.outside}]);
    machine.api.put("nodes", json!({"metadata": {"name": "n2"}, "status": {"addresses": addresses}}));
    wait_backends(&machine, node, (v4.outside, 6642), &["host"]).await;
    machine.api.delete("nodes", "", "n2");
    wait_backends(&machine, node, (v4.outside, 6642), &[v4.local, v4.remote]).await;
    assert!(!machine.log().contains("rewriting"), "{}", machine.log());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn iptables_rules_of_kube_proxy_do_not_translate_reserved_ports() {
    let (machine, _daemon) = start().await;
    let (node, outside, [v4, _]) = (&machine.namespace, &machine.underlay, &FAMILIES);
    sh(
        node,
        "iptables -t nat -N KUBE-SERVICES
         iptables -t nat -A KUBE-SERVICES -d 10.9.0.11 -p tcp -j DNAT --to-destination 10.16.0.5:8080
         for chain in PREROUTING OUTPUT; do iptables -t nat -I $chain -j KUBE-SERVICES; done",
    );
    for (port, backend) in [(7000, v4.local), (6642, "host"), (10250, "host")] {
        serve_host(node, port);
        for from in [node, outside] {
            wait_backends(&machine, from, (v4.node, port), &[backend]).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_older_service_keeps_an_external_ip() {
    let (machine, _daemon) = start().await;
    let [v4, _] = &FAMILIES;
    machine.api.edit(
        "services",
        "web",
        "web",
        &json!({"metadata": {"creationTimestamp": "2025-01-01T00:00:00Z"}}),
    );
    let mut newer = service("newer", &["10.96.0.6"]);
    newer["metadata"]["creationTimestamp"] = json!("2025-01-02T00:00:00Z");
    newer["spec"]["externalIPs"] = json!([v4.external]);
    machine.api.put("services", newer);
    machine.api.put("endpointslices", slice("newer", "IPv4", &[endpoint("10.16.0.1", "n1")]));
    wait_backends(&machine, &machine.namespace, ("10.96.0.6", 80), &["10.16.0.1"]).await;
    wait_backends(&machine, &machine.underlay, (v4.external, 80), &[v4.local, v4.remote]).await;
}
