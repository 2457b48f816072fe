//! Answers ARP and neighbor solicitations for the addresses of LoadBalancer Services.
//!
//! The controller lists up to three nodes for each address. The first answers, and each of the others takes over while
//! all before it are down. Failover thus needs neither the controller nor the API server.

mod health;
mod links;
mod peers;
mod responder;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use crds::keys;
use tokio::sync::{broadcast, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

pub(crate) use self::health::Health;
use self::links::Links;
use self::peers::{Peers, Verdict};
use self::responder::Responder;
use crate::host::netlink::Change;
use crate::kube::load_balancers::{self, Layer2Address};
use crate::kube::{Reflector, Subscriptions, annotate_node};
use crate::node::context::NodeContext;

/// The pause before a failed step is repeated, and the time limit of an API request.
const RETRY: Duration = Duration::from_secs(2);

pub(crate) struct Layer2 {
    pub(crate) context: NodeContext,
    pub(crate) client: kube::Client,
    pub(crate) health: Health,
    /// The port of the daemons' health checks.
    pub(crate) port: u16,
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
    let own = all.filter(move |address| !verdict.withdrawn && first(address));
    own.flat_map(|address| address.ips.iter().map(|ip| (&*address.subnet, *ip)))
}

impl Layer2 {
    pub(crate) async fn run(self, changes: broadcast::Receiver<Change>, cancel: CancellationToken) {
        let vips = Reflector::new("vips").optional();
        let (verdict, subnets) = (watch::Sender::default(), watch::Sender::new(None));
        let peers = Peers { context: &self.context, vips: &vips, health: &self.health, port: self.port };
        tokio::select! {
            () = load_balancers::follow(&vips, &self.client, cancel.clone()) => {}
            () = peers.watch(&verdict) => {}
            () = self.health.follow_api(&self.client) => {}
            () = self.report(subnets.subscribe()) => {}
            () = self.answer(&vips, verdict.subscribe(), &subnets, changes) => {}
        }
    }

    async fn answer(
        &self,
        vips: &Reflector<Layer2Address>,
        mut verdict: watch::Receiver<Verdict>,
        subnets: &watch::Sender<Option<String>>,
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

    /// Tells the controller in which subnets this node can answer.
    async fn report(&self, mut subnets: watch::Receiver<Option<String>>) {
        let NodeContext { node, cluster, .. } = &self.context;
        let mut nodes = cluster.nodes.subscribe();
        loop {
            let (wanted, own) =
                (subnets.borrow_and_update().clone(), cluster.nodes.object(&node.as_str().into()));
            if let Some((wanted, own)) = wanted.zip(own)
                && own.annotation(keys::LOAD_BALANCER_SUBNETS).unwrap_or_default() != wanted
            {
                let write = annotate_node(&self.client, node, keys::LOAD_BALANCER_SUBNETS, &wanted);
                if !matches!(timeout(RETRY, write).await, Ok(Ok(()))) {
                    tracing::warn!(
                        "failed to write the annotation {}; retrying",
                        keys::LOAD_BALANCER_SUBNETS
                    );
                    sleep(RETRY).await;
                    continue;
                }
            }
            tokio::select! {
                _ = subnets.changed() => {}
                _ = nodes.changed() => {}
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
            let verdict = Verdict { down: down.iter().map(|it| (*it).into()).collect(), withdrawn };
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
