//! Removal of orphaned interfaces, whose sandbox is gone.
//!
//! A container can die without a DEL, while the daemon is down or when the runtime loses its state. Its veth
//! vanishes with its namespace, but the OVS port would keep the `iface-id`. A pod whose namespace still exists keeps
//! its port, which [`super::replug`] needs for the repair.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use tokio::sync::broadcast;
use tokio_util::sync::CancellationToken;

use super::names::is_host_end;
use super::origin::request_of;
use super::replug::superseded;
use super::sandbox::{self, may_stand};
use super::{CONTAINER_ID, POD_UID, Plugger, journal, vhost};
use crate::base::changes::Changes;
use crate::host::netlink::Change;
use crate::kube::{PodView, Projection, Snapshot};
use crate::ovs::{Interface, View};

/// The resync interval.
const RESYNC: Duration = Duration::from_secs(60);
/// The delay before a suspected orphan is checked again.
const CONFIRM_DELAY: Duration = Duration::from_secs(2);

/// Whether an interface is orphaned, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    /// In use, or not managed by Weir.
    Keep,
    /// The kernel's link is gone: nothing can use the port any more.
    LinkGone,
    /// Pod and namespace are gone, the link is a leftover.
    PodGone,
}

/// The observed state of one interface.
#[derive(Clone, Copy, Debug)]
struct Seen {
    /// The host's end exists.
    link: bool,
    /// The pod's namespace exists or could not be checked.
    namespace: bool,
    /// Another sandbox of the pod has the logical port.
    superseded: bool,
}

/// Classifies one interface. Keeps everything until the pod list is synced.
fn verdict(interface: &Interface, pods: &Snapshot<PodView>, seen: Seen) -> Verdict {
    match interface.kind() {
        "" | "internal" | vhost::KIND if interface.is_pod_port() && pods.synced => {}
        _ => return Verdict::Keep,
    }
    let key = PodView::key(
        interface.external_id("pod_namespace").unwrap_or_default(),
        interface.external_id("pod_name").unwrap_or_default(),
    );
    let uid = interface.external_id(POD_UID).unwrap_or_default();
    let pod = pods.objects.get(&key).filter(|pod| pod.is_called(uid));
    // An internal port's device is inside the pod, invisible on the host and reported as down, so it lives as long
    // as the namespace. The same goes for a veth pair that can be repaired.
    let repaired =
        !seen.superseded && request_of(interface).is_some() && pod.is_some_and(|pod| pod.may_serve());
    let gone = match interface.kind() {
        "internal" => !seen.namespace,
        // It has neither a link nor a namespace. A newer sandbox takes its logical port.
        vhost::KIND => interface.external_id("iface-id").is_none(),
        _ => !(seen.link || seen.namespace && repaired),
    };
    match pod {
        _ if gone => Verdict::LinkGone,
        None if !seen.namespace => Verdict::PodGone,
        _ => Verdict::Keep,
    }
}

/// Interfaces found orphaned once, awaiting confirmation.
#[derive(Debug, Default)]
pub struct Suspects(BTreeMap<String, ()>);

impl Plugger {
    /// Runs one pass. An interface is removed only if two consecutive passes find it orphaned, to avoid racing with
    /// a namespace in transition. Returns the removed names and whether suspects remain.
    pub async fn clean_lost(&self, suspects: &mut Suspects) -> (Vec<String>, bool) {
        let view = self.ovs.view();
        if !view.is_connected() || !self.cluster.pods.get().synced {
            return (Vec::new(), false);
        }
        let links: BTreeSet<String> = match self.host.netlink.links().await {
            Ok(links) => links.into_iter().map(|link| link.name).collect(),
            Err(error) => {
                tracing::warn!(error = %error, "failed to list links; skipping orphan cleanup");
                return (Vec::new(), false);
            }
        };
        let mut removed = Vec::new();
        let mut found = BTreeMap::new();
        for interface in self.lost_interfaces(&view, &links) {
            let name = interface.name().to_owned();
            if !suspects.0.contains_key(&name) {
                found.insert(name, ());
                continue;
            }
            let lock = match interface.external_id(CONTAINER_ID) {
                Some(container) => match self.locks.try_lock(container) {
                    Some(lock) => Some(lock),
                    None => continue,
                },
                None => None,
            };
            // A CNI call may have recreated the port meanwhile.
            if self.ovs.view().interface(&name).is_none_or(|now| now.uuid() != interface.uuid()) {
                continue;
            }
            tracing::info!(
                port = name,
                pod = interface.external_id("pod_name"),
                namespace = interface.external_id("pod_namespace"),
                "removing an orphaned interface"
            );
            match self.unplug(std::slice::from_ref(&name)).await {
                Ok(()) => removed.push(name),
                Err(error) => {
                    tracing::warn!(error = %error, "failed to remove an orphaned interface");
                    found.insert(name, ());
                }
            }
            drop(lock);
        }
        self.clean_journal(&view).await;
        self.remove_vhost_folders().await;
        self.restore_lost_functions().await;
        self.metrics.lost_interfaces(removed.len() as u64);
        let remain = !found.is_empty();
        suspects.0 = found;
        (removed, remain)
    }

    /// Erases the journal entries of interfaces that will never be repaired.
    async fn clean_journal(&self, view: &View) {
        for entry in journal::all(view) {
            let request = &entry.origin.request;
            let alive = self.served_pod(request).is_some();
            if alive && may_stand(&entry.port, entry.origin.open(&self.host.namespace)) {
                continue;
            }
            let Some(_lock) = self.locks.try_lock(&request.container_id) else { continue };
            let erase = |view: &View| Ok(journal::erase(view, std::iter::once(entry.port.as_str())));
            if let Err(error) = self.ovs.apply(erase).await {
                tracing::warn!(port = entry.port, error = %error, "failed to erase a repair journal entry");
            }
        }
    }

    fn lost_interfaces(&self, view: &View, links: &BTreeSet<String>) -> Vec<Interface> {
        let pods = self.cluster.pods.get();
        view.interfaces()
            .filter(|interface| {
                let superseded =
                    request_of(interface).is_some_and(|request| superseded(view, &request, interface.name()));
                let link = links.contains(interface.name());
                let namespace = may_stand(interface.name(), sandbox::of(interface, &self.host.namespace));
                let seen = Seen { link, namespace, superseded };
                verdict(interface, &pods, seen) != Verdict::Keep
            })
            .collect()
    }
}

/// Removes orphaned interfaces until cancelled.
pub async fn run(
    plugger: Arc<Plugger>,
    mut changes: broadcast::Receiver<Change>,
    feed: Changes,
    cancel: CancellationToken,
) {
    let mut pods = plugger.cluster.pods.subscribe();
    let mut suspects = Suspects::default();
    loop {
        tokio::select! {
            () = cancel.cancelled() => return,
            () = plugger.ovs.connected() => {}
        }
        pods.mark_unchanged();
        let (removed, remain) = plugger.clean_lost(&mut suspects).await;
        if !removed.is_empty() {
            feed.say("lost", json!({"removed": removed}));
        }
        let pause = if remain { CONFIRM_DELAY } else { RESYNC };
        let sleep = tokio::time::sleep(pause);
        tokio::pin!(sleep);
        loop {
            tokio::select! {
                () = cancel.cancelled() => return,
                () = &mut sleep => break,
                // While there are suspects, only the timer may trigger the confirming pass.
                changed = pods.changed(), if !remain => { if changed.is_err() { return } break }
                change = changes.recv() => match change {
                    Ok(Change::LinkGone(link)) if !remain && is_host_end(&link.name) => break,
                    Ok(Change::Lost) | Err(broadcast::error::RecvError::Lagged(_)) if !remain => break,
                    Ok(_) | Err(broadcast::error::RecvError::Lagged(_)) => {}
                    Err(broadcast::error::RecvError::Closed) => return,
                },
            }
        }
        // Debounce.
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::super::{IF_NAME, NETNS, PROVIDER};
    use super::*;
    use ovsdb::testing::{Database, SchemaBuilder, string};
    use ovsdb::{Operation, Value};

    fn interface(kind: &str, managed: bool, external_ids: &[(&str, &str)]) -> Interface {
        let schema = SchemaBuilder::new("Open_vSwitch", "8.8.0")
            .table("Interface", |t| {
                t.root()
                    .unique(["name"])
                    .scalar("name", string())
                    .scalar("type", string())
                    .scalar("error", string())
                    .map("external_ids", string(), string())
            })
            .build();
        let mut database = Database::new(schema);
        let vendor = if managed { "kube-ovn" } else { "another" };
        let ids = [("vendor", vendor), ("pod_name", "a"), ("pod_namespace", "web"), (POD_UID, "u-1")];
        let row = Operation::insert("Interface").column("name", "a_h").column("type", kind);
        let ids = Value::string_map(ids.into_iter().chain(external_ids.iter().copied()));
        let row = row.column("error", "could not set policing").column("external_ids", ids);
        database.must(&[row.build()]);
        View::new(database.replica()).interface("a_h").unwrap()
    }

    fn pods(uid: Option<&str>, synced: bool) -> Snapshot<PodView> {
        let mut pods = Snapshot::<PodView> { synced, ..Snapshot::default() };
        if let Some(uid) = uid {
            let pod =
                PodView { namespace: "web".into(), name: "a".into(), uid: uid.into(), ..PodView::default() };
            pods.objects = Arc::new(BTreeMap::from([(PodView::key("web", "a"), Arc::new(pod))]));
        }
        pods
    }

    fn seen(link: bool, namespace: bool) -> Seen {
        Seen { link, namespace, superseded: false }
    }

    #[test]
    fn only_unusable_interfaces_are_orphans() {
        let verdict_for = |kind, pods: &Snapshot<PodView>, link, namespace| {
            verdict(&interface(kind, true, &[]), pods, seen(link, namespace))
        };
        let (alive, gone, unknown) = (pods(Some("u-1"), true), pods(None, true), pods(None, false));
        assert_eq!(
            verdict_for("", &alive, false, true),
            Verdict::LinkGone,
            "nobody knows how to make it again"
        );
        assert_eq!(
            verdict_for("", &alive, true, true),
            Verdict::Keep,
            "whatever else the switch complains about"
        );
        assert_eq!(verdict_for("", &gone, true, false), Verdict::PodGone);
        assert_eq!(verdict_for("", &pods(Some("u-2"), true), true, false), Verdict::PodGone, "its successor");
        assert_eq!(verdict_for("", &gone, true, true), Verdict::Keep, "somebody is still in there");
        for (link, namespace) in [(true, false), (false, false), (false, true)] {
            for kind in ["", "internal"] {
                let verdict = verdict_for(kind, &unknown, link, namespace);
                assert_eq!(verdict, Verdict::Keep, "nobody is gone before the list is complete");
            }
        }
        assert_eq!(verdict_for("internal", &alive, false, true), Verdict::Keep, "its device is in the pod");
        assert_eq!(verdict_for("internal", &alive, false, false), Verdict::LinkGone);
        let vhost = interface(vhost::KIND, true, &[("iface-id", "a.web")]);
        assert_eq!(verdict(&vhost, &alive, seen(false, false)), Verdict::Keep);
        assert_eq!(verdict(&vhost, &gone, seen(false, false)), Verdict::PodGone);
        assert_eq!(verdict_for(vhost::KIND, &alive, false, false), Verdict::LinkGone, "it is superseded");
        for kind in ["geneve", "patch"] {
            assert_eq!(verdict_for(kind, &gone, false, false), Verdict::Keep, "{kind}");
        }
        let others = interface("", false, &[]);
        assert_eq!(verdict(&others, &gone, seen(false, false)), Verdict::Keep, "another's");
    }

    /// The row is needed to recreate the pair.
    #[test]
    fn a_repairable_pair_is_not_an_orphan() {
        let external_ids = [(CONTAINER_ID, "c"), (IF_NAME, "eth0"), (NETNS, "/n"), (PROVIDER, "ovn")];
        let row = interface("", true, &external_ids);
        let alive = pods(Some("u-1"), true);
        assert_eq!(verdict(&row, &alive, seen(false, true)), Verdict::Keep);
        assert_eq!(verdict(&row, &alive, seen(false, false)), Verdict::LinkGone, "the sandbox is gone");
        assert_eq!(verdict(&row, &pods(None, true), seen(false, true)), Verdict::LinkGone, "the pod is gone");
        assert_eq!(verdict(&row, &pods(Some("u-2"), true), seen(false, true)), Verdict::LinkGone);
        let older = Seen { superseded: true, ..seen(false, true) };
        assert_eq!(verdict(&row, &alive, older), Verdict::LinkGone, "the pod has another sandbox");
        let mut going = alive;
        let mut pod = PodView::clone(going.objects.values().next().unwrap());
        pod.deleting = true;
        going.objects = Arc::new(BTreeMap::from([(PodView::key("web", "a"), Arc::new(pod))]));
        assert_eq!(verdict(&row, &going, seen(false, true)), Verdict::LinkGone, "nothing repairs it");
        let hour = jiff::SignedDuration::from_hours(1);
        for (end, left) in [
            (jiff::Timestamp::now() + hour, Verdict::Keep),
            (jiff::Timestamp::now() - hour, Verdict::LinkGone),
        ] {
            let mut pod = PodView::clone(going.objects.values().next().unwrap());
            pod.ends = Some(end);
            going.objects = Arc::new(BTreeMap::from([(PodView::key("web", "a"), Arc::new(pod))]));
            assert_eq!(verdict(&row, &going, seen(false, true)), left, "deleted, with a grace until {end}");
        }
    }
}
