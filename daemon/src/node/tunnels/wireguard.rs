//! Keeps tunnels on WireGuard, if the tunnel interface is such a link.
//!
//! A link that is down loses its routes but keeps its address, so the tunnels would take the default route in the clear.
//! The guarded address is recorded in the OVS database, so that `ovs-ovn` restores the rules after a reboot, before
//! any tunnel exists.

use std::time::Duration;

use anyhow::Result;

use crate::host::nft::{KeptTable, Table};
use crate::kube::Subscriptions;
use crate::node::context::NodeContext;
use crate::node::init::NodeStatus;
use crate::node::tables::{Driver, Report, Upkeep};
use crate::ovs::plan;

const RULES: &str = include_str!("../../../../deploy/scripts/wireguard-guard.nft");
pub(crate) const TABLE: Table = Table::inet("weir-wireguard");
/// The key in `Open_vSwitch:external_ids`.
pub(crate) const RECORD: &str = "weir-wireguard";
const UPKEEP: Upkeep = Upkeep {
    check: Duration::from_secs(2),
    gather: Duration::ZERO,
    obeys_pause: false,
    report: Report::NewEvent("WireGuardNotEnforced"),
    failure: "failed to keep the tunnels on WireGuard",
};

pub(crate) async fn run(context: NodeContext) {
    let mut driver =
        Driver::start(&context, UPKEEP, Subscriptions::default().and(context.status.clone())).await;
    let mut table = KeptTable::new(TABLE);
    loop {
        let status = context.status.borrow().clone();
        driver.next(ensure(&context, &status, &mut table).await).await;
    }
}

/// Returns whether the table may exist. It stays as it is while the node has no tunnel interface.
async fn ensure(context: &NodeContext, status: &NodeStatus, table: &mut KeptTable) -> Result<bool> {
    let (Some(name), Some(address)) = (&status.tunnel_interface, &status.encap_ip) else { return Ok(true) };
    let Some(link) = context.host.netlink.link(name).await? else { return Ok(true) };

    let is_wireguard = link.kind.as_deref() == Some("wireguard");
    if is_wireguard {
        table.ensure(&script(address)).await?;
        let record = [(RECORD.to_owned(), address.clone())].into();
        context.ovs.apply(|view| plan::set_root_external_ids(view, &record)).await?;
    } else {
        // Not through `table`, which does not know what `ovs-ovn` has restored.
        TABLE.remove().await?;
        if context.ovs.view().root_external_id(RECORD).is_some() {
            context.ovs.apply(|view| plan::delete_root_external_ids(view, &[RECORD])).await?;
        }
    }
    Ok(is_wireguard)
}

fn script(address: &str) -> String {
    let family = if address.contains(':') { "ip6" } else { "ip" };
    RULES.replace("$family", family).replace("$address", address)
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;
    use std::net::{TcpListener, TcpStream, UdpSocket};
    use std::process::Command;

    use super::*;
    use crate::host::sys::Namespace;

    /// Runs the function of `start-ovs-ovn.sh` that restores the table.
    const RESTORE: &str = r#"cd ../deploy/scripts; ip link set lo up; value() { echo 127.0.0.1; }
eval "$(sed -n '/^restore_wireguard_guard()/,/^}/p' start-ovs-ovn.sh)"; restore_wireguard_guard"#;

    #[test]
    #[ignore = "needs root"]
    fn the_guard_that_ovs_restores_drops_every_kind_of_tunnel() {
        let check = || {
            assert!(Command::new("sh").args(["-ec", RESTORE]).status().unwrap().success());

            let udp = UdpSocket::bind("127.0.0.1:0").unwrap();
            for port in [4789, 6081] {
                assert_eq!(
                    udp.send_to(b"x", ("127.0.0.1", port)).unwrap_err().kind(),
                    ErrorKind::PermissionDenied
                );
            }
            for (port, passes) in [(7471, false), (7472, true)] {
                let listener = TcpListener::bind(("127.0.0.1", port)).unwrap();
                let outcome =
                    TcpStream::connect_timeout(&listener.local_addr().unwrap(), Duration::from_millis(500));
                assert_eq!(outcome.is_ok(), passes, "{port}");
            }
        };
        Namespace::fresh().unwrap().run(check).unwrap();
    }
}
