//! Tells the routers of a crowded external network when its gateway has a new MAC.
//!
//! The gateway's own announcement cannot reach that many routers. A gateway node therefore asks for the MAC every second,
//! and gives each router an announcement of its own. These enter `br-int` directly, and never reach the physical network.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use crds::scale::ROUTERS_WITHOUT_BROADCASTS;
use crds::{keys, names, net};
use tokio::time::{Instant, sleep, sleep_until};

use crate::base::log_dedup::LogDedup;
use crate::host::neighbors::{Neighbors, tagged};
use crate::host::netlink::Mac;
use crate::host::sys::{gratuitous_arp, unsolicited_neighbour_advertisement};
use crate::node::context::NodeContext;
use crate::node::underlay::mappings::{self, BRIDGES};
use crate::ovs::BR_INT;
use crate::ovs::ofctl::ofctl;

const POLL: Duration = Duration::from_secs(1);
const ANSWER_TIME: Duration = Duration::from_millis(200);
/// OVS queues about 100 packets for ovn-controller, and drops the rest.
const BATCH: usize = 50;
const BATCH_PAUSE: Duration = Duration::from_millis(25);
/// A MAC is announced when it has answered this many times, since a busy ovn-controller may miss some packets.
const ANNOUNCED_AT: [u64; 4] = [1, 2, 5, 20];

/// The MAC of each address of a subnet's gateway, and how often it has answered.
type Owners = HashMap<IpAddr, (Mac, u64)>;

pub(crate) async fn run(context: NodeContext, folder: PathBuf) {
    let mut eips = context.cluster.ovn_eips.subscribe();
    let lines = LogDedup::default();
    let mut known = HashMap::<String, Owners>::new();
    while eips.wait_for(|all| all.objects.len() >= ROUTERS_WITHOUT_BROADCASTS).await.is_ok() {
        let next = Instant::now() + POLL;
        let networks = crowded_networks(&context);
        known.retain(|subnet, _| networks.contains_key(subnet));
        let mut failures = Vec::new();
        for (subnet, routers) in networks {
            let owners = known.entry(subnet.clone()).or_default();
            if let Err(error) = follow(&context, &folder, &subnet, &routers, owners).await {
                failures.push(format!("subnet {subnet}: {error:#}"));
                owners.clear();
            }
        }
        for error in lines.news("gateways", failures) {
            tracing::warn!(error, "failed to follow the MAC of an external network's gateway; retrying");
        }
        sleep_until(next).await;
    }
}

pub(super) fn is_gateway_node(context: &NodeContext) -> bool {
    let node = context.cluster.own_node.object(&context.node.as_str().into());
    node.is_some_and(|node| node.labels.get(keys::EXTERNAL_GW_LABEL).is_some_and(|value| value == "true"))
}

/// Opens a VLAN on this node's provider bridge.
pub(super) async fn neighbors_on(context: &NodeContext, provider: &str, vlan: u16) -> Result<Neighbors> {
    let view = context.ovs.view();
    let bridge = mappings::get(view.root_external_id(BRIDGES).unwrap_or_default(), provider);
    let bridge = bridge.context("the node lacks its provider network")?;
    let bridge = context.host.netlink.require_link(bridge).await?;
    Ok(Neighbors::open(&context.host, &context.node, &bridge, vlan).await?)
}

/// The MACs of the routers by subnet. It is empty unless this is a gateway node.
fn crowded_networks(context: &NodeContext) -> BTreeMap<String, Vec<Mac>> {
    if !is_gateway_node(context) {
        return BTreeMap::new();
    }
    let eips = context.cluster.ovn_eips.get();
    let mut networks = BTreeMap::<&str, Vec<&str>>::new();
    for eip in eips.objects.values().filter(|eip| eip.kind == "lrp") {
        networks.entry(&eip.subnet).or_default().push(&eip.mac);
    }
    networks.retain(|_, routers| routers.len() >= ROUTERS_WITHOUT_BROADCASTS);
    let parse = |macs: Vec<&str>| macs.into_iter().filter_map(|mac| mac.parse().ok()).collect();
    networks.into_iter().map(|(subnet, macs)| (subnet.into(), parse(macs))).collect()
}

async fn follow(
    context: &NodeContext,
    folder: &Path,
    name: &str,
    routers: &[Mac],
    owners: &mut Owners,
) -> Result<()> {
    let view = context.ovs.view();
    let patch = view.interface(&format!("patch-{BR_INT}-to-{}", names::localnet_port(name)));
    // Without it, no router of this network is on the node.
    let Some(port) = patch.and_then(|patch| patch.ofport()) else { return Ok(()) };
    let subnet = context.cluster.subnets.object(&name.into()).context("it does not exist")?;
    let vlan = context.cluster.vlans.object(&subnet.vlan.as_str().into()).context("it has no Vlan")?;
    let neighbors = neighbors_on(context, &vlan.provider, vlan.id).await?;
    let gateways = net::parse_dual_ips(&subnet.gateway).unwrap_or_default();
    gateways.iter().try_for_each(|gateway| neighbors.ask(gateway))?;

    let end = Instant::now() + ANSWER_TIME;
    let mut answers = HashMap::new();
    while let Some((address, mac)) = neighbors.answer(end).await? {
        // The known MAC stays for as long as it answers.
        let is_known = owners.get(&address).is_some_and(|(known, _)| *known == mac);
        if gateways.iter().any(|gateway| gateway == address) && (is_known || !answers.contains_key(&address))
        {
            answers.insert(address, mac);
        }
    }
    for (gateway, mac) in answers {
        let count =
            1 + owners.get(&gateway).filter(|(known, _)| *known == mac).map_or(0, |(_, count)| *count);
        owners.insert(gateway, (mac, count));
        if ANNOUNCED_AT.contains(&count) {
            let frame = match gateway {
                IpAddr::V4(gateway) => gratuitous_arp(mac.0, gateway),
                IpAddr::V6(gateway) => unsolicited_neighbour_advertisement(mac.0, gateway),
            };
            announce(folder, port, &tagged(frame, vlan.id), routers).await?;
        }
    }
    Ok(())
}

/// Addresses a frame to each router in turn, as if it came in by this port.
async fn announce(folder: &Path, port: i64, frame: &[u8], routers: &[Mac]) -> Result<()> {
    let packet_out = |router: &Mac| {
        let bytes = router.0.iter().chain(&frame[router.0.len()..]);
        let packet = String::from_iter(bytes.map(|byte| format!("{byte:02x}")));
        format!("packet-out in_port={port},packet={packet},actions=resubmit(,0)\n")
    };
    for batch in routers.chunks(BATCH) {
        ofctl(folder, "bundle", "-", Some(&String::from_iter(batch.iter().map(packet_out)))).await?;
        sleep(BATCH_PAUSE).await;
    }
    Ok(())
}
