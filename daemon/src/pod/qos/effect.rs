//! Verifies that the kernel enforces a port's limits, and shapes at the pod's end.
//!
//! OVS polices pod egress with a filter on the host end. That does nothing if the kernel lacks the filter, or with
//! the userspace datapath, which reads packets before any filter. A token bucket on the pod's end then enforces the
//! rate; the pod cannot change it without `CAP_NET_ADMIN`. The bucket is installed alongside working policing too,
//! which on its own drops whole 64 KiB offloaded packets and leaves TCP far below the rate.
//!
//! The node's port has no such end, so without policing its ingress is redirected through an `ifb` with the bucket.

use std::fmt;

use serde::Serialize;

use crate::host::netlink::{Link, Netem, Netlink, Result, Tbf};
use crate::ovs::{Discipline, PortQos};

/// The handle major number that identifies Weir's qdisc.
const MAJOR: u16 = 0x5745;
/// The `ifb` link that shapes the node's ingress when policing is unavailable.
pub(crate) const NODE_SHAPER: &str = "ovn0_ifb";
/// The alias that identifies that link as Weir's.
pub(crate) const NODE_SHAPER_ALIAS: &str = "weir: limits what ovn0 receives";
/// The shaper queues at most 1/`QUEUE_SHARE` of a second of traffic.
const QUEUE_SHARE: u64 = 20;
/// ovs-vswitchd's default `netem` queue limit in packets.
const NETEM_LIMIT: u64 = 1000;
/// Room for the Ethernet header and a tag.
const HEADER: u32 = 18;

/// The mechanism that enforces the limit in one direction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Enforcement {
    /// No limit is requested.
    Unlimited,
    /// OVS policing: a filter on the host end.
    Police,
    /// A token bucket on the pod's end.
    PodShaper,
    /// A token bucket on the node's `ifb` link.
    NodeShaper,
    /// OVS shaping: `htb` on the host end.
    Htb,
    /// Delays and losses: `netem` on the host's end.
    Netem,
    /// Requested but not enforced, for this reason.
    Missing(String),
}

impl Enforcement {
    /// The metric label value.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Unlimited => "unlimited",
            Self::Police => "police",
            Self::PodShaper => "pod-shaper",
            Self::NodeShaper => "node-shaper",
            Self::Htb => "htb",
            Self::Netem => "netem",
            Self::Missing(_) => "missing",
        }
    }
}

impl fmt::Display for Enforcement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing(reason) => write!(f, "not in effect: {reason}"),
            other => f.write_str(other.as_str()),
        }
    }
}

/// How both directions of a port are limited, as the pod sees them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Effect {
    /// What the pod sends.
    pub egress: Enforcement,
    /// What it receives.
    pub ingress: Enforcement,
}

impl Effect {
    /// Swaps the directions.
    #[must_use]
    pub(crate) fn crossed(self) -> Self {
        Self { egress: self.ingress, ingress: self.egress }
    }

    /// `wanted` without the limits that OVS should enforce but does not. Writing this and then `wanted` makes
    /// ovs-vswitchd reinstall them. A limit that was already missing for the same reason is not retried.
    #[must_use]
    pub(crate) fn without_lost(&self, before: Option<&Self>, wanted: &PortQos) -> PortQos {
        let mut kept = wanted.clone();
        if before.is_some_and(|before| before.egress == Enforcement::Police)
            && !matches!(self.egress, Enforcement::Police | Enforcement::Unlimited)
        {
            (kept.policing_rate, kept.policing_burst) = (0, 0);
        }
        if matches!(self.ingress, Enforcement::Missing(_))
            && before.is_none_or(|before| before.ingress != self.ingress)
        {
            kept.discipline = None;
        }
        kept
    }

    /// The directions that are not enforced, with reasons.
    pub fn missing(&self) -> impl Iterator<Item = (&'static str, &str)> {
        [("egress", &self.egress), ("ingress", &self.ingress)].into_iter().filter_map(|(direction, hold)| {
            match hold {
                Enforcement::Missing(reason) => Some((direction, reason.as_str())),
                _ => None,
            }
        })
    }
}

/// A pod's own end of its link.
#[derive(Clone, Copy, Debug)]
pub struct PodEnd<'a> {
    /// A socket inside the pod's namespace.
    pub netlink: &'a Netlink,
    /// The interface there.
    pub index: u32,
    /// Its MTU in bytes.
    pub mtu: u32,
}

/// What is at the other side of a port.
#[derive(Clone, Copy, Debug)]
pub enum End<'a> {
    /// A pod's own end, which can be shaped.
    Pod(PodEnd<'a>),
    /// A pod's end whose namespace is gone or was replaced.
    Lost,
    /// The node itself: its own port.
    Node,
}

/// Shaper of the pod's end for a policing rate.
fn shaper(wanted: &PortQos, mtu: u32) -> Tbf {
    let rate = u64::from(wanted.policing_rate) * 125;
    // The burst must cover a packet, and a clock tick's worth of traffic to reach the rate.
    let least = u64::from(2 * (mtu + HEADER)).max(rate / 250);
    let burst = (u64::from(wanted.policing_burst) * 125).max(least);
    let limit = (rate / QUEUE_SHARE).max(u64::from(16 * (mtu + HEADER))) + burst;
    let narrow = |value: u64| u32::try_from(value).unwrap_or(u32::MAX);
    Tbf { rate, burst: narrow(burst), limit: narrow(limit) }
}

/// Determines how a port's applied limits are enforced, and adds, updates or removes the pod's shaper. `host_end` is
/// `None` if the OVS device is not in the host namespace.
///
/// # Errors
/// If kernel state cannot be read. Rejected changes are reported in the result.
pub async fn settle(
    host: &Netlink,
    host_end: Option<&Link>,
    end: End<'_>,
    userspace: bool,
    wanted: &PortQos,
) -> Result<Effect> {
    Ok(Effect {
        egress: egress(host, host_end, end, userspace, wanted).await?,
        ingress: ingress(host, host_end, wanted).await?,
    })
}

async fn egress(
    host: &Netlink,
    host_end: Option<&Link>,
    end: End<'_>,
    userspace: bool,
    wanted: &PortQos,
) -> Result<Enforcement> {
    let limited = wanted.policing_rate > 0;
    // The userspace datapath reads from a veth before any filter, but what it writes to a tap passes the stack.
    let filters_count = !userspace || matches!(end, End::Node);
    let policed = match host_end {
        Some(link) if limited && filters_count => {
            let rate = u64::from(wanted.policing_rate) * 125;
            host.policing_rates(link.index).await?.into_iter().any(|shown| is_near(shown, rate))
        }
        _ => false,
    };
    let end = match (end, limited, policed) {
        (End::Pod(end), ..) => end,
        (End::Node, ..) => return node_egress(host, host_end, wanted, limited, policed).await,
        (_, false, _) => return Ok(Enforcement::Unlimited),
        (_, true, true) => return Ok(Enforcement::Police),
        (End::Lost, ..) => {
            return Ok(Enforcement::Missing(
                "OVS policing has no effect here, and the pod's namespace is unreachable; delete the pod"
                    .to_owned(),
            ));
        }
    };
    let shaped = shape_pod(end, wanted).await?;
    Ok(if policed { Enforcement::Police } else { shaped })
}

/// Adds, updates or removes the shaper on a pod's end.
async fn shape_pod(end: PodEnd<'_>, wanted: &PortQos) -> Result<Enforcement> {
    let root = end.netlink.qdiscs(end.index).await?.into_iter().find(|qdisc| qdisc.root);
    let managed = root.as_ref().filter(|qdisc| qdisc.major == MAJOR);
    if wanted.policing_rate == 0 {
        if managed.is_some() {
            end.netlink.delete_root_qdisc(end.index, MAJOR).await?;
        }
        return Ok(Enforcement::Unlimited);
    }
    if let Some(foreign) = root.as_ref().filter(|qdisc| qdisc.major != 0 && qdisc.major != MAJOR) {
        return Ok(Enforcement::Missing(format!(
            "the pod has its own root qdisc ({} {:x}:); remove it",
            foreign.kind, foreign.major
        )));
    }
    let shaper = shaper(wanted, end.mtu);
    if managed.and_then(|qdisc| qdisc.tbf).is_some_and(|shown| shaper.is_shown_as(&shown)) {
        return Ok(Enforcement::PodShaper);
    }
    match end.netlink.set_tbf(end.index, MAJOR, &shaper).await {
        Ok(()) => Ok(Enforcement::PodShaper),
        Err(error) => Ok(Enforcement::Missing(format!(
            "OVS policing has no effect here, and shaping in the pod failed: {error}; load module sch_tbf"
        ))),
    }
}

/// Limits what the node receives. Without policing, the traffic is redirected through an `ifb` link with a shaper.
async fn node_egress(
    host: &Netlink,
    port: Option<&Link>,
    wanted: &PortQos,
    limited: bool,
    policed: bool,
) -> Result<Enforcement> {
    let there = host.link(NODE_SHAPER).await?;
    let managed = there.as_ref().filter(|link| link.alias.as_deref() == Some(NODE_SHAPER_ALIAS));
    if !limited || policed {
        if let Some(port) = port.filter(|_| managed.is_some()) {
            host.end_lead(port.index).await?;
        }
        if managed.is_some() {
            host.delete_link(NODE_SHAPER).await?;
        }
        return Ok(if policed { Enforcement::Police } else { Enforcement::Unlimited });
    }
    let Some(port) = port else {
        return Ok(Enforcement::Missing(
            "the node's port has no device; is ovs-vswitchd running?".to_owned(),
        ));
    };
    if there.is_some() && managed.is_none() {
        return Ok(Enforcement::Missing(format!("link {NODE_SHAPER} is not managed by Weir; rename it")));
    }
    match redirect_to_shaper(host, port, managed, wanted).await {
        Ok(()) => Ok(Enforcement::NodeShaper),
        Err(error) => Ok(Enforcement::Missing(format!(
            "this kernel has no policing filter (cls_basic or cls_matchall, act_police), and the ifb \
             fallback failed: {error}; load these modules, or ifb, sch_ingress, cls_u32, act_mirred and \
             sch_tbf, or limit the pods instead"
        ))),
    }
}

/// Sets up the `ifb` link and its shaper, then the redirect.
async fn redirect_to_shaper(
    host: &Netlink,
    port: &Link,
    managed: Option<&Link>,
    wanted: &PortQos,
) -> Result<()> {
    let shaping = match managed {
        Some(link) => link.clone(),
        None => {
            host.add_ifb(NODE_SHAPER, NODE_SHAPER_ALIAS).await?;
            host.require_link(NODE_SHAPER).await?
        }
    };
    if !shaping.up {
        host.set_up(shaping.index).await?;
    }
    let bucket = shaper(wanted, port.mtu);
    let shown =
        host.qdiscs(shaping.index).await?.into_iter().find(|qdisc| qdisc.root && qdisc.major == MAJOR);
    if !shown.and_then(|qdisc| qdisc.tbf).is_some_and(|shown| bucket.is_shown_as(&shown)) {
        host.set_tbf(shaping.index, MAJOR, &bucket).await?;
    }
    if host.ingress_led_to(port.index).await? != Some(shaping.index) {
        host.lead_ingress(port.index, shaping.index).await?;
    }
    Ok(())
}

async fn ingress(host: &Netlink, host_end: Option<&Link>, wanted: &PortQos) -> Result<Enforcement> {
    let Some(discipline) = wanted.discipline else { return Ok(Enforcement::Unlimited) };
    let Some(link) = host_end else {
        return Ok(Enforcement::Missing(
            "an internal port's ingress cannot be shaped; use a veth (pod_nic_type veth-pair)".to_owned(),
        ));
    };
    match discipline {
        Discipline::Htb { max_rate, .. } => {
            let wanted = max_rate / 8;
            Ok(match host.htb_ceiling(link.index, 1).await? {
                Some(ceiling) if is_near(ceiling, wanted) => Enforcement::Htb,
                Some(ceiling) => Enforcement::Missing(format!(
                    "the kernel shapes to {} bit/s instead",
                    ceiling.saturating_mul(8)
                )),
                None => Enforcement::Missing(
                    "ovs-vswitchd has not set up htb; check its log and load module sch_htb".to_owned(),
                ),
            })
        }
        Discipline::Netem { .. } => {
            let qdiscs = host.qdiscs(link.index).await?;
            let shown = qdiscs.iter().find(|qdisc| qdisc.root && qdisc.kind == "netem");
            Ok(match shown.map(|qdisc| qdisc.netem) {
                Some(Some(shown)) => netem(&discipline, &shown),
                Some(None) => Enforcement::Missing("failed to parse the netem qdisc".to_owned()),
                None => Enforcement::Missing("this kernel has no netem; load module sch_netem".to_owned()),
            })
        }
    }
}

/// Whether two rates are equal up to OVS's rounding.
fn is_near(shown: u64, wanted: u64) -> bool {
    shown.abs_diff(wanted) <= wanted / 50 + 1
}

/// Compares the kernel's netem with the desired one; ovs-vswitchd keeps an existing qdisc and cannot express all
/// values.
fn netem(wanted: &Discipline, shown: &Netem) -> Enforcement {
    let &Discipline::Netem { latency, jitter, limit, loss } = wanted else { return Enforcement::Netem };
    // The kernel rounds to ticks of 64 ns.
    let near = |wanted: u64, shown: u64| wanted.saturating_mul(1000).abs_diff(shown) <= 1000;
    let share = (f64::from(u32::MAX) * loss / 100.0) as u32;
    let limit = if limit == 0 { NETEM_LIMIT } else { limit };
    let (in_time, lost) =
        (near(latency, shown.latency) && near(jitter, shown.jitter), share.abs_diff(shown.loss) <= 1);
    if in_time && lost && limit == u64::from(shown.limit) {
        return Enforcement::Netem;
    }
    let hint = if lost || loss.fract() == 0.0 { "" } else { "OVS supports only whole percents of loss; " };
    Enforcement::Missing(format!(
        "{hint}the kernel has latency {} ms (jitter {} ms), loss {:.2} percent and a limit of {} packets \
         instead",
        shown.latency as f64 / 1e6,
        shown.jitter as f64 / 1e6,
        f64::from(shown.loss) * 100.0 / f64::from(u32::MAX),
        shown.limit,
    ))
}

#[cfg(test)]
#[path = "effect_tests.rs"]
mod tests;
