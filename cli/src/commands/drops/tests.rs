use rstest::rstest;
use serde_json::{Value, json};

use super::*;
use crate::util::json::decode;

const TCP: &str = "tcp,vlan_tci=0x0000,dl_src=02:00:00:00:00:01,dl_dst=02:00:00:00:00:0b,nw_src=10.0.1.2,\
                   nw_dst=10.0.0.2,nw_tos=0,nw_ecn=0,nw_ttl=63,nw_frag=no,tp_src=40000,tp_dst=80,tcp_flags=syn";

fn log(acl: &str, verdict: &str, direction: &str, flow: &str) -> String {
    format!(
        "2026-01-02T03:04:05Z|00007|acl_log(ovn_pinctrl0)|INFO|name=\"{acl}\", verdict={verdict}, \
         severity=warning, direction={direction}: {flow}"
    )
}

/// The VPCs red and blue have the same addresses.
fn owners() -> Owners {
    let ip = |vpc: &str, namespace: &str, name: &str, address: &str, mac: &str, year: u16| {
        json!({
            "metadata": { "creationTimestamp": format!("{year}-01-01T00:00:00Z") },
            "spec": { "subnet": vpc, "namespace": namespace, "podName": name, "ipAddress": address,
                      "macAddress": format!("02:00:00:00:00:{mac}") },
        })
    };
    let ips = [
        ip("red", "red", "web", "10.0.0.2,fd00::2", "0a", 2026),
        ip("blue", "blue", "web", "10.0.0.2", "0b", 2026),
        ip("red", "red", "client", "10.0.1.2", "1a", 2026),
        ip("blue", "blue", "client", "10.0.1.2", "1b", 2026),
        ip("blue", "blue", "later", "10.0.1.3", "2b", 2027),
        ip("red", "", "n2", "100.64.0.3,fd00:64::3", "3a", 2026),
    ];
    let subnets =
        ["red", "blue"].map(|name| json!({ "metadata": { "name": name }, "spec": { "vpc": name } }));
    Owners::new(&ips.each_ref().map(decode), &subnets.each_ref().map(decode))
}

fn denial(acl: &str, direction: &str, flow: &str, objects: &[Value]) -> Denial {
    let line = log(acl, "drop", direction, flow);
    let entry = Entry::parse(&line).unwrap();
    Denial::new(&entry, "n1", &owners(), Policy::of(entry.acl, |_| objects.iter().map(decode).collect()))
}

#[test]
fn a_denial_is_a_line_or_an_object() {
    let policy =
        json!({ "metadata": { "name": "guard" }, "spec": { "ingress": [{}, { "name": "no web" }] } });
    let denial = denial("cnp/guard/ingress/1", "to-lport", TCP, &[policy]);
    assert_eq!(
        denial.to_string(),
        "2026-01-02T03:04:05Z  n1  TCP blue/client (10.0.1.2:40000) -> blue/web (10.0.0.2:80)  \
         ClusterNetworkPolicy guard, ingress rule 1 \"no web\""
    );
    let peer = |address, port, pod| json!({ "address": address, "port": port, "pod": pod, "node": null, "vpc": "blue" });
    let expected = json!({
        "time": "2026-01-02T03:04:05Z", "node": "n1", "direction": "ingress", "protocol": "TCP",
        "source": peer("10.0.1.2", 40000, "blue/client"), "destination": peer("10.0.0.2", 80, "blue/web"),
        "policy": { "kind": "ClusterNetworkPolicy", "name": "guard", "ruleIndex": 1, "rule": "no web" },
    });
    assert_eq!(json!(denial), expected);
}

#[rstest]
#[case::by_source_mac(
    "icmp",
    "1a",
    "01",
    "nw_src=10.0.1.2,nw_dst=10.0.0.2",
    "ICMP red/client (10.0.1.2) -> red/web (10.0.0.2)"
)]
#[case::ambiguous("icmp", "01", "99", "nw_src=10.0.1.2,nw_dst=10.0.0.2", "ICMP 10.0.1.2 -> 10.0.0.2")]
#[case::reused("icmp", "01", "0b", "nw_src=10.0.1.3,nw_dst=10.0.0.2", "ICMP 10.0.1.3 -> blue/web (10.0.0.2)")]
#[case::other_vpc(
    "ip",
    "0b",
    "01",
    "nw_src=10.0.0.2,nw_dst=100.64.0.3,nw_proto=47",
    "IP/47 blue/web (10.0.0.2) -> 100.64.0.3"
)]
#[case::ipv6(
    "udp6",
    "01",
    "0a",
    "ipv6_src=fd00:64::3,ipv6_dst=fd00::2,tp_src=9,tp_dst=53",
    "UDP node n2 ([fd00:64::3]:9) -> red/web ([fd00::2]:53)"
)]
fn ends_are_named_only_if_certain(
    #[case] protocol: &str,
    #[case] from: &str,
    #[case] to: &str,
    #[case] fields: &str,
    #[case] shown: &str,
) {
    let flow = format!("{protocol},dl_src=02:00:00:00:00:{from},dl_dst=02:00:00:00:00:{to},{fields}");
    let line = denial("a/b", "from-lport", &flow, &[]).to_string();
    assert!(line.ends_with(&format!("  {shown}  NetworkPolicy a/b, egress")), "{line}");
}

#[test]
fn only_denials_are_entries() {
    assert!(Entry::parse(&log("a/b", "reject", "to-lport", TCP)).is_some());
    for line in [
        &log("a/b", "allow", "to-lport", TCP),
        &log("a/b", "pass", "to-lport", TCP),
        &log("a/b", "drop", "to-lport", "tcp,vlan_tci=0x0000,dl_src=02:00"),
        "2026-01-02T03:04:05Z|00008|binding|INFO|Claiming lport web.red for this chassis.",
        "",
    ] {
        assert_eq!(Entry::parse(line), None, "{line}");
    }
}

#[rstest]
#[case("anp/gone/egress/3", "AdminNetworkPolicy", "gone", Some(3))]
#[case("banp/default/ingress/0", "BaselineAdminNetworkPolicy", "default", Some(0))]
#[case("anp/web", "NetworkPolicy", "anp/web", None)]
#[case("private", "Subnet", "private", None)]
#[case("<unnamed>", "ACL", "<unnamed>", None)]
#[case("cnp/a/ingress/x", "ACL", "cnp/a/ingress/x", None)]
fn the_name_of_an_acl_gives_the_kind(
    #[case] acl: &str,
    #[case] kind: &str,
    #[case] name: &str,
    #[case] index: Option<usize>,
) {
    let policy = Policy::of(acl, |_| Vec::new());
    assert_eq!((policy.kind, &*policy.name, policy.rule_index, policy.rule), (kind, name, index, None));
}

#[test]
fn shortened_names_are_completed_if_unique() {
    let (long, short) = ("x".repeat(70), "x".repeat(40));
    let admin = |name: &str| {
        decode(&json!({ "metadata": { "name": name }, "spec": { "egress": [{ "name": "all" }] } }))
    };
    let acl = format!("anp/{short}/egress/0");
    let policy = Policy::of(&acl, |_| vec![admin(&long), admin(&"x".repeat(39))]);
    assert_eq!((&policy.name, policy.rule.as_deref()), (&long, Some("all")));
    let policy = Policy::of(&acl, |_| vec![admin(&long), admin(&"x".repeat(71))]);
    assert_eq!((policy.name, policy.rule), (short, None));

    let object = json!({ "metadata": { "namespace": "shop", "name": long } });
    let policy = Policy::of(&format!("shop/{}...", "x".repeat(55)), |_| vec![decode(&object)]);
    assert_eq!((policy.kind, policy.name), ("NetworkPolicy", format!("shop/{long}")));
}
