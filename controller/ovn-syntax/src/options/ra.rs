//! Settings for IPv6 router advertisements.
//!
//! northd adds the quotes where its flows need them, so no rendered value has any.

use std::net::Ipv6Addr;

use super::domains::{self, Encoding};
use super::{Options, expected, switch, unbrace, unquote, words};
use crate::error::{Error, Result, error};

const PREFERENCES: [&str; 3] = ["LOW", "MEDIUM", "HIGH"];
/// A route takes up to 24 bytes, and an advertisement must fit in 1,280.
const MAX_ROUTES: usize = 32;

type Render = fn(&str) -> Result<String>;

const SETTINGS: &[(&str, Render)] = &[
    ("address_mode", |value| keyword(value, ["slaac", "dhcpv6_stateful", "dhcpv6_stateless"])),
    ("router_preference", |value| keyword(value, PREFERENCES)),
    ("send_periodic", switch),
    ("max_interval", interval),
    ("min_interval", interval),
    ("mtu", mtu),
    ("rdnss", dns_server),
    ("dnssl", |value| domains::render(value, Encoding::Plain)),
    ("route_info", routes),
];

/// Valid entries for the `ipv6_ra_configs` column of a northbound `Logical_Router_Port` row.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RaConfigs(Options);

impl RaConfigs {
    /// Parses `name=value,name=value`. Returns the valid settings and one error for each
    /// invalid one. A text that exceeds a limit has no valid settings.
    pub fn parse(text: &str) -> (Self, Vec<Error>) {
        let (options, errors) = super::parse(text, SETTINGS, |render, value| render(value));
        (Self(options), errors)
    }

    /// Every setting's name.
    pub fn names() -> impl Iterator<Item = &'static str> {
        SETTINGS.iter().map(|(name, _)| *name)
    }

    /// Names and rendered values, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.0.iter().map(|(name, value)| (*name, value.as_str()))
    }

    /// Whether there is no valid setting.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

fn keyword(value: &str, known: [&str; 3]) -> Result<String> {
    let [first, second, third] = known;
    let word = known.into_iter().find(|word| word.eq_ignore_ascii_case(unquote(value)));
    word.map(str::to_owned).ok_or_else(|| expected(&format!("{first}, {second} or {third}"), value))
}

/// northd moves an interval into the range that the protocol allows.
fn interval(value: &str) -> Result<String> {
    match unquote(value).parse::<i32>() {
        Ok(seconds @ 0..) => Ok(seconds.to_string()),
        _ => Err(expected("a number of seconds without a unit", value)),
    }
}

fn mtu(value: &str) -> Result<String> {
    match unquote(value).parse::<u16>() {
        Ok(mtu @ (0 | 1280..)) => Ok(mtu.to_string()),
        _ => Err(expected("a number from 1280 to 65535, or 0 for none", value)),
    }
}

fn dns_server(value: &str) -> Result<String> {
    let address = unbrace(unquote(value));
    address.parse::<Ipv6Addr>().map_err(|_| expected("one IPv6 address", value))?;
    Ok(address.to_owned())
}

fn routes(value: &str) -> Result<String> {
    let routes: Option<Vec<String>> = words(value).map(route).collect();
    match routes {
        Some(routes) if routes.len() > MAX_ROUTES => {
            Err(error!("{} routes are too many, the limit is {MAX_ROUTES}", routes.len()))
        }
        Some(routes) if !routes.is_empty() => Ok(routes.join(",")),
        _ => Err(expected("routes such as HIGH-2001:db8::/48, with LOW, MEDIUM or HIGH", value)),
    }
}

fn route(word: &str) -> Option<String> {
    let (preference, network) = word.split_once('-')?;
    let preference = keyword(preference, PREFERENCES).ok()?;
    let (address, len) = network.split_once('/').unwrap_or((network, "128"));
    address.parse::<Ipv6Addr>().ok()?;
    let valid = len.bytes().all(|b| b.is_ascii_digit()) && len.parse::<u8>().ok()? <= 128;
    valid.then(|| format!("{preference}-{network}"))
}
