//! Rendered DHCP options and RA settings become flows that the real OVN parses.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::generate::{an_option_list, samples};
use crate::options::{List, VALID};
use crate::ovn::{Southbound, reference, row};

type Options = BTreeMap<&'static str, String>;

/// Names that northd reads itself instead of passing them on as DHCP options.
const READ_BY_NORTHD: [&str; 2] = ["server_mac", "dhcpv6_stateless"];

/// Every name with every example value that it takes, and generated lists. Each has what
/// northd needs to make a flow.
fn cases(list: List) -> Vec<Options> {
    let mut texts = samples(an_option_list(list), 300);
    for name in list.names() {
        let with_values = VALID.iter().map(|(_, _, value, _)| format!("{name}={value}"));
        let valid: Vec<String> = with_values.filter(|text| list.parse(text).1.is_empty()).collect();
        assert!(!valid.is_empty(), "no example fits {name}");
        texts.extend(valid);
    }
    let required = match list {
        List::V4 => "server_id=10.0.0.1,server_mac=02:00:00:00:00:01,lease_time=60",
        List::V6 => "server_id=02:00:00:00:00:01",
        List::Ra => "address_mode=slaac",
    };
    let cases: BTreeSet<Options> =
        texts.iter().map(|text| list.parse(&format!("{required},{text}")).0.into_iter().collect()).collect();
    cases.into_iter().collect()
}

fn map(options: &Options) -> Value {
    json!(["map", options.iter().collect::<Vec<_>>()])
}

fn references(prefix: &str, count: usize) -> Value {
    json!(["set", (0..count).map(|n| reference(&format!("{prefix}{n}"))).collect::<Vec<_>>()])
}

fn mac(n: usize) -> String {
    format!("0a:00:00:00:{:02x}:{:02x}", n / 256, n % 256)
}

/// Asserts that every flow parses, and that `count` of them consist of `action` and `next;`.
fn assert_flows(southbound: &Southbound, action: &str, count: usize) {
    assert_eq!(southbound.warnings(), [""; 0]);
    let mut flows = southbound.column("Logical_Flow", "actions");
    flows.retain(|actions| actions.contains(action) && actions.ends_with("); next;"));
    assert_eq!(flows.len(), count);
}

fn check_dhcp(list: List, cidr: &str, column: &str, action: &str, table: &str) {
    let cases = cases(list);
    let mut rows = Vec::new();
    for (n, options) in cases.iter().enumerate() {
        let id = format!("options{n}");
        let addresses = format!("{} 10.0.{}.{} fd00::1:{n:x}", mac(n), 1 + n / 256, n % 256);
        let port = json!({ "name": port_name(n), "addresses": addresses, column: reference(&id) });
        rows.push(row("DHCP_Options", &id, json!({ "cidr": cidr, "options": map(options) })));
        rows.push(row("Logical_Switch_Port", &format!("port{n}"), port));
    }
    rows.push(row(
        "Logical_Switch",
        "s",
        json!({ "name": "switch", "ports": references("port", cases.len()) }),
    ));
    let southbound = Southbound::compiled_from(rows);
    assert_flows(&southbound, action, cases.len());

    let mut theirs = southbound.column(table, "name");
    theirs.retain(|name| name != "offerip");
    theirs.sort();
    let mut ours = list.names();
    ours.retain(|name| !READ_BY_NORTHD.contains(name));
    ours.sort_unstable();
    assert_eq!(ours, theirs);
}

/// The trace starts at `port`.
fn port_name(n: usize) -> String {
    if n == 0 { "port".to_owned() } else { format!("port{n}") }
}

#[test]
#[ignore = "needs OVS and OVN"]
fn real_ovn_knows_and_parses_every_dhcpv4_option() {
    check_dhcp(List::V4, "10.0.0.0/16", "dhcpv4_options", "put_dhcp_opts(", "DHCP_Options");
}

#[test]
#[ignore = "needs OVS and OVN"]
fn real_ovn_knows_and_parses_every_dhcpv6_option() {
    check_dhcp(List::V6, "fd00::/64", "dhcpv6_options", "put_dhcpv6_opts(", "DHCPv6_Options");
}

#[test]
#[ignore = "needs OVS and OVN"]
fn real_ovn_parses_every_ra_setting() {
    let cases = cases(List::Ra);
    let mut rows = Vec::new();
    for (n, settings) in cases.iter().enumerate() {
        let id = format!("gateway{n}");
        let gateway = json!({
            "name": id, "mac": mac(n), "networks": format!("fd00:{n:x}::1/64"), "ipv6_ra_configs": map(settings),
        });
        let port =
            json!({ "name": port_name(n), "type": "router", "options": ["map", [["router-port", id]]] });
        let name = if n == 0 { "switch".to_owned() } else { format!("switch{n}") };
        let switch = json!({ "name": name, "ports": reference(&format!("port{n}")) });
        rows.push(row("Logical_Router_Port", &id, gateway));
        rows.push(row("Logical_Switch_Port", &format!("port{n}"), port));
        rows.push(row("Logical_Switch", &format!("switch{n}"), switch));
    }
    rows.push(row(
        "Logical_Router",
        "r",
        json!({ "name": "router", "ports": references("gateway", cases.len()) }),
    ));
    assert_flows(&Southbound::compiled_from(rows), "put_nd_ra_opts(", cases.len());
}
