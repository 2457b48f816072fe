//! Follows the DNS lookups of the pods that a policy with domain names selects.
//!
//! In each such pod, a rule redirects queries for the cluster's DNS to sockets of the daemon. The rule belongs to the
//! daemon's process, so the pod's queries go to DNS directly while that is not running.

mod allow;
mod message;
mod proxy;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use self::allow::Allower;
use self::proxy::{Limits, Proxy};
use super::attachments::pod_of;
use super::plug::{NETNS, Plugger, sandbox};
use crate::kube::domains::{DomainWatches, dns_servers};
use crate::kube::{EventType, ObjectRef};
use crate::ovs::Interface;

/// The first pause after a failure, which doubles. A new sandbox may not have loopback yet.
const RETRY: Duration = Duration::from_millis(20);
const MAX_RETRY: Duration = Duration::from_secs(5);

pub(crate) async fn run(
    plugger: Arc<Plugger>,
    client: kube::Client,
    folder: PathBuf,
    servers: Vec<IpAddr>,
    cancel: CancellationToken,
) {
    let watches = Arc::new(DomainWatches::new());
    let allower = Arc::new(Allower::new(client.clone(), watches.clone(), folder));
    let mut pods =
        Pods { plugger: &plugger, client: &client, allower: &allower, limits: Arc::default(), servers };
    tokio::select! {
        () = watches.follow(&client, &plugger.node, &cancel) => {}
        () = allower.expire() => {}
        () = pods.follow(&watches) => {}
    }
}

struct Pods<'a> {
    plugger: &'a Plugger,
    client: &'a kube::Client,
    allower: &'a Arc<Allower>,
    limits: Arc<Limits>,
    servers: Vec<IpAddr>,
}

impl Pods<'_> {
    async fn follow(&mut self, watches: &DomainWatches) {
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
            running.retain(|key, _| wanted.contains_key(key));
            let mut failed = false;
            for (key, interface) in wanted {
                if running.contains_key(&key) {
                    continue;
                }
                match self.start(&key.0, &interface).await {
                    Ok(task) => running.extend(task.map(|task| (key, task))),
                    Err(error) => {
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
        &mut self,
        port: &str,
        interface: &Interface,
    ) -> anyhow::Result<Option<AbortOnDropHandle<()>>> {
        if self.servers.is_empty() {
            self.servers = dns_servers(self.client).await?;
            ensure!(
                !self.servers.is_empty(),
                "no Service in kube-system has the label k8s-app=kube-dns; set --cluster-dns (chart value agent.clusterDNS)"
            );
        }
        let netns = match sandbox::of(interface, &self.plugger.host.namespace) {
            Ok(netns) => netns,
            Err(sandbox::Absent::Gone) => return Ok(None),
            Err(sandbox::Absent::Unknown(error)) => return Err(error.into()),
        };
        let ips = interface.external_id("ip").unwrap_or_default();
        let has_family = |server: &&IpAddr| ips.split(',').any(|ip| ip.contains(':') == server.is_ipv6());
        let namespace = interface.external_id("pod_namespace").unwrap_or_default();
        let proxy = Proxy::new(self.limits.clone(), self.allower.clone(), netns, port, namespace);
        let serving = proxy.listen(self.servers.iter().filter(has_family).copied().collect()).await?;
        Ok(Some(AbortOnDropHandle::new(tokio::spawn(serving))))
    }

    fn report(&self, interface: &Interface, error: &anyhow::Error) {
        if let Some(pod) = pod_of(interface, &self.plugger.cluster.pods.get()) {
            let message = format!(
                "failed to follow this pod's DNS lookups, so rules with domain names allow nothing new: {error:#}"
            );
            let object = ObjectRef::pod(&pod.namespace, &pod.name, &pod.uid);
            self.plugger.recorder.record(object, EventType::Warning, "PolicyDegraded", message);
        }
    }
}
