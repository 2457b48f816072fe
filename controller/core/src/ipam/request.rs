//! IPAM requests and errors.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use crds::keys;

use super::mac::{self, Mac};
use crate::model::projected::Allocation;

/// An address family.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Family {
    V4,
    V6,
}

impl Family {
    /// `IPv4` or `IPv6`.
    pub fn name(self) -> &'static str {
        match self {
            Self::V4 => "IPv4",
            Self::V6 => "IPv6",
        }
    }

    /// The numeric form of an address as interval sets hold it.
    pub(crate) fn number(ip: IpAddr) -> (Self, u128) {
        match ip {
            IpAddr::V4(a) => (Self::V4, u32::from(a).into()),
            IpAddr::V6(a) => (Self::V6, a.into()),
        }
    }

    /// The address of a number of this family.
    pub(crate) fn address(self, number: u128) -> IpAddr {
        match self {
            // Numbers of the IPv4 pool come from IPv4 ranges; the upper bits are zero.
            #[allow(clippy::cast_possible_truncation)]
            Self::V4 => Ipv4Addr::from(number as u32).into(),
            Self::V6 => Ipv6Addr::from(number).into(),
        }
    }
}

/// One entry of an address list: at most one address per family.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Choice {
    /// IPv4 address.
    pub v4: Option<Ipv4Addr>,
    /// IPv6 address.
    pub v6: Option<Ipv6Addr>,
}

impl Choice {
    pub(crate) fn addresses(self) -> impl Iterator<Item = IpAddr> {
        self.v4.map(IpAddr::V4).into_iter().chain(self.v6.map(IpAddr::V6))
    }

    pub(crate) fn is_held_by(&self, allocation: &Allocation) -> bool {
        (self.v4.is_none() || self.v4 == allocation.v4) && (self.v6.is_none() || self.v6 == allocation.v6)
    }
}

/// A request for the address of one port.
#[derive(Clone, Debug, Default)]
pub struct Request {
    /// Port name; a port that has an allocation keeps it.
    pub port: Arc<str>,
    /// UID of the object that the port serves.
    pub owner: Arc<str>,
    /// Subnets in order of preference.
    pub subnets: Vec<Arc<str>>,
    /// Requested IPv4 address.
    pub v4: Option<Ipv4Addr>,
    /// Requested IPv6 address.
    pub v6: Option<Ipv6Addr>,
    /// Requested MAC address.
    pub mac: Option<Mac>,
    /// Only this family of a dual-stack subnet (annotation `ip_family`).
    pub family: Option<Family>,
    /// The first of these that is free (annotation `ip_pool` with a list). Empty
    /// when the request is not of that kind.
    pub(crate) choices: Vec<Choice>,
    /// The named pools to allocate from, per subnet, in order of preference. A subnet without an entry uses
    /// the addresses outside its pools.
    pub(crate) pools: BTreeMap<Arc<str>, Vec<Arc<str>>>,
    /// Addresses that dynamic allocation skips, such as those of nodes. A static request is not affected.
    pub(crate) avoid: Arc<BTreeSet<IpAddr>>,
}

impl Request {
    /// A dynamic request.
    pub fn new(port: impl Into<Arc<str>>, owner: impl Into<Arc<str>>, subnet: impl Into<Arc<str>>) -> Self {
        Self { port: port.into(), owner: owner.into(), subnets: vec![subnet.into()], ..Self::default() }
    }

    /// Applies the annotations `ip_address`, `mac_address` and `ip_family`.
    pub(crate) fn with_annotations(
        mut self,
        ip_address: Option<&str>,
        mac_address: Option<&str>,
        ip_family: Option<&str>,
    ) -> Result<Self, Error> {
        let asked = choice(keys::IP_ADDRESS, ip_address.unwrap_or_default())?;
        (self.v4, self.v6) = (asked.v4.or(self.v4), asked.v6.or(self.v6));
        self = self.with_mac("annotation mac_address", mac_address)?;
        self.family = match ip_family.map(|text| text.trim().to_ascii_lowercase()).as_deref() {
            None | Some("") => self.family,
            Some("ipv4") => Some(Family::V4),
            Some("ipv6") => Some(Family::V6),
            Some(other) => {
                return Err(Error::InvalidRequest(format!(
                    "annotation ip_family: {other:?} is unknown; use ipv4 or ipv6, or remove it"
                )));
            }
        };
        Ok(self)
    }
}

impl Request {
    /// Reads a MAC address into the request; `source` is named in errors.
    pub(crate) fn with_mac(mut self, source: &str, text: Option<&str>) -> Result<Self, Error> {
        if let Some(text) = text.map(str::trim).filter(|t| !t.is_empty()) {
            let mac = mac::parse(text).filter(|m| mac::is_usable(*m));
            self.mac = Some(mac.ok_or_else(|| {
                Error::InvalidRequest(format!(
                    "{source}: {text:?} is not a unicast MAC address such as 02:00:00:12:34:56"
                ))
            })?);
        }
        Ok(self)
    }
}

/// Reads `v4`, `v6` or `v4,v6`; `source` is named in errors.
pub(crate) fn choice(source: &str, text: &str) -> Result<Choice, Error> {
    let mut choice = Choice::default();
    for text in text.split(',').map(str::trim).filter(|t| !t.is_empty()) {
        let taken = match text.parse::<IpAddr>() {
            Ok(IpAddr::V4(a)) => choice.v4.replace(a).is_some(),
            Ok(IpAddr::V6(a)) => choice.v6.replace(a).is_some(),
            Err(_) => {
                return Err(Error::InvalidRequest(format!(
                    "annotation {source}: {text:?} is not an IP address; use one address per family, \
                     comma-separated and without a prefix length"
                )));
            }
        };
        if taken {
            return Err(Error::InvalidRequest(format!(
                "annotation {source}: {text} is a second address of the same family; use at most one IPv4 \
                 and one IPv6 address"
            )));
        }
    }
    Ok(choice)
}

/// The parsed `ip_pool` annotation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PoolRequest {
    /// The name of an IPPool.
    Named(Arc<str>),
    /// Addresses, one entry for a pod.
    List(Vec<Choice>),
}

/// Reads annotation `ip_pool`: with `;` each entry is `v4,v6`; otherwise commas
/// separate entries, except that two addresses of different families are one dual
/// entry; a single word that is no address is the name of an IPPool.
///
/// # Errors
/// [`Error::InvalidRequest`].
pub(crate) fn pool_request(text: &str) -> Result<PoolRequest, Error> {
    let entries = |separator: char| -> Result<Vec<Choice>, Error> {
        let parts = text.split(separator).map(str::trim).filter(|part| !part.is_empty());
        parts.map(|part| choice(keys::IP_POOL, part)).collect()
    };
    let text = text.trim();
    if text.contains(';') {
        return entries(';').map(PoolRequest::List);
    }
    if !text.contains(',') && text.parse::<IpAddr>().is_err() && !text.contains(['/', ':']) {
        return Ok(PoolRequest::Named(text.into()));
    }
    let list = entries(',')?;
    if let [first, second] = list[..]
        && first.v4.is_some() != second.v4.is_some()
    {
        let both = Choice { v4: first.v4.or(second.v4), v6: first.v6.or(second.v6) };
        return Ok(PoolRequest::List(vec![both]));
    }
    Ok(PoolRequest::List(list))
}

/// The entry of a list that belongs to a pod of a StatefulSet, by its ordinal.
///
/// # Errors
/// [`Error::InvalidRequest`] when the list is too short.
pub(crate) fn entry_of(list: &[Choice], ordinal: u64) -> Result<Choice, Error> {
    let entry = usize::try_from(ordinal).ok().and_then(|at| list.get(at)).copied();
    entry.ok_or_else(|| {
        Error::InvalidRequest(format!(
            "annotation {}: the list has {} entries, none for ordinal {ordinal}; add one for each replica",
            keys::IP_POOL,
            list.len()
        ))
    })
}

/// Why an allocation failed. The words in parentheses are Kube-OVN's; scripts look for them in events.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// None of the subnets is known.
    #[error(
        "no subnet to allocate from: {0} does not exist or is not supported by this version; create it, \
         or correct annotation logical_switch or the namespace's binding"
    )]
    NoSubnet(String),
    /// A subnet's address fields do not parse.
    #[error("subnet {subnet}: {detail}")]
    InvalidSubnet {
        /// The subnet.
        subnet: Arc<str>,
        /// Which field, and what to write.
        detail: String,
    },
    /// The request does not parse or contradicts itself.
    #[error("{0}")]
    InvalidRequest(String),
    /// The requested IPPool does not exist or is invalid.
    #[error(
        "IPPool {pool} does not exist{subnet}; create or fix it, or correct annotation ip_pool", subnet = if subnet.is_empty() { String::new() } else { format!(" in subnet {subnet} or is not valid") }
    )]
    NoPool {
        /// The pool.
        pool: Arc<str>,
        /// The subnet that was searched; empty if the IPPool does not exist.
        subnet: String,
    },
    /// The pools are exhausted.
    #[error(
        "IPPool {pools} of subnet {subnet} has no free {family} address; delete unused pods or add \
         addresses to the pool (NoAvailableAddress)"
    )]
    PoolExhausted {
        /// The pools.
        pools: String,
        /// Their subnet.
        subnet: Arc<str>,
        /// The family.
        family: &'static str,
    },
    /// Every entry of a list of addresses is taken.
    #[error(
        "all {entries} addresses of annotation ip_pool are in use, the first by {holder}; add addresses \
         to the list or delete unused pods (NoAvailableAddress)"
    )]
    ListExhausted {
        /// Entries of the list.
        entries: usize,
        /// Who has the first.
        holder: Arc<str>,
    },
    /// An object that the request depends on is unusable.
    #[error("{0}")]
    Blocked(String),
    /// Weir does not implement the request; see [`super::unsupported`].
    #[error("{0}")]
    Unsupported(String),
    /// The subnet does not have the family.
    #[error(
        "subnet {subnet} ({cidr}) has no {family} addresses, which {by} requests; remove the request or \
         use a subnet of that family"
    )]
    InvalidFamily {
        /// The subnet.
        subnet: Arc<str>,
        /// Its CIDR block.
        cidr: Arc<str>,
        /// What is missing.
        family: &'static str,
        /// What asked for it.
        by: String,
    },
    /// A requested address is not a usable one of the subnet.
    #[error(
        "requested address {address} is not a host address of subnet {subnet} ({cidr}); request an \
         address inside the CIDR other than its first and last (AddressOutOfRange)"
    )]
    OutOfRange {
        /// The subnet.
        subnet: Arc<str>,
        /// Its CIDR block.
        cidr: Arc<str>,
        /// The address.
        address: IpAddr,
    },
    /// A requested address or MAC is taken.
    #[error(
        "requested address {address} of subnet {subnet} is in use by {holder}; release it or request \
         another address (AddressConflict)"
    )]
    Conflict {
        /// The subnet.
        subnet: Arc<str>,
        /// The address or MAC.
        address: String,
        /// The port that has it, or `the gateway`.
        holder: Arc<str>,
    },
    /// Nothing is free.
    #[error(
        "subnet {subnet} ({cidr}) has no free {family} address; delete unused pods, reduce excludeIps or \
         use a larger subnet (NoAvailableAddress)"
    )]
    Exhausted {
        /// The subnet.
        subnet: Arc<str>,
        /// Its CIDR block.
        cidr: Arc<str>,
        /// The family.
        family: &'static str,
    },
}

impl Error {
    /// The reason of the event and condition.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::InvalidRequest(_) => "ValidatePodNetworkFailed",
            _ => "AcquireAddressFailed",
        }
    }

    /// Ranks the errors of several candidate subnets: a conflict in one is more useful than "out of range" in
    /// another.
    pub(crate) fn weight(&self) -> u8 {
        match self {
            Self::Conflict { .. } | Self::ListExhausted { .. } | Self::Blocked(_) => 5,
            Self::Exhausted { .. } | Self::PoolExhausted { .. } | Self::NoPool { .. } => 4,
            Self::InvalidFamily { .. } => 3,
            Self::OutOfRange { .. } => 2,
            Self::InvalidRequest(_) | Self::Unsupported(_) | Self::InvalidSubnet { .. } => 1,
            Self::NoSubnet(_) => 0,
        }
    }
}
