//! Checks whether another host has an address, before the controller gives it to a Service.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use anyhow::Result;
use tokio::io::Interest;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::RETRY;
use crate::host::netlink::{Mac, Netlink};
use crate::host::sys::{ArpSocket, arp_probe, neighbor_answer, neighbor_solicitation};
use crate::node::IPVS_LINK;
use crate::node::context::NodeContext;

const PROBES: u32 = 3;
const PAUSE: Duration = Duration::from_millis(150);
/// How often a taken address is checked again.
const RECHECK: Duration = Duration::from_secs(15);

#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Questions {
    /// The addresses to check, each with the index of its link.
    pub(super) asked: BTreeMap<IpAddr, u32>,
    /// The addresses that Services have. Nodes answer for those.
    pub(super) served: BTreeSet<IpAddr>,
    /// The Subnet of each asked address.
    pub(super) subnets: BTreeMap<IpAddr, String>,
}

struct Taken {
    link: u32,
    subnet: String,
    owner: Mac,
}

/// Publishes the value of the annotation `load_balancer_probes`. A taken address stays in it while its owner answers
/// and its Subnet exists, so that the controller does not choose it again.
pub(super) async fn check(
    context: &NodeContext,
    mut questions: watch::Receiver<Questions>,
    report: &watch::Sender<Option<String>>,
) {
    let mut taken = BTreeMap::<IpAddr, Taken>::new();
    loop {
        let Questions { mut asked, served, mut subnets } = questions.borrow_and_update().clone();
        let mut results = BTreeMap::from_iter(asked.keys().map(|ip| (*ip, ip.to_string())));
        for (ip, known) in &taken {
            if !served.contains(ip) && context.cluster.subnets.object(&known.subnet.as_str().into()).is_some()
            {
                asked.entry(*ip).or_insert(known.link);
                subnets.entry(*ip).or_insert_with(|| known.subnet.clone());
            }
        }
        let owners = match owners(&context.host.netlink, &asked).await {
            Ok(owners) => owners,
            Err(error) => {
                let message =
                    format!("failed to check whether another host has a Service's address: {error}");
                context.warn("LoadBalancerNotAnnounced", message);
                sleep(RETRY).await;
                continue;
            }
        };
        let entry =
            |(ip, owner)| Some((ip, Taken { link: *asked.get(&ip)?, subnet: subnets.remove(&ip)?, owner }));
        taken = owners.into_iter().filter_map(entry).collect();
        results.extend(taken.iter().map(|(ip, known)| (*ip, format!("{ip}={}", known.owner))));
        report.send_replace(Some(Vec::from_iter(results.into_values()).join(",")));
        tokio::select! {
            _ = questions.changed() => {}
            () = sleep(RECHECK), if !taken.is_empty() => {}
        }
    }
}

/// The MACs of the hosts that have any of the addresses, including this node.
async fn owners(netlink: &Netlink, asked: &BTreeMap<IpAddr, u32>) -> Result<BTreeMap<IpAddr, Mac>> {
    let mut owners = BTreeMap::new();
    if asked.is_empty() {
        return Ok(owners);
    }
    let links = netlink.links().await?;
    let ipvs = links.iter().find(|link| link.name == IPVS_LINK).map(|link| link.index);
    let mut own = netlink.addresses(None).await?;
    own.retain(|address| Some(address.index) != ipvs);
    for link in links.iter().filter(|link| link.up && link.running) {
        let ips =
            BTreeSet::from_iter(asked.iter().filter(|(_, index)| **index == link.index).map(|(ip, _)| *ip));
        if let Some(mac) = link.mac
            && !ips.is_empty()
        {
            owners.extend(probe(link.index, mac.0, &ips).await?);
            owners.extend(
                own.iter().map(|address| (address.net.addr(), mac)).filter(|(ip, _)| ips.contains(ip)),
            );
        }
    }
    Ok(owners)
}

async fn probe(link: u32, mac: [u8; 6], ips: &BTreeSet<IpAddr>) -> Result<BTreeMap<IpAddr, Mac>> {
    let arp = ArpSocket::for_replies(link, false)?.watched()?;
    let ipv6 = ArpSocket::for_replies(link, true)?.watched()?;
    let mut owners = BTreeMap::new();
    for _ in 0..PROBES {
        for ip in ips {
            arp.get_ref().send(&match *ip {
                IpAddr::V4(ip) => arp_probe(mac, ip),
                IpAddr::V6(ip) => neighbor_solicitation(mac, ip),
            })?;
        }
        let end = Instant::now() + PAUSE;
        loop {
            let frame = tokio::select! {
                frame = arp.async_io(Interest::READABLE, ArpSocket::receive) => frame?,
                frame = ipv6.async_io(Interest::READABLE, ArpSocket::receive) => frame?,
                () = sleep_until(end) => break,
            };
            let answer = neighbor_answer(&frame, mac).filter(|(ip, _)| ips.contains(ip));
            owners.extend(answer.map(|(ip, owner)| (ip, Mac(owner))));
        }
    }
    Ok(owners)
}
