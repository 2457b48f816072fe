//! Asks strongSwan which tunnels are established, and starts the others.
//!
//! By itself, strongSwan negotiates only for outgoing packets. A node that has lost its security associations
//! would then not tell a peer that only sends to it.

use std::collections::BTreeMap;

use anyhow::{Result, anyhow};
use ovsdb::Value;

use crate::host::firewall::Tools;
use crate::ovs::View;

/// The chassis at the other end of each interface that OVN wants encrypted.
pub(super) fn peers(view: &View) -> BTreeMap<String, String> {
    let peers = view.interfaces().filter_map(|interface| {
        let mut options = interface.column("options").into_iter().flat_map(Value::map_strings);
        let (_, peer) = options.find(|(key, _)| *key == "remote_name")?;
        Some((interface.name().to_owned(), peer.to_owned()))
    });
    peers.collect()
}

/// Sends a command to the IKE daemon in the pod `ovn-ipsec`.
pub(super) async fn stroke(arguments: &[&str]) -> Result<String> {
    let tools = Tools::behind(["env", "STRONGSWAN_CONF=/kube-ovn/ipsec/strongswan.conf"]);
    tools.run("/usr/lib/ipsec/stroke", arguments, None).await.map_err(|error| {
        tracing::debug!(%error, "failed to reach strongSwan");
        anyhow!("strongSwan does not answer; see this node's pod ovn-ipsec")
    })
}

/// The connections of one interface, which the monitor names `INTERFACE-in-VERSION` and `INTERFACE-out-VERSION`.
#[derive(Debug, Default, PartialEq)]
struct Connections<'a> {
    configured: Vec<&'a str>,
    installed: Vec<&'a str>,
    connecting: bool,
}

impl<'a> Connections<'a> {
    /// Reads the output of `stroke status`, by interface.
    fn parse(status: &'a str) -> BTreeMap<&'a str, Self> {
        let mut all = BTreeMap::<_, Self>::new();
        for (label, text) in status.lines().filter_map(|line| line.split_once(':')) {
            let name = label.trim().split(['{', '[']).next().unwrap_or_default();
            let Some((interface, _)) = name.rsplit_once("-in-").or(name.rsplit_once("-out-")) else {
                continue;
            };
            let connections = all.entry(interface).or_default();
            match text.trim().split([',', ' ']).next() {
                Some("ROUTED") => connections.configured.push(name),
                Some("INSTALLED" | "REKEYING") => connections.installed.push(name),
                Some("CONNECTING") => connections.connecting = true,
                _ => {}
            }
        }
        all
    }

    fn missing(&self) -> impl Iterator<Item = &'a str> {
        self.configured.iter().copied().filter(|name| !self.installed.contains(name))
    }
}

#[derive(Default)]
pub(super) struct Tunnels {
    /// In how many passes in a row each interface was incomplete and idle.
    idle: BTreeMap<String, u32>,
}

impl Tunnels {
    /// Returns how many tunnels are established.
    pub(super) async fn establish(
        &mut self,
        chassis: &str,
        peers: &BTreeMap<String, String>,
    ) -> Result<usize> {
        let status = stroke(&["status"]).await?;
        let (all, before) = (Connections::parse(&status), std::mem::take(&mut self.idle));
        let mut established = 0;
        for (interface, peer) in peers {
            let Some(connections) = all.get(&**interface).filter(|it| !it.configured.is_empty()) else {
                continue;
            };
            let Some(missing) = connections.missing().next() else {
                established += 1;
                continue;
            };
            let passes = if connections.connecting { 0 } else { before.get(interface).unwrap_or(&0) + 1 };
            // Traffic gets the first chance, and then one end before the other.
            if passes >= if chassis < &**peer { 2 } else { 5 } {
                stroke(&["up-nb", missing]).await?;
            } else {
                self.idle.insert(interface.clone(), passes);
            }
        }
        Ok(established)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outdated_association_does_not_count() {
        let status = "Routed Connections:
ovn-a-0-out-2{4}:  ROUTED, TRANSPORT, reqid 2
ovn-a-0-out-2{4}:   fd00::1/128[udp] === fd00::2/128[udp/6081]
 ovn-a-0-in-2{3}:  ROUTED, TRANSPORT, reqid 1
 ovn-b-0-in-1{5}:  ROUTED, TRANSPORT, reqid 3
Security Associations (1 up, 1 connecting):
 ovn-a-0-in-2[1]: ESTABLISHED 3 seconds ago, fd00::1[c]...fd00::2[a]
 ovn-a-0-in-2{7}:  INSTALLED, TRANSPORT, reqid 1, ESP SPIs: c1_i c2_o
ovn-a-0-out-1{6}:  INSTALLED, TRANSPORT, reqid 2, ESP SPIs: c3_i c4_o
 ovn-b-0-in-1[2]: CONNECTING, fd00::1[%any]...fd00::3[%any]";
        let all = Connections::parse(status);
        let seen = all.iter().map(|(name, it)| (*name, it.missing().collect(), it.connecting));
        assert_eq!(
            seen.collect::<Vec<(_, Vec<_>, _)>>(),
            [("ovn-a-0", vec!["ovn-a-0-out-2"], false), ("ovn-b-0", vec!["ovn-b-0-in-1"], true)]
        );
    }
}
