//! Handles on the host's network namespace.

use std::sync::Arc;

use crate::host::netlink::{Error, Hints, Monitor, Netlink, Reachability, Result, Veth};
use crate::host::sys::{EthtoolSocket, Namespace, write_sysctl};

/// Sysctls (family, key, value) that make the host stack ignore a link. On a link without addresses even the loose
/// reverse-path filter drops everything; `arp_ignore` covers ARP probes, which have no source to filter on.
const SILENT: [(&str, &str, &str); 3] =
    [("ipv4", "rp_filter", "2"), ("ipv4", "arp_ignore", "8"), ("ipv6", "disable_ipv6", "1")];

/// The host's network namespace, in which OVS runs. Cheap to clone.
#[derive(Clone, Debug)]
pub struct HostNet {
    /// The namespace itself.
    pub namespace: Namespace,
    /// Links, addresses, routes.
    pub netlink: Netlink,
    /// Offloads.
    pub ethtool: Arc<EthtoolSocket>,
}

impl HostNet {
    /// Opens everything in `namespace`.
    ///
    /// # Errors
    /// If it cannot be entered or a socket not be opened.
    pub async fn open(namespace: Namespace) -> Result<Self> {
        let runtime = tokio::runtime::Handle::current();
        let (netlink, ethtool) = namespace
            .run_async(move || (Netlink::open_on(&runtime), EthtoolSocket::open()))
            .await
            .map_err(|source| Error::io("enter the host's namespace", source))?;
        let ethtool = ethtool.map_err(|source| Error::io("open an ethtool socket", source))?;
        Ok(Self { namespace, netlink: netlink?, ethtool: Arc::new(ethtool) })
    }

    /// Opens everything in the process's own namespace.
    ///
    /// # Errors
    /// As [`HostNet::open`].
    pub async fn own() -> Result<Self> {
        let namespace =
            Namespace::current().map_err(|source| Error::io("open the host's namespace", source))?;
        Self::open(namespace).await
    }

    /// Creates a veth pair and fully configures its host end (up, promiscuous, and set up for the userspace datapath
    /// if `userspace`) before it is added to OVS.
    ///
    /// Every later change to a port makes ovs-vswitchd query all ports and reread all routes, which costs 10 ms on a
    /// node with 100 ports.
    ///
    /// # Errors
    /// `EEXIST` when either name is taken.
    pub async fn add_port_veth(&self, veth: &Veth<'_>, userspace: bool) -> Result<()> {
        self.netlink.add_veth_down(veth).await?;
        if userspace {
            self.fit_for_userspace(veth.name).await?;
        }
        self.netlink.set_up_new_port(veth.name).await
    }

    /// Prepares a host end for the userspace datapath, which needs complete checksums and only reads copies of
    /// packets. The link is isolated from the host stack, which would otherwise forward the originals and bypass
    /// OVN.
    ///
    /// # Errors
    /// If the link is missing or the netlink request fails.
    pub(crate) async fn fit_for_userspace(&self, end: &str) -> Result<()> {
        let off = self.ethtool.tx_checksum_off(end);
        off.map_err(|source| Error::io(format!("disable checksum offload on {end}"), source))?;
        self.silence(vec![end.to_owned()]).await
    }

    /// Isolates links from the host's IP stack; packet sockets are unaffected. Missing links are ignored.
    ///
    /// # Errors
    /// If the netlink request fails.
    pub(crate) async fn silence(&self, links: Vec<String>) -> Result<()> {
        let write = move || {
            for link in &links {
                for (family, key, value) in SILENT {
                    let path = format!("net/{family}/conf/{link}/{key}");
                    write_sysctl(&path, value).map_err(|source| Error::io(format!("set {path}"), source))?;
                }
            }
            Ok(())
        };
        self.namespace
            .run_async(write)
            .await
            .map_err(|source| Error::io("enter the host's namespace", source))?
    }

    /// Opens a neighbour prober.
    ///
    /// # Errors
    /// As [`HostNet::open`].
    pub async fn reachability(&self) -> Result<Reachability> {
        let runtime = tokio::runtime::Handle::current();
        self.namespace
            .run_async(move || Reachability::open_on(&runtime))
            .await
            .map_err(|source| Error::io("enter the host's namespace", source))?
    }

    /// Subscribes to nftables, sysctl and qdisc notifications.
    ///
    /// # Errors
    /// As [`HostNet::open`].
    pub async fn hints(&self) -> Result<Hints> {
        let runtime = tokio::runtime::Handle::current();
        self.namespace
            .run_async(move || Hints::open_on(&runtime))
            .await
            .and_then(|opened| opened)
            .map_err(|source| Error::io("subscribe to kernel notifications", source))
    }

    /// Subscribes to link, address, route and rule changes.
    ///
    /// # Errors
    /// As [`HostNet::open`].
    pub async fn monitor(&self) -> Result<Monitor> {
        let runtime = tokio::runtime::Handle::current();
        self.namespace
            .run_async(move || Monitor::open_on(&runtime))
            .await
            .map_err(|source| Error::io("enter the host's namespace", source))?
    }
}
