//! The node's part of tunnel encryption; see `docs/tasks/encryption.md`.
//!
//! The pod `ovn-ipsec` runs strongSwan and OVS's monitor. The daemon gives them their [`keys`], keeps unencrypted
//! packets out with the [`guard`], starts idle [`tunnels`], and reports all that on its Node.

pub(crate) mod guard;
mod keys;
mod tunnels;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use crds::ipsec::{ClusterState, NodeState};
use kube::Client;
use runtime::serve::Certificate;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use self::keys::Keys;
use self::tunnels::Tunnels;
use crate::base::flags::Flags;
use crate::kube::ipsec::IpsecView;
use crate::kube::{Reflector, Snapshot, annotate_node};
use crate::node::context::NodeContext;
use crate::node::ovn::daemons::ovn_folder;
use crate::ovs::Ovs;

/// The pause between passes while something is missing, and otherwise.
const RETRY: Duration = Duration::from_secs(1);
const RESYNC: Duration = Duration::from_secs(15);

pub(crate) struct Ipsec {
    context: NodeContext,
    client: Client,
    flags: Arc<Flags>,
    published: Reflector<IpsecView>,
    guarded: watch::Sender<bool>,
}

/// Waits for a value, without holding its lock afterwards. False if the sender is gone.
async fn until<T>(values: &mut watch::Receiver<T>, holds: impl FnMut(&T) -> bool) -> bool {
    values.wait_for(holds).await.is_ok()
}

fn keys() -> Keys {
    Keys::in_folder(ovn_folder().join("ipsec"))
}

/// Removes the node's key and certificates. Returns whether it had any.
pub(crate) async fn remove_keys(ovs: &Ovs) -> Result<bool> {
    let mut keys = keys();
    let configured = keys.is_configured(&ovs.view());
    keys.remove(ovs).await.map(|()| configured)
}

impl Ipsec {
    pub(crate) fn new(context: NodeContext, client: Client, flags: Arc<Flags>) -> Self {
        let guarded = watch::Sender::new(!flags.enable_ovn_ipsec);
        Self { context, client, flags, published: Reflector::new("configmaps"), guarded }
    }

    /// Resolves when the node may have tunnels: a new node must not join an encrypted cluster before its guard.
    pub(crate) fn guarded(&self) -> impl Future<Output = ()> + use<> {
        let (mut guarded, mut views) = (self.guarded.subscribe(), self.context.ovs.subscribe());
        async move {
            tokio::select! {
                true = until(&mut guarded, |guarded| *guarded) => {}
                true = until(&mut views, |view| view.root_external_id("ovn-encap-ip").is_some()) => {}
                else => std::future::pending().await,
            }
        }
    }

    /// Runs until cancelled. Without `--enable-ovn-ipsec`, it only removes what an earlier daemon has left.
    pub(crate) async fn run(self, cancel: CancellationToken) {
        self.context.ovs.connected().await;
        let view = self.context.ovs.view();
        if !self.flags.enable_ovn_ipsec && !guard::is_recorded(&view) && !keys().is_configured(&view) {
            return cancel.cancelled().await;
        }
        let namespace = self.flags.env.pod_namespace.as_deref().unwrap_or("kube-system");
        tokio::select! {
            () = self.published.watch(self.client.clone(), namespace, cancel) => {}
            () = self.keep_guard() => {}
            () = self.keep_keys() => {}
        }
    }

    /// The cluster's state, if IPsec is enabled both there and here.
    fn state<'a>(&self, snapshot: &'a Snapshot<IpsecView>) -> Option<&'a ClusterState> {
        snapshot.objects.values().next().map(|view| &view.0).filter(|_| self.flags.enable_ovn_ipsec)
    }

    /// Apart from [`Self::keep_keys`], which may wait minutes for a certificate.
    async fn keep_guard(&self) {
        let (mut published, mut views) = (self.published.subscribe(), self.context.ovs.subscribe());
        let mut last_error = None;
        let mut table = crate::host::nft::KeptTable::new(guard::TABLE);
        loop {
            let snapshot = published.borrow_and_update().clone();
            let wanted_with = |view: &_| guard::wanted(self.state(&snapshot), snapshot.synced, view);
            let wanted = wanted_with(&views.borrow_and_update());
            let error = guard::ensure(&self.context.ovs, &mut table, wanted)
                .await
                .err()
                .map(|error| format!("{error:#}"));
            if let Some(error) = error.as_ref().filter(|_| error != last_error) {
                self.warn(format!("failed to update the filter for unencrypted tunnel packets: {error}"));
            }
            // The userspace datapath's tunnels would pass the filter.
            let bypassed = self.state(&snapshot).is_some() && self.context.ovs.view().is_userspace();
            if error.is_none() && snapshot.synced && !bypassed {
                self.guarded.send_replace(true);
            }
            tokio::select! {
                Ok(()) = published.changed() => {}
                true = until(&mut views, |view| wanted_with(view) != wanted) => {}
                () = tokio::time::sleep(if error.is_some() { RETRY } else { RESYNC }) => {}
            }
            last_error = error;
        }
    }

    async fn keep_keys(&self) {
        let (mut published, mut views) = (self.published.subscribe(), self.context.ovs.subscribe());
        let (mut keys, mut tunnels, mut last_problem) = (keys(), Tunnels::default(), String::new());
        let absent =
            published.wait_for(|snapshot| snapshot.synced).await.is_ok_and(|it| it.objects.is_empty());
        if absent && self.flags.enable_ovn_ipsec {
            self.warn(
                "--enable-ovn-ipsec needs the ConfigMap ovn-ipsec; set the chart's ipsec.enabled".into(),
            );
        }
        loop {
            let snapshot = published.borrow_and_update().clone();
            let peers = tunnels::peers(&views.borrow_and_update());
            let mut report = NodeState::default();
            let cluster = self.state(&snapshot);
            let outcome = match cluster {
                Some(cluster) => self.pass(cluster, &peers, &mut keys, &mut tunnels, &mut report).await,
                None => keys.remove(&self.context.ovs).await,
            };
            report.problem = outcome.err().map(|error| format!("{error:#}")).unwrap_or_default();
            if !report.problem.is_empty() && report.problem != last_problem {
                self.warn(format!("IPsec is not ready: {}", report.problem));
            }
            let reported = self.report(cluster.map(|_| &report)).await;
            let settled = reported && report.problem.is_empty() && report.established == report.tunnels;
            last_problem = report.problem;
            tokio::select! {
                Ok(()) = published.changed() => {}
                true = until(&mut views, |view| tunnels::peers(view) != peers) => {}
                () = tokio::time::sleep(if settled { RESYNC } else { RETRY }) => {}
            }
        }
    }

    async fn pass(
        &self,
        cluster: &ClusterState,
        peers: &BTreeMap<String, String>,
        keys: &mut Keys,
        tunnels: &mut Tunnels,
        report: &mut NodeState,
    ) -> Result<()> {
        let view = self.context.ovs.view();
        ensure!(!view.is_userspace(), "it needs the kernel datapath, and this node has the userspace one");
        report.tunnels = peers.len();
        let trusted = Certificate::all(&cluster.cacert);
        ensure!(!trusted.is_empty(), "ovn-central has not published a CA; see its log");
        let chassis = crate::node::ovn::certificate::chassis(&self.context);
        let chassis = chassis.ok_or_else(|| anyhow::anyhow!("the node has not announced its chassis yet"))?;

        // A stopped IKE daemon reads the CAs when it starts, which it does once there is a certificate.
        let loaded = keys.trust(&trusted).await;
        let lifetime = self.flags.ovn_ipsec_cert_duration;
        let renewed = keys.renew(&self.context.ovs, &self.client, &chassis, &trusted, lifetime).await;
        report.issuer = keys.issuer(&self.context.ovs.view()).unwrap_or_default();
        let established = async {
            loaded?;
            let established = tunnels.establish(&chassis, peers).await?;
            report.trusts = trusted.into_iter().map(|authority| authority.fingerprint).collect();
            report.established = established;
            anyhow::Ok(())
        };
        renewed.and(established.await)
    }

    /// Updates the Node's annotation, and returns whether it is current.
    async fn report(&self, report: Option<&NodeState>) -> bool {
        let NodeContext { node, cluster, .. } = &self.context;
        let text = report.and_then(|report| serde_json::to_string(report).ok());
        let Some(own) = cluster.nodes.object(&node.as_str().into()) else { return false };
        if own.annotation(crds::keys::IPSEC) == text.as_deref() {
            return true;
        }
        let written = annotate_node(&self.client, node, crds::keys::IPSEC, &text.unwrap_or_default()).await;
        written.inspect_err(|error| tracing::debug!(%error, "failed to report the state of IPsec")).is_ok()
    }

    fn warn(&self, message: String) {
        self.context.warn("IPsecNotReady", message);
    }
}
