//! Reports a version mismatch between this node's ovn-controller and ovn-northd.
//!
//! With `ovn-match-northd-version`, such an ovn-controller keeps its flows but binds no new port. It says so only in
//! its log, and its control socket reports only the release, so releases are compared. A mismatch must not make the
//! daemon unready: every upgrade of OVN passes through one.
//!
//! The pin is lifted while ovn-northd is an older release that this ovn-controller supports.

use std::sync::Arc;
use std::time::Duration;

use kube::Client;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::daemons::{Daemons, ovn_controller_version};
use crate::kube::{EventType, NorthdView, ObjectRef, Reflector};
use crate::ovs::plan;
use crate::pod::plug::{Plugger, VERSION_REMEDY};

const PIN: &str = "ovn-match-northd-version";
/// Stands for `true` while the pin is lifted. OVN takes any other word as false.
const LIFTED: &str = "rolling-upgrade";
/// The interval between checks without a trigger, which also keeps the event from expiring.
const RECHECK: Duration = Duration::from_secs(300);

/// The release in a version: `25.03.0` in `25.03.0-20.41.0-78.8`.
fn release(version: &str) -> &str {
    version.split(|c: char| !c.is_ascii_digit() && c != '.').next().unwrap_or_default()
}

/// Describes the mismatch, if both releases are known and differ.
fn mismatch(controller: &str, northd: &str) -> Option<String> {
    let (controller, northd) = (release(controller), release(northd));
    (!controller.is_empty() && !northd.is_empty() && controller != northd).then(|| {
        format!("ovn-controller {controller} does not match ovn-northd {northd}, so it binds no new ports")
    })
}

/// Publishes mismatches as Node events and to ADD, until cancelled.
pub(crate) async fn report(
    plugger: Arc<Plugger>,
    client: Client,
    namespace: String,
    mut daemons: watch::Receiver<Daemons>,
    cancel: CancellationToken,
) {
    let northd = Reflector::<NorthdView>::new("configmaps").optional();
    let mut published = northd.subscribe();
    let compare = async {
        loop {
            let version = published.borrow_and_update().objects.values().next().cloned().unwrap_or_default();
            check(&plugger, &version.version).await;
            tokio::select! {
                Ok(()) = published.changed() => {}
                Ok(()) = daemons.changed() => {}
                () = tokio::time::sleep(RECHECK) => {}
            }
        }
    };
    tokio::select! {
        () = northd.watch(client, &namespace, cancel) => {}
        () = compare => {}
    }
}

/// Returns whether ovn-controller is pinned. A pin that the operator has turned off stays off.
async fn update_pin(plugger: &Plugger, rolling: bool) -> bool {
    plugger.ovs.connected().await;
    let view = plugger.ovs.view();
    if !view.root_external_id(PIN).is_some_and(|pin| pin == LIFTED || pin.eq_ignore_ascii_case("true")) {
        return false;
    }
    let ids = [(PIN.to_owned(), if rolling { LIFTED } else { "true" }.to_owned())].into();
    let written = plugger.ovs.apply(|view| plan::set_root_external_ids(view, &ids)).await;
    written.inspect_err(|error| tracing::warn!(%error, "failed to set {PIN}")).is_err() || !rolling
}

async fn check(plugger: &Plugger, northd: &str) {
    // Readiness reports an ovn-controller that is down.
    let Some(controller) = ovn_controller_version().await else { return };
    let pinned = update_pin(plugger, crds::ovn_release::is_rolling_upgrade(northd, &controller)).await;
    let now = mismatch(&controller, northd).filter(|_| pinned);
    let before = plugger.version_mismatch.send_replace(now.clone());
    let node = ObjectRef::node(&plugger.node, &plugger.node);
    if let Some(mismatch) = now {
        let message = format!("{mismatch}; {VERSION_REMEDY}");
        tracing::warn!("{message}");
        plugger.recorder.record(node, EventType::Warning, "OvnVersionMismatch", message);
    } else if before.is_some() {
        let message = format!("ovn-controller {controller} binds new ports again");
        tracing::info!("{message}");
        plugger.recorder.record(node, EventType::Normal, "OvnVersionMismatchResolved", message);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_and_different_releases_mismatch() {
        assert_eq!(mismatch("25.03.0", "25.03.0-20.41.0-78.8"), None);
        assert_eq!(mismatch("25.03.0-vendor1", "25.03.0-20.41.0-78.8"), None);
        assert_eq!(mismatch("25.03.0", ""), None);
        assert_eq!(mismatch("", "25.03.0-20.41.0-78.8"), None);
        let text = mismatch("25.03.1", "25.03.10-20.41.0-78.8").unwrap();
        assert!(text.contains("ovn-controller 25.03.1 ") && text.contains("ovn-northd 25.03.10,"), "{text}");
    }
}
