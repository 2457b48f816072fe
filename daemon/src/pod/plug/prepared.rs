//! Ports prepared ahead of ADD.
//!
//! Once the controller has routed a pod, everything about its interface is known except the sandbox. The veth pair,
//! the OVS port (`wp<hash>`) and OVN's flows are therefore created while the runtime builds the sandbox. ADD only
//! moves the pod's end out of a staging namespace and records the container in the row.
//!
//! An unclaimed port is removed when its pod is deleted or after a timeout. If the daemon exits, the staging
//! namespace and the pair vanish with it, and orphan cleanup removes the port.
//!
//! A `passthru` macvlan on the prepared port would avoid the move (about 10 ms per ADD in all), but the pod would
//! have no veth, which chained plugins expect, and would depend on the daemon's namespace for life.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use cni::api::{CniRequest, PLUGIN_TYPE};
use tokio::sync::{OnceCell, OwnedMutexGuard};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::add::failed;
use super::desired::{DesiredInterface, NicKind, Readiness, readiness};
use super::error::PlugError;
use super::target::Target;
use super::{Plugger, names, port};
use crate::host::netlink::{Mac, Netlink, Veth};
use crate::host::sys::{EthtoolSocket, Namespace};
use crate::kube::PodView;
use crate::ovs::{View, plan};

/// How long an unclaimed port is kept.
const WAIT: Duration = Duration::from_secs(60);
/// The maximum number of prepared ports. Moving a link between namespaces holds the RTNL lock while the kernel waits
/// for all CPUs (17 ms as measured). A single pod saves 12 ms of 50, but in a burst of 30 each prepared port delays
/// the others by 17 ms.
const CAP: usize = 2;
/// The interface that every pod has; others are known only to its ADD.
const INTERFACE: &str = "eth0";

/// The namespace in which pod ends wait.
struct Staging {
    namespace: Namespace,
    netlink: Netlink,
}

/// The settings of a prepared port. An ADD that needs others creates its own port.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Shape {
    port_name: String,
    mac: Mac,
    mtu: Option<u32>,
}

/// A pod's prepared port, locked while it is created or claimed.
#[derive(Debug, Default)]
struct Slot(Option<Shape>);

/// The ports that wait, by the pod's UID.
#[derive(Default)]
pub struct Prepared {
    staging: OnceCell<Staging>,
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    slots: HashMap<String, (Arc<tokio::sync::Mutex<Slot>>, Instant)>,
    /// Pods for which no port will be prepared again, and since when.
    done: HashMap<String, Instant>,
}

impl Inner {
    /// Forgets the pods that are gone. An ADD can come before the watch shows its pod, so recent ones stay.
    fn forget_gone(&mut self, now: Instant, exists: impl Fn(&str) -> bool) {
        self.done.retain(|uid, since| exists(uid) || now.duration_since(*since) < WAIT);
    }
}

impl std::fmt::Debug for Prepared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Prepared").field("waiting", &self.waiting()).finish()
    }
}

impl Prepared {
    fn inner(&self) -> std::sync::MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// How many ports wait.
    pub fn waiting(&self) -> usize {
        self.inner().slots.len()
    }

    async fn staging(&self) -> Result<&Staging, PlugError> {
        self.staging
            .get_or_try_init(async || {
                let namespace = Namespace::fresh().map_err(failed)?;
                let netlink = Netlink::in_namespace(&namespace).await.map_err(failed)?;
                Ok(Staging { namespace, netlink })
            })
            .await
    }

    /// Creates a pod's slot. It is locked before an ADD can see it: an ADD that found it empty would create a second
    /// port, and ovn-controller would bind either one.
    fn reserve(&self, uid: &str) -> Option<OwnedMutexGuard<Slot>> {
        let mut inner = self.inner();
        if inner.slots.len() >= CAP || inner.slots.contains_key(uid) || inner.done.contains_key(uid) {
            return None;
        }
        let slot = Arc::<tokio::sync::Mutex<Slot>>::default();
        let guard = slot.clone().try_lock_owned().ok()?;
        inner.slots.insert(uid.to_owned(), (slot, Instant::now()));
        Some(guard)
    }

    /// Takes a pod's slot and prevents another from being created.
    fn take(&self, uid: &str) -> Option<Arc<tokio::sync::Mutex<Slot>>> {
        let mut inner = self.inner();
        inner.done.insert(uid.to_owned(), Instant::now());
        inner.slots.remove(uid).map(|(slot, _)| slot)
    }
}

impl Plugger {
    /// Claims the prepared port if it matches `target`, waiting for one that is being created.
    pub(super) async fn claim(&self, target: &Target<'_>) -> Option<String> {
        let uid = &target.wanted.pod_uid;
        if target.wanted.provider != crds::keys::DEFAULT_PROVIDER {
            return None;
        }
        let slot = self.prepared.take(uid)?;
        let made = slot.lock().await.0.take()?;
        let port = names::prepared_nic(uid, INTERFACE);
        let is_plain = target.interface.name == INTERFACE && target.wanted.nic == NicKind::Veth;
        if is_plain && made == Shape::of(target) && !target.detect {
            return Some(port);
        }
        self.take_away(&port).await;
        None
    }

    /// Puts the waiting end into the pod.
    pub(super) async fn hand_over(
        &self,
        target: &Target<'_>,
        namespace: &Namespace,
    ) -> Result<(), PlugError> {
        let staging = self.prepared.staging().await?;
        let link = staging.netlink.require_link(&target.port).await.map_err(failed)?;
        staging
            .netlink
            .move_link(link.index, namespace, Some(&target.interface.name), &target.interface.alias)
            .await
            .map_err(failed)
    }

    async fn take_away(&self, port: &str) {
        if let Err(error) = self.unplug(&[port.to_owned()]).await {
            // Orphan cleanup will retry.
            tracing::warn!(port, error = %error, "failed to remove an unclaimed prepared port");
        }
    }

    /// Removes expired ports and prepares new ones. Returns when the next one expires.
    pub async fn prepare(&self) -> Option<Instant> {
        let pods = self.cluster.pods.get();
        let by_uid: BTreeMap<&str, &Arc<PodView>> =
            pods.objects.values().map(|pod| (pod.uid.as_str(), pod)).collect();
        let wanted_still = |uid: &str| by_uid.get(uid).is_some_and(|pod| pod.goes_on());
        let (dropped, next) = {
            let mut inner = self.prepared.inner();
            let now = Instant::now();
            let gone: Vec<String> = inner
                .slots
                .iter()
                .filter(|(uid, (_, since))| !wanted_still(uid) || now.duration_since(*since) >= WAIT)
                .map(|(uid, _)| uid.clone())
                .collect();
            let dropped: Vec<_> =
                gone.into_iter().filter_map(|uid| Some((inner.slots.remove(&uid)?.0, uid))).collect();
            inner.done.extend(dropped.iter().map(|(_, uid)| (uid.clone(), now)));
            if pods.synced {
                inner.forget_gone(now, |uid| by_uid.contains_key(uid));
            }
            (dropped, inner.slots.values().map(|(_, since)| *since + WAIT).min())
        };
        for (slot, uid) in dropped {
            if slot.lock().await.0.take().is_some() {
                self.take_away(&names::prepared_nic(&uid, INTERFACE)).await;
            }
        }
        if self.network.borrow().is_none() {
            return next;
        }
        let view = self.ovs.view();
        let due: Vec<(String, CniRequest, DesiredInterface)> = by_uid
            .iter()
            .filter(|(uid, _)| wanted_still(uid) && !self.prepared.inner().done.contains_key(**uid))
            .filter_map(|(uid, pod)| self.due(uid, pod))
            .filter(|(uid, _, wanted)| {
                let taken = is_taken(&view, wanted) && !self.prepared.inner().slots.contains_key(uid);
                // The pod already has its interface, as after a daemon restart.
                taken.then(|| self.prepared.take(uid)).is_none()
            })
            .collect();
        let mut next = next;
        let work = due.iter().filter_map(|(uid, request, wanted)| {
            let mut guard = self.prepared.reserve(uid)?;
            Some(async move {
                match self.make_ready(request, wanted).await {
                    Ok(made) => guard.0 = made,
                    Err(error) => {
                        tracing::debug!(pod = request.pod_name, error = %error, "failed to prepare a port");
                        self.take_away(&names::prepared_nic(uid, INTERFACE)).await;
                    }
                }
                if guard.0.is_none() {
                    self.prepared.take(uid);
                }
            })
        });
        let before = Instant::now();
        let made = futures::future::join_all(work).await.len();
        if made > 0 {
            next = Some(next.unwrap_or(before + WAIT).min(before + WAIT));
        }
        next
    }

    /// The call that the runtime will make for a pod, if everything about its
    /// interface is known by now.
    fn due(&self, uid: &str, pod: &PodView) -> Option<(String, CniRequest, DesiredInterface)> {
        let request = CniRequest {
            cni_type: PLUGIN_TYPE.to_owned(),
            pod_name: pod.name.clone(),
            pod_namespace: pod.namespace.clone(),
            if_name: INTERFACE.to_owned(),
            provider: crds::keys::DEFAULT_PROVIDER.to_owned(),
            pod_uid: uid.to_owned(),
            ..CniRequest::default()
        };
        let Readiness::Ready(wanted) = readiness(&request, pod) else { return None };
        let wanted = self.confirm(&wanted, pod).ok()?;
        let plain = wanted.is_ovn && wanted.nic == NicKind::Veth && !wanted.migrating;
        let known = self
            .cluster
            .subnets
            .object(&wanted.subnet.as_str().into())
            .is_some_and(|subnet| subnet.in_force());
        (plain && known).then(|| (uid.to_owned(), request, wanted))
    }

    /// Creates the pair and the port. `None` if the pod already has an interface or needs duplicate detection.
    async fn make_ready(
        &self,
        request: &CniRequest,
        wanted: &DesiredInterface,
    ) -> Result<Option<Shape>, PlugError> {
        let network = self.network.borrow().clone();
        let subnets = self.cluster.subnets.get();
        let nodes = self.cluster.nodes.get();
        let node = nodes.objects.get(self.node.as_str()).map(|node| &**node);
        let (Some(network), Some(subnet)) = (network, subnets.objects.get(wanted.subnet.as_str())) else {
            return Ok(None);
        };
        let mut target = Target::new(request, wanted, subnet, &network, node, self.detect_conflicts)?;
        if target.detect || is_taken(&self.ovs.view(), wanted) {
            return Ok(None);
        }
        target.port = names::prepared_nic(&wanted.pod_uid, INTERFACE);
        let staging = self.prepared.staging().await?;
        let veth = Veth {
            name: &target.port,
            peer: &target.port,
            peer_mac: Some(target.interface.mac),
            peer_namespace: Some(&staging.namespace),
            mtu: target.interface.mtu,
        };
        self.host.add_port_veth(&veth, target.userspace).await.map_err(failed)?;
        if target.userspace {
            let name = target.port.clone();
            let off = move || EthtoolSocket::open().and_then(|socket| socket.tx_checksum_off(&name));
            staging.namespace.run_async(off).await.and_then(|result| result).map_err(failed)?;
        }
        let spec = port::spec(&target);
        let committed = self.ovs.apply(|view| {
            // Unlike ADD, never take the logical port from another interface.
            if is_taken(view, wanted) {
                return Ok(Vec::new());
            }
            plan::ensure_port(view, &spec)
        });
        committed.await.map_err(failed)?;
        if self.ovs.view().port(&target.port).is_none() {
            self.take_away(&target.port).await;
            return Ok(None);
        }
        Ok(Some(Shape::of(&target)))
    }
}

/// Whether an interface carries the pod's logical port already: of an older
/// sandbox, or of the source of a migration.
fn is_taken(view: &View, wanted: &DesiredInterface) -> bool {
    view.interfaces().any(|interface| interface.external_id("iface-id") == Some(&wanted.port_name))
}

impl Shape {
    fn of(target: &Target<'_>) -> Self {
        Self {
            port_name: target.wanted.port_name.clone(),
            mac: target.interface.mac,
            mtu: target.interface.mtu,
        }
    }
}

/// Prepares ports until cancelled.
pub async fn run(plugger: Arc<Plugger>, cancel: CancellationToken) {
    let (mut pods, mut ips) = (plugger.cluster.pods.subscribe(), plugger.cluster.ips.subscribe());
    loop {
        tokio::select! {
            () = cancel.cancelled() => return,
            () = plugger.ovs.connected() => {}
        }
        pods.mark_unchanged();
        ips.mark_unchanged();
        let next = plugger.prepare().await;
        let idle = async {
            match next {
                Some(next) => tokio::time::sleep_until(next).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = cancel.cancelled() => return,
            changed = pods.changed() => if changed.is_err() { return },
            changed = ips.changed() => if changed.is_err() { return },
            () = idle => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_add_never_finds_the_slot_of_a_port_in_preparation_unlocked() {
        for _ in 0..2000 {
            let prepared = Prepared::default();
            std::thread::scope(|scope| {
                let preparation = scope.spawn(|| prepared.reserve("uid"));
                while prepared.waiting() == 0 {
                    std::thread::yield_now();
                }
                assert!(prepared.take("uid").unwrap().try_lock().is_err());
                assert!(preparation.join().unwrap().is_some());
            });
        }
    }

    #[test]
    fn no_port_is_prepared_after_an_add_that_came_before_the_watch() {
        let prepared = Prepared::default();
        assert!(prepared.take("uid").is_none());
        prepared.inner().forget_gone(Instant::now(), |_| false);
        assert!(prepared.reserve("uid").is_none());

        prepared.inner().forget_gone(Instant::now() + WAIT, |_| false);
        assert!(prepared.inner().done.is_empty());
    }
}
