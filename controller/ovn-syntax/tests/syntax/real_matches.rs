//! The match parser and the real OVN agree.

use std::collections::{BTreeMap, BTreeSet};

use ovn_syntax::{MAX_MATCH_NESTING, Match, symbol_names};
use serde_json::json;

use crate::generate::{a_match, samples};
use crate::matches::{INVALID, VALID, nested};
use crate::ovn::{Southbound, reference, row};

/// OVN's complaint about each text, by index. The sets that `valid` names exist.
fn complaints(texts: &[String], valid: &[Match]) -> BTreeMap<usize, String> {
    let datapath = json!({ "tunnel_key": 1, "external_ids": ["map", [["name", "switch"]]] });
    let port = json!({ "logical_port": "port", "tunnel_key": 1, "datapath": reference("switch") });
    let mut rows = vec![row("Datapath_Binding", "switch", datapath), row("Port_Binding", "port", port)];
    let sets: BTreeSet<&str> = valid.iter().flat_map(Match::address_sets).chain(["set"]).collect();
    for (n, name) in sets.into_iter().enumerate() {
        rows.push(row("Address_Set", &format!("set{n}"), json!({ "name": name, "addresses": "0x1" })));
    }
    let groups: BTreeSet<&str> = valid.iter().flat_map(Match::port_groups).chain(["group"]).collect();
    for (n, name) in groups.into_iter().enumerate() {
        rows.push(row(
            "Port_Group",
            &format!("group{n}"),
            json!({ "name": format!("1_{name}"), "ports": "port" }),
        ));
    }
    for (n, text) in texts.iter().enumerate() {
        let flow = json!({
            "logical_datapath": reference("switch"), "pipeline": "ingress", "table_id": 1,
            "match": format!("/*{n}*/{text}"), "actions": "drop;",
        });
        rows.push(row("Logical_Flow", &format!("flow{n}"), flow));
    }
    let southbound = Southbound::start();
    southbound.insert(rows);
    let numbered = |warning: String| {
        let number = warning.strip_prefix("/*").and_then(|rest| rest.split_once("*/")?.0.parse().ok());
        (number.unwrap_or_else(|| panic!("{warning}")), warning)
    };
    southbound.match_warnings().into_iter().map(numbered).collect()
}

/// Asserts that both accept the same texts, and that OVN accepts each rendering in
/// parentheses. Returns how many are valid.
fn assert_agreement(mut texts: Vec<String>) -> usize {
    let mut ours: Vec<_> = texts.iter().map(|text| Match::parse(text)).collect();
    let valid: Vec<Match> = ours.iter().flatten().cloned().collect();
    texts.extend(valid.iter().map(|parsed| format!("reg0[7] == 1 && ({parsed})")));
    ours.extend(valid.iter().cloned().map(Ok));
    let theirs = complaints(&texts, &valid);
    let mut differences = Vec::new();
    for (n, (text, ours)) in texts.iter().zip(ours).enumerate() {
        match (ours, theirs.get(&n)) {
            (Ok(_), None) | (Err(_), Some(_)) => {}
            // Whether `tcp != $set` is a negation depends on what the set holds.
            (Ok(parsed), Some(complaint))
                if parsed.address_sets().next().is_some() && complaint.contains("Nominal predicate") => {}
            (ours, theirs) => differences.push(format!("{text:?}: {:?}, OVN: {theirs:?}", ours.err())),
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    valid.len()
}

#[test]
#[ignore = "needs OVS and OVN"]
fn real_ovn_agrees_on_the_examples() {
    let texts = VALID.iter().chain(INVALID.iter().map(|(text, _)| text));
    assert_eq!(assert_agreement(texts.map(|text| (*text).to_owned()).collect()), VALID.len());
}

#[test]
#[ignore = "needs OVS and OVN"]
fn real_ovn_agrees_on_generated_matches() {
    let valid = assert_agreement(samples(a_match(), 6000));
    assert!((1200..4800).contains(&valid), "{valid} valid matches: too one-sided a comparison");
}

#[test]
#[ignore = "needs OVS and OVN"]
fn real_ovn_agrees_on_the_type_and_width_of_every_symbol() {
    let absent =
        "reg10 xreg5 xxreg2 ct_label.blocked ct_label.natted ct_label.ecmp_reply_port ct.commit ct_zone";
    let tests = ["#", "!#", "# == 1", "# != 1", "# == 0", "# > 0", "#[0]", "# == \"port\"", "!(# == 1)"];
    let widths = [1, 2, 3, 6, 8, 12, 16, 20, 32, 48, 64, 96, 128];
    let mut texts = Vec::new();
    for name in symbol_names().chain(absent.split(' ')) {
        texts.extend(tests.map(|test| test.replace('#', name)));
        for bit in widths.into_iter().flat_map(|width| [width - 1, width]) {
            texts.push(format!("{name} == 0x{:x}{}", 1 << (bit % 4), "0".repeat(bit / 4)));
        }
    }
    assert!(assert_agreement(texts) > symbol_names().count());
}

/// ovn-trace has no template variables, so the test fills them in as a chassis would.
#[test]
#[ignore = "needs OVS and OVN"]
fn real_ovn_parses_templates_once_they_are_filled_in() {
    let templates = [
        ("ip4.src == ^v", "10.0.0.1"),
        ("tcp.dst == {80, ^v}", "443"),
        ("inport == ^v", "\"port\""),
        ("^v <= tcp.dst <= 9", "1"),
        ("^v[0..7] == 1", "ip4.src"),
        ("1 < ^v < 9", "udp.dst"),
        ("ip4 && !^v", "ct.est"),
        ("is_chassis_resident(^v)", "\"port\""),
    ];
    let filled = templates.map(|(text, value)| Match::parse(text).unwrap().as_str().replace("^v", value));
    assert_eq!(complaints(&filled, &[]), BTreeMap::new());
}

#[test]
#[ignore = "needs OVS and OVN"]
fn real_northd_leaves_exactly_the_nesting_that_is_allowed() {
    for (depth, parses) in [(MAX_MATCH_NESTING, true), (MAX_MATCH_NESTING + 1, false)] {
        let acl = json!({
            "direction": "to-lport", "priority": 1, "tier": 2, "action": "allow-related", "match": nested(depth),
        });
        let switch = json!({ "name": "switch", "ports": reference("port"), "acls": reference("acl") });
        let southbound = Southbound::compiled_from(vec![
            row("ACL", "acl", acl),
            row("Logical_Switch_Port", "port", json!({ "name": "port" })),
            row("Logical_Switch", "switch", switch),
        ]);
        // The other flows of a newer northd have fields that this ovn-trace does not know.
        let refused = southbound.match_warnings().iter().any(|warning| warning.contains(&nested(depth)));
        assert_eq!(!refused, parses, "{depth}");
    }
}
