//! Follows the local addresses that `--nodeport-addresses` selects, such as a VIP that moves between nodes.

use std::net::IpAddr;
use std::time::Duration;

use ipnet::IpNet;
use tokio::sync::{broadcast, watch};

use crate::host::netlink::{Change, Netlink};

pub(crate) async fn follow(
    cidrs: Vec<IpNet>,
    netlink: Netlink,
    mut changes: broadcast::Receiver<Change>,
    selected: watch::Sender<Option<Vec<IpAddr>>>,
) {
    loop {
        let Ok(all) = netlink.addresses(None).await else {
            tokio::time::sleep(Duration::from_secs(1)).await;
            continue;
        };
        let all = all.iter().filter(|address| !address.link_scope).map(|address| address.net.addr());
        let mut ips: Vec<_> =
            all.filter(|ip| !ip.is_loopback() && cidrs.iter().any(|net| net.contains(ip))).collect();
        ips.sort_unstable();
        ips.dedup();
        selected.send_if_modified(|old| old.replace(ips) != *old);
        loop {
            match changes.recv().await {
                Err(broadcast::error::RecvError::Closed) => return,
                Ok(Change::Address(_) | Change::Lost) | Err(_) => break,
                Ok(_) => {}
            }
        }
    }
}
