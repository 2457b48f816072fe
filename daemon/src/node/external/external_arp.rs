//! Works around a bug of OVN 26.03.0 and 26.03.1.
//!
//! On a switch with a router's gateway port, they drop the physical network's ARP requests on every node but that port's
//! gateway. Pods and NAT gateways on the other nodes are then unreachable. One flow of a higher priority lets the requests
//! pass, as in other releases. ovn-controller deletes it when it restarts, so this polls.

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::base::log_dedup::LogDedup;
use crate::node::underlay::mappings::BRIDGES;
use crate::ovs::ofctl::ofctl;
use crate::ovs::openflow::Session;
use crate::ovs::{BR_INT, Ovs};

/// `ls_in_apply_port_sec`, the bit of `reg0` that marks such a request there, and the priority of its drop.
const TABLE: u8 = 9;
const EXTERNAL_ARP: u32 = 1 << 22;
const PRIORITY: u16 = 70;
/// ovn-controller's cookies have 32 bits.
const COOKIE: u64 = u64::from_be_bytes(*b"weir-arp");
const POLL: Duration = Duration::from_secs(1);

pub(crate) async fn run(ovs: Ovs, folder: PathBuf) {
    let mut views = ovs.subscribe();
    let lines = LogDedup::default();
    while views
        .wait_for(|view| view.root_external_id(BRIDGES).is_some_and(|list| !list.is_empty()))
        .await
        .is_ok()
    {
        let failure = ensure(&folder).await.err().map(|error| format!("{error:#}"));
        for error in lines.news("flow", failure) {
            tracing::warn!(
                error,
                "failed to check that OVN passes the physical network's ARP requests; retrying"
            );
        }
        tokio::time::sleep(POLL).await;
    }
}

async fn ensure(folder: &Path) -> anyhow::Result<()> {
    let mut switch = Session::open(folder, BR_INT).await?;
    if !switch.has_flow_for_bits(TABLE, EXTERNAL_ARP, None).await?
        || switch.has_flow_for_bits(TABLE, EXTERNAL_ARP, Some(COOKIE)).await?
    {
        return Ok(());
    }
    let marked = format!("reg0={EXTERNAL_ARP:#x}/{EXTERNAL_ARP:#x}");
    let flows = ofctl(folder, "dump-flows", &format!("table={TABLE},{marked}"), None).await?;
    let faulty = format!("priority={PRIORITY},{marked},metadata=");
    if flows.lines().any(|flow| flow.contains(&faulty) && flow.ends_with("actions=drop")) {
        let flow = format!(
            "cookie={COOKIE:#x},table={TABLE},priority={},arp,{marked},actions=resubmit(,{})",
            PRIORITY + 1,
            TABLE + 1
        );
        ofctl(folder, "add-flow", &flow, None).await?;
        tracing::info!("added a flow for the ARP requests that this release of OVN drops");
    }
    Ok(())
}
