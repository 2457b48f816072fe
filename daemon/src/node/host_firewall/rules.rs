//! The nftables table for a node's HostFirewalls. Only parsed addresses and numbers reach it.

use std::fmt::Write;

use crds::{HostFirewallSpec, HostRule};

pub(super) const TABLE: &str = "weir-host";
/// The names of the chains and sets for the enforced firewalls, and for all together if one is audited.
pub(super) const DENIED: &str = "denied";
pub(super) const AUDITED: &str = "audited";

/// The ports that stay open unless a firewall closes their group, by TCP and by UDP.
const BUILT_IN: [(&str, &str, &str); 3] = [
    ("SSH", "22", ""),
    ("Kubernetes", "2379-2381, 6443, 9345, 10250, 10256", ""),
    ("Weir", "179, 6641-6656, 7471, 10660-10666", "500, 3784, 4500, 4784, 4789, 6081"),
];
const ALWAYS: &str = "iif lo return
    ct state established,related return
    meta l4proto { icmp, igmp, ipv6-icmp } return
    udp dport { 68, 546 } return";

/// The script that replaces the table. `api_port` is the API server's, which may not be the usual one.
pub(super) fn script(firewalls: &[&HostFirewallSpec], api_port: Option<u16>) -> String {
    let mut script = format!("add table inet {TABLE}\ndelete table inet {TABLE}\ntable inet {TABLE} {{\n");
    let enforced = Vec::from_iter(firewalls.iter().copied().filter(|it| !it.audit));
    if !enforced.is_empty() {
        script += &chains(DENIED, &enforced, api_port);
    }
    if enforced.len() < firewalls.len() {
        script += &chains(AUDITED, firewalls, api_port);
    }
    script + "}\n"
}

fn chains(name: &str, firewalls: &[&HostFirewallSpec], api_port: Option<u16>) -> String {
    let mut rules = vec![ALWAYS.to_owned()];
    for (group, tcp, udp) in
        BUILT_IN.iter().filter(|it| !firewalls.iter().any(|spec| spec.close.iter().any(|name| name == it.0)))
    {
        let sets = [("tcp", tcp), ("udp", udp)].into_iter().filter(|(_, ports)| !ports.is_empty());
        rules.extend(sets.map(|(protocol, ports)| format!("{protocol} dport {{ {ports} }} return")));
        rules.extend(
            api_port.filter(|_| *group == "Kubernetes").map(|port| format!("tcp dport {port} return")),
        );
        rules.extend((*group == "Weir").then(|| "meta l4proto esp return".into()));
    }
    rules.extend(firewalls.iter().flat_map(|it| &it.ingress).flat_map(allow));
    let mut text = String::new();
    for (version, ip) in [(4, "ip"), (6, "ip6")] {
        let kind = format!("ipv{version}_addr . ipv{version}_addr . inet_proto . inet_service");
        let _ = writeln!(text, "  set {name}{version} {{ type {kind}; flags dynamic; size 1024; }}");
        // A full set ends only this rule.
        rules.push(format!("add @{name}{version} {{ {ip} saddr . {ip} daddr . meta l4proto . th dport }}"));
    }
    rules.extend((name == DENIED).then(|| "counter drop".into()));
    let _ = writeln!(text, "  chain {name} {{\n    {}\n  }}", rules.join("\n    "));

    // Audit comes second, and so sees only what is not dropped. In IPVS mode, Services' addresses are local too.
    let (late, own) = (i32::from(name == AUDITED), r#"fib daddr oifname != "kube-ipvs0""#);
    let _ = writeln!(
        text,
        "  chain {name}-input {{
    type filter hook input priority {};
    ct status dnat return
    meta l4proto {{ tcp, udp, sctp }} th dport 30000-32767 return
    {own} jump {name}
  }}",
        late - 10
    );
    if firewalls.iter().any(|it| it.node_ports) {
        // After connection tracking, and before the translation of NodePorts and hostPorts.
        let hook = format!("type filter hook prerouting priority {};", late - 120);
        let _ = writeln!(
            text,
            "  chain {name}-node-ports {{\n    {hook}\n    fib daddr type local {own} jump {name}\n  }}"
        );
    }
    text
}

/// A source that cannot be parsed allows nothing.
fn allow(rule: &HostRule) -> Vec<String> {
    let set = |field: &str, values: Vec<String>| {
        (!values.is_empty()).then(|| format!("{field} {{ {} }} ", values.join(", ")))
    };
    let nets = ipnet::IpNet::aggregate(&rule.sources().flatten().collect());
    let sources = [("ip saddr", true), ("ip6 saddr", false)].into_iter().filter_map(|(field, v4)| {
        set(field, nets.iter().filter(|net| net.addr().is_ipv4() == v4).map(ToString::to_string).collect())
    });
    let sources: Vec<_> = sources.chain(rule.from.is_empty().then(String::new)).collect();
    let ports = rule.ports.iter().filter_map(|port| {
        let name = if port.protocol.is_empty() { "tcp" } else { &port.protocol };
        let protocol = ["tcp", "udp", "sctp"].into_iter().find(|it| it.eq_ignore_ascii_case(name))?;
        let last = port.end_port.filter(|last| *last > port.port).map(|last| format!("-{last}"));
        Some(format!("{protocol} dport {}{} ", port.port, last.unwrap_or_default()))
    });
    let ports: Vec<_> = ports.chain(rule.ports.is_empty().then(String::new)).collect();
    ports.iter().flat_map(|port| sources.iter().map(move |source| format!("{port}{source}return"))).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn a_rule_allows_only_what_can_be_parsed() {
        let rules = |rule| allow(&from_value(rule).unwrap());
        assert_eq!(rules(json!({})), ["return"]);
        assert_eq!(rules(json!({ "from": ["1.2.3.4 }; flush ruleset"] })), [""; 0]);
        assert_eq!(rules(json!({ "ports": [{ "protocol": "ip", "port": 1 }] })), [""; 0]);
        let rule =
            json!({ "from": ["10.0.0.9/8", "10.1.0.0/16", "::1"], "ports": [{ "port": 80, "endPort": 81 }] });
        assert_eq!(
            rules(rule),
            [
                "tcp dport 80-81 ip saddr { 10.0.0.0/8 } return",
                "tcp dport 80-81 ip6 saddr { ::1/128 } return"
            ]
        );
    }

    #[test]
    fn an_audited_firewall_neither_opens_nor_closes() {
        let enforced: HostFirewallSpec = from_value(json!({})).unwrap();
        let audited =
            from_value(json!({ "audit": true, "close": ["SSH"], "nodePorts": true, "ingress": [{}] }))
                .unwrap();
        let alone = script(&[&enforced], None);
        assert!(script(&[&enforced, &audited], None).starts_with(alone.trim_end_matches("}\n")));
        assert!(alone.contains("drop") && !script(&[&audited], None).contains("drop"));
    }
}
