//! The rules that two versions of a NetworkPolicy have in common. Where that is hard to tell, the result allows less.

use crate::model::selector::{PodSelector, Scope};
use crate::model::watched::{Peer, PolicyRule, Ports, Protocol};

/// How far from its former place an edited policy's rule is looked for, which bounds the comparison.
const NEARBY_RULES: usize = 32;
/// The most work for narrowing the rules of one direction, in pairs of ports, labels and CIDRs.
const MOST_WORK: usize = 20_000;

/// The rules of one direction that allow nothing beyond the old rules and the new ones. `None` does not isolate.
/// Unless `may_narrow` is set, a rule stays whole or goes, so that no allowing ACL is written.
pub(super) fn of_rules(
    old: Option<&[PolicyRule]>,
    new: Option<&[PolicyRule]>,
    may_narrow: bool,
) -> Option<Box<[PolicyRule]>> {
    let Some(new) = new else { return old.map(Box::from) };
    let mut work_left = may_narrow.then_some(MOST_WORK);
    let mut common = Vec::new();

    let everything = [PolicyRule::default()];
    for (place, rule) in old.unwrap_or(if may_narrow { &everything } else { &[] }).iter().enumerate() {
        let nearby = new.iter().skip(place.saturating_sub(NEARBY_RULES)).take(2 * NEARBY_RULES);
        if nearby.clone().any(|wider| covers(&wider.peers, &rule.peers) && covers(&wider.ports, &rule.ports))
        {
            common.push(rule.clone());
            continue;
        }

        for other in nearby {
            work_left = work_left.and_then(|left| left.checked_sub(size(rule) * size(other)));
            common.extend(work_left.and_then(|_| of_two_rules(rule, other)));
        }
    }
    Some(common.into())
}

/// Whether a rule's list certainly matches all that another does. An empty list matches everything.
fn covers<T: PartialEq>(wider: &[T], narrower: &[T]) -> bool {
    wider.is_empty() || (!narrower.is_empty() && is_subsequence(narrower, wider))
}

pub(super) fn is_subsequence<T: PartialEq>(part: &[T], whole: &[T]) -> bool {
    let mut rest = whole.iter();
    part.iter().all(|item| rest.any(|other| other == item))
}

fn size(rule: &PolicyRule) -> usize {
    let details = |peer: &Peer| match peer {
        Peer::Block(_, exceptions) => exceptions.len(),
        Peer::Pods(PodSelector { scope: Scope::Namespaces(scope), labels, .. }) => {
            scope.size() + labels.size()
        }
        Peer::Pods(selector) => selector.labels.size(),
        _ => 0,
    };
    1 + rule.ports.len() + rule.peers.len() + rule.peers.iter().map(details).sum::<usize>()
}

fn of_two_rules(old: &PolicyRule, new: &PolicyRule) -> Option<PolicyRule> {
    let ports = of_lists(&old.ports, &new.ports, of_ports)?;
    let peers = of_lists(&old.peers, &new.peers, of_peers)?;
    Some(PolicyRule { peers, ports })
}

/// `None` if the lists have nothing in common, since an empty one would match everything.
fn of_lists<T: Clone + PartialEq>(
    old: &[T],
    new: &[T],
    of_items: fn(&T, &T) -> Option<T>,
) -> Option<Box<[T]>> {
    if old.is_empty() || new.is_empty() {
        return Some([old, new].concat().into());
    }

    let (mut common, removed): (Vec<T>, Vec<T>) = old.iter().cloned().partition(|item| new.contains(item));
    for added in new.iter().filter(|item| !old.contains(item)) {
        common.extend(removed.iter().filter_map(|removed| of_items(removed, added)));
    }
    (!common.is_empty()).then(|| common.into())
}

fn of_ports(old: &(Protocol, Ports), new: &(Protocol, Ports)) -> Option<(Protocol, Ports)> {
    let ports = match (&old.1, &new.1) {
        _ if old.0 != new.0 => return None,
        (Ports::All, other) | (other, Ports::All) => other.clone(),
        (Ports::Range(old_first, old_last), Ports::Range(new_first, new_last)) => {
            let first = *old_first.max(new_first);
            let last = *old_last.min(new_last);
            (first <= last).then_some(Ports::Range(first, last))?
        }
        _ => return None,
    };
    Some((old.0, ports))
}

fn of_peers(old: &Peer, new: &Peer) -> Option<Peer> {
    match (old, new) {
        (Peer::Pods(old), Peer::Pods(new)) => of_selectors(old, new).map(Peer::Pods),
        (Peer::Block(old, old_exceptions), Peer::Block(new, new_exceptions)) => {
            let inner = if old.contains(new) { new } else { new.contains(old).then_some(old)? };
            let mut exceptions = [&**old_exceptions, &**new_exceptions].concat();
            if exceptions.iter().any(|exception| exception.contains(inner)) {
                return None;
            }

            exceptions.retain(|exception| inner.contains(exception));
            exceptions.sort();
            exceptions.dedup();
            Some(Peer::Block(*inner, exceptions.into()))
        }
        _ => None,
    }
}

fn of_selectors(old: &PodSelector, new: &PodSelector) -> Option<PodSelector> {
    let scope = match (&old.scope, &new.scope) {
        _ if old.providers != new.providers || old.port != new.port => return None,
        (Scope::Namespaces(old), Scope::Namespaces(new)) => Scope::Namespaces(old.and(new)),
        (Scope::Namespaces(all), own) | (own, Scope::Namespaces(all)) if all.size() == 0 => own.clone(),
        (old, new) => (old == new).then(|| old.clone())?,
    };
    Some(PodSelector { scope, labels: old.labels.and(&new.labels), ..old.clone() })
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use ipnet::IpNet;

    use super::*;
    use crate::tests::sim::Rng;

    fn host(number: u8) -> IpAddr {
        [192, 0, 2, number].into()
    }

    fn random_rule(random: &mut Rng) -> PolicyRule {
        let mut peers = Vec::new();
        for _ in 0..random.below(3) {
            let ip = host(random.below(8) as u8);
            let net = IpNet::new_assert(ip, 29 + random.below(3) as u8).trunc();
            peers.push(Peer::Block(net, random.chance(50).then(|| ip.into()).into_iter().collect()));
        }

        let mut ports = Vec::new();
        for _ in 0..random.below(3) {
            let first = random.below(5) as u16;
            let range =
                if first == 0 { Ports::All } else { Ports::Range(first, first + random.below(3) as u16) };
            ports.push((Protocol::ALL[random.below(2)], range));
        }
        PolicyRule { peers: peers.into(), ports: ports.into() }
    }

    fn allows(rules: &[PolicyRule], ip: IpAddr, port: u16) -> bool {
        let has_ip = |peer: &Peer| matches!(peer, Peer::Block(net, exceptions) if net.contains(&ip) && !exceptions.contains(&ip.into()));
        let has_port = |(protocol, ports): &(Protocol, Ports)| {
            *protocol == Protocol::Tcp
                && !matches!(*ports, Ports::Range(first, last) if port < first || last < port)
        };
        rules.iter().any(|rule| {
            (rule.peers.is_empty() || rule.peers.iter().any(has_ip))
                && (rule.ports.is_empty() || rule.ports.iter().any(has_port))
        })
    }

    #[test]
    fn narrowed_rules_allow_exactly_what_both_versions_do() {
        let mut random = Rng::new(1);
        for _ in 0..2000 {
            let [old, new] = [(); 2].map(|()| [random_rule(&mut random), random_rule(&mut random)]);
            let narrowed = of_rules(Some(&old), Some(&new), true).unwrap();
            let whole = of_rules(Some(&old), Some(&new), false).unwrap();

            for (ip, port) in (0..9).flat_map(|number| (1..6).map(move |port| (host(number), port))) {
                let both = allows(&old, ip, port) && allows(&new, ip, port);
                assert_eq!(allows(&narrowed, ip, port), both, "{ip}:{port} in {old:?} and {new:?}");
                assert!(both || !allows(&whole, ip, port));
            }
        }
    }
}
