//! The desired iptables rules of one family.
//!
//! They differ from Kube-OVN's on purpose:
//!
//! - Filter rules live in dedicated chains (`OVN-INPUT`, `OVN-FORWARD`, `OVN-OUTPUT`), so they are ordered, updated
//!   atomically and removed cleanly.
//! - Pods cannot reach the database and tunnel ports of any node. A pod's own node blocks this in FORWARD, because
//!   after masquerading the remote node cannot see that a pod sent the packet.
//! - NAT policies are first-match, as documented: a matching rule returns from its chain.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;

use super::inputs::{Inputs, SubnetInput};
use super::matches::{
    CLEAR, COUNTER, FORWARD, LOCAL_ONLY, MASQUERADE, NAT, Names, REPLY, accepts, from, marked, no_end_points,
    not_from, not_to, reject, rule, set_mark, to,
};
use super::sets::{overlay, policy_sets};
use super::{KUBELET_PORT, obsolete, probes, replies, source_ports};
use crate::host::firewall::{DesiredTable, Family, Jump, Rule, Table};

/// `-m multiport` takes fifteen ports; a range counts twice.
const MULTIPORT: usize = 15;

/// Every chain that the daemon creates. Other programs use the `OVN-` prefix too.
const CHAINS: [&str; 11] = [
    "OVN-PREROUTING",
    "OVN-INPUT",
    "OVN-FORWARD",
    "OVN-OUTPUT",
    "OVN-POSTROUTING",
    "OVN-MASQUERADE",
    "OVN-NAT-POLICY",
    "OVN-NAT-PSUBNET-*",
    probes::CHAIN,
    EGRESS_COUNTERS,
    INGRESS_COUNTERS,
];

/// The chain that counts each subnet's egress through this node.
pub(super) const EGRESS_COUNTERS: &str = "OVN-SUBNET-EGRESS";
/// The chain that counts its ingress.
pub(super) const INGRESS_COUNTERS: &str = "OVN-SUBNET-INGRESS";
/// Longest comment that the packet filter takes.
const COMMENT: usize = 255;

/// All tables of a family.
pub(super) fn wanted(
    inputs: &Inputs,
    rerouted: &BTreeSet<IpNet>,
    family: Family,
) -> BTreeMap<Table, DesiredTable> {
    let names = Names::new(family);
    let mut tables = BTreeMap::from([
        (Table::Nat, nat(inputs, rerouted, family, &names)),
        (Table::Filter, filter(inputs, family, &names)),
        (Table::Mangle, mangle(inputs, family, &names)),
    ]);
    probes::add_rules(&mut tables, &inputs.probed, family);
    tables
}

/// The tables of a secondary CNI. They match only packets from Weir's subnets, and accept none, so the primary plugin's
/// Services and policies work as before.
pub(super) fn secondary(inputs: &Inputs, family: Family) -> BTreeMap<Table, DesiredTable> {
    let names = Names::new(family);
    let random = if inputs.config.random_fully { " --random-fully" } else { "" };
    let mut tables = unwanted(family);

    let nat = tables.entry(Table::Nat).or_default();
    let mut postrouting = vec![rule(&[&not_from(&names.subnets), "-j RETURN"])];
    postrouting.extend(nat_outgoing(inputs, family, &names, random));
    nat.chains.insert("OVN-POSTROUTING".into(), postrouting);
    nat.chains
        .insert("OVN-MASQUERADE".into(), vec![Rule::new(CLEAR), Rule::new(format!("-j MASQUERADE{random}"))]);
    nat_policy(inputs, family, &mut nat.chains);
    nat.jumps = vec![jump("POSTROUTING", "OVN-POSTROUTING", "postrouting")];

    let filter = tables.entry(Table::Filter).or_default();
    filter.chains.insert("OVN-INPUT".into(), refusals(inputs, family, "-i ovn0", ""));
    filter
        .chains
        .insert("OVN-FORWARD".into(), refusals(inputs, family, "-i ovn0", &to(&names.other_node_addr)));
    filter.jumps = vec![jump("INPUT", "OVN-INPUT", "input"), jump("FORWARD", "OVN-FORWARD", "forward")];
    tables
}

/// Tables without any managed rule, for cleanup and for the unused backend.
pub(super) fn unwanted(family: Family) -> BTreeMap<Table, DesiredTable> {
    let names = Names::new(family);
    [Table::Nat, Table::Filter, Table::Mangle]
        .into_iter()
        .map(|table| {
            let obsolete = obsolete::of(table, family, &names);
            let retired = CHAINS.iter().map(|chain| (*chain).to_owned()).collect();
            (table, DesiredTable { obsolete, retired, ..DesiredTable::default() })
        })
        .collect()
}

fn jump(from: &str, to: &str, kind: &str) -> Jump {
    Jump { from: from.into(), to: to.into(), comment: format!("kube-ovn {kind} rules"), before: None }
}

/// A comment that ends with a subnet's name, or with what fits of it.
fn comment(begin: &str, subnet: &str) -> String {
    begin.chars().chain(subnet.chars()).take(COMMENT).collect()
}

fn nat(inputs: &Inputs, rerouted: &BTreeSet<IpNet>, family: Family, names: &Names) -> DesiredTable {
    let random = if inputs.config.random_fully { " --random-fully" } else { "" };
    let mut chains = BTreeMap::from([
        ("OVN-PREROUTING".to_owned(), nat_prerouting(inputs, family, names)),
        ("OVN-OUTPUT".to_owned(), nat_output(inputs, family, names)),
        ("OVN-POSTROUTING".to_owned(), nat_postrouting(inputs, rerouted, family, names, random)),
        ("OVN-MASQUERADE".to_owned(), source_ports::masquerade(inputs, names, random)),
    ]);
    nat_policy(inputs, family, &mut chains);
    let prerouting =
        Jump { before: Some("KUBE-SERVICES".into()), ..jump("PREROUTING", "OVN-PREROUTING", "prerouting") };
    let output = Jump { before: Some("KUBE-SERVICES".into()), ..jump("OUTPUT", "OVN-OUTPUT", "output") };
    DesiredTable {
        chains,
        jumps: vec![prerouting, output, jump("POSTROUTING", "OVN-POSTROUTING", "postrouting")],
        retired: BTreeSet::from(["OVN-NAT-PSUBNET-*".to_owned()]),
        obsolete: obsolete::of(Table::Nat, family, names),
    }
}

fn nat_prerouting(inputs: &Inputs, family: Family, names: &Names) -> Vec<Rule> {
    let proxy_set = |v4: &str, v6: &str| {
        let name = if family == Family::V4 { v4 } else { v6 };
        inputs.proxy_sets.contains(name).then(|| name.to_owned())
    };
    // Pod to Service through the node: the answer has to come back through it.
    let service = match proxy_set("KUBE-CLUSTER-IP", "KUBE-6-CLUSTER-IP") {
        Some(set) => format!("-m set --match-set {set} dst,dst"),
        None => to(&names.services),
    };
    let mut rules = vec![rule(&["-i ovn0", &from(&names.subnets), &service, &set_mark(MASQUERADE)])];
    if inputs.node_ip(family).is_some() {
        for protocol in ["tcp", "udp"] {
            let upper = protocol.to_uppercase();
            let set = proxy_set(
                &format!("KUBE-NODE-PORT-LOCAL-{upper}"),
                &format!("KUBE-6-NODE-PORT-LOCAL-{upper}"),
            );
            if let Some(set) = set {
                let protocol = format!("-p {protocol}");
                let port = format!("-m set --match-set {set} dst");
                rules.push(rule(&[&protocol, "-m addrtype --dst-type LOCAL", &port, &set_mark(LOCAL_ONLY)]));
                rules.push(rule(&[&protocol, &from(&names.other_node), &port, &set_mark(MASQUERADE)]));
            }
        }
    }
    if let Some(balancers) = local_ipvs_balancers(inputs, family) {
        rules.push(rule(&[&balancers, &set_mark(LOCAL_ONLY)]));
    }
    rules.extend(untranslated(inputs, names));
    rules
}

fn nat_output(inputs: &Inputs, family: Family, names: &Names) -> Vec<Rule> {
    // With IPVS, the node's source address is the Service's, which the backend's node has too.
    let own =
        local_ipvs_balancers(inputs, family).map(|balancers| rule(&[&balancers, &set_mark(MASQUERADE)]));
    own.into_iter().chain(untranslated(inputs, names)).collect()
}

/// Matches the LoadBalancer addresses that IPVS serves with `externalTrafficPolicy: Local`.
fn local_ipvs_balancers(inputs: &Inputs, family: Family) -> Option<String> {
    let set = if family == Family::V4 { "KUBE-LOAD-BALANCER-LOCAL" } else { "KUBE-6-LOAD-BALANCER-LOCAL" };
    inputs.proxy_sets.contains(set).then(|| format!("-m set --match-set {set} dst,dst"))
}

/// Keeps later DNAT rules, for `externalIPs` and host ports, from taking the blocked ports and the kubelet's of any node.
fn untranslated(inputs: &Inputs, names: &Names) -> Vec<Rule> {
    let tcp = [inputs.config.refused_tcp.as_slice(), &[(KUBELET_PORT, KUBELET_PORT)]].concat();
    // With IPVS, ClusterIPs are local too.
    let own = format!("-m addrtype --dst-type LOCAL {}", not_to(&names.services));
    let nodes = [own, to(&names.other_node_addr)];
    let mut rules = Vec::new();
    for (protocol, ports) in [("tcp", &tcp), ("udp", &inputs.config.refused_udp)] {
        for list in port_lists(ports) {
            let ports = format!("-p {protocol} -m multiport --dports {list}");
            rules.extend(nodes.iter().map(|node| rule(&[&ports, node, "-j ACCEPT"])));
        }
    }
    rules
}

fn nat_postrouting(
    inputs: &Inputs,
    rerouted: &BTreeSet<IpNet>,
    family: Family,
    names: &Names,
    random: &str,
) -> Vec<Rule> {
    let masquerade = "-j OVN-MASQUERADE";
    let mut rules = Vec::new();
    if let Some(ip) = inputs.node_ip(family) {
        let matching = [from(&names.services), to(&names.subnets), marked(MASQUERADE)].join(" ");
        rules.extend(source_ports::as_this_node(&matching, ip, random));
    }
    rules.extend([
        rule(&[&marked(MASQUERADE), masquerade]),
        rule(&[&from(&names.subnets), &to(&names.subnets), masquerade]),
    ]);
    rules.extend(source_ports::from_other_nodes(names));
    rules.extend(replies::rules(inputs, rerouted, family, names, "-m conntrack --ctstate DNAT"));
    if local_ipvs_balancers(inputs, family).is_some() {
        // IPVS does not set that state.
        rules.extend(replies::rules(inputs, rerouted, family, names, &marked(LOCAL_ONLY)));
    }
    rules.extend([
        rule(&[&marked(LOCAL_ONLY), &to(&names.distributed), "-j RETURN"]),
        rule(&[&marked(LOCAL_ONLY), masquerade]),
    ]);
    rules.extend(source_ports::from_this_node(inputs, names));
    rules.extend(nat_outgoing(inputs, family, names, random));
    rules
}

/// Translates what leaves the subnets with `natOutgoing`.
fn nat_outgoing(inputs: &Inputs, family: Family, names: &Names, random: &str) -> Vec<Rule> {
    let masquerade = "-j OVN-MASQUERADE";
    let mut rules = Vec::from([
        // Do not masquerade replies to connections that were routed in.
        Rule::new("-p tcp -m tcp --tcp-flags SYN NONE -m conntrack --ctstate NEW -j RETURN"),
        rule(&["-p udp", &marked(REPLY), "-j RETURN"]),
        rule(&[&not_from(&names.subnets), &not_from(&names.other_node), &to(&names.nat), "-j RETURN"]),
        rule(&[&from(&names.nat_policy), &not_to(&names.subnets), "-j OVN-NAT-POLICY"]),
        rule(&[&marked(NAT), masquerade]),
        rule(&[&marked(FORWARD), "-j RETURN"]),
    ]);
    for (cidr, ip) in designated(inputs, family) {
        let snat = format!("-j SNAT --to-source {ip}{random}");
        rules.push(rule(&[&format!("-s {cidr}"), &not_to(&names.subnets), &snat]));
    }
    rules.push(rule(&[&from(&names.nat), &not_to(&names.subnets), masquerade]));
    rules
}

/// Prefixes whose traffic leaves with an address of its own on this node.
fn designated(inputs: &Inputs, family: Family) -> Vec<(String, IpAddr)> {
    overlay(inputs)
        .filter(|subnet| !subnet.deleting && subnet.nat_outgoing && !subnet.distributed)
        .filter_map(|subnet| {
            let ip = subnet.egress_ips.iter().find(|ip| Family::of(ip) == family)?;
            Some((cidr_of(subnet, family)?, *ip))
        })
        .collect()
}

fn cidr_of(subnet: &SubnetInput, family: Family) -> Option<String> {
    subnet.cidrs.iter().find(|cidr| Family::of(&cidr.addr()) == family).map(ToString::to_string)
}

/// One chain that finds the subnet, and one per subnet with its rules.
fn nat_policy(inputs: &Inputs, family: Family, chains: &mut BTreeMap<String, Vec<Rule>>) {
    let mut by_name: Vec<&SubnetInput> = overlay(inputs).filter(|subnet| subnet.has_nat_policy()).collect();
    by_name.sort_by(|a, b| a.name.cmp(&b.name));
    let mut dispatch = Vec::new();
    for subnet in by_name {
        let (Some(cidr), Some(short)) = (cidr_of(subnet, family), short_uid(&subnet.uid)) else { continue };
        let chain = format!("OVN-NAT-PSUBNET-{short}");
        let jump = Rule::jump(&comment("natPolicySubnet-", &subnet.name), &chain);
        dispatch.push(rule(&[&format!("-s {cidr}"), jump.as_str()]));
        let mut rules = Vec::new();
        for policy in &subnet.nat_policy {
            let of_family = |nets: &[IpNet]| nets.iter().any(|net| Family::of(&net.addr()) == family);
            let (sources, destinations) = policy_sets(family, &policy.id);
            let mut matches = Vec::new();
            for (nets, expression) in
                [(&policy.sources, from(&sources)), (&policy.destinations, to(&destinations))]
            {
                if of_family(nets) {
                    matches.push(expression);
                } else if !nets.is_empty() {
                    // The rule has only addresses of the other family, so it does not apply.
                    matches.clear();
                    break;
                }
            }
            if matches.is_empty() || policy.id.is_empty() {
                continue;
            }
            let matches = matches.join(" ");
            rules.push(rule(&[&matches, &set_mark(if policy.translate { NAT } else { FORWARD })]));
            rules.push(rule(&[&matches, "-j RETURN"]));
        }
        chains.insert(chain, rules);
    }
    chains.insert("OVN-NAT-POLICY".into(), dispatch);
}

/// The last twelve characters of a UID; one that is shorter or odd names no chain.
fn short_uid(uid: &str) -> Option<&str> {
    let short = uid.get(uid.len().checked_sub(12)?..)?;
    short.chars().all(|c| c.is_ascii_alphanumeric()).then_some(short)
}

fn filter(inputs: &Inputs, family: Family, names: &Names) -> DesiredTable {
    let accepts: Vec<Rule> = accepts(names);
    // Anything arriving on ovn0 is from a pod, whatever its source; on other links match by source. Exclude
    // loopback, where the node may use its join IP as the source.
    let mut input = refusals(inputs, family, "-i ovn0", "");
    // A Subnet whose CIDR contains node IPs (an underlay one without its vlan) must not block their tunnels.
    let pods = format!("{} {}", from(&names.subnets), not_from(&names.other_node_addr));
    input.extend(refusals(inputs, family, "! -i lo", &pods));
    // Underlay pods come by the physical network, with their own source.
    let underlay = format!("{} {}", from(&names.underlay_pods), not_from(&names.underlay_hosts));
    if !inputs.underlay.pods.is_empty() {
        input.extend(refusals(inputs, family, "! -i lo", &underlay));
    }
    let other_nodes = to(&names.other_node_addr);
    let (mut forward, counters) = count(inputs, family);
    forward.extend(refusals(inputs, family, "-i ovn0", &other_nodes));
    forward.extend(refusals(inputs, family, "", &format!("{pods} {other_nodes}")));
    let mut output = Vec::new();
    if ipvs(inputs, family) {
        // For a Service without endpoints, IPVS would pass the packet to the host stack or forward it.
        let reject = no_end_points(family, names);
        let reject = rule(&["-p tcp", reject.as_str()]);
        input.push(reject.clone());
        output.push(reject);
    }
    // For hosts that drop input by default.
    input.push(rule(&["-p udp -m multiport --dports 4789,6081", &from(&names.other_node_addr), "-j ACCEPT"]));
    input.extend(accepts.clone());
    forward.extend(accepts);
    // The kernel copies the inner packet's mark to the tunnel packet, which would then be masqueraded.
    for port in ["6081", "4789"] {
        output.push(Rule::new(format!("-p udp -m udp --dport {port} {CLEAR}")));
    }
    let mut chains = BTreeMap::from([
        ("OVN-INPUT".to_owned(), input),
        ("OVN-FORWARD".to_owned(), forward),
        ("OVN-OUTPUT".to_owned(), output),
    ]);
    chains.extend(counters);
    // kube-proxy drops what conntrack finds invalid, such as a reply whose request entered through another node.
    let forward = Jump { before: Some("KUBE-FORWARD".into()), ..jump("FORWARD", "OVN-FORWARD", "forward") };
    DesiredTable {
        chains,
        jumps: vec![jump("INPUT", "OVN-INPUT", "input"), forward, jump("OUTPUT", "OVN-OUTPUT", "output")],
        obsolete: obsolete::of(Table::Filter, family, names),
        retired: BTreeSet::from([EGRESS_COUNTERS.to_owned(), INGRESS_COUNTERS.to_owned()]),
    }
}

/// The per-subnet counting chains and the jumps to them. Only `ovn0` traffic enters them, and it returns at its own
/// subnet's rule.
fn count(inputs: &Inputs, family: Family) -> (Vec<Rule>, BTreeMap<String, Vec<Rule>>) {
    let mut subnets: Vec<(&str, String)> = overlay(inputs)
        .filter(|_| inputs.config.counters)
        .filter_map(|subnet| Some((subnet.name.as_str(), cidr_of(subnet, family)?)))
        .collect();
    subnets.sort();
    if subnets.is_empty() {
        return (Vec::new(), BTreeMap::new());
    }
    let chain = |side: &str| -> Vec<Rule> {
        let counter = |(name, cidr): &(&str, String)| {
            let jump = Rule::jump(&comment(COUNTER, name), "RETURN");
            rule(&[&format!("{side} {cidr}"), jump.as_str()])
        };
        subnets.iter().map(counter).collect()
    };
    let jumps = vec![rule(&["-i ovn0 -j", EGRESS_COUNTERS]), rule(&["-o ovn0 -j", INGRESS_COUNTERS])];
    let chains = [(EGRESS_COUNTERS, chain("-s")), (INGRESS_COUNTERS, chain("-d"))];
    (jumps, chains.into_iter().map(|(name, rules)| (name.to_owned(), rules)).collect())
}

fn ipvs(inputs: &Inputs, family: Family) -> bool {
    inputs.proxy_sets.contains(if family == Family::V4 { "KUBE-CLUSTER-IP" } else { "KUBE-6-CLUSTER-IP" })
}

/// Rules that reject the blocked ports, cheapest match first.
fn refusals(inputs: &Inputs, family: Family, interface: &str, who: &str) -> Vec<Rule> {
    let mut rules = Vec::new();
    for (protocol, ports) in [("tcp", &inputs.config.refused_tcp), ("udp", &inputs.config.refused_udp)] {
        for list in port_lists(ports) {
            let protocol_match = format!("-p {protocol}");
            let ports = format!("-m multiport --dports {list}");
            let reject = reject(family, protocol);
            let parts: Vec<&str> = [interface, &protocol_match, &ports, who, &reject]
                .into_iter()
                .filter(|part| !part.is_empty())
                .collect();
            rules.push(rule(&parts));
        }
    }
    rules
}

/// Ports and ranges as `-m multiport` wants them, as many lists as needed.
fn port_lists(ports: &[(u16, u16)]) -> Vec<String> {
    let mut lists: Vec<(usize, Vec<String>)> = Vec::new();
    for (first, last) in ports {
        let (weight, text) =
            if first == last { (1, first.to_string()) } else { (2, format!("{first}:{last}")) };
        match lists.last_mut() {
            Some((used, list)) if *used + weight <= MULTIPORT => {
                *used += weight;
                list.push(text);
            }
            _ => lists.push((weight, vec![text])),
        }
    }
    lists.into_iter().map(|(_, list)| list.join(",")).collect()
}

fn mangle(inputs: &Inputs, family: Family, names: &Names) -> DesiredTable {
    let mut rules = vec![rule(&[
        "-p tcp",
        &from(&names.subnets),
        "-m tcp --tcp-flags RST RST -m conntrack --ctstate INVALID -j DROP",
    ])];
    for (cidr, _) in designated(inputs, family) {
        // Without a SYN it would enter conntrack untranslated and stay so.
        rules.push(rule(&[
            &format!("-s {cidr}"),
            "-p tcp",
            &not_to(&names.subnets),
            "-m tcp --tcp-flags SYN NONE -m conntrack --ctstate NEW -j DROP",
        ]));
    }
    rules.extend(source_ports::take_over_masquerading(inputs, names));
    if let Some(clamp) = &inputs.config.clamp {
        // The headers of IP and TCP.
        let headers = if family == Family::V4 { 40 } else { 60 };
        let size = clamp.mtu.saturating_sub(headers);
        rules.push(rule(&[
            &format!("-o {}", clamp.link),
            "-p tcp -m tcp --tcp-flags SYN,RST SYN -j TCPMSS",
            &format!("--set-mss {size}"),
        ]));
    }
    DesiredTable {
        chains: BTreeMap::from([("OVN-POSTROUTING".to_owned(), rules)]),
        jumps: vec![jump("POSTROUTING", "OVN-POSTROUTING", "postrouting")],
        obsolete: obsolete::of(Table::Mangle, family, names),
        ..DesiredTable::default()
    }
}

#[cfg(test)]
#[path = "rules_tests.rs"]
mod tests;
