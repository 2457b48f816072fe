//! NetworkPolicies checked with ovn-trace, in both IP families and for SCTP, which the lab has no sockets
//! for.

use serde_json::{Value, json};

use crate::rig::ovn::{Ovn, end, packet};
use crate::rig::{Rig, eventually};

#[tokio::test(flavor = "multi_thread")]
async fn rules_allow_exactly_their_peers_and_ports() {
    let rig = Rig::new().await;
    rig.node("n1", "192.0.2.1");
    let controller = rig
        .start(&[
            "--default-cidr=10.16.0.0/16,fd00:16::/112",
            "--node-switch-cidr=100.64.0.0/16,fd00:64::/112",
        ])
        .await;
    let mut pods = Vec::new();
    for (name, http) in [("a", 81), ("b", 82), ("c", 83)] {
        rig.apply(json!({
            "kind": "Pod", "metadata": { "name": name, "labels": { "app": name } },
            "spec": { "nodeName": "n1", "containers": [{ "ports": [{ "name": "http", "containerPort": http }] }] },
        }));
        pods.push(end(&format!("{name}.shop"), &rig.routed(name).await));
    }
    let [a, b, c] = [0, 1, 2];
    let app = |name: &str| json!({ "podSelector": { "matchLabels": { "app": name } } });
    let block = |cidr: &str, except: &str| json!({ "ipBlock": { "cidr": cidr, "except": [except] } });
    // Everything but pods a and b.
    let (v4, v6) = (block("0.0.0.0/0", "10.16.0.2/31"), block("::/0", "fd00:16::2/127"));
    let http = json!([{ "port": "http" }]);
    let ports = json!([{ "port": 100, "endPort": 200 }, { "port": 7 }, { "protocol": "SCTP", "port": 9 }, { "protocol": "UDP" }]);
    let cases = [
        // One peer's `except` does not restrict another peer.
        (
            "Ingress",
            json!({ "from": [v4, v6, app("a")] }),
            vec![(a, c, "tcp", 1, true), (b, c, "tcp", 1, false), (c, a, "udp", 1, true)],
        ),
        (
            "Ingress",
            json!({ "ports": ports }),
            vec![
                (a, b, "tcp", 200, true),
                (a, b, "tcp", 201, false),
                (a, b, "tcp", 7, true),
                (a, b, "sctp", 9, true),
                (a, b, "sctp", 7, false),
                (a, b, "udp", 5, true),
            ],
        ),
        (
            "Ingress",
            json!({ "from": [app("a")], "ports": http }),
            vec![
                (a, b, "tcp", 82, true),
                (a, c, "tcp", 83, true),
                (a, b, "tcp", 83, false),
                (c, b, "tcp", 82, false),
                (a, b, "udp", 82, false),
            ],
        ),
        (
            "Egress",
            json!({ "to": [app("b")], "ports": http }),
            vec![(a, b, "tcp", 82, true), (a, b, "tcp", 83, false), (a, c, "tcp", 83, false)],
        ),
        (
            "Egress",
            json!({ "to": [v4, v6], "ports": http }),
            vec![(a, c, "tcp", 83, true), (a, c, "tcp", 82, false), (a, b, "tcp", 82, false)],
        ),
        ("Egress", json!({ "ports": [{ "port": "unknown" }] }), vec![(a, b, "tcp", 82, false)]),
    ];
    let ovn = Ovn::start(&rig.database);
    let path = "/apis/networking.k8s.io/v1/namespaces/shop/networkpolicies/0-p";
    for (direction, rule, expected) in cases {
        let spec: Value =
            json!({ "podSelector": {}, "policyTypes": [direction], direction.to_lowercase(): [rule] });
        let before = controller.transactions().await;
        match rig.api.get(path) {
            Some(_) => drop(rig.api.patch(path, json!({ "spec": spec }))),
            None => {
                rig.apply(json!({ "kind": "NetworkPolicy", "metadata": { "name": "0-p" }, "spec": spec }))
            }
        }
        eventually("the policy is written", async || controller.transactions().await > before).await;
        controller.quiet().await;
        ovn.sync();
        for (from, to, protocol, port, allowed) in expected {
            for ip in &pods[to].ips {
                let packet = packet(&pods[from], &pods[to].mac, ip)
                    .replace("tcp && tcp.dst == 80", &format!("{protocol} && {protocol}.dst == {port}"));
                assert_eq!(ovn.delivers(&packet, &pods[to].port), allowed, "{spec}\n{packet}");
            }
        }
    }
}
