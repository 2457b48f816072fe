//! Finds the subnets that may conflict with each other, so that a change validates only those.

use std::collections::BTreeSet;
use std::sync::Arc;

use ipnet::IpNet;

use crate::stores::Relation;

/// The scope in which CIDRs must not overlap: a VPC and a VLAN.
pub(super) type Place = (String, String);

/// What a spec needs for itself alone. Every check of `subnet_conflicts` has one here.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Claim {
    Port(String),
    /// The start of port group names. `a` and `a.b` are rivals.
    Group(String),
    Table(Place, u32),
    /// The first address and the prefix length, so that a CIDR sorts right before those inside it.
    Net(Place, std::net::IpAddr, u8),
}

impl Claim {
    pub(in crate::world) fn net(place: &Place, net: IpNet) -> Self {
        Self::Net(place.clone(), net.network(), net.prefix_len())
    }
}

/// The claims of each subnet's requested and accepted spec.
#[derive(Default)]
pub(super) struct Rivals(Relation<Arc<str>, Claim>);

/// The claims and subnets that a search has passed.
#[derive(Default)]
pub(super) struct Seen {
    claims: BTreeSet<Claim>,
    subnets: BTreeSet<Arc<str>>,
}

impl Rivals {
    pub(in crate::world) fn set(&mut self, subnet: &Arc<str>, claims: impl IntoIterator<Item = Claim>) {
        self.0.set(subnet, claims);
    }

    /// The subnet and all that a chain of conflicts could connect to it, unless they were seen before.
    pub(in crate::world) fn group(&self, subnet: &Arc<str>, seen: &mut Seen) -> Vec<Arc<str>> {
        let mut group = Vec::from_iter(seen.subnets.insert(subnet.clone()).then(|| subnet.clone()));
        let mut next = 0;
        while let Some(member) = group.get(next).cloned() {
            next += 1;
            for claim in self.0.keys(&member).filter(|claim| seen.claims.insert((*claim).clone())) {
                group.extend(self.of(claim).filter(|other| seen.subnets.insert((*other).clone())).cloned());
            }
        }
        group
    }

    /// The subnets that a claim may conflict with directly.
    pub(in crate::world) fn of<'a>(&'a self, claim: &'a Claim) -> impl Iterator<Item = &'a Arc<str>> {
        self.related(claim).into_iter().flat_map(|related| self.0.owners(related))
    }

    /// The claim itself, and those that contain it or are inside it.
    fn related<'a>(&'a self, claim: &'a Claim) -> Vec<&'a Claim> {
        let mut found = vec![claim];
        let mut find = |wider: &Claim| {
            found.extend(self.0.key(wider));
        };
        match claim {
            Claim::Port(_) | Claim::Table(..) => {}
            Claim::Group(name) => {
                name.match_indices('.').for_each(|(at, _)| find(&Claim::Group(name[..at].into())));
                let start = format!("{name}.");
                let later = self.0.keys_from(Claim::Group(start.clone()));
                found.extend(
                    later.take_while(|other| matches!(other, Claim::Group(it) if it.starts_with(&start))),
                );
            }
            Claim::Net(place, first, length) => {
                let (net, mut wider) = (IpNet::new_assert(*first, *length), claim.clone());
                for supernet in std::iter::successors(net.supernet(), IpNet::supernet) {
                    if let Claim::Net(_, first, length) = &mut wider {
                        (*first, *length) = (supernet.network(), supernet.prefix_len());
                    }
                    find(&wider);
                }
                let inside = |other: &&Claim| matches!(other, Claim::Net(at, ip, _) if at == place && net.contains(ip));
                found.extend(self.0.keys_from(claim.clone()).take_while(inside));
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_follow_chains_of_overlaps_and_prefixes() {
        let net = |vpc: &str, text: &str| Claim::net(&(vpc.into(), String::new()), text.parse().unwrap());
        let group = |name: &str| Claim::Group(name.into());
        let mut rivals = Rivals::default();
        for (name, claims) in [
            ("a", vec![net("red", "10.0.1.0/24")]),
            ("b", vec![net("red", "10.0.0.0/16")]),
            ("c", vec![net("red", "10.0.255.0/24"), group("x.y")]),
            ("d", vec![group("x")]),
            ("e", vec![net("red", "10.1.0.0/24"), group("xy")]),
            ("f", vec![net("blue", "10.0.1.0/24")]),
        ] {
            rivals.set(&name.into(), claims);
        }
        for (name, expected) in [("a", "abcd"), ("d", "dcba"), ("e", "e"), ("f", "f")] {
            assert_eq!(rivals.group(&name.into(), &mut Seen::default()).concat(), expected);
        }
    }
}
