//! Two VLANs on the provider bridge `br2`, each with an outside host, and a
//! gateway that routes between them and the management network.
//!
//! The hosts and the gateway sit on access ports (see `access_switch`).
//! Their VLAN addresses are the same in every lab, and always dual stack.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use anyhow::Result;

use crate::netns::{batch, disable_tx_checksum, nodad};
use crate::plan::{HOST_GATEWAY, Net, Plan, prefix};
use crate::run::run;

/// The gateway's name for `lab exec` and [`Plan::netns`].
pub const GATEWAY: &str = "gateway";

/// One of the lab's VLANs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Vlan {
    /// VLAN 100: 192.0.2.0/24 and 2001:db8:100::/64.
    V100 = 100,
    /// VLAN 200: 198.51.100.0/24 and 2001:db8:200::/64.
    V200 = 200,
}

impl Vlan {
    /// Both VLANs.
    pub const ALL: [Self; 2] = [Self::V100, Self::V200];

    /// The 802.1Q id.
    pub fn id(self) -> u16 {
        self as u16
    }

    /// The name of its outside host, and of the gateway's interface on it.
    pub fn name(self) -> &'static str {
        match self {
            Self::V100 => "vlan100",
            Self::V200 => "vlan200",
        }
    }

    /// The IPv4 or IPv6 address whose last byte is `host`.
    pub fn address(self, v4: bool, host: u8) -> IpAddr {
        match (self, v4) {
            (Self::V100, true) => Ipv4Addr::new(192, 0, 2, host).into(),
            (Self::V200, true) => Ipv4Addr::new(198, 51, 100, host).into(),
            (Self::V100, false) => Ipv6Addr::new(0x2001, 0xdb8, 0x100, 0, 0, 0, 0, host.into()).into(),
            (Self::V200, false) => Ipv6Addr::new(0x2001, 0xdb8, 0x200, 0, 0, 0, 0, host.into()).into(),
        }
    }

    /// The gateway's address.
    pub fn gateway(self, v4: bool) -> IpAddr {
        self.address(v4, 1)
    }

    /// The outside host's address.
    pub fn host(self, v4: bool) -> IpAddr {
        self.address(v4, 2)
    }

    /// The subnet in CIDR notation.
    pub fn cidr(self, v4: bool) -> String {
        with_prefix(self.address(v4, 0))
    }
}

/// Whether `name` is the gateway or a VLAN's outside host.
pub fn is_host(name: &str) -> bool {
    name == GATEWAY || Vlan::ALL.iter().any(|vlan| vlan.name() == name)
}

/// `address/length`, with the prefix length of the lab's networks.
pub(crate) fn with_prefix(address: IpAddr) -> String {
    format!("{address}/{}", prefix(address))
}

/// The `ip` commands that route from the management network to the VLANs.
/// The high metric lets a test add and delete its own route to the same range.
pub(crate) fn routes(plan: &Plan) -> Vec<String> {
    let gateways = plan.addresses(Net::Management, HOST_GATEWAY).into_iter();
    gateways
        .flat_map(|via| {
            Vlan::ALL.map(|vlan| format!("route add {} via {via} metric 2048", vlan.cidr(via.is_ipv4())))
        })
        .collect()
}

/// Creates the gateway and the outside hosts. The bridges must exist.
pub(crate) fn build(plan: &Plan) -> Result<()> {
    crate::access_switch::add_uplink(plan)?;
    add_gateway(plan)?;
    for vlan in Vlan::ALL {
        let gateways = [true, false].map(|v4| vlan.gateway(v4));
        connect(plan, GATEWAY, vlan.name(), &gateways)?;
        let host = plan.netns(vlan.name());
        run("ip", ["netns", "add", &host])?;
        connect(plan, vlan.name(), "eth0", &[true, false].map(|v4| vlan.host(v4)))?;
        batch(Some(&host), &gateways.map(|via| format!("route add default via {via}")))?;
    }
    Ok(())
}

/// The gateway accepts asymmetric paths, because replies from Service backends
/// can bypass it. It has no default route.
fn add_gateway(plan: &Plan) -> Result<()> {
    // IPv6 has no sysctl that turns off sending redirects.
    const SETUP: &str = "cd /proc/sys/net
        for link in all default; do
            echo 1 >ipv4/conf/$link/forwarding
            echo 1 >ipv6/conf/$link/forwarding
            echo 0 >ipv4/conf/$link/rp_filter
            echo 0 >ipv4/conf/$link/send_redirects
            echo 1 >ipv4/conf/$link/arp_ignore
        done
        ip6tables -A OUTPUT -p icmpv6 --icmpv6-type redirect -j DROP";
    let gateway = plan.netns(GATEWAY);
    run("ip", ["netns", "add", &gateway])?;
    run("ip", ["netns", "exec", &gateway, "sh", "-ec", SETUP])?;
    connect(plan, GATEWAY, "eth0", &plan.addresses(Net::Management, HOST_GATEWAY))?;
    batch(Some(&plan.netns("net")), &[format!("link set {GATEWAY}-eth0 master br0")])
}

/// Gives a host an interface whose peer, `HOST-NIC`, is in the switches' namespace.
fn connect(plan: &Plan, host: &str, nic: &str, addresses: &[IpAddr]) -> Result<()> {
    let (switches, netns, port) = (plan.netns("net"), plan.netns(host), format!("{host}-{nic}"));
    batch(Some(&switches), &[format!("link add {port} up type veth peer name {nic} netns {netns}")])?;
    disable_tx_checksum(&switches, &port)?;
    disable_tx_checksum(&netns, nic)?;
    let mut lines = vec!["link set lo up".to_owned(), format!("link set {nic} up")];
    for address in addresses.iter().copied().map(with_prefix) {
        lines.push(format!("address add {address} dev {nic}{}", nodad(&address)));
    }
    batch(Some(&netns), &lines)
}
