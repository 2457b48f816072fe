//! Renews the addresses that have open connections, and removes those that have expired.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use tokio::time::{sleep, timeout};

use super::allow::{Allower, TIMEOUT, lasts, now};
use super::status;
use crate::kube::domains::{DomainWatches, edit_status};
use crate::ovs::Ovs;
use crate::ovs::conntrack::open_connections;

const SWEEP: Duration = Duration::from_secs(8);
/// An address in use gets the first TTL whenever it has less than the second. It outlasts a stopped daemon for that long.
const IN_USE_TTL: u32 = 840;
const RENEW_BELOW: u32 = 570;
/// After an outage of the API, the other nodes get this long to renew their addresses.
const RECOVERY: Duration = Duration::from_secs(60);

/// The addresses with open connections, by resolver and namespace.
type InUse = BTreeMap<(Arc<str>, String), BTreeSet<IpAddr>>;

pub(super) struct Expiry<'a> {
    pub(super) client: &'a kube::Client,
    pub(super) watches: &'a DomainWatches,
    pub(super) allower: &'a Arc<Allower>,
    pub(super) ovs: &'a Ovs,
    pub(super) folder: &'a Path,
}

impl Expiry<'_> {
    /// All nodes do this, at different times, so the first one leaves nothing to remove to the others.
    pub(super) async fn run(&self) {
        let mut in_use = InUse::new();
        let mut failed_at = None::<Instant>;
        loop {
            sleep(SWEEP.mul_f64(rand::random_range(0.5..1.5))).await;
            self.allower.forget_removed();
            match self.in_use(&in_use).await {
                Ok(current) => in_use = current,
                Err(error) => {
                    tracing::warn!("failed to list the open connections to domain names: {error:#}")
                }
            }
            futures::future::join_all(
                in_use.iter().map(|((resolver, namespace), ips)| self.renew(resolver, namespace, ips)),
            )
            .await;
            let recovering = failed_at.is_some_and(|time| time.elapsed() < RECOVERY);
            if let Err(error) = self.remove_expired(recovering).await {
                tracing::warn!("failed to remove the expired addresses of a domain name: {error:#}");
                failed_at = Some(Instant::now());
            }
        }
    }

    /// An address of `before` counts even if it has been removed, so that its connections resume.
    async fn in_use(&self, before: &InUse) -> Result<InUse> {
        let ports = self.watches.ports.get().objects;
        let connections = open_connections(self.ovs, self.folder, |port| ports.contains_key(port)).await?;
        let mut in_use = InUse::new();
        for connections in Vec::from_iter(connections).chunk_by(|a, b| a.port == b.port) {
            let port = &connections[0].port;
            let Some(selected) = ports.get(port) else { continue };
            for resolver in self.watches.of_port(port) {
                let key = (resolver.name.as_str().into(), selected.namespace.clone());
                let earlier = before.get(&key);
                for ip in connections.iter().map(|connection| connection.destination.ip()) {
                    if resolver.addresses.contains_key(&ip) || earlier.is_some_and(|ips| ips.contains(&ip)) {
                        in_use.entry(key.clone()).or_default().insert(ip);
                    }
                }
            }
        }
        Ok(in_use)
    }

    async fn renew(&self, resolver: &Arc<str>, namespace: &str, ips: &BTreeSet<IpAddr>) {
        let Some(resolver) = self.watches.resolvers.object(resolver) else { return };
        let due = Vec::from_iter(
            ips.iter().filter(|ip| !lasts(&resolver, **ip, RENEW_BELOW)).map(|ip| (*ip, IN_USE_TTL)),
        );
        if !due.is_empty()
            && let Err(error) = self.allower.add(namespace, resolver.clone(), &resolver.pattern, &due).await
        {
            tracing::warn!(
                name = resolver.pattern,
                "failed to renew the addresses of open connections: {error:#}"
            );
        }
    }

    /// While `recovering`, this only finds out whether the API answers.
    async fn remove_expired(&self, recovering: bool) -> Result<()> {
        for resolver in self.watches.resolvers.get().objects.values() {
            if !resolver.policy.is_empty() && resolver.addresses.values().any(|end| *end <= now()) {
                let edit = edit_status(self.client, &resolver.name, |it| {
                    if !recovering {
                        status::remove_expired(it, now());
                    }
                });
                timeout(TIMEOUT, edit).await??;
            }
        }
        Ok(())
    }
}
