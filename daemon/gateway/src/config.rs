//! Parses and checks the configuration, before any of it is applied.

use std::collections::HashSet;
use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use crds::bgp::Routing;
use crds::gateway::{
    ATTACHED_INTERFACE, Config, EXTERNAL_INTERFACE, INTERNAL_INTERFACE, PRIMARY_NETWORK_VARIABLE,
    SECONDARY_VARIABLE,
};

/// The pod's interface in the VPC. Limits always call it [`INTERNAL_INTERFACE`].
pub(crate) fn internal_interface() -> &'static str {
    if std::env::var_os(SECONDARY_VARIABLE).is_some() { ATTACHED_INTERFACE } else { INTERNAL_INTERFACE }
}

/// Whether the external interface is another plugin's, with that plugin's addresses and routes.
pub(crate) fn uses_primary_network() -> bool {
    std::env::var_os(PRIMARY_NETWORK_VARIABLE).is_some()
}

/// The pod's interface to the outside. Limits always call it [`EXTERNAL_INTERFACE`].
pub(crate) fn external_interface() -> &'static str {
    if uses_primary_network() { "eth0" } else { EXTERNAL_INTERFACE }
}

/// The result has no host bits in its CIDRs, and only the first of several entries with one key.
pub(crate) fn parse(json: &[u8]) -> Result<Config> {
    let mut config: Config = serde_json::from_slice(json)?;
    check(&config)?;
    config.routes.iter_mut().for_each(|route| route.cidr = route.cidr.trunc());
    config.snats.iter_mut().for_each(|snat| snat.cidr = snat.cidr.trunc());
    let mut forwarded = HashSet::new();
    config.dnats.retain(|dnat| !dnat.backends.is_empty() && forwarded.insert((dnat.protocol, dnat.external)));
    Ok(config)
}

/// Checks the only texts that reach FRR's configuration.
pub(crate) fn parse_routing(json: &[u8]) -> Result<Routing> {
    let routing: Routing = serde_json::from_slice(json)?;
    let targets = routing.evpn.iter().flat_map(|evpn| &evpn.route_targets);
    let mut texts = targets.chain(routing.peering.as_ref().map(|peering| &peering.password));
    ensure!(
        texts.all(|text| text.bytes().all(|byte| byte.is_ascii_graphic())),
        "the password or a route target is not one word"
    );
    Ok(routing)
}

fn check(config: &Config) -> Result<()> {
    for (field, gateways) in
        [("internalGateways", &config.internal_gateways), ("externalGateways", &config.external_gateways)]
    {
        gateways.iter().try_for_each(|gateway| unicast(*gateway)).context(field)?;
        let families: HashSet<bool> = gateways.iter().map(IpAddr::is_ipv6).collect();
        ensure!(families.len() == gateways.len(), "{field}: more than one address of a family");
    }
    config.eips.iter().try_for_each(|eip| unicast(eip.addr())).context("eips")?;
    config.routes.iter().try_for_each(|route| maps_to(route.cidr.addr(), route.via)).context("routes")?;
    config.snats.iter().try_for_each(|snat| maps_to(snat.cidr.addr(), snat.eip)).context("snats")?;
    for fip in &config.fips {
        unicast(fip.eip).and(maps_to(fip.eip, fip.internal)).context("fips")?;
    }
    for dnat in &config.dnats {
        for end in dnat.backends.iter().chain([&dnat.external]) {
            maps_to(dnat.external.ip(), end.ip()).context("dnats")?;
            ensure!(end.port() != 0, "dnats: {end} has no port");
        }
    }
    for limit in &config.limits {
        ensure!(
            [INTERNAL_INTERFACE, EXTERNAL_INTERFACE].contains(&limit.interface.as_str()),
            "limits: the interface {:?} is neither {INTERNAL_INTERFACE} nor {EXTERNAL_INTERFACE}",
            limit.interface
        );
        ensure!(limit.bits_per_second >= 8, "limits: bitsPerSecond must be at least 8");
        if let (Some(source), Some(destination)) = (limit.source, limit.destination) {
            same_family(source.addr(), destination.addr()).context("limits")?;
        }
    }
    Ok(())
}

fn maps_to(from: IpAddr, to: IpAddr) -> Result<()> {
    same_family(from, to).and(unicast(to))
}

fn same_family(one: IpAddr, other: IpAddr) -> Result<()> {
    ensure!(one.is_ipv6() == other.is_ipv6(), "{one} and {other} are of different families");
    Ok(())
}

fn unicast(address: IpAddr) -> Result<()> {
    let special = address.is_unspecified() || address.is_loopback() || address.is_multicast();
    ensure!(!special, "{address} is not a usable unicast address");
    Ok(())
}
