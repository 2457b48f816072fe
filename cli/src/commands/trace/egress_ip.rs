//! The end of a trace whose packet an EgressIP takes.

use std::net::IpAddr;

use anyhow::Result;
use crds::EgressIp;
use crds::net::Family;

use super::{Hop, Verdict};
use crate::cluster::Cluster;

pub(super) const KIND: &str = "EgressIP";

/// Adds the hop of an EgressIP's router policy. Returns the end of the trace if that policy drops.
pub(super) fn pass(
    cluster: &Cluster,
    name: &str,
    to: IpAddr,
    is_dropped: bool,
    hops: &mut Vec<Hop>,
) -> Result<Option<(Verdict, String)>> {
    let status = cluster.find::<EgressIp>("", name)?.unwrap_or_default().status;
    let address = status.egress_ips.iter().find(|ip| ip.contains(':') == to.is_ipv6());

    let detail = match address {
        None => format!("it has no {} address", Family::of(&to)),
        Some(_) if is_dropped => "it has no node".to_owned(),
        Some(address) => format!("SNAT to {address}"),
    };
    hops.push(Hop::new(KIND, name, &detail));
    Ok(is_dropped.then(|| (Verdict::Dropped, format!("dropped by {KIND} {name}: {detail}"))))
}
