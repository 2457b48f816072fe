//! Reconciles traffic mirroring: the port `mirror0`, the mirror `m0` and its member pods.

use std::collections::BTreeSet;

use crate::base::flags::Flags;
use crate::ovs::mirror::{self, Selection};
use crate::ovs::{BR_INT, Interface, OvsError, PlanError, PortSpec, plan};
use crate::pod::attachments::{pod_of, provider_of};
use crate::pod::plug::Plugger;

/// The suffix of the annotation that enables mirroring.
pub(crate) const KEY: &str = "mirror";

/// Runs one reconcile pass.
///
/// # Errors
/// If OVS cannot be updated. A missing `br-int` is not an error: ovn-controller creates it.
pub(crate) async fn pass(plugger: &Plugger, flags: &Flags) -> Result<(), OvsError> {
    match try_pass(plugger, flags).await {
        Err(OvsError::Plan(PlanError::NoBridge(_))) => Ok(()),
        result => result,
    }
}

async fn try_pass(plugger: &Plugger, flags: &Flags) -> Result<(), OvsError> {
    let view = plugger.ovs.view();
    if !view.is_connected() || view.bridge(BR_INT).is_none() {
        return Ok(());
    }
    let output = &flags.mirror_iface;
    let spec = PortSpec {
        bridge: BR_INT.to_owned(),
        name: output.clone(),
        kind: "internal".to_owned(),
        ..PortSpec::default()
    };
    plugger.ovs.apply(|view| plan::ensure_port(view, &spec)).await?;
    let pods = plugger.cluster.pods.get();
    // Do not remove members based on an incomplete pod list.
    if !flags.enable_mirror && !pods.synced {
        return Ok(());
    }
    plugger
        .ovs
        .apply(|view| {
            let (mut members, mut managed) = (BTreeSet::new(), BTreeSet::new());
            for interface in view.interfaces().filter(Interface::is_pod_port) {
                let wanted = pod_of(&interface, &pods).and_then(|pod| {
                    let provider = provider_of(&interface, &pod)?;
                    Some(pod.boolean(&provider, KEY) == Ok(Some(true)))
                });
                // Leave ports of unknown pods alone.
                let Some(wanted) = wanted else { continue };
                managed.insert(interface.name().to_owned());
                if wanted {
                    members.insert(interface.name().to_owned());
                }
            }
            let selection = if flags.enable_mirror {
                Selection::All
            } else {
                Selection::Towards { members: &members, managed: &managed }
            };
            mirror::ensure(view, BR_INT, output, &selection)
        })
        .await?;
    set_up(plugger, output).await;
    Ok(())
}

/// Sets the output link up; otherwise mirrored packets are dropped.
async fn set_up(plugger: &Plugger, output: &str) {
    let host = &plugger.host.netlink;
    let done = match host.link(output).await {
        Ok(Some(link)) if !link.up => host.set_up(link.index).await,
        Ok(_) => Ok(()),
        Err(error) => Err(error),
    };
    if let Err(error) = done {
        tracing::warn!(link = output, error = %error, "failed to set the mirror interface up");
    }
}
