//! Kubernetes' Multi-Cluster Services API; see `docs/tasks/global-services.md`.
//!
//! Each cluster reads the exports of all, and writes only to itself. This runs in a pod of its own, so that no peer can
//! slow down the controller or the databases.

mod exports;
mod local;
mod merge;
mod model;
mod objects;
mod peers;
mod plan;
mod store;
#[cfg(test)]
mod tests;
mod write;

use std::time::Duration;

use anyhow::Result;
use crds::interconnection::CONFIG_MAP;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{sleep, timeout};

use self::local::Local;
use self::peers::Peers;
use self::store::Changed;
use self::write::Writer;

/// How often the peers' silence is checked.
const TICK: Duration = Duration::from_secs(1);
/// The least time between two passes.
const GATHER: Duration = Duration::from_millis(100);

#[derive(clap::Args)]
pub(crate) struct Options {
    /// Weir's namespace
    #[arg(long, env = "POD_NAMESPACE", default_value = "kube-system")]
    namespace: String,
    /// Withdraw a peer's endpoints after its API server has failed for this many seconds
    #[arg(long, default_value_t = 60)]
    peer_timeout: u64,
}

pub(crate) async fn run(options: Options) -> Result<()> {
    runtime::logging::start(
        runtime::logging::Format::Text,
        runtime::logging::parse_filter("info")?,
        std::io::stderr,
    )?;
    let mut terminate = signal(SignalKind::terminate())?;
    let client = crate::api::own_client().await?;

    tokio::select! {
        () = reconcile(client, &options) => {}
        _ = terminate.recv() => {}
    }
    Ok(())
}

async fn reconcile(client: kube::Client, options: &Options) {
    let changed = Changed::default();
    let local = Local::watch(&client, &options.namespace, &changed);
    let mut peers = Peers::new(Duration::from_secs(options.peer_timeout), changed.clone());
    let mut writer = Writer::new(client, &options.namespace);
    let mut last_routing = None;

    loop {
        sleep(GATHER).await;
        let has_changed = timeout(TICK, changed.notified()).await.is_ok();
        if let Err(outdated) = local.check() {
            writer.warn(outdated.error.into_iter().collect()).await;
            continue;
        }

        // The annotation is missing for a moment after its ConfigMap was replaced.
        let routing = local.routing();
        let is_connected = routing.is_some();
        last_routing = routing.or(last_routing);
        let Some(routing) = &last_routing else {
            let message = format!("the cluster is not connected to others; see the ConfigMap {CONFIG_MAP}");
            writer.warn([message].into()).await;
            continue;
        };

        peers.configure(local.kubeconfigs(), &routing.zone).await;
        let has_new_health = peers.update_health(is_connected);
        if has_changed || has_new_health || writer.has_failures() {
            let plan = plan::make(&local, &peers, routing);
            writer.write(plan, &local).await;
        }
    }
}
