//! Edits the addresses in a DNSNameResolver's status.

use std::collections::HashSet;
use std::net::IpAddr;

use crds::{DnsNameResolverStatus, ResolvedAddress, ResolvedName};

use crate::kube::domains::expiry;

/// The most addresses of one resolver.
pub(super) const MAX_ADDRESSES: usize = 500;
/// A namespace that has added more than this to a full resolver replaces its own addresses.
const FAIR_SHARE: usize = 50;
/// An address stays for at least this long after its TTL, for clients that cache it longer, and at most twice as long.
const GRACE_SECONDS: i64 = 30;
const MAX_TTL_SECONDS: u32 = 86_400;

/// How long an answer's address must still be listed.
pub(super) fn lifetime(ttl: u32) -> i64 {
    i64::from(ttl.min(MAX_TTL_SECONDS)) + GRACE_SECONDS
}

fn all(status: &DnsNameResolverStatus) -> impl Iterator<Item = &ResolvedAddress> {
    status.resolved_names.iter().flat_map(|name| &name.resolved_addresses)
}

fn retain(status: &mut DnsNameResolverStatus, stays: impl Fn(&ResolvedAddress) -> bool) {
    status.resolved_names.iter_mut().for_each(|name| name.resolved_addresses.retain(&stays));
    status.resolved_names.retain(|name| !name.resolved_addresses.is_empty());
}

pub(super) fn remove_expired(status: &mut DnsNameResolverStatus, now: i64) {
    retain(status, |address| expiry(address) > now);
}

/// An address is listed once, under the name that last renewed it. `own` has the namespace's earlier addresses.
pub(super) fn add(
    status: &mut DnsNameResolverStatus,
    name: &str,
    addresses: &[(IpAddr, u32)],
    own: &HashSet<IpAddr>,
    now: i64,
) {
    for (ip, ttl) in addresses {
        let ip = ip.to_string();
        if all(status).any(|it| it.ip == ip && expiry(it) >= now + lifetime(*ttl)) {
            continue;
        }
        retain(status, |address| address.ip != ip);
        let names = &mut status.resolved_names;
        let at = names.iter().position(|it| it.dns_name == name).unwrap_or_else(|| {
            names.push(ResolvedName { dns_name: name.into(), ..ResolvedName::default() });
            names.len() - 1
        });
        let last_lookup_time = jiff::Timestamp::from_second(now).unwrap_or_default().to_string();
        let ttl_seconds = (lifetime(*ttl) + GRACE_SECONDS) as i32;
        names[at].resolved_addresses.push(ResolvedAddress { ip, ttl_seconds, last_lookup_time });
    }
    let mut listed = Vec::from_iter(all(status));
    let Some(excess) = listed.len().checked_sub(MAX_ADDRESSES) else { return };
    listed.sort_by_cached_key(|address| {
        let ip = address.ip.parse().ok();
        let is_new = addresses.iter().any(|(new, _)| ip == Some(*new));
        let over_share = own.len() > FAIR_SHARE && ip.is_some_and(|ip| own.contains(&ip));
        (is_new, !over_share, expiry(address))
    });
    let evicted: HashSet<_> = listed[..excess].iter().map(|address| address.ip.clone()).collect();
    retain(status, |address| !evicted.contains(&address.ip));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(status: &DnsNameResolverStatus) -> Vec<&str> {
        all(status).map(|it| &*it.ip).collect()
    }

    fn ip(number: u32) -> IpAddr {
        number.to_be_bytes().into()
    }

    #[test]
    fn each_address_expires_by_itself_and_the_newest_always_fits() {
        let mut status = DnsNameResolverStatus::default();
        let none = HashSet::new();
        add(&mut status, "a.example.com.", &[(ip(1), 5), (ip(2), 300)], &none, 1000);
        let before = status.clone();
        add(&mut status, "b.example.com.", &[(ip(1), 5)], &none, 1030);
        assert_eq!(status, before, "an address with enough time left is not written again");
        remove_expired(&mut status, 1065);
        assert_eq!(listed(&status), ["0.0.0.2"]);

        let many = Vec::from_iter((10..MAX_ADDRESSES as u32 + 10).map(|last| (ip(last), 86_400)));
        add(&mut status, "a.example.com.", &many, &none, 1066);
        add(&mut status, "c.example.com.", &[(ip(3), 0)], &none, 1067);
        assert_eq!(listed(&status)[MAX_ADDRESSES - 1..], ["0.0.0.3"]);
    }

    #[test]
    fn a_namespace_that_fills_a_wildcard_replaces_its_own_addresses() {
        let mut status = DnsNameResolverStatus::default();
        let mut own = HashSet::new();
        add(&mut status, "quiet.example.com.", &[(ip(1), 5)], &own, 1000);
        for hundred in 1..10 {
            let many = Vec::from_iter((0..100).map(|last| (ip(hundred * 100 + last), 86_400)));
            add(&mut status, "busy.example.com.", &many, &own, 1001);
            own.extend(many.iter().map(|(ip, _)| *ip));
        }
        assert_eq!(listed(&status).len(), MAX_ADDRESSES);
        assert_eq!(listed(&status)[0], "0.0.0.1");
    }
}
