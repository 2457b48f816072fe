//! Decides which conntrack entries a change of translations has made stale.
//!
//! Only changes count, so the flows of NAT rows and load balancers that were added by hand are safe. A namespace
//! user chooses a Service's ClusterIP and endpoints, so its changes spare flows to which that address means something else.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;
use tokio::time::Instant;

use super::translations::{Current, Tenants};
use super::zones::Zones;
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
    tenants: Arc<Tenants>,
    /// The translations that came or went, and when.
    recent: BTreeMap<Translation, Instant>,
    /// The VIPs whose backends may have changed while the daemon was down.
    unchecked: BTreeSet<SocketAddr>,
}

impl Changes {
    /// Returns whether anything changed that can make a flow stale.
    pub(super) fn update(&mut self, Current { all, complete, tenants }: Current, now: Instant) -> bool {
        self.tenants = Arc::new(tenants);
        let all = Arc::new(all);
        let Some(before) = self.current.replace(all.clone()) else {
            self.unchecked = complete;
            return true;
        };
        let added = all
            .difference(&before)
            .filter(|it| !matches!(it, Translation::Backend(..) | Translation::TargetPort(..)));
        let changed: Vec<_> = before.difference(&all).chain(added).collect();
        self.recent.extend(changed.iter().map(|translation| ((*translation).clone(), now)));
        !changed.is_empty()
    }

    pub(super) fn is_pending(&self) -> bool {
        !self.recent.is_empty() || !self.unchecked.is_empty()
    }

    pub(super) fn pass(&self, zones: Zones) -> Pass {
        let current = self.current.clone().unwrap_or_default();
        let (added, removed): (Set, Set) = self.recent.keys().cloned().partition(|it| current.contains(it));
        let unchecked = self.unchecked.clone();
        let tenants = self.tenants.clone();
        let mut pass = Pass { current, removed, unchecked, tenants, zones, ..Pass::default() };
        for translation in added {
            match translation {
                Translation::Vip(vip) => pass.new_targets.extend([(vip.ip(), Some(vip.port()))]),
                Translation::RuleVip(vip, vpc) => pass.new_rules.extend([(vip, vpc)]),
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
        // A load balancer that was added by hand may serve the same VIP and target port for good.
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
    new_rules: BTreeSet<(SocketAddr, Arc<str>)>,
    new_sources: BTreeSet<IpNet>,
    tenants: Arc<Tenants>,
    zones: Zones,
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
        let client = flow.original.source.ip();
        let target = flow.original.destination;
        let backend = flow.reply.source;
        let udp = flow.protocol == UDP;
        if backend == target && flow.reply.destination.ip() == client {
            // It began before its translation existed, and would go on without it.
            return udp
                && match flow.zone {
                    HOST => supernets(client).any(|net| self.new_sources.contains(&net)),
                    _ => self.has_new_target(flow),
                };
        }
        if self.tenants.attached && udp && flow.zone != HOST && self.lost_a_backend(flow) {
            return true;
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
            let floating = floating.cloned().filter(|_| target.port() == backend.port());
            let balanced = balanced.into_iter().find(|it| udp && is_gone(it) && !self.is_to_rule(flow));
            // The node's own entries belong to kube-proxy or its replacement.
            balanced.or(floating).filter(|_| flow.zone != HOST)
        };
        let stale = gone.is_some();
        self.in_use.extend(gone);
        stale
    }

    /// Whether any backend of the flow's Service was removed.
    fn lost_a_backend(&self, flow: &Flow) -> bool {
        let vip = flow.original.destination.ip();
        let next = self.removed.range(Translation::Backend(vip, IpAddr::from([0; 4]))..).next();
        matches!(next, Some(Translation::Backend(of, _)) if *of == vip) && !self.is_to_rule(flow)
    }

    /// Whether a translation has appeared at the destination of an untranslated flow.
    fn has_new_target(&self, flow: &Flow) -> bool {
        let target = flow.original.destination;
        let vpc = self.zones.get(&flow.zone);
        // The subnets of any custom VPC count, since it may be a peer.
        let is_to_tenant = || {
            vpc != Some(&self.tenants.default_vpc)
                && supernets(target.ip()).any(|net| self.tenants.cidrs.contains(&net))
        };
        let is_new = |port| self.new_targets.contains(&(target.ip(), port));
        vpc.is_some_and(|vpc| self.new_rules.contains(&(target, vpc.clone())))
            || ((is_new(Some(target.port())) || is_new(None)) && !is_to_tenant())
    }

    /// Whether a SwitchLBRule may serve the flow. A rule wins over a Service in its VPC.
    fn is_to_rule(&self, flow: &Flow) -> bool {
        self.tenants.rules.get(&flow.original.destination).is_some_and(|vpcs| {
            vpcs.contains("") || self.zones.get(&flow.zone).is_none_or(|vpc| vpcs.contains(vpc))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::netlink::Tuple;

    const CLIENT: &str = "10.16.0.9:4000";
    const VIP: &str = "10.96.0.10:53";
    const RED_RULE: &str = "10.96.0.11:53";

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
            let tenants = Tenants {
                default_vpc: "ovn-cluster".into(),
                cidrs: ["10.96.1.0/24".parse().unwrap()].into(),
                rules: [(RED_RULE.parse().unwrap(), ["red".into()].into())].into(),
                attached: false,
            };
            let all = all.iter().cloned().collect();
            changes.update(Current { all, tenants, ..Current::default() }, Instant::now());
        }
        changes
    }

    fn zones() -> Zones {
        [(5, "ovn-cluster".into()), (6, "red".into()), (7, "blue".into())].into()
    }

    #[test]
    fn the_flows_to_attachments_follow_any_removed_endpoint() {
        for (after, stale) in [(vec![], true), (vec![backend("10.244.0.2:53")], false)] {
            let mut changes = change(&[backend("10.244.0.2:53")], &after);
            changes.tenants = Arc::new(Tenants { attached: true, ..Tenants::default() });
            assert_eq!(changes.pass(zones()).is_stale(&flow(6, VIP, "10.220.0.2:53", CLIENT)), stale);
        }
    }

    #[test]
    fn a_change_spares_the_flows_of_other_vpcs() {
        let rule = RED_RULE.parse::<SocketAddr>().unwrap();
        let pod = "10.96.1.2:53";
        let server = "10.16.0.2:53";
        let backend = Translation::Backend(rule.ip(), "10.16.0.2".parse().unwrap());
        let balanced = (RED_RULE, server);
        let direct = (pod, pod);
        let at_pod = pod.parse().unwrap();
        for (before, after, (target, backend), stale) in [
            (vec![backend], vec![], balanced, vec![5, 7]),
            (vec![Translation::TargetPort(rule, 53)], vec![], balanced, vec![5, 7]),
            (vec![], vec![Translation::Vip(at_pod)], direct, vec![5]),
            (vec![], vec![Translation::RuleVip(at_pod, "blue".into())], direct, vec![7]),
            (vec![], vec![Translation::RuleVip(at_pod, "".into())], direct, vec![]),
        ] {
            let mut pass = change(&before, &after).pass(zones());
            let found = (5..9).filter(|zone| pass.is_stale(&flow(*zone, target, backend, CLIENT)));
            assert_eq!(found.collect::<Vec<_>>(), stale, "{before:?} to {after:?}");
        }
    }

    #[test]
    fn only_flows_of_the_changed_translation_are_stale() {
        let source = |eip: &str, net: &str| Translation::Source(eip.parse().unwrap(), net.parse().unwrap());
        let old = source("192.0.2.7", "10.16.0.0/24");
        let outside = "198.51.100.2:53";
        let outbound = |zone| flow(zone, outside, outside, "192.0.2.7:4000");
        let vip = Translation::Vip(VIP.parse().unwrap());
        let masquerade = Translation::Masquerade("10.16.0.0/16".parse().unwrap());
        let first = "10.16.0.2:53";
        let second = "10.16.0.3:53";
        for (before, after, flow, stale) in [
            (backend(first), backend(second), flow(5, VIP, first, CLIENT), true),
            (backend(first), backend(second), flow(5, VIP, second, CLIENT), false),
            (backend(first), backend(second), flow(5, VIP, "10.220.0.2:53", CLIENT), false),
            (backend(first), backend(second), flow(HOST, VIP, first, CLIENT), false),
            (backend(first), backend(second), Flow { protocol: 6, ..flow(5, VIP, first, CLIENT) }, false),
            (port(53), port(54), flow(5, VIP, first, CLIENT), true),
            (old.clone(), source("192.0.2.8", "10.16.0.0/24"), outbound(5), true),
            (old.clone(), source("192.0.2.7", "10.16.0.0/16"), outbound(5), false),
            (old.clone(), vip.clone(), flow(5, VIP, VIP, CLIENT), true),
            (old.clone(), vip.clone(), flow(5, outside, outside, CLIENT), false),
            (vip.clone(), masquerade.clone(), flow(HOST, outside, outside, CLIENT), true),
            (masquerade.clone(), vip.clone(), outbound(HOST), true),
            (masquerade.clone(), vip.clone(), outbound(5), false),
        ] {
            let before = [before];
            let after = [after];
            assert_eq!(
                change(&before, &after).pass(zones()).is_stale(&flow),
                stale,
                "{before:?} to {after:?}: {flow:?}"
            );
        }
    }

    #[test]
    fn a_new_daemon_catches_up_and_follows_a_backend_until_ovn_drops_it() {
        let mut changes = Changes::default();
        let start = Instant::now();
        changes.update(
            Current {
                all: [backend("10.16.0.3:53"), port(53)].into(),
                complete: [VIP.parse().unwrap()].into(),
                ..Current::default()
            },
            start,
        );
        for round in 1..4 {
            let mut pass = changes.pass(zones());
            assert!(pass.is_stale(&flow(5, VIP, "10.16.0.2:53", CLIENT)));
            assert!(!pass.is_stale(&flow(5, VIP, "10.16.0.3:53", CLIENT)));
            changes.passed(pass.in_use, start + FOLLOW * round);
        }
        changes.passed(Set::new(), start + FOLLOW * 4);
        assert!(!changes.is_pending());
    }
}
