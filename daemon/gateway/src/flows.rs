//! Finds the conntrack entries that the configuration does not account for.
//!
//! Entries are checked against the present configuration alone, so changes made while the agent was down count too.

use std::collections::{HashMap, HashSet};
use std::net::{IpAddr, SocketAddr};

use crds::gateway::{Config, Protocol};
use host::netlink::Flow;
use ipnet::IpNet;

pub(crate) struct Mappings<'a> {
    /// The backends of an IP protocol number, EIP and port.
    ports: HashMap<(u8, SocketAddr), &'a [SocketAddr]>,
    /// The internal address of an EIP.
    fips: HashMap<IpAddr, IpAddr>,
    /// The sources that may use an EIP.
    sources: HashMap<IpAddr, Vec<IpNet>>,
    /// Set on an egress gateway.
    no_snat: Option<&'a [IpNet]>,
    /// The pod's addresses, including EIPs.
    local: HashSet<IpAddr>,
}

impl<'a> Mappings<'a> {
    pub(crate) fn new(config: &'a Config, local: HashSet<IpAddr>) -> Self {
        let number = |protocol| if protocol == Protocol::Tcp { 6 } else { 17 };
        let ports =
            config.dnats.iter().map(|dnat| ((number(dnat.protocol), dnat.external), &dnat.backends[..]));
        let mut sources = HashMap::<_, Vec<_>>::new();
        let fips = config.fips.iter().map(|fip| (fip.eip, IpNet::from(fip.internal)));
        for (eip, cidr) in fips.chain(config.snats.iter().map(|snat| (snat.eip, snat.cidr))) {
            sources.entry(eip).or_default().push(cidr);
        }
        Self {
            ports: ports.collect(),
            fips: config.fips.iter().rev().map(|fip| (fip.eip, fip.internal)).collect(),
            sources,
            no_snat: config.egress.as_ref().map(|egress| &egress.no_snat[..]),
            local,
        }
    }

    /// A connection stays while the mapping that made it exists, even if a new one would now take precedence.
    pub(crate) fn is_stale(&self, flow: &Flow) -> bool {
        let (client, target) = (flow.original.source.ip(), flow.original.destination);
        let (backend, seen_as) = (flow.reply.source, flow.reply.destination.ip());
        let port = self.ports.get(&(flow.protocol, target));
        let fip = self.fips.get(&target.ip());
        if backend != target {
            let by_fip = fip.is_some_and(|internal| backend == SocketAddr::new(*internal, target.port()));
            return !by_fip && !port.is_some_and(|backends| backends.contains(&backend));
        }
        // It reached the EIP before the mapping existed, and would go on missing it.
        if port.is_some() || fip.is_some() {
            return true;
        }
        let within = |cidrs: &[IpNet], address| cidrs.iter().any(|cidr| cidr.contains(&address));
        if seen_as != client {
            let masqueraded =
                self.no_snat.is_some_and(|cidrs| !within(cidrs, client) && self.local.contains(&seen_as));
            return !masqueraded && !self.sources.get(&seen_as).is_some_and(|cidrs| within(cidrs, client));
        }
        let allowed = |address| {
            self.local.contains(&address) || self.no_snat.is_some_and(|cidrs| within(cidrs, address))
        };
        !allowed(client) && !allowed(target.ip())
    }
}
