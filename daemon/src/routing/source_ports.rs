//! The rules that choose the source port of a connection to a pod. [`crds::source_ports`] says what each range means.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use crds::source_ports::{FIRST_CLIENT, FORWARDED, OWN, PRIVILEGED};

use super::inputs::Inputs;
use super::matches::{CLEAR, MASQUERADE, Names, PORTMAP, from, marked, not_to, rule, set_mark, to};
use crate::host::firewall::Rule;

const PROTOCOLS: [&str; 3] = ["-p tcp", "-p udp", "-p sctp"];
const FROM_THIS_NODE: &str = "-m addrtype --src-type LOCAL";

/// A range as a target takes it.
fn span(ports: &RangeInclusive<u16>) -> String {
    format!("{}-{}", ports.start(), ports.end())
}

/// A range as a match takes it.
fn between(ports: &RangeInclusive<u16>) -> String {
    format!("{}:{}", ports.start(), ports.end())
}

fn to_underlay_pods(inputs: &Inputs, names: &Names) -> Option<String> {
    let matching = format!("{} {}", to(&names.underlay_pods), not_to(&names.underlay_hosts));
    (!inputs.underlay.pods.is_empty()).then_some(matching)
}

/// The chain `OVN-MASQUERADE`.
///
/// After conntrack was lost, OVN takes the lower port of a TCP connection for the server's. So clients get high ones.
///
/// An underlay pod's policies always admit its node's own ports, so what the node forwards gets others. Few of those
/// are high, and they are left to the servers with a high port.
pub(super) fn masquerade(inputs: &Inputs, names: &Names, random: &str) -> Vec<Rule> {
    let with = |ports: &RangeInclusive<u16>| format!("-j MASQUERADE --to-ports {}{random}", span(ports));
    let high = FIRST_CLIENT..=u16::MAX;
    let mut rules = vec![Rule::new(CLEAR), rule(&["-o ovn0 -p tcp", &with(&high)])];

    if let Some(pods) = to_underlay_pods(inputs, names) {
        rules.extend(PROTOCOLS.map(|protocol| rule(&[protocol, &pods, FROM_THIS_NODE, &with(&OWN)])));
        let high_server = format!("-m multiport --dports {}", between(&high));
        rules.push(rule(&["-p tcp", &pods, &high_server, &with(&FORWARDED)]));
        let low = PRIVILEGED.end() + 1..=OWN.start() - 1;
        rules.extend(PROTOCOLS.map(|protocol| rule(&[protocol, &pods, &with(&low)])));
    }
    rules.push(Rule::new(format!("-j MASQUERADE{random}")));
    rules
}

/// Rules of the table `mangle` that keep a Service proxy and the `portmap` plugin from masquerading for underlay pods,
/// with any port. They replace those programs' marks with `LOCAL_ONLY`, which leads to [`masquerade`].
pub(super) fn take_over_masquerading(inputs: &Inputs, names: &Names) -> Vec<Rule> {
    let Some(pods) = to_underlay_pods(inputs, names) else { return Vec::new() };
    vec![
        rule(&[&pods, &marked(MASQUERADE), &set_mark("0x80000/0x84000")]),
        rule(&[&pods, &marked(PORTMAP), &set_mark("0x80000/0x82000")]),
    ]
}

/// Gives the matching connections the node's address and its own ports.
pub(super) fn as_this_node(matching: &str, ip: IpAddr, random: &str) -> Vec<Rule> {
    let address = if ip.is_ipv4() { ip.to_string() } else { format!("[{ip}]") };
    let target = format!("-j SNAT --to-source {address}:{}{random}", span(&OWN));
    PROTOCOLS.map(|protocol| rule(&[protocol, matching, &target])).into()
}

/// Another node that calls a hostPort, or a NodePort with `externalTrafficPolicy: Local`, keeps its address. OVN would
/// route the replies straight to that node, past the DNAT here, but it returns those for the `FORWARDED` ports.
///
/// OVN does so only for a low port of the pod, since a high one may belong to the pod's own connection to a node.
pub(super) fn from_other_nodes(names: &Names) -> Vec<Rule> {
    let matching = format!("{} {} -m conntrack --ctstate DNAT", from(&names.other_node), to(&names.subnets));
    let low_server = format!("-m multiport --dports {}", between(&(1..=FIRST_CLIENT - 1)));
    let target = format!("-j SNAT --to-source :{}", span(&FORWARDED));

    let kept = PROTOCOLS.map(|protocol| rule(&[protocol, &matching, &low_server, &target]));
    kept.into_iter().chain([rule(&[&matching, "-j OVN-MASQUERADE"])]).collect()
}

/// Keeps the node's own connections off the other ranges, which a wider `ip_local_port_range` includes.
pub(super) fn from_this_node(inputs: &Inputs, names: &Names) -> Vec<Rule> {
    let target = format!("-j SNAT --to-source :{}", span(&OWN));
    let forwarded = format!("-m multiport --sports {}", between(&FORWARDED));
    let mut rules: Vec<Rule> =
        PROTOCOLS.map(|protocol| rule(&["-o ovn0", protocol, &forwarded, FROM_THIS_NODE, &target])).into();

    // Other hosts share an underlay subnet, and a UDP protocol may need its source port.
    if let Some(pods) = to_underlay_pods(inputs, names) {
        let others = format!("-m multiport ! --sports {},{}", between(&PRIVILEGED), between(&OWN));
        rules.push(rule(&["-p tcp", &others, &pods, FROM_THIS_NODE, &target]));
    }
    rules
}
