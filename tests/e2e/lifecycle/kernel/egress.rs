//! An EgressIP on two guests, whose conntrack table OVN shares.

use anyhow::Result;
use e2e::egress::{PAYMENTS, edit, ensure_only, example, expect_seen, move_to, start_sender};
use e2e::lifecycle::with_lab;
use e2e::loss::while_cut;
use e2e::workload::Namespace;
use lab::outside;
use lab::plan::Net;
use serde_json::json;

use super::{LAB, create};

#[test]
fn only_the_egress_address_leaves() -> Result<()> {
    with_lab(LAB, create, |cluster| {
        let _example = example(cluster)?;
        let _namespace = Namespace::create(cluster, PAYMENTS)?;

        ensure_only(cluster, || {
            let addresses = move_to(cluster, "n2")?;
            let pods = [start_sender(cluster, "a", "n1", 0.2)?, start_sender(cluster, "b", "n2", 0.2)?];
            edit(cluster, json!({ "destinationCIDRs": outside::addresses(&cluster.lab) }))?;
            expect_seen(cluster, &pods, &addresses)?;

            while_cut(cluster, &cluster.lab.node("n2")?, &Net::ALL, || {
                expect_seen(cluster, &pods[..1], &addresses)
            })?;
            expect_seen(cluster, &pods, &addresses)?;
            Ok(addresses)
        })
    })
}
