//! Lets the userspace datapath tunnel the packets that OVN has marked as replies.
//!
//! That datapath looks up a tunnel's route in a table of its own, by the packet's mark, and drops the packet if there is
//! none. It copies the kernel's routes only for the mark 0, so this loop repeats those of its bridges for the other.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use crds::egress::REPLY_MARK;
use ovsdb::unixctl;

use crate::base::log_dedup::LogDedup;
use crate::ovs::Ovs;

/// ovs-vswitchd forgets the routes when it restarts.
const CHECK: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Route {
    prefix: String,
    link: String,
    gateway: Option<String>,
}

/// `folder` has OVS's sockets.
pub(crate) async fn run(ovs: Ovs, folder: PathBuf) {
    let lines = LogDedup::default();
    loop {
        ovs.connected().await;
        if ovs.view().is_userspace() {
            for error in
                lines.news("routes", copy(&ovs, &folder).await.err().map(|error| format!("{error:#}")))
            {
                tracing::info!(error, "failed to copy the routes of tunnels for marked packets; retrying");
            }
        }
        tokio::time::sleep(CHECK).await;
    }
}

async fn copy(ovs: &Ovs, folder: &Path) -> Result<()> {
    let socket = unixctl::socket_of(folder, "ovs-vswitchd")?;
    let table = unixctl::call(&socket, "ovs/route/show", &[], TIMEOUT).await?;
    let (mark, view) = (REPLY_MARK.to_string(), ovs.view());
    let mut wanted = routes(&table, None);
    wanted.retain(|route| view.bridge(&route.link).is_some());
    let present = routes(&table, Some(&mark));

    let option = format!("pkt_mark={mark}");
    for route in present.difference(&wanted) {
        unixctl::call(&socket, "ovs/route/del", &[&route.prefix, &option], TIMEOUT).await?;
    }
    for route in wanted.difference(&present) {
        let words = [Some(&route.prefix), Some(&route.link), route.gateway.as_ref(), Some(&option)];
        let arguments: Vec<&str> = words.into_iter().flatten().map(String::as_str).collect();
        unixctl::call(&socket, "ovs/route/add", &arguments, TIMEOUT).await?;
    }
    Ok(())
}

/// The routes to other hosts that have this mark.
fn routes(table: &str, mark: Option<&str>) -> BTreeSet<Route> {
    let route = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let after = |label| words.iter().skip_while(|word| **word != label).nth(1).copied();
        if after("MARK") != mark || words.contains(&"local") || line.contains(" fe80::/") {
            return None;
        }
        let prefix = (*words.get(1)?).to_owned();
        Some(Route { prefix, link: after("dev")?.to_owned(), gateway: after("GW").map(str::to_owned) })
    };
    table.lines().filter_map(route).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn routes_are_told_apart_by_their_mark() {
        let table = "Route Table:\nCached: 192.0.2.11/32 dev br-phy SRC 192.0.2.11 local\n\
                     Cached: 0.0.0.0/0 dev br-phy GW 192.0.2.1 SRC 192.0.2.11\n\
                     User: 0.0.0.0/0 MARK 32 dev br-phy GW 192.0.2.1 SRC 192.0.2.11\n";
        let default =
            Route { prefix: "0.0.0.0/0".into(), link: "br-phy".into(), gateway: Some("192.0.2.1".into()) };
        assert_eq!(routes(table, None), [default].into());
        assert_eq!(routes(table, Some("32")), routes(table, None));
    }
}
