//! Decides which conntrack entries a change of translations has made stale.
//!
//! Only changes count, so the flows of NAT rows and load balancers that were added by hand are safe.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;
use tokio::time::Instant;

use super::translations::Current;
use crate::host::netlink::Flow;
use crate::kube::rules::Translation;

/// How long passes look for the flows of a change. For a removal, it restarts whenever they find one.
const FOLLOW: Duration = Duration::from_secs(15);
const UDP: u8 = 17;
/// The conntrack zone of the node's own rules. OVN has the others.
const HOST: u16 = 0;

pub(super) type Set = BTreeSet<Translation>;

#[derive(Default)]
pub(super) struct Changes {
    current: Option<Arc<Set>>,
    /// The translations that came or went, and when.
    recent: BTreeMap<Translation, Instant>,
    /// The VIPs whose backends may have changed while the daemon was down.
    unchecked: BTreeSet<SocketAddr>,
}

impl Changes {
    /// Returns whether anything changed that can make a flow stale.
    pub(super) fn update(&mut self, Current { all, complete }: Current, now: Instant) -> bool {
        let all = Arc::new(all);
        let Some(before) = self.current.replace(all.clone()) else {
            self.unchecked = complete;
            return true;
        };
        let added = all
            .difference(&before)
            .filter(|it| !matches!(it, Translation::Backend(..) | Translation::TargetPort(..)));
        let changed: Vec<_> = before.difference(&all).chain(added).collect();
        self.recent.extend(changed.iter().map(|translation| (**translation, now)));
        !changed.is_empty()
    }

    pub(super) fn is_pending(&self) -> bool {
        !self.recent.is_empty() || !self.unchecked.is_empty()
    }

    pub(super) fn pass(&self) -> Pass {
        let current = self.current.clone().unwrap_or_default();
        let (added, removed): (Set, Set) = self.recent.keys().partition(|it| current.contains(it));
        let mut pass = Pass { current, removed, unchecked: self.unchecked.clone(), ..Pass::default() };
        for translation in added {
            match translation {
                Translation::Vip(vip) => pass.new_targets.extend([(vip.ip(), Some(vip.port()))]),
                Translation::Floating(eip, _) => pass.new_targets.extend([(eip, None)]),
                Translation::Source(_, net) | Translation::Masquerade(net) => pass.new_sources.extend([net]),
                Translation::Backend(..) | Translation::TargetPort(..) => {}
            }
        }
        pass
    }

    /// Records a complete pass.
    pub(super) fn passed(&mut self, in_use: Set, now: Instant) {
        self.unchecked.clear();
        // A rule may serve the same VIP and target port in another VPC, for good.
        self.recent.extend(
            in_use
                .into_iter()
                .filter(|it| !matches!(it, Translation::TargetPort(..)))
                .map(|translation| (translation, now)),
        );
        self.recent.retain(|_, since| now - *since < FOLLOW);
    }
}

#[derive(Default)]
pub(super) struct Pass {
    current: Arc<Set>,
    removed: Set,
    unchecked: BTreeSet<SocketAddr>,
    new_targets: BTreeSet<(IpAddr, Option<u16>)>,
    new_sources: BTreeSet<IpNet>,
    /// The removed translations that flows still had.
    pub(super) in_use: Set,
}

/// Every CIDR that contains an address.
fn supernets(ip: IpAddr) -> impl Iterator<Item = IpNet> {
    std::iter::successors(Some(IpNet::from(ip)), IpNet::supernet)
}

/// The member of a set that gives a flow its source address.
fn source(set: &Set, flow: &Flow) -> Option<Translation> {
    // Masqueraded connections keep working, and end by themselves.
    let masqueraded =
        |net| (flow.protocol == UDP && flow.zone == HOST).then_some(Translation::Masquerade(net));
    let candidates = |net| [Some(Translation::Source(flow.reply.destination.ip(), net)), masqueraded(net)];
    supernets(flow.original.source.ip()).flat_map(candidates).flatten().find(|it| set.contains(it))
}

impl Pass {
    pub(super) fn is_stale(&mut self, flow: &Flow) -> bool {
        let (client, target) = (flow.original.source.ip(), flow.original.destination);
        let (backend, udp) = (flow.reply.source, flow.protocol == UDP);
        if backend == target && flow.reply.destination.ip() == client {
            // It began before its translation existed, and would go on without it.
            return udp
                && match flow.zone {
                    HOST => supernets(client).any(|net| self.new_sources.contains(&net)),
                    _ => [Some(target.port()), None]
                        .iter()
                        .any(|port| self.new_targets.contains(&(target.ip(), *port))),
                };
        }
        let gone = if backend == target {
            source(&self.removed, flow).filter(|_| source(&self.current, flow).is_none())
        } else {
            let unchecked = self.unchecked.contains(&target);
            let is_gone =
                |it: &Translation| self.removed.contains(it) || (unchecked && !self.current.contains(it));
            let balanced = [
                Translation::Backend(target.ip(), backend.ip()),
                Translation::TargetPort(target, backend.port()),
            ];
            let floating = self.removed.get(&Translation::Floating(target.ip(), backend.ip()));
            let floating = floating.copied().filter(|_| target.port() == backend.port());
            // The node's own entries belong to kube-proxy or its replacement.
            balanced.into_iter().find(|it| udp && is_gone(it)).or(floating).filter(|_| flow.zone != HOST)
        };
        self.in_use.extend(gone);
        gone.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::netlink::Tuple;

    const CLIENT: &str = "10.16.0.9:4000";
    const VIP: &str = "10.96.0.10:53";

    fn flow(zone: u16, target: &str, backend: &str, seen_as: &str) -> Flow {
        let tuple =
            |from: &str, to: &str| Tuple { source: from.parse().unwrap(), destination: to.parse().unwrap() };
        Flow { protocol: UDP, original: tuple(CLIENT, target), reply: tuple(backend, seen_as), zone }
    }

    fn backend(address: &str) -> Translation {
        let ip = |text: &str| text.parse::<SocketAddr>().unwrap().ip();
        Translation::Backend(ip(VIP), ip(address))
    }

    fn port(number: u16) -> Translation {
        Translation::TargetPort(VIP.parse().unwrap(), number)
    }

    fn change(before: &[Translation], after: &[Translation]) -> Changes {
        let mut changes = Changes::default();
        for all in [before, after] {
            changes
                .update(Current { all: all.iter().copied().collect(), ..Current::default() }, Instant::now());
        }
        changes
    }

    #[test]
    fn only_flows_of_the_changed_translation_are_stale() {
        let source = |eip: &str, net: &str| Translation::Source(eip.parse().unwrap(), net.parse().unwrap());
        let (old, outside) = (source("192.0.2.7", "10.16.0.0/24"), "198.51.100.2:53");
        let outbound = |zone| flow(zone, outside, outside, "192.0.2.7:4000");
        let (vip, masquerade) = (
            Translation::Vip(VIP.parse().unwrap()),
            Translation::Masquerade("10.16.0.0/16".parse().unwrap()),
        );
        let (first, second) = ("10.16.0.2:53", "10.16.0.3:53");
        for (before, after, flow, stale) in [
            (backend(first), backend(second), flow(5, VIP, first, CLIENT), true),
            (backend(first), backend(second), flow(5, VIP, second, CLIENT), false),
            (backend(first), backend(second), flow(5, VIP, "10.220.0.2:53", CLIENT), false),
            (backend(first), backend(second), flow(HOST, VIP, first, CLIENT), false),
            (backend(first), backend(second), Flow { protocol: 6, ..flow(5, VIP, first, CLIENT) }, false),
            (port(53), port(54), flow(5, VIP, first, CLIENT), true),
            (old, source("192.0.2.8", "10.16.0.0/24"), outbound(5), true),
            (old, source("192.0.2.7", "10.16.0.0/16"), outbound(5), false),
            (old, vip, flow(5, VIP, VIP, CLIENT), true),
            (old, vip, flow(5, outside, outside, CLIENT), false),
            (vip, masquerade, flow(HOST, outside, outside, CLIENT), true),
            (masquerade, vip, outbound(HOST), true),
            (masquerade, vip, outbound(5), false),
        ] {
            assert_eq!(
                change(&[before], &[after]).pass().is_stale(&flow),
                stale,
                "{before:?} to {after:?}: {flow:?}"
            );
        }
    }

    #[test]
    fn a_new_daemon_catches_up_and_follows_a_backend_until_ovn_drops_it() {
        let (mut changes, start) = (Changes::default(), Instant::now());
        changes.update(
            Current {
                all: [backend("10.16.0.3:53"), port(53)].into(),
                complete: [VIP.parse().unwrap()].into(),
            },
            start,
        );
        for round in 1..4 {
            let mut pass = changes.pass();
            assert!(pass.is_stale(&flow(5, VIP, "10.16.0.2:53", CLIENT)));
            assert!(!pass.is_stale(&flow(5, VIP, "10.16.0.3:53", CLIENT)));
            changes.passed(pass.in_use, start + FOLLOW * round);
        }
        changes.passed(Set::new(), start + FOLLOW * 4);
        assert!(!changes.is_pending());
    }
}
