//! Probes the external network's gateways.
//!
//! A router hosted on this node reaches the external port even when the physical link is down, so BFD alone would
//! keep sending traffic to a node that is cut off.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::desired::OVNEXT0;
use crate::host::netlink::Reachability;
use crate::host::sys::Namespace;

/// The probe interval.
const EVERY: Duration = Duration::from_secs(1);
/// How long a gateway may take to answer; the kernel sends three probes meanwhile.
const TIMEOUT: Duration = Duration::from_millis(3500);

/// Probes the gateways until dropped.
#[derive(Debug)]
pub(super) struct GatewayProbe {
    namespace: Namespace,
    gateways: Vec<IpAddr>,
    silent: watch::Receiver<BTreeSet<IpAddr>>,
    task: JoinHandle<()>,
}

impl Drop for GatewayProbe {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl GatewayProbe {
    /// Starts probing in `namespace`.
    pub(super) fn start(namespace: &Namespace, gateways: &[IpAddr]) -> Self {
        let (reported, silent) = watch::channel(BTreeSet::new());
        let task = tokio::spawn(ask(namespace.clone(), gateways.to_vec(), reported));
        Self { namespace: namespace.clone(), gateways: gateways.to_vec(), silent, task }
    }

    /// Whether it is still probing these gateways in this namespace.
    pub(super) fn serves(&self, namespace: &Namespace, gateways: &[IpAddr]) -> bool {
        self.namespace == *namespace && self.gateways == gateways && !self.task.is_finished()
    }

    /// Gateways that do not answer.
    pub(super) fn silent(&mut self) -> BTreeSet<IpAddr> {
        self.silent.borrow_and_update().clone()
    }

    /// Waits until the set of unreachable gateways changes.
    pub(super) async fn changed(&mut self) {
        if self.silent.changed().await.is_err() {
            // The task has ended; the next pass restarts it.
            std::future::pending().await
        }
    }
}

async fn ask(namespace: Namespace, gateways: Vec<IpAddr>, reported: watch::Sender<BTreeSet<IpAddr>>) {
    let mut reach = None;
    loop {
        tokio::time::sleep(EVERY).await;
        match silent(&mut reach, &namespace, &gateways).await {
            Ok(Some(silent)) => {
                reported.send_if_modified(|old| std::mem::replace(old, silent.clone()) != silent);
            }
            // The reconcile loop handles a missing device.
            Ok(None) => {}
            Err(error) => {
                tracing::warn!(error, "failed to probe the external gateways");
                reach = None;
            }
        }
    }
}

/// The unreachable gateways; `None` if the device is missing.
async fn silent(
    reach: &mut Option<Reachability>,
    namespace: &Namespace,
    gateways: &[IpAddr],
) -> Result<Option<BTreeSet<IpAddr>>, String> {
    let runtime = tokio::runtime::Handle::current();
    let reach = match reach {
        Some(open) => open,
        None => {
            let open = namespace.run_async(move || Reachability::open_on(&runtime)).await;
            reach.insert(open.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?)
        }
    };
    let Ok(Some(link)) = reach.netlink().link(OVNEXT0).await else { return Ok(None) };
    let found = reach.confirm_all(link.index, gateways, TIMEOUT).await.map_err(|error| error.to_string())?;
    Ok(Some(gateways.iter().filter(|gateway| !found.contains_key(gateway)).copied().collect()))
}
