//! Adds the addresses of an answer to DNSNameResolvers, and waits until this node's flows have them.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use runtime::serve::Slots;
use tokio::time::{sleep, timeout};

use super::message::Lookup;
use super::status::{self, MAX_ADDRESSES, lifetime};
use crate::kube::domains::{DomainWatches, Resolver, edit_status};
use crate::ovs::BR_INT;
use crate::ovs::openflow::Session;

/// How long a write may take, and then its flows.
pub(super) const TIMEOUT: Duration = Duration::from_secs(4);
/// How long an answer waits for the write that only renews its addresses.
const RENEWAL_WAIT: Duration = Duration::from_millis(100);
const POLL: Duration = Duration::from_millis(5);
/// OVS revalidates the datapath's cached flows a few milliseconds after a change. Until then, a cached drop still applies.
/// `revalidator/wait` would be exact, but it answers only after the next round, which can be half a second away.
const REVALIDATION: Duration = Duration::from_millis(20);
/// How many writes of one namespace may wait.
const WRITES: usize = 256;
/// How many lookups poll OVS at a time, on the node and for one namespace.
const POLLS: usize = 64;
const POLLS_PER_NAMESPACE: usize = 8;

/// The addresses of each resolver that were seen in this node's flows. Each has the namespace that added it, if known.
type Installed = HashMap<String, HashMap<IpAddr, Option<String>>>;

pub(super) struct Allower {
    client: kube::Client,
    watches: Arc<DomainWatches>,
    /// Of OVS's sockets.
    folder: PathBuf,
    min_ttl: u32,
    installed: Mutex<Installed>,
    /// One write at a time for each namespace, so that none can crowd out the others.
    turns: Slots,
    writes: Slots,
    polls: Slots,
}

pub(super) fn now() -> i64 {
    jiff::Timestamp::now().as_second()
}

/// Whether an address stays listed for long enough.
pub(super) fn lasts(resolver: &Resolver, ip: IpAddr, ttl: u32) -> bool {
    resolver.addresses.get(&ip).is_some_and(|end| *end >= now() + lifetime(ttl))
}

impl Allower {
    pub(super) fn new(
        client: kube::Client,
        watches: Arc<DomainWatches>,
        folder: PathBuf,
        min_ttl: u32,
    ) -> Self {
        Self {
            client,
            watches,
            folder,
            min_ttl,
            installed: Mutex::default(),
            turns: Slots::per_client(1),
            writes: Slots::per_client(WRITES),
            polls: Slots::new(POLLS, POLLS_PER_NAMESPACE),
        }
    }

    fn installed(&self) -> MutexGuard<'_, Installed> {
        self.installed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_installed(&self, resolver: &Resolver, ip: IpAddr) -> bool {
        resolver.addresses.contains_key(&ip)
            && self.installed().get(&resolver.name).is_some_and(|all| all.contains_key(&ip))
    }

    /// Forgets the addresses that are no longer listed.
    pub(super) fn forget_removed(&self) {
        let resolvers = self.watches.resolvers.get().objects;
        self.installed().retain(|name, addresses| {
            let resolver = resolvers.get(name.as_str());
            addresses.retain(|ip, _| resolver.is_some_and(|it| it.addresses.contains_key(ip)));
            !addresses.is_empty()
        });
    }

    /// Whether one of a port's policies has a name.
    pub(super) fn has_name(&self, port: &str, name: &str) -> bool {
        self.watches.of_port(port).iter().any(|resolver| resolver.matches(name))
    }

    /// The resolvers that an answer belongs in, each with the name that it matches.
    fn matching<'a>(&self, port: &str, answer: &'a Lookup) -> Vec<(&'a String, Arc<Resolver>)> {
        let named = |resolver: Arc<Resolver>| {
            Some((answer.names.iter().find(|name| resolver.matches(name))?, resolver))
        };
        self.watches.of_port(port).into_iter().filter_map(named).collect()
    }

    /// The addresses of an answer that should be allowed for their whole TTL, and are not.
    pub(super) fn missing(&self, port: &str, answer: &Lookup) -> BTreeSet<IpAddr> {
        let mut missing = BTreeSet::new();
        for (_, resolver) in self.matching(port, answer) {
            for (ip, ttl) in &answer.addresses {
                if !lasts(&resolver, *ip, self.min_ttl.max(*ttl)) || !self.is_installed(&resolver, *ip) {
                    missing.insert(*ip);
                }
            }
        }
        missing
    }

    /// Allows an answer that the node has received, and returns once the pod can connect.
    pub(super) async fn allow(self: &Arc<Self>, port: &str, namespace: &str, answer: &Lookup) -> Result<()> {
        let first = answer.addresses.iter().take(MAX_ADDRESSES);
        let addresses = Vec::from_iter(first.map(|(ip, ttl)| (*ip, self.min_ttl.max(*ttl))));
        let mut additions = Vec::new();
        for (name, resolver) in self.matching(port, answer) {
            additions.push(self.add(namespace, resolver, name, &addresses));
        }
        futures::future::try_join_all(additions).await?;
        ensure!(
            answer.addresses.len() <= MAX_ADDRESSES,
            "only the first {MAX_ADDRESSES} addresses of a name are allowed"
        );
        Ok(())
    }

    pub(super) async fn add(
        self: &Arc<Self>,
        namespace: &str,
        resolver: Arc<Resolver>,
        name: &str,
        addresses: &[(IpAddr, u32)],
    ) -> Result<()> {
        const ABOUT_TO_EXPIRE: i64 = 10;
        let is_safe = |ip: &IpAddr| {
            self.is_installed(&resolver, *ip) && resolver.addresses[ip] > now() + ABOUT_TO_EXPIRE
        };
        let new = Vec::from_iter(addresses.iter().map(|(ip, _)| *ip).filter(|ip| !is_safe(ip)));
        let slot =
            self.writes.try_acquire(namespace).context("too many addresses wait for the API server")?;
        let write =
            self.clone().write(namespace.into(), resolver.name.clone(), name.into(), addresses.into());
        let write = tokio::spawn(async move {
            let _slot = slot;
            timeout(TIMEOUT, write).await
        });
        if new.is_empty() {
            // The next lookup repeats a renewal that fails.
            drop(timeout(RENEWAL_WAIT, write).await);
            return Ok(());
        }
        write.await?.ok().context("the API server does not answer")??;
        let flows = timeout(TIMEOUT, self.wait_for_flows(namespace, &resolver, &new)).await;
        flows.ok().context("the node's flows still lack them; check kube-ovn-controller and OVN")??;
        let adder = |ip| (!resolver.addresses.contains_key(&ip)).then(|| namespace.to_owned());
        self.installed()
            .entry(resolver.name.clone())
            .or_default()
            .extend(new.into_iter().map(|ip| (ip, adder(ip))));
        Ok(())
    }

    async fn write(
        self: Arc<Self>,
        namespace: String,
        resolver: String,
        name: String,
        addresses: Vec<(IpAddr, u32)>,
    ) -> kube::Result<()> {
        let _turn = self.turns.acquire(&namespace).await;
        let current = self.watches.resolvers.object(&resolver.as_str().into()).unwrap_or_default();
        if addresses.iter().all(|(ip, ttl)| lasts(&current, *ip, *ttl)) {
            return Ok(());
        }
        // The CRD admits only host names.
        let is_plain = name
            .split_terminator('.')
            .all(|label| label.trim_matches('-') == label && !label.contains(['_', '*']));
        let name = if is_plain { &name } else { &current.pattern };
        let own = self.added_by(&namespace, &resolver);
        edit_status(&self.client, &resolver, |it| status::add(it, name, &addresses, &own, now())).await
    }

    fn added_by(&self, namespace: &str, resolver: &str) -> HashSet<IpAddr> {
        let installed = self.installed();
        let all = installed.get(resolver).into_iter().flatten();
        all.filter(|(_, adder)| adder.as_deref() == Some(namespace)).map(|(ip, _)| *ip).collect()
    }

    async fn wait_for_flows(&self, namespace: &str, resolver: &Resolver, ips: &[IpAddr]) -> Result<()> {
        let Some(marker) = resolver.marker else { return Ok(()) };
        let slot = self.polls.acquire(namespace).await;
        let mut switch = Session::open(&self.folder, BR_INT).await?;
        for ip in ips {
            while !switch.has_flow(marker.0, *ip).await? {
                sleep(POLL).await;
            }
        }
        drop(switch);
        drop(slot);
        sleep(REVALIDATION).await;
        Ok(())
    }
}
