//! Checks that a VLAN link has no upper devices before it is replaced by a port.
//!
//! Deleting a link deletes the links stacked on it in any namespace, and removes it from its bridge or bond. The
//! kernel lists only those in the same namespace, so pod namespaces are searched too.

use super::run::Underlay;
use super::{host_failed, not_yet};
use crate::host::netlink::{self, Link, Netlink};
use crate::host::sys::Namespace;
use crate::node::init::StepError;

/// Kinds of links whose peer is the link below.
const STACKED: [&str; 6] = ["vlan", "macvlan", "macvtap", "ipvlan", "ipvtap", "macsec"];

fn stands_on(upper: &Link, lower: &Link) -> bool {
    upper.kind.as_deref().is_some_and(|kind| STACKED.contains(&kind)) && upper.peer == Some(lower.index)
}

impl Underlay {
    /// Fails if a host link (from `all`) or a pod's link depends on `link`.
    pub(super) async fn check_unused(&self, link: &Link, all: &[Link]) -> Result<(), StepError> {
        let user =
            match all.iter().find(|other| link.controller == Some(other.index) || stands_on(other, link)) {
                Some(user) => Some(user.name.clone()),
                None => self.user_in_a_pod(link).await.map_err(|error| host_failed(&error))?,
            };
        let Some(user) = user else { return Ok(()) };
        Err(not_yet(
            format!("VLAN link {} cannot become a port of the bridge: {user} uses it", link.name),
            "list only the other links in spec.vlanInterfaces and unset spec.preserveVlanInterfaces; it \
             then keeps working as a link",
        ))
    }

    async fn user_in_a_pod(&self, link: &Link) -> netlink::Result<Option<String>> {
        // There is no directory before the first pod, and a name may outlive its namespace.
        for entry in std::fs::read_dir(&self.flags.netns_dir).into_iter().flatten().flatten() {
            let Ok(namespace) = Namespace::open(&entry.path()) else { continue };
            let inside = Netlink::in_namespace(&namespace).await?;
            for upper in inside.links().await? {
                if stands_on(&upper, link) && inside.peer_is_in(&upper, &self.context.host.namespace).await? {
                    return Ok(Some(format!("{} in namespace {}", upper.name, entry.file_name().display())));
                }
            }
        }
        Ok(None)
    }
}
