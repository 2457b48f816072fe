//! Asks strongSwan which tunnels are established, starts the others, and closes outdated associations.
//!
//! By itself, strongSwan negotiates only for outgoing packets that have no security association. A node that has
//! lost its associations would not tell a peer that only sends to it, and a new certificate would not be used.

use std::collections::BTreeMap;

use anyhow::{Result, anyhow};
use ovsdb::Value;

use crate::host::firewall::Tools;
use crate::ovs::View;

/// For how many passes outdated associations carry traffic while their successors are missing.
const GRACE: u32 = 20;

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
    /// Each IKE SA's connection, and its label for `stroke`.
    sessions: Vec<(&'a str, &'a str)>,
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
                Some(state @ ("CONNECTING" | "ESTABLISHED")) => {
                    connections.sessions.push((name, label.trim()));
                    connections.connecting |= state == "CONNECTING";
                }
                _ => {}
            }
        }
        all
    }

    fn missing(&self) -> impl Iterator<Item = &'a str> {
        self.configured.iter().copied().filter(|name| !self.installed.contains(name))
    }

    fn is_established(&self) -> bool {
        !self.configured.is_empty() && self.missing().next().is_none()
    }

    /// The IKE SAs of an earlier certificate or of a removed tunnel.
    fn outdated(&self) -> impl Iterator<Item = &'a str> {
        self.sessions.iter().filter(|(name, _)| !self.configured.contains(name)).map(|(_, label)| *label)
    }
}

#[derive(Default)]
pub(super) struct Tunnels {
    /// In how many passes in a row each interface was not established.
    incomplete: BTreeMap<String, u32>,
}

impl Tunnels {
    /// Returns how many tunnels are established.
    pub(super) async fn establish(
        &mut self,
        chassis: &str,
        peers: &BTreeMap<String, String>,
    ) -> Result<usize> {
        let status = stroke(&["status"]).await?;
        let (commands, established) = self.plan(&status, chassis, peers);
        for command in commands {
            stroke(&command).await?;
        }
        Ok(established)
    }

    fn plan<'a>(
        &mut self,
        status: &'a str,
        chassis: &str,
        peers: &BTreeMap<String, String>,
    ) -> (Vec<[&'a str; 2]>, usize) {
        let before = std::mem::take(&mut self.incomplete);
        let (mut commands, mut established) = (Vec::new(), 0);
        for (interface, connections) in Connections::parse(status) {
            let mut close = true;
            match peers.get(interface) {
                None => {}
                Some(_) if connections.is_established() => established += 1,
                Some(peer) => {
                    let passes = before.get(interface).unwrap_or(&0) + 1;
                    self.incomplete.insert(interface.to_owned(), passes);
                    close = passes > GRACE;
                    // Traffic gets the first chance, and then one end before the other.
                    let period = if chassis < &**peer { 2 } else { 5 };
                    let missing = connections.missing().next().filter(|_| !connections.connecting);
                    commands.extend(
                        missing.filter(|_| passes.is_multiple_of(period)).map(|name| ["up-nb", name]),
                    );
                }
            }
            commands.extend(connections.outdated().filter(|_| close).map(|label| ["down-nb", label]));
        }
        (commands, established)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A tunnel whose certificate has just been replaced.
    const RENEWED: &str = "Routed Connections:
ovn-b-0-out-2{4}:  ROUTED, TRANSPORT, reqid 2
ovn-b-0-out-2{4}:   fd00::1/128[udp] === fd00::2/128[udp/6081]
 ovn-b-0-in-2{3}:  ROUTED, TRANSPORT, reqid 1
Security Associations (1 up, 0 connecting):
 ovn-b-0-in-1[1]: ESTABLISHED 3 seconds ago, fd00::1[a]...fd00::2[b]
 ovn-b-0-in-1{5}:  INSTALLED, TRANSPORT, reqid 1, ESP SPIs: c1_i c2_o
ovn-b-0-out-1{6}:  INSTALLED, TRANSPORT, reqid 2, ESP SPIs: c3_i c4_o
";
    const CLOSE: [&str; 2] = ["down-nb", "ovn-b-0-in-1[1]"];

    fn peer() -> BTreeMap<String, String> {
        [("ovn-b-0".to_owned(), "b".to_owned())].into()
    }

    #[test]
    fn old_associations_stay_until_they_are_replaced() {
        let mut tunnels = Tunnels::default();
        assert_eq!(tunnels.plan(RENEWED, "a", &peer()), (vec![], 0));
        assert_eq!(tunnels.plan(RENEWED, "a", &peer()), (vec![["up-nb", "ovn-b-0-out-2"]], 0));
        let replaced = format!(
            "{RENEWED}ovn-b-0-in-2[2]: ESTABLISHED\novn-b-0-in-2{{7}}: INSTALLED\novn-b-0-out-2{{8}}: INSTALLED"
        );
        assert_eq!(tunnels.plan(&replaced, "a", &peer()), (vec![CLOSE], 1));
    }

    #[test]
    fn a_peer_that_is_gone_or_cannot_renew_loses_its_associations() {
        let (mut tunnels, status) =
            (Tunnels::default(), format!("{RENEWED}ovn-b-0-in-2[2]: CONNECTING, fd00::1[%any]"));
        assert_eq!(tunnels.plan(&status, "a", &BTreeMap::new()), (vec![CLOSE], 0));
        assert!((0..GRACE).all(|_| tunnels.plan(&status, "a", &peer()).0.is_empty()));
        assert_eq!(tunnels.plan(&status, "a", &peer()), (vec![CLOSE], 0));
    }
}
