//! Emits a Node event when the pod MTU changes, because running pods keep their old MTU.

use tokio::sync::watch;

use crate::host::netlink::Netlink;
use crate::kube::{EventType, ObjectRef, Recorder};
use crate::node::init::NodeStatus;
use crate::ovs::OVN0;

/// The event message, if the pod MTU differs from `before`.
fn change_message(before: Option<u32>, now: u32, tunnel: &str) -> Option<String> {
    let before = before.filter(|before| *before != now)?;
    Some(format!(
        "the pod MTU changed from {before} to {now} because of {tunnel}; running pods keep the old MTU \
         until they are recreated"
    ))
}

/// The MTU of `ovn0` at startup, which is what existing pods have.
pub(crate) async fn before(host: &Netlink) -> Option<u32> {
    host.link(OVN0).await.ok().flatten().map(|link| link.mtu)
}

/// Emits `PodMtuChanged` on every change, until the status channel closes.
pub(crate) async fn tell(
    mut status: watch::Receiver<NodeStatus>,
    mut known: Option<u32>,
    recorder: Recorder,
    node: String,
) {
    loop {
        let (mtu, tunnel) = {
            let now = status.borrow_and_update();
            (now.mtu, now.tunnel_interface.clone().unwrap_or_default())
        };
        if let Some(mtu) = mtu {
            if let Some(text) = change_message(known, mtu, &tunnel) {
                tracing::info!(mtu, before = known, "the MTU of pods changed");
                recorder.record(ObjectRef::node(&node, &node), EventType::Normal, "PodMtuChanged", text);
            }
            known = Some(mtu);
        }
        if status.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_mtu_change_is_reported_once() {
        assert_eq!(change_message(None, 1400, "eth1"), None, "the first start");
        assert_eq!(change_message(Some(1400), 1400, "eth1"), None);
        let text = change_message(Some(1400), 8900, "br-phy").unwrap();
        for word in ["8900", "1400", "br-phy", "running pods keep"] {
            assert!(text.contains(word), "{text}");
        }
    }
}
