//! The open connections of logical ports, as OVN tracks them on either datapath.

pub(crate) mod userspace;

use std::collections::{BTreeSet, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use ovsdb::Value;

use super::{BR_INT, Ovs};
use crate::host::netlink::{Flow, Netfilter};

/// OVN's `ct_mark.blocked`.
pub(crate) const BLOCKED: u32 = 1;
const UDP: u8 = 17;

/// What open connections that differ only in their source port have in common.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OpenConnection {
    /// The logical port at either end.
    pub(crate) port: Arc<str>,
    pub(crate) protocol: u8,
    pub(crate) source: IpAddr,
    /// After load balancing.
    pub(crate) destination: SocketAddr,
    /// An ACL denies it now.
    pub(crate) blocked: bool,
}

/// Reads the whole table. `folder` has OVS's sockets, and `wanted` selects logical ports by name.
pub(crate) async fn open_connections(
    ovs: &Ovs,
    folder: &Path,
    wanted: impl Fn(&str) -> bool,
) -> anyhow::Result<BTreeSet<OpenConnection>> {
    let zones = zones(ovs, wanted);
    if zones.is_empty() {
        return Ok(BTreeSet::new());
    }
    let connection = move |(flow, mark): (Flow, u32)| {
        Some(OpenConnection {
            port: zones.get(&flow.zone)?.clone(),
            protocol: flow.protocol,
            source: flow.original.source.ip(),
            destination: flow.reply.source,
            blocked: mark & BLOCKED != 0,
        })
    };
    if ovs.view().is_userspace() {
        return Ok(userspace::open_flows(folder).await?.into_iter().filter_map(connection).collect());
    }
    tokio::task::spawn_blocking(move || {
        let mut all = BTreeSet::new();
        Netfilter::open()?.open_flows(|flow, mark| all.extend(connection((flow, mark))))?;
        Ok(all)
    })
    .await?
}

/// All UDP entries outside the host's zone, with their marks.
pub(crate) async fn udp_flows(ovs: &Ovs, folder: &Path) -> anyhow::Result<Vec<(Flow, u32)>> {
    let is_wanted = |flow: &Flow| flow.protocol == UDP && flow.zone != 0;
    if ovs.view().is_userspace() {
        return Ok(userspace::open_flows(folder)
            .await?
            .into_iter()
            .filter(|(flow, _)| is_wanted(flow))
            .collect());
    }
    tokio::task::spawn_blocking(move || {
        let mut all = Vec::new();
        Netfilter::open()?.marked_flows(|flow, mark| all.extend(is_wanted(&flow).then_some((flow, mark))))?;
        Ok(all)
    })
    .await?
}

/// The names of the `wanted` logical ports, by their zones.
pub(crate) fn zones(ovs: &Ovs, wanted: impl Fn(&str) -> bool) -> HashMap<u16, Arc<str>> {
    let view = ovs.view();
    let ids = view.bridge(BR_INT).and_then(|bridge| bridge.get("external_ids"));
    let zone = |(key, id): (&str, &str)| {
        let port = key.strip_prefix("ct-zone-").filter(|port| wanted(port))?;
        Some((id.parse().ok()?, port.into()))
    };
    ids.into_iter().flat_map(Value::map_strings).filter_map(zone).collect()
}
