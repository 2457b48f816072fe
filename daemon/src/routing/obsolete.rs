//! Rules that Kube-OVN puts, or used to put, directly into the built-in chains.
//!
//! If left there, they would masquerade traffic that the managed chains exempt, and keep the ipsets in use during
//! cleanup.

use std::collections::{BTreeMap, BTreeSet};

use super::matches::{
    CLEAR, COUNTER, LOCAL_ONLY, MASQUERADE, Names, accepts, from, marked, no_end_points, not_from, not_to,
    rule, set_mark, to,
};
use super::sets::set_name;
use crate::host::firewall::{Family, Obsolete, Rule, Table};

/// What Kube-OVN 1.7 marks a pod's packets to Services with.
const OLD_MASQUERADE: &str = "0x40000/0x40000";

/// The obsolete rules of a table, by chain.
pub(super) fn of(table: Table, family: Family, names: &Names) -> BTreeMap<String, Obsolete> {
    let chains = match table {
        Table::Filter => filter(family, names),
        Table::Nat => vec![("PREROUTING", prerouting(names)), ("POSTROUTING", postrouting(family, names))],
        Table::Mangle => vec![("PREROUTING", prerouting(names))],
    };
    chains.into_iter().map(|(chain, obsolete)| (chain.to_owned(), obsolete)).collect()
}

fn filter(family: Family, names: &Names) -> Vec<(&'static str, Obsolete)> {
    let accepts = accepts(names);
    let any = no_end_points(family, names);
    let refusals = [rule(&["-p tcp", any.as_str()]), any];
    let tunnels = ["6081", "4789"].map(|port| rule(&["-p udp -m udp --dport", port, CLEAR]));
    let exactly =
        |rules: &[&[Rule]]| Obsolete { rules: BTreeSet::from_iter(rules.concat()), ..Obsolete::default() };
    vec![
        ("INPUT", exactly(&[&accepts, &refusals])),
        ("FORWARD", Obsolete { counter: Some(COUNTER.to_owned()), ..exactly(&[&accepts]) }),
        ("OUTPUT", exactly(&[&tunnels, &refusals])),
    ]
}

fn prerouting(names: &Names) -> Obsolete {
    let to_service = |mark| rule(&["-i ovn0", &from(&names.subnets), &to(&names.services), &set_mark(mark)]);
    Obsolete {
        rules: [OLD_MASQUERADE, MASQUERADE].map(to_service).into(),
        // Node ports, by protocol and kube-proxy's set.
        companions: vec![
            rule(&["-p * -m addrtype --dst-type LOCAL", &to("*"), &set_mark(LOCAL_ONLY)]),
            rule(&["-p *", &from(&names.other_node), &to("*"), &set_mark(MASQUERADE)]),
        ],
        counter: None,
    }
}

fn postrouting(family: Family, names: &Names) -> Obsolete {
    let translated = [names.nat.clone(), set_name(family, "local-pod-ip-nat")];
    let (entering, leaving) = (not_from(&names.subnets), not_to(&names.subnets));
    let masquerade = "-j MASQUERADE";
    let mut companions = vec![
        rule(&["! -s *", &to(&names.subnets), masquerade]),
        rule(&["! -s *", &entering, &to(&names.subnets), masquerade]),
        rule(&["! -s *", &marked(MASQUERADE), masquerade]),
        rule(&["! -s * -o ovn0", masquerade]),
        rule(&["! -s * -o ovn0", &marked(MASQUERADE), masquerade]),
        rule(&["-o ovn0", &marked(MASQUERADE), masquerade]),
        rule(&[&from(&names.subnets), &to(&names.subnets), masquerade]),
        rule(&[&marked(LOCAL_ONLY), &to(&names.distributed), "-j RETURN"]),
        rule(&["-p tcp -m tcp --tcp-flags SYN NONE -m conntrack --ctstate NEW -j RETURN"]),
        rule(&["-s *", &leaving, "-j SNAT --to-source *"]),
    ];
    companions
        .extend([OLD_MASQUERADE, MASQUERADE, LOCAL_ONLY].map(|mark| rule(&[&marked(mark), masquerade])));
    for set in &translated {
        companions.push(rule(&[&entering, &to(set), "-j RETURN"]));
        companions.push(rule(&[&entering, &not_from(&names.other_node), &to(set), "-j RETURN"]));
    }
    let rules = translated.map(|set| rule(&[&from(&set), &leaving, masquerade])).into();
    Obsolete { rules, companions, counter: None }
}
