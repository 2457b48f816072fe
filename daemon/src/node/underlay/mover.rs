//! Moves addresses and routes between links, and waits for ovs-vswitchd.

use std::time::Duration;

use super::journal::{Journal, Load};
use super::run::Underlay;
use super::{host_failed, not_yet, ovs_failed};
use crate::host::netlink::{ExactRoute, Link, Mac, Placed};
use crate::host::sys::boot_id;
use crate::node::init::StepError;
use crate::ovs::plan;

/// How long ovs-vswitchd may take to create or release an interface.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How often to reread a NIC that is being configured while it is emptied.
const MEANWHILE: usize = 5;
/// The quiet period after which an external configuration counts as complete.
const QUIET_PERIOD: Duration = Duration::from_secs(2);
/// The polling interval; ovs-vswitchd creates a link in milliseconds.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl Underlay {
    /// The current addresses and routes of a link.
    pub(super) async fn load(&self, link: u32) -> Result<Load, StepError> {
        let carried = self.context.host.netlink.carried().await.map_err(|error| host_failed(&error))?;
        Ok(Load::of(&carried, link))
    }

    /// Adds the missing addresses and routes to a link. Returns the routes that the kernel rejected because their
    /// source or another hop is gone; they are logged once, do not block the others and are retried in the next
    /// pass.
    pub(super) async fn place(
        &self,
        link: &Link,
        load: &Load,
        placed: Placed,
    ) -> Result<Vec<ExactRoute>, StepError> {
        let host = &self.context.host.netlink;
        let missing = load.beyond(&self.load(link.index).await?);
        // The kernel puts the newest IPv6 address first.
        let (v4, v6) = (missing.family(false).addresses, missing.family(true).addresses);
        for address in v4.iter().chain(v6.iter().rev()) {
            tracing::info!(%address, link = link.name, "adding an address");
            host.place_address(link.index, address, placed).await.map_err(|error| host_failed(&error))?;
        }
        if load.routes.is_empty() {
            return Ok(Vec::new());
        }
        let carried = host.carried().await.map_err(|error| host_failed(&error))?;
        // The kernel added some along with the addresses.
        let mut left = missing.beyond(&Load::of(&carried, link.index)).routes;
        let refused = loop {
            let mut refused = Vec::new();
            for route in &left {
                match host.place_route(link.index, route, &carried).await {
                    Ok(()) => tracing::info!(%route, link = link.name, "adding a route"),
                    Err(error) if self.is_refused(link, &error).await? => {
                        refused.push((route.clone(), error.to_string()));
                    }
                    Err(error) => return Err(host_failed(&error)),
                }
            }
            // Repeat, as one route may make another's gateway reachable.
            if refused.is_empty() || refused.len() == left.len() {
                break refused;
            }
            left = refused.into_iter().map(|(route, _)| route).collect();
        };
        let (refused, reasons): (Vec<_>, Vec<_>) = refused.into_iter().unzip();
        for reason in self.lines.news(&link.name, reasons) {
            tracing::warn!(
                link = link.name,
                reason,
                "the kernel rejected a route; keeping it in the journal"
            );
        }
        Ok(refused)
    }

    /// Whether the error is specific to the route, rather than caused by the link being down.
    async fn is_refused(&self, link: &Link, error: &crate::host::netlink::Error) -> Result<bool, StepError> {
        match error.errno() {
            Some(libc::EINVAL | libc::ENETUNREACH | libc::EHOSTUNREACH) => Ok(true),
            Some(libc::ENODEV | libc::ENETDOWN) => {
                let now = self.link(&link.name).await?;
                Ok(now.is_some_and(|now| now.index == link.index && now.up))
            }
            _ => Ok(false),
        }
    }

    /// Removes routes, then addresses, in reverse order.
    pub(super) async fn take(&self, link: &Link, load: &Load) -> Result<(), StepError> {
        if load.is_empty() {
            return Ok(());
        }
        let host = &self.context.host.netlink;
        let carried = host.carried().await.map_err(|error| host_failed(&error))?;
        for route in load.routes.iter().rev() {
            tracing::info!(%route, link = link.name, "removing a route");
            host.take_route(link.index, route, &carried).await.map_err(|error| host_failed(&error))?;
        }
        // In this order, re-adding them after a crash restores their original order.
        let (v4, v6) = (load.family(false).addresses, load.family(true).addresses);
        for address in v4.iter().rev().chain(&v6) {
            tracing::info!(%address, link = link.name, "removing an address");
            host.take_address(link.index, address).await.map_err(|error| host_failed(&error))?;
        }
        Ok(())
    }

    /// Copies the neighbour table to the link that takes over. A probe sent during the move can be lost or lack a
    /// source address, and the kernel would retry only after a second.
    pub(super) async fn copy_neighbours_to(&self, from: &Link, to: &Link) {
        if let Err(error) = self.context.host.netlink.copy_neighbours(from.index, to.index).await {
            tracing::warn!(%error, link = to.name, "failed to copy neighbour entries");
        }
    }

    /// Copies addresses and routes from a NIC to its bridge, running `attach` in between. The NIC keeps them until
    /// [`Self::clear`]. Returns the rejected routes.
    pub(super) async fn carry_over(
        &self,
        (nic, bridge): (&Link, &Link),
        load: &Load,
        attach: impl Future<Output = Result<(), StepError>>,
    ) -> Result<Vec<ExactRoute>, StepError> {
        if !self.load(nic.index).await?.is_empty() {
            self.copy_neighbours_to(nic, bridge).await;
        }
        // Addresses first, so that the bridge answers ARP as soon as the NIC is attached. IPv6 prefix routes wait,
        // or the kernel would choose between two links.
        let early = Load { routes: Vec::new(), ..load.clone() };
        self.place(bridge, &early, Placed::Elsewhere).await?;
        attach.await?;
        // The routes are appended after the NIC's own.
        self.place(bridge, load, Placed::Elsewhere).await
    }

    /// Removes from a NIC what its bridge now has, except the `refused` routes. Anything added meanwhile is
    /// journalled under `key` and moved first, because it would otherwise be lost with the last address.
    pub(super) async fn clear(
        &self,
        key: &str,
        (nic, bridge): (&Link, &Link),
        mut refused: Vec<ExactRoute>,
        journal: &mut Journal,
    ) -> Result<(), StepError> {
        let mut left = self.load(nic.index).await?;
        for _ in 0..MEANWHILE {
            if left.beyond(&journal.load).is_empty() {
                break;
            }
            *journal = std::mem::take(journal).next(&left, boot_id());
            self.record(key, journal).await?;
            refused = self.place(bridge, &journal.load, Placed::Elsewhere).await?;
            left = self.load(nic.index).await?;
        }
        // Later additions stay on the NIC; their events trigger another pass.
        let mut staying = left.beyond(&journal.load);
        staying.routes.extend(refused);
        self.take(nic, &left.beyond(&staying)).await?;
        // The kernel dropped routes along with the NIC's last address; add any that are missing.
        self.place(bridge, &journal.load, Placed::Elsewhere).await.map(drop)
    }

    /// Isolates a moved NIC from the host stack. Disabling IPv6 would drop addresses that are just being configured,
    /// so that waits for a quiet period.
    pub(super) async fn silence(&self, nic: &Link, journal: &Journal) -> Result<(), StepError> {
        let host = &self.context.host;
        // If IPv6 is off now, do not write it: that could undo an enable that happens a moment later.
        let mut ipv6 = !journal.load.family(true).addresses.is_empty()
            && journal.settings.is_ipv6_on(host, &nic.name).await;
        if ipv6 && (journal.moved || journal.renewing) {
            tokio::time::sleep(QUIET_PERIOD).await;
        }
        // If addresses arrived meanwhile, their events trigger another pass.
        ipv6 = ipv6 && self.load(nic.index).await?.family(true).is_empty();
        let silenced = journal.settings.silence(host, &nic.name, ipv6).await;
        silenced.map_err(|error| not_yet(format!("settings of {}: {error}", nic.name), ""))
    }

    /// A link by its name.
    pub(super) async fn link(&self, name: &str) -> Result<Option<Link>, StepError> {
        let found = self.context.host.netlink.link(name).await.map_err(|error| host_failed(&error))?;
        // The kernel also matches altnames.
        Ok(found.filter(|link| link.name == name))
    }

    /// Waits for the interface of a bridge or an internal port.
    pub(super) async fn wait_link(&self, name: &str) -> Result<Link, StepError> {
        let wait = async {
            loop {
                if let Some(link) = self.link(name).await? {
                    return Ok::<Link, StepError>(link);
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::time::timeout(TIMEOUT, wait).await.unwrap_or_else(|_| {
            Err(not_yet(format!("ovs-vswitchd has not created interface {name}"), "is ovs-vswitchd running?"))
        })
    }

    /// Waits for carrier: a userspace datapath interface outlives ovs-vswitchd but passes no traffic.
    pub(super) async fn wait_served(&self, name: &str) -> Result<(), StepError> {
        let wait = async {
            while !self.link(name).await?.is_some_and(|link| link.running) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            Ok::<(), StepError>(())
        };
        tokio::time::timeout(TIMEOUT, wait).await.unwrap_or_else(|_| {
            let reason = format!("interface {name} has no carrier from ovs-vswitchd");
            Err(not_yet(reason, "is ovs-vswitchd running?"))
        })
    }

    /// Waits until a link that OVS made is gone.
    pub(super) async fn wait_gone(&self, name: &str, index: u32) -> Result<(), StepError> {
        let wait = async {
            while self.link(name).await?.is_some_and(|link| link.index == index) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            Ok::<(), StepError>(())
        };
        tokio::time::timeout(TIMEOUT, wait).await.unwrap_or_else(|_| {
            let reason = format!("ovs-vswitchd has not deleted interface {name} yet");
            Err(not_yet(reason, "is ovs-vswitchd running?"))
        })
    }

    /// Waits until OVS has opened a device.
    pub(super) async fn wait_opened(&self, port: &str) -> Result<(), StepError> {
        let mut views = self.context.ovs.subscribe();
        let settled = |view: &crate::ovs::View| {
            view.interface(port).is_some_and(|interface| interface.ofport().is_some_and(|number| number != 0))
        };
        let waited =
            tokio::time::timeout(TIMEOUT, views.wait_for(settled)).await.is_ok_and(|view| view.is_ok());
        let interface = self.context.ovs.view().interface(port);
        match interface.as_ref().and_then(crate::ovs::Interface::ofport) {
            Some(number) if number > 0 => Ok(()),
            _ if !waited => Err(not_yet(
                format!("ovs-vswitchd has not opened {port} within {TIMEOUT:?}"),
                "is ovs-vswitchd running?",
            )),
            _ => {
                let why = interface.as_ref().and_then(|i| i.error()).unwrap_or("no reason given").to_owned();
                let reason = format!("ovs-vswitchd failed to open {port}: {why}");
                Err(not_yet(reason, "release the device from whatever is using it"))
            }
        }
    }

    /// Creates an internal interface and waits until ovs-vswitchd has set it up.
    pub(super) async fn make_inner(
        &self,
        name: &str,
        desired: impl Fn(&crate::ovs::View) -> Result<Vec<ovsdb::Operation>, crate::ovs::PlanError>,
    ) -> Result<Link, StepError> {
        self.change(|view| plan::and_apply(view, &desired)).await?;
        // This also covers a change requested before a restart.
        crate::node::init::acted(&self.context.ovs, super::STEP, name).await?;
        self.wait_link(name).await
    }

    /// Gives an internal interface the MAC and MTU of the link that it replaces, and sets it up.
    pub(super) async fn prepare_inner(
        &self,
        link: &Link,
        mac: Option<Mac>,
        mtu: u32,
        load: &Load,
    ) -> Result<(), StepError> {
        let host = &self.context.host.netlink;
        let error = |error: crate::host::netlink::Error| host_failed(&error);
        if let Some(mac) = mac.filter(|mac| link.mac != Some(*mac)) {
            host.set_mac(link.index, mac).await.map_err(error)?;
        }
        if link.mtu != mtu {
            host.set_mtu(link.index, mtu).await.map_err(error)?;
        }
        if self.context.ovs.view().is_userspace() {
            let off = self.context.host.ethtool.tx_checksum_off(&link.name);
            off.map_err(|error| not_yet(format!("checksum offload of {}: {error}", link.name), ""))?;
        }
        if load.addresses.iter().any(crate::host::netlink::ExactAddress::is_ipv6) {
            let file = format!("net/ipv6/conf/{}/disable_ipv6", link.name);
            let allowed = self
                .context
                .host
                .namespace
                .run_async(move || crate::host::sys::write_sysctl(&file, "0"))
                .await;
            allowed
                .and_then(|result| result)
                .map_err(|error| not_yet(format!("IPv6 on {}: {error}", link.name), ""))?;
            // Without duplicate detection, which would take a second: the NIC has the same one.
            if let Some(mac) = mac
                && let Ok(local) = ipnet::Ipv6Net::new(mac.link_local(), 64)
            {
                host.add_address(link.index, local.into(), true).await.map_err(error)?;
            }
        }
        if !link.up {
            host.set_up(link.index).await.map_err(error)?;
        }
        self.wait_served(&link.name).await
    }

    /// Applies a plan to the OVS database.
    pub(super) async fn change(
        &self,
        desired: impl Fn(&crate::ovs::View) -> Result<Vec<ovsdb::Operation>, crate::ovs::PlanError>,
    ) -> Result<(), StepError> {
        self.context.ovs.apply(desired).await.map_err(|error| ovs_failed(&error))
    }
}
