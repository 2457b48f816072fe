//! Follows the DNS lookups of the pods that a policy with domain names selects.
//!
//! In each such pod, DNS packets pass through a netfilter queue of the daemon. The queue belongs to the daemon's process,
//! so DNS works as usual while that is not running.
//!
//! A pod's queries take their usual path, also through a service mesh, over UDP and TCP. On a busy node, a recently
//! denied address may need one retransmission.
//! - The node answers a UDP query for an allowed name that has no answer after 0.3 seconds, so a custom VPC needs no
//!   route to DNS for these.

mod allow;
mod cluster_dns;
mod expiry;
mod message;
mod observer;
mod packet;
mod prefetch;
mod report;
mod status;
mod streams;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use tokio::sync::SetOnce;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use self::allow::Allower;
use self::cluster_dns::ClusterDns;
use self::expiry::Expiry;
use self::observer::{Limits, Observer};
use self::report::Reporter;
use super::plug::{NETNS, Plugger, sandbox};
use crate::kube::domains::{DomainWatches, dns_servers};
use crate::ovs::Interface;

/// The first pause after a failure, which doubles.
const RETRY: Duration = Duration::from_millis(20);
const MAX_RETRY: Duration = Duration::from_secs(5);

pub(crate) async fn run(
    plugger: Arc<Plugger>,
    client: kube::Client,
    folder: PathBuf,
    servers: Vec<IpAddr>,
    min_ttl: u32,
    cancel: CancellationToken,
) {
    let watches = Arc::new(DomainWatches::new());
    let allower = Arc::new(Allower::new(client.clone(), watches.clone(), folder.clone(), min_ttl));
    let dns = SetOnce::new_with((!servers.is_empty()).then(|| Arc::new(ClusterDns(servers))));
    let pods = Pods { plugger: &plugger, client: &client, allower: &allower, limits: Arc::default(), dns };
    let expiry =
        Expiry { client: &client, watches: &watches, allower: &allower, ovs: &plugger.ovs, folder: &folder };
    let prefetch = async { prefetch::run(&watches, &allower, pods.dns.wait().await).await };
    tokio::select! {
        () = watches.follow(&client, &plugger.node, &cancel) => {}
        () = expiry.run() => {}
        () = prefetch => {}
        () = pods.follow(&watches) => {}
    }
}

struct Pods<'a> {
    plugger: &'a Arc<Plugger>,
    client: &'a kube::Client,
    allower: &'a Arc<Allower>,
    limits: Arc<Limits>,
    /// Found when the first pod needs it.
    dns: SetOnce<Arc<ClusterDns>>,
}

impl Pods<'_> {
    async fn follow(&self, watches: &DomainWatches) {
        let mut ports = watches.ports.subscribe();
        let mut ovs = self.plugger.ovs.subscribe();
        let mut running = BTreeMap::new();
        let mut pause = RETRY;
        loop {
            let selected = ports.borrow_and_update().objects.clone();
            let view = ovs.borrow_and_update().clone();
            let wanted = view.interfaces().filter_map(|interface| {
                let port = interface.external_id("iface-id").filter(|port| selected.contains_key(*port))?;
                Some(((port.to_owned(), interface.external_id(NETNS)?.to_owned()), interface.clone()))
            });
            let wanted = BTreeMap::from_iter(wanted);
            running.retain(|key, task: &mut AbortOnDropHandle<()>| {
                wanted.contains_key(key) && !task.is_finished()
            });
            let mut failed = false;
            for (key, interface) in wanted {
                if running.contains_key(&key) {
                    continue;
                }
                match self.start(&key.0, &interface).await {
                    Ok(task) => running.extend(task.map(|task| (key, task))),
                    Err(error) => {
                        tracing::warn!(port = key.0, "failed to follow a pod's DNS lookups: {error:#}");
                        failed = true;
                        if pause > Duration::from_secs(1) {
                            self.report(&interface, &error);
                        }
                    }
                }
            }
            pause = if failed { MAX_RETRY.min(pause * 2) } else { RETRY };
            tokio::select! {
                _ = ports.changed() => {}
                _ = ovs.changed(), if !selected.is_empty() => {}
                () = sleep_until(Instant::now() + pause), if failed => {}
            }
        }
    }

    /// `None` if the sandbox is gone.
    async fn start(
        &self,
        port: &str,
        interface: &Interface,
    ) -> anyhow::Result<Option<AbortOnDropHandle<()>>> {
        if !self.dns.initialized() {
            let servers = dns_servers(self.client).await?;
            ensure!(
                !servers.is_empty(),
                "no Service in kube-system has the label k8s-app=kube-dns; set --cluster-dns (chart value agent.clusterDNS)"
            );
            drop(self.dns.set(Arc::new(ClusterDns(servers))));
        }
        let netns = match sandbox::of(interface, &self.plugger.host.namespace) {
            Ok(netns) => netns,
            Err(sandbox::Absent::Gone) => return Ok(None),
            Err(sandbox::Absent::Unknown(error)) => return Err(error.into()),
        };
        let observer = Observer {
            limits: self.limits.clone(),
            allower: self.allower.clone(),
            dns: self.dns.wait().await.clone(),
            reporter: Reporter::new(self.plugger, interface),
            netns,
            port: port.into(),
            namespace: interface.external_id("pod_namespace").unwrap_or_default().into(),
            unreachable: false.into(),
        };
        let task = tokio::spawn(observer.start().await?);
        tracing::info!(port, "following a pod's DNS lookups");
        Ok(Some(AbortOnDropHandle::new(task)))
    }

    fn report(&self, interface: &Interface, error: &anyhow::Error) {
        Reporter::new(self.plugger, interface).warn(format!(
            "failed to follow this pod's DNS lookups, so rules with domain names allow nothing new: {error:#}"
        ));
    }
}
