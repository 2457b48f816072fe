//! Adds the addresses of an answer to DNSNameResolvers, and waits until this node's flows have them.

use std::collections::HashSet;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use crds::{DnsNameResolverStatus, ResolvedAddress, ResolvedName};
use secure::Slots;
use tokio::time::{sleep, timeout};

use crate::kube::domains::{DomainWatches, Resolver, edit_status, expiry};
use crate::ovs::BR_INT;
use crate::ovs::openflow::Session;

/// The most addresses of one resolver. Those that were looked up longest ago make room.
const MAX_ADDRESSES: usize = 500;
/// An address stays for at least this long after its TTL, for clients that cache it longer, and at most twice as long.
const GRACE_SECONDS: i64 = 30;
const MAX_TTL_SECONDS: u32 = 86_400;
/// How long an answer is held back. Resolvers repeat a query after five seconds.
const HOLD: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(5);
/// OVS revalidates the datapath's cached flows a few milliseconds after a change. Until then, a cached drop still applies.
const REVALIDATION: Duration = Duration::from_millis(20);
const SWEEP: Duration = Duration::from_secs(5);
/// How many renewals of one namespace may wait. A later lookup repeats one that is skipped.
const RENEWALS: usize = 64;
/// How many lookups poll OVS at a time, on the node and for one namespace.
const POLLS: usize = 64;
const POLLS_PER_NAMESPACE: usize = 8;

pub(super) struct Allower {
    client: kube::Client,
    watches: Arc<DomainWatches>,
    /// Of OVS's sockets.
    folder: PathBuf,
    /// The addresses that were seen in this node's flows, with their resolvers.
    installed: Mutex<HashSet<(String, IpAddr)>>,
    /// One write at a time for each namespace, so that none can crowd out the others.
    turns: Slots,
    renewals: Slots,
    polls: Slots,
}

fn now() -> i64 {
    jiff::Timestamp::now().as_second()
}

fn lifetime(ttl: u32) -> i64 {
    i64::from(ttl.min(MAX_TTL_SECONDS)) + GRACE_SECONDS
}

/// Removes what has expired, and what exceeds the limit.
fn prune(status: &mut DnsNameResolverStatus, now: i64) {
    let all = status.resolved_names.iter().flat_map(|name| &name.resolved_addresses);
    let age = |it: &ResolvedAddress| (expiry(it) - i64::from(it.ttl_seconds), it.ip.clone());
    let mut ages: Vec<_> = all.filter(|it| expiry(it) > now).map(age).collect();
    ages.sort();
    let first = ages.len().checked_sub(MAX_ADDRESSES).and_then(|at| ages.get(at));
    let stays = |it: &ResolvedAddress| expiry(it) > now && first.is_none_or(|first| age(it) >= *first);
    status.resolved_names.iter_mut().for_each(|name| name.resolved_addresses.retain(stays));
    status.resolved_names.retain(|name| !name.resolved_addresses.is_empty());
}

/// An address is listed once, under the name that last renewed it.
fn add(status: &mut DnsNameResolverStatus, name: &str, addresses: &[(IpAddr, u32)], now: i64) {
    let names = &mut status.resolved_names;
    for (ip, ttl) in addresses {
        let ip = ip.to_string();
        if names
            .iter()
            .flat_map(|it| &it.resolved_addresses)
            .any(|it| it.ip == ip && expiry(it) >= now + lifetime(*ttl))
        {
            continue;
        }
        names.iter_mut().for_each(|name| name.resolved_addresses.retain(|address| address.ip != ip));
        let at = names.iter().position(|it| it.dns_name == name).unwrap_or_else(|| {
            names.push(ResolvedName { dns_name: name.into(), ..ResolvedName::default() });
            names.len() - 1
        });
        let last_lookup_time = jiff::Timestamp::from_second(now).unwrap_or_default().to_string();
        let ttl_seconds = (lifetime(*ttl) + GRACE_SECONDS) as i32;
        names[at].resolved_addresses.push(ResolvedAddress { ip, ttl_seconds, last_lookup_time });
    }
    prune(status, now);
}

impl Allower {
    pub(super) fn new(client: kube::Client, watches: Arc<DomainWatches>, folder: PathBuf) -> Self {
        Self {
            client,
            watches,
            folder,
            installed: Mutex::default(),
            turns: Slots::per_client(1),
            renewals: Slots::per_client(RENEWALS),
            polls: Slots::new(POLLS, POLLS_PER_NAMESPACE),
        }
    }

    /// Those of a port's policies that have a name.
    pub(super) fn resolvers(&self, port: &str, name: &str) -> Vec<Arc<Resolver>> {
        let port = self.watches.ports.object(&port.into()).unwrap_or_default();
        let all = self.watches.resolvers.get();
        all.objects
            .values()
            .filter(|it| it.matches(name) && port.policies.contains(&it.policy))
            .cloned()
            .collect()
    }

    /// Returns once the pod can connect, or has waited long enough. A renewal is not waited for.
    pub(super) async fn allow(
        self: &Arc<Self>,
        namespace: &str,
        resolvers: &[Arc<Resolver>],
        name: &str,
        addresses: &[(IpAddr, u32)],
    ) {
        let one = |resolver: &Arc<Resolver>| {
            let own = self.clone();
            let resolver = resolver.clone();
            let addresses = addresses.to_vec();
            let namespace = namespace.to_owned();
            let name = name.to_owned();
            async move {
                let left = |ip| resolver.addresses.get(ip).map_or(0, |end| end - now());
                let new = addresses.iter().any(|(ip, _)| left(ip) < GRACE_SECONDS / 3);
                let ips = Vec::from_iter(addresses.iter().map(|it| it.0));
                let due = addresses.iter().any(|(ip, ttl)| left(ip) < lifetime(*ttl));
                if due {
                    let write = own.clone().write(namespace.clone(), resolver.name.clone(), name, addresses);
                    if new {
                        write.await?;
                    } else if let Some(slot) = own.renewals.try_acquire(&namespace) {
                        tokio::spawn(async move {
                            let _slot = slot;
                            timeout(HOLD, write).await
                        });
                    }
                }
                own.wait_installed(&namespace, &resolver, ips, new).await
            }
        };
        let all = timeout(HOLD, futures::future::try_join_all(resolvers.iter().map(one))).await;
        if let Err(error) = all.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            tracing::warn!("failed to allow the addresses of a domain name before its answer: {error:#}");
        }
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
        if addresses
            .iter()
            .all(|(ip, ttl)| current.addresses.get(ip).is_some_and(|end| *end >= now() + lifetime(*ttl)))
        {
            return Ok(());
        }
        // The CRD admits only host names.
        let is_plain = name
            .split_terminator('.')
            .all(|label| label.trim_matches('-') == label && !label.contains(['_', '*']));
        let name = if is_plain { &name } else { &current.pattern };
        edit_status(&self.client, &resolver, |status| add(status, name, &addresses, now())).await
    }

    async fn wait_installed(
        &self,
        namespace: &str,
        resolver: &Resolver,
        mut ips: Vec<IpAddr>,
        new: bool,
    ) -> anyhow::Result<()> {
        let installed = || self.installed.lock().unwrap_or_else(PoisonError::into_inner);
        ips.retain(|ip| new || !installed().contains(&(resolver.name.clone(), *ip)));
        let Some(marker) = resolver.marker.filter(|_| !ips.is_empty()) else { return Ok(()) };
        let slot = self.polls.acquire(namespace).await;
        let mut switch = Session::open(&self.folder, BR_INT).await?;
        for ip in &ips {
            while !switch.has_flow(marker.0, *ip).await? {
                sleep(POLL).await;
            }
        }
        drop(switch);
        drop(slot);
        sleep(REVALIDATION).await;
        installed().extend(ips.into_iter().map(|ip| (resolver.name.clone(), ip)));
        Ok(())
    }

    /// Removes expired addresses. All nodes do, at different times, so the first one leaves nothing to the others.
    pub(super) async fn expire(&self) {
        loop {
            sleep(SWEEP.mul_f64(rand::random_range(0.5..1.5))).await;
            let all = self.watches.resolvers.get().objects;
            let has = |(name, ip): &(String, IpAddr)| {
                all.get(name.as_str()).is_some_and(|it| it.addresses.contains_key(ip))
            };
            self.installed.lock().unwrap_or_else(PoisonError::into_inner).retain(has);
            for resolver in all
                .values()
                .filter(|it| !it.policy.is_empty() && it.addresses.values().any(|end| *end <= now()))
            {
                if let Ok(Err(error)) =
                    timeout(HOLD, edit_status(&self.client, &resolver.name, |it| prune(it, now()))).await
                {
                    tracing::warn!(%error, "failed to remove the expired addresses of a domain name");
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(status: &DnsNameResolverStatus) -> Vec<String> {
        status
            .resolved_names
            .iter()
            .flat_map(|name| &name.resolved_addresses)
            .map(|it| it.ip.clone())
            .collect()
    }

    #[test]
    fn each_address_expires_by_itself_and_the_newest_always_fits() {
        let mut status = DnsNameResolverStatus::default();
        let ip = |last: u32| IpAddr::from(last.to_be_bytes());
        add(&mut status, "a.example.com.", &[(ip(1), 5), (ip(2), 300)], 1000);
        let before = status.clone();
        add(&mut status, "b.example.com.", &[(ip(1), 5)], 1030);
        assert_eq!(status, before, "an address with enough time left is not written again");
        prune(&mut status, 1065);
        assert_eq!(listed(&status), ["0.0.0.2"]);

        let many = Vec::from_iter((10..MAX_ADDRESSES as u32 + 10).map(|last| (ip(last), 86_400)));
        add(&mut status, "a.example.com.", &many, 1066);
        add(&mut status, "c.example.com.", &[(ip(3), 0)], 1067);
        assert_eq!(
            (listed(&status).len(), listed(&status).last().unwrap().as_str()),
            (MAX_ADDRESSES, "0.0.0.3")
        );
    }
}
