//! Looks up exact names on behalf of pods whose own lookups were not seen: those from before a policy selected the pod,
//! or while the daemon was not running. Their open connections and cached addresses then keep working.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::StreamExt;
use hickory_proto::rr::RecordType;

use super::allow::Allower;
use super::cluster_dns::ClusterDns;
use crate::kube::domains::DomainWatches;

const AT_ONCE: usize = 16;

pub(super) async fn run(watches: &DomainWatches, allower: &Arc<Allower>, dns: &ClusterDns) {
    let mut ports = watches.ports.subscribe();
    let mut resolvers = watches.resolvers.subscribe();
    let mut known = BTreeSet::new();
    loop {
        let selected = ports.borrow_and_update().objects.clone();
        resolvers.mark_unchanged();
        let before = std::mem::take(&mut known);
        let mut new = BTreeMap::new();
        for (port, pod) in selected.iter() {
            for resolver in watches.of_port(port).iter().filter(|it| !it.pattern.starts_with('*')) {
                let key = (port.clone(), resolver.name.clone());
                if !before.contains(&key) {
                    new.insert(resolver.name.clone(), (port, pod, resolver.pattern.clone()));
                }
                known.insert(key);
            }
        }
        let mut lookups = Vec::new();
        for (port, pod, name) in new.values() {
            for kind in [RecordType::A, RecordType::AAAA] {
                lookups.push(async move {
                    allower.allow(port, &pod.namespace, &dns.resolve(name, kind).await?).await
                });
            }
        }
        let results: Vec<_> = futures::stream::iter(lookups).buffer_unordered(AT_ONCE).collect().await;
        if let Some(error) = results.into_iter().find_map(Result::err) {
            tracing::warn!("failed to look up a policy's domain name: {error:#}");
        }
        tokio::select! {
            _ = ports.changed() => {}
            _ = resolvers.changed() => {}
        }
    }
}
