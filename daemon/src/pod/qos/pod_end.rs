//! Finds the pod's end of a port.

use super::effect::{End, PodEnd};
use crate::host::hostnet::HostNet;
use crate::host::netlink::{Link, Netlink, Result};
use crate::ovs::Interface;
use crate::pod::plug::{IF_NAME, sandbox};

/// The pod's end of a link, with a socket in its namespace.
pub(super) struct Inside {
    netlink: Option<Netlink>,
    link: Option<Link>,
    /// The interface's name in the pod.
    pub(super) name: String,
}

impl Inside {
    /// Finds the veth peer of `host_end`, or an internal port's device by its alias. There is none if the namespace
    /// is gone or its path was reused, as shaping there would hit another pod or the node.
    pub(super) async fn open(host: &HostNet, interface: &Interface, host_end: Option<&Link>) -> Result<Self> {
        let name = interface.external_id(IF_NAME).unwrap_or_default().to_owned();
        let mut inside = Self { netlink: None, link: None, name };
        let Ok(namespace) = sandbox::of(interface, &host.namespace) else { return Ok(inside) };
        let netlink = Netlink::in_namespace(&namespace).await?;
        inside.link = match host_end {
            Some(link) => host.netlink.other_end(link, &namespace, &netlink).await?,
            None if inside.name.is_empty() => None,
            None => {
                // The alias of an internal port's device is the port's name.
                let device = Some(interface.name());
                netlink.link(&inside.name).await?.filter(|link| link.alias.as_deref() == device)
            }
        };
        if let Some(link) = &inside.link {
            inside.name.clone_from(&link.name);
        }
        inside.netlink = Some(netlink);
        Ok(inside)
    }

    pub(super) fn end(&self) -> End<'_> {
        match (&self.netlink, &self.link) {
            (Some(netlink), Some(link)) => End::Pod(PodEnd { netlink, index: link.index, mtu: link.mtu }),
            _ => End::Lost,
        }
    }
}
