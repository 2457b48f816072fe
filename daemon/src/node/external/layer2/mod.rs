//! Answers ARP and neighbor solicitations for the addresses of LoadBalancer Services and EgressIPs.
//!
//! The controller lists up to three nodes for each address. The first answers, and each of the others takes over while
//! all before it are down. Failover thus needs neither the controller nor the API server. A node reports its takeover,
//! and the controller then lists it first, so that the address does not move back.
//!
//! The standbys probe every 300 ms, and take over after four probes without a reply. So that a restart moves nothing, a
//! node keeps its addresses for 20 s without its daemon, and for at least 15 s without Open vSwitch. An address returns
//! to its former node only if that recovers before the controller has recorded the takeover, which takes about four
//! seconds.

mod conflicts;
mod health;
mod links;
mod peers;
mod report;
mod responder;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use crds::keys;
use tokio::sync::{broadcast, watch};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use self::conflicts::Questions;
pub(crate) use self::health::Health;
use self::links::Links;
use self::peers::{Peers, Verdict};
use self::responder::Responder;
use crate::base::flags::Flags;
use crate::host::netlink::Change;
use crate::kube::load_balancers::{self, Layer2Address};
use crate::kube::{Reflector, Subscriptions};
use crate::node::context::NodeContext;
use crate::node::ovn::daemons::Daemons;

/// The pause before a failed step is repeated, and the time limit of an API request.
const RETRY: Duration = Duration::from_secs(2);

pub(crate) struct Layer2 {
    pub(crate) context: NodeContext,
    pub(crate) client: kube::Client,
    /// This loop follows them, for others too.
    pub(crate) vips: Arc<Reflector<Layer2Address>>,
    pub(crate) health: Health,
    pub(crate) flags: Arc<Flags>,
    pub(crate) daemons: watch::Receiver<Daemons>,
}

/// The addresses that a node answers for, by subnet.
fn owned<'a>(
    all: impl Iterator<Item = &'a Arc<Layer2Address>>,
    node: &str,
    verdict: &Verdict,
) -> impl Iterator<Item = (&'a str, IpAddr)> {
    let first = move |address: &Layer2Address| {
        address.nodes.iter().find(|it| !verdict.down.contains(*it)).is_some_and(|it| it == node)
    };
    let own = all.filter(move |address| {
        !verdict.withdrawn && (!verdict.broken || address.nodes.len() == 1) && first(address)
    });
    own.flat_map(|address| address.ips.iter().map(|ip| (&*address.subnet, *ip)))
}

/// What the controller asks this node to check.
fn questions<'a>(all: impl Iterator<Item = &'a Arc<Layer2Address>>, node: &str, links: &Links) -> Questions {
    let mut questions = Questions::default();
    for address in all {
        if address.probers.is_empty() && !address.nodes.is_empty() {
            questions.served.extend(&address.ips);
        } else if address.probers.iter().any(|prober| prober == node)
            && let Some((index, _)) = links.of(&address.subnet)
        {
            questions.asked.extend(address.ips.iter().map(|ip| (*ip, index)));
            questions.subnets.extend(address.ips.iter().map(|ip| (*ip, address.subnet.clone())));
        }
    }
    questions
}

impl Layer2 {
    pub(crate) async fn run(self, changes: broadcast::Receiver<Change>, cancel: CancellationToken) {
        let vips = self.vips.clone();
        let verdict = watch::Sender::<Verdict>::default();
        let subnets = watch::Sender::new(None);
        let asked = watch::Sender::default();
        // The controller waits for a node's probes only if the annotation exists.
        let detects_conflicts = self.flags.enable_arp_detect_ip_conflict;
        let probes = watch::Sender::new(None);
        let list = |text: String| (!text.is_empty()).then_some(text);
        let reports = futures::future::join3(
            self.report(keys::LOAD_BALANCER_SUBNETS, subnets.subscribe(), |subnets| list(subnets.clone()?)),
            self.report(keys::LOAD_BALANCER_PROBES, probes.subscribe(), Clone::clone),
            self.report(keys::LOAD_BALANCER_REPLACES, verdict.subscribe(), |verdict| {
                list(Vec::from_iter(verdict.replaced.iter().cloned()).join(","))
            }),
        );
        // What an earlier process reported no longer holds.
        verdict.send_replace(Verdict::default());
        probes.send_replace(detects_conflicts.then(String::new));
        let peers = Peers {
            context: &self.context,
            vips: &vips,
            health: &self.health,
            flags: &self.flags,
            daemons: &self.daemons,
        };
        tokio::select! {
            () = load_balancers::follow(&vips, &self.client, cancel.clone()) => {}
            () = peers.watch(&verdict) => {}
            () = self.health.follow_api(&self.client) => {}
            () = conflicts::check(&self.context, asked.subscribe(), &probes), if detects_conflicts => {}
            _ = reports => {}
            () = self.answer(&vips, verdict.subscribe(), &subnets, &asked, changes) => {}
        }
    }

    async fn answer(
        &self,
        vips: &Reflector<Layer2Address>,
        mut verdict: watch::Receiver<Verdict>,
        subnets: &watch::Sender<Option<String>>,
        asked: &watch::Sender<Questions>,
        mut changes: broadcast::Receiver<Change>,
    ) {
        let NodeContext { node, cluster, host, .. } = &self.context;
        let mut objects = Subscriptions::default().and(vips.subscribe()).and(cluster.subnets.subscribe());
        let (mut links, mut responders) = (Links::default(), BTreeMap::<u32, Responder>::new());
        loop {
            objects.mark_unchanged();
            let (all, known) = (vips.get(), cluster.subnets.get());
            let mut failed = links
                .update(&host.netlink, all.objects.values(), &known.objects)
                .await
                .err()
                .map(|it| it.to_string());
            if all.synced && known.synced && failed.is_none() {
                let list = Some(links.subnets().collect::<Vec<_>>().join(","));
                subnets.send_if_modified(|old| std::mem::replace(old, list.clone()) != list);
            }
            let new = questions(all.objects.values(), node, &links);
            asked.send_if_modified(|old| std::mem::replace(old, new) != *old);
            let mut wanted: BTreeMap<u32, ([u8; 6], BTreeSet<IpAddr>)> = BTreeMap::new();
            for (subnet, ip) in owned(all.objects.values(), node, &verdict.borrow_and_update().clone()) {
                if let Some((index, mac)) = links.of(subnet) {
                    wanted.entry(index).or_insert((mac, BTreeSet::new())).1.insert(ip);
                }
            }
            responders
                .retain(|index, responder| wanted.get(index).is_some_and(|(mac, _)| *mac == responder.mac));
            for (index, (mac, ips)) in wanted {
                let responder = responders.remove(&index).map_or_else(|| Responder::start(index, mac), Ok);
                match responder {
                    Ok(responder) => responders.entry(index).or_insert(responder).set(ips),
                    Err(error) => failed = Some(error.to_string()),
                }
            }
            if let Some(error) = &failed {
                self.context
                    .warn("LoadBalancerNotAnnounced", format!("failed to answer ARP for Services: {error}"));
            }
            let retry = Instant::now() + RETRY;
            loop {
                tokio::select! {
                    _ = objects.changed() => break,
                    _ = verdict.changed() => break,
                    () = sleep_until(retry), if failed.is_some() => break,
                    () = self.health.resumed() => responders.values().for_each(Responder::announce_again),
                    change = changes.recv() => if links.note(&change.unwrap_or(Change::Lost)) { break },
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_node_that_is_up_answers() {
        let nodes = ["a", "b", "c"].map(String::from).into();
        let address =
            [Arc::new(Layer2Address { ips: vec![[192, 0, 2, 1].into()], nodes, ..Default::default() })];
        let answering = |down: &[&str], withdrawn| {
            let verdict = Verdict {
                down: down.iter().map(|it| (*it).into()).collect(),
                withdrawn,
                ..Verdict::default()
            };
            Vec::from_iter(
                ["a", "b", "c", "d"]
                    .into_iter()
                    .filter(|node| owned(address.iter(), node, &verdict).count() == 1),
            )
        };
        assert_eq!(answering(&[], false), ["a"]);
        assert_eq!(answering(&["b"], false), ["a"]);
        assert_eq!(answering(&["a", "b"], false), ["c"]);
        assert_eq!(answering(&[], true), [""; 0]);
    }
}
