//! The host's network: one handle with everything that is bound to its
//! namespace.

use std::sync::Arc;

use crate::host::netlink::{Error, Hints, Monitor, Netlink, Reachability, Result, Veth};
use crate::host::sys::{EthtoolSocket, Namespace, write_sysctl};

/// Family, key and value by which the host's stack ignores a link. On one without addresses the reverse-path filter
/// drops in loose mode too; `arp_ignore` is for probes, which have no source to be filtered by.
const SILENT: [(&str, &str, &str); 3] =
    [("ipv4", "rp_filter", "2"), ("ipv4", "arp_ignore", "8"), ("ipv6", "disable_ipv6", "1")];

/// The namespace that OVS runs in, the host's. Cheap to clone.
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
    /// When it can't be entered or a socket not be opened.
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

    /// Makes a pair whose near end is a port of the switch, up and with all that
    /// a port needs, before the switch hears of it: each change of a port makes
    /// ovs-vswitchd ask the kernel about all its ports and read all routes
    /// again. On a node with a hundred ports one costs 10 ms (docs/performance.md).
    ///
    /// So it is fit for the `userspace` datapath from the start where that is the
    /// node's, and promiscuous, as ovs-vswitchd would make it.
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

    /// The userspace datapath needs complete checksums from a pair's near end. And it reads copies of what arrives there:
    /// the host would deliver and forward the originals, whatever OVN says of them.
    ///
    /// # Errors
    /// When the link is missing or the kernel refuses.
    pub async fn fit_for_userspace(&self, end: &str) -> Result<()> {
        let off = self.ethtool.tx_checksum_off(end);
        off.map_err(|source| Error::io(format!("checksum offload of {end}"), source))?;
        self.silence(vec![end.to_owned()]).await
    }

    /// Keeps the host's stack from hearing and speaking on links; packet sockets see all as before. Only a difference is
    /// written, and missing links are fine.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub async fn silence(&self, links: Vec<String>) -> Result<()> {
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

    /// A prober for neighbours.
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

    /// Reports of the packet filter, of settings and of queueing disciplines.
    ///
    /// # Errors
    /// As [`HostNet::open`].
    pub async fn hints(&self) -> Result<Hints> {
        let runtime = tokio::runtime::Handle::current();
        self.namespace
            .run_async(move || Hints::open_on(&runtime))
            .await
            .and_then(|opened| opened)
            .map_err(|source| Error::io("listen to the kernel's reports", source))
    }

    /// A monitor of changes.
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
