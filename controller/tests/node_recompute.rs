//! After random changes, a running ovn-controller must have the flows of a recompute. `WEIR_NORTHD_SEEDS` seeds are
//! tried, from `WEIR_NORTHD_FIRST`.

use std::collections::BTreeSet;

use ovsdb::testing::real::Server;
use rand::prelude::*;
use test_support::northbound::{Network, SOUTHBOUND, Tenant, delete_twins, seeds};

use crate::rig::chassis::Chassis;
use crate::rig::ovn::Ovn;

const COMPARISONS: usize = 8;
/// The node has a port on the shared router's first switch, and the pods of two tenants.
const PORTS: [&str; 3] = ["anchor", "pod0", "pod2"];

fn apply(ovn: &Ovn<'_>, line: &str) {
    ovn.nbctl(&Vec::from_iter(line.split_whitespace()));
    ovn.sync();
}

fn start_node(ovn: &Ovn<'_>, network: &str) -> Option<Chassis> {
    // The ovn-controller of Debian's stable suite is not corrected.
    if !ovn.has_patch("update-local-datapaths") {
        return None;
    }

    // ovn-nbctl aborts if it must repeat this transaction because northd has just started.
    ovn.sync();
    apply(ovn, network);
    apply(ovn, "lsp-add s0 anchor");
    let chassis = Chassis::start(ovn, "n1", "192.0.2.1", &PORTS);
    ovn.wait_up("anchor");
    ovn.sync_nodes().unwrap();
    Some(chassis)
}

/// If two load balancers need the same `learn` action, either can give it its cookie.
fn without_cookies(flow: &str) -> String {
    Vec::from_iter(flow.split(',').filter(|part| !part.starts_with("cookie="))).join(",")
}

/// The node claims ports and asks for more rows in several steps.
fn settled_flows(ovn: &Ovn<'_>, chassis: &Chassis) -> BTreeSet<String> {
    let mut previous = None;
    loop {
        ovn.sync_nodes().unwrap();
        let flows = BTreeSet::from_iter(chassis.flows().iter().map(|flow| without_cookies(flow)));
        if previous.replace(flows.clone()).is_some_and(|previous| previous == flows) {
            return flows;
        }
    }
}

/// The flows that a recompute changes. There is no answer if it also drops a switch or router that the node no longer
/// needs, which only a recompute does.
fn differences(ovn: &Ovn<'_>, chassis: &Chassis) -> Option<Vec<String>> {
    let (before, datapaths) = (settled_flows(ovn, chassis), chassis.datapaths());
    chassis.in_a_recompute(|| {});
    let after = settled_flows(ovn, chassis);

    let stale = before.difference(&after).map(|flow| format!("stale: {flow}"));
    let missing = after.difference(&before).map(|flow| format!("missing: {flow}"));
    let has_dropped = chassis.datapaths().is_subset(&datapaths) && chassis.datapaths() != datapaths;
    (!has_dropped).then(|| stale.chain(missing).collect())
}

#[test]
fn a_recompute_changes_no_flow() {
    for seed in seeds() {
        let (mut random, mut network) = (StdRng::seed_from_u64(seed), Network::default());
        let northbound = Server::northbound().unwrap();
        let ovn = Ovn::start(&northbound);
        let Some(chassis) = start_node(&ovn, &network.create(&mut random)) else { return };

        let mut history = Vec::new();
        let mut compared = 0;
        while compared < COMPARISONS {
            let mut pass = network.pass(&mut random);
            pass.retain(|line| !line.starts_with(SOUTHBOUND));
            pass.push(delete_twins());

            let changes = || pass.iter().for_each(|line| apply(&ovn, line));
            if random.random() {
                chassis.in_one_pass(changes)
            } else {
                changes()
            }
            history.push(pass);

            if let Some(differences) = differences(&ovn, &chassis) {
                assert!(
                    differences.is_empty(),
                    "seed {seed}: {}\nafter {history:#?}",
                    differences.join("\n")
                );
                compared += 1;
            }
        }
    }
}

#[test]
fn a_tenant_comes_and_goes_without_a_recompute() {
    let northbound = Server::northbound().unwrap();
    let ovn = Ovn::start(&northbound);
    let network = Network::default().create(&mut StdRng::seed_from_u64(0));
    let Some(chassis) = start_node(&ovn, &network) else { return };
    apply(&ovn, &Tenant(2).create());
    let recomputes = || ["runtime_data", "lflow_output"].map(|node| chassis.recomputes(node));

    let tenants = [0, 1, 3].map(Tenant);
    for change in tenants.map(Tenant::create).into_iter().chain(tenants.map(Tenant::delete)) {
        settled_flows(&ovn, &chassis);
        let before = recomputes();
        apply(&ovn, &change);
        settled_flows(&ovn, &chassis);

        assert_eq!(recomputes(), before, "{change}");
        assert_eq!(differences(&ovn, &chassis), Some(Vec::new()), "{change}");
    }
}
