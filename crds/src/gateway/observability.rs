//! What an egress gateway reports about its traffic.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use crate::{EgressConntrackLog, EgressObservability};

/// The key of a gateway's ConfigMap that holds its [`Settings`].
pub const CONFIG_KEY: &str = "observability.json";
/// The TCP port of `/metrics`.
pub const PORT: u16 = 10666;
/// The most rules in each list of a log's filters.
const MAX_RULES: usize = 64;

/// The checked `observability` of a VpcEgressGateway.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Settings {
    /// The gateway's namespace.
    pub namespace: String,
    /// The gateway's name.
    pub name: String,
    /// The node of each of its pods.
    pub nodes: BTreeMap<String, String>,
    /// Whether it serves the counters of its interfaces.
    pub interface_metrics: bool,
    /// Whether it serves the counters of translated connections.
    pub conntrack_metrics: bool,
    /// Set if it logs translated connections.
    pub log: Option<Log>,
}

impl Settings {
    /// The settings of the metrics, or `None` if the gateway reports nothing. [`Log::parse`] gives the rest.
    #[must_use]
    pub fn of(spec: &EgressObservability) -> Option<Self> {
        let interface_metrics = spec.interface_metrics.enabled;
        let conntrack_metrics = spec.conntrack.metrics.enabled;
        let is_enabled = interface_metrics || conntrack_metrics || spec.conntrack.log.enabled;
        is_enabled.then(|| Self { interface_metrics, conntrack_metrics, ..Self::default() })
    }
}

/// Which connections are logged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Log {
    /// The sustained rate of records.
    pub records_per_second: u32,
    /// The most records at once.
    pub burst: u32,
    events: BTreeSet<Event>,
    filters: Filters,
}

impl Log {
    /// Checks the log's part of a spec.
    ///
    /// # Errors
    /// A message that names the field at fault.
    pub fn parse(spec: &EgressConntrackLog) -> Result<Self, String> {
        let filters: Filters = field("filters", &spec.filters)?;
        for (name, rules) in [("include", &filters.include), ("exclude", &filters.exclude)] {
            if rules.len() > MAX_RULES {
                return Err(format!("filters.{name} has more than {MAX_RULES} rules"));
            }
            if !rules.iter().all(|rule| rule.original.is_valid() && rule.translated.is_valid()) {
                return Err(format!("filters.{name} has a port range that ends before its start"));
            }
        }
        let positive = |number: i32| u32::try_from(number).ok().filter(|number| *number > 0);
        Ok(Self {
            records_per_second: positive(spec.rate_limit.records_per_second).unwrap_or(100),
            burst: positive(spec.rate_limit.burst).unwrap_or(1000),
            events: field("events", &spec.events)?,
            filters,
        })
    }

    /// Whether this event of a connection gets a record.
    #[must_use]
    pub fn selects(&self, event: Event, connection: &Connection) -> bool {
        let matches = |rule: &Rule| rule.matches(connection);
        (self.events.is_empty() || self.events.contains(&event))
            && any_or_empty(&self.filters.include, matches)
            && !self.filters.exclude.iter().any(matches)
    }
}

fn field<T: Default + DeserializeOwned>(name: &str, value: &Value) -> Result<T, String> {
    let parsed = Option::deserialize(lowercased(value));
    parsed.map(Option::unwrap_or_default).map_err(|error| format!("{name}: {error}"))
}

/// Every text in events and filters is a keyword or an address, so neither its case nor spaces matter.
fn lowercased(value: &Value) -> Value {
    match value {
        Value::String(text) => text.trim().to_lowercase().into(),
        Value::Array(items) => items.iter().map(lowercased).collect(),
        Value::Object(fields) => fields.iter().map(|(key, value)| (key.clone(), lowercased(value))).collect(),
        other => other.clone(),
    }
}

fn any_or_empty<T>(items: &[T], matches: impl Fn(&T) -> bool) -> bool {
    items.is_empty() || items.iter().any(matches)
}

macro_rules! keywords {
    ($(#[$about:meta])* $name:ident { $($variant:ident = $text:literal),* }) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum $name {
            $(#[doc = $text] #[serde(rename = $text)] $variant),*
        }

        impl $name {
            /// The spelling in specs, metrics and logs.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $text),*
                }
            }
        }
    };
}

keywords! {
    /// A change in the life of a connection.
    Event { Start = "start", End = "end" }
}
keywords! {
    /// An address family.
    Family { Ipv4 = "ipv4", Ipv6 = "ipv6" }
}
keywords! {
    /// A transport protocol.
    Protocol { Tcp = "tcp", Udp = "udp", Sctp = "sctp", Icmp = "icmp", Icmpv6 = "icmpv6", Other = "other" }
}
keywords! {
    /// Which ends of a connection are translated.
    NatType { Snat = "snat", Dnat = "dnat", Both = "snat_dnat" }
}

/// The source and the destination of a connection.
pub type Ends = (SocketAddr, SocketAddr);

/// A translated connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Connection {
    /// The address family.
    pub family: Family,
    /// The transport protocol.
    pub protocol: Protocol,
    /// What is translated.
    pub nat: NatType,
    /// The ends before translation.
    pub original: Ends,
    /// The ends after translation.
    pub translated: Ends,
}

impl Connection {
    /// `None` if nothing is translated.
    #[must_use]
    pub fn new(protocol_number: u8, original: Ends, translated: Ends) -> Option<Self> {
        let nat = match (original.0 != translated.0, original.1 != translated.1) {
            (true, false) => NatType::Snat,
            (false, true) => NatType::Dnat,
            (true, true) => NatType::Both,
            (false, false) => return None,
        };
        let protocol = match protocol_number {
            1 => Protocol::Icmp,
            6 => Protocol::Tcp,
            17 => Protocol::Udp,
            58 => Protocol::Icmpv6,
            132 => Protocol::Sctp,
            _ => Protocol::Other,
        };
        let family = if original.0.is_ipv4() { Family::Ipv4 } else { Family::Ipv6 };
        Some(Self { family, protocol, nat, original, translated })
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Filters {
    include: Vec<Rule>,
    exclude: Vec<Rule>,
}

/// A connection matches if it has one of the values of every field that is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Rule {
    address_families: Vec<Family>,
    protocols: Vec<Protocol>,
    nat_types: Vec<NatType>,
    original: EndsRule,
    translated: EndsRule,
}

impl Rule {
    fn matches(&self, connection: &Connection) -> bool {
        any_or_empty(&self.address_families, |family| *family == connection.family)
            && any_or_empty(&self.protocols, |protocol| *protocol == connection.protocol)
            && any_or_empty(&self.nat_types, |nat| *nat == connection.nat)
            && self.original.matches(connection.original)
            && self.translated.matches(connection.translated)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct EndsRule {
    #[serde(rename = "sourceCIDRs", deserialize_with = "cidrs")]
    source_cidrs: Vec<IpNet>,
    #[serde(rename = "destinationCIDRs", deserialize_with = "cidrs")]
    destination_cidrs: Vec<IpNet>,
    source_ports: Vec<Ports>,
    destination_ports: Vec<Ports>,
}

impl EndsRule {
    fn is_valid(&self) -> bool {
        self.source_ports.iter().chain(&self.destination_ports).all(|ports| !ports.range().is_empty())
    }

    fn matches(&self, (source, destination): Ends) -> bool {
        any_or_empty(&self.source_cidrs, |cidr| cidr.contains(&source.ip()))
            && any_or_empty(&self.destination_cidrs, |cidr| cidr.contains(&destination.ip()))
            && any_or_empty(&self.source_ports, |ports| ports.range().contains(&source.port()))
            && any_or_empty(&self.destination_ports, |ports| ports.range().contains(&destination.port()))
    }
}

fn cidrs<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<IpNet>, D::Error> {
    let parse = |text: String| {
        let parsed = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
        parsed.map_err(|_| serde::de::Error::custom(format!("{text:?} is not an IP address or CIDR")))
    };
    Vec::deserialize(deserializer)?.into_iter().map(parse).collect()
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Ports {
    start: u16,
    end: Option<u16>,
}

impl Ports {
    fn range(&self) -> std::ops::RangeInclusive<u16> {
        self.start..=self.end.unwrap_or(self.start)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn parse(spec: Value) -> Result<Log, String> {
        Log::parse(&serde_json::from_value(spec).unwrap())
    }

    fn connection(protocol: u8, source: &str, destination: &str) -> Connection {
        let destination = destination.parse().unwrap();
        let translated = ("192.0.2.9:1".parse().unwrap(), destination);
        Connection::new(protocol, (source.parse().unwrap(), destination), translated).unwrap()
    }

    #[test]
    fn an_exclusion_wins_and_all_fields_of_a_rule_must_match() {
        let ends = json!({"sourceCIDRs": ["10.1.0.0/16"], "destinationPorts": [{"start": 80, "end": 443}]});
        let log = parse(json!({
            "events": [" End"],
            "filters": {
                "include": [{"protocols": ["TCP"], "natTypes": ["snat"], "original": ends}],
                "exclude": [{"translated": {"destinationCIDRs": ["198.51.100.7"]}}],
            },
        }))
        .unwrap();
        let stored: Log = serde_json::from_value(json!(log)).unwrap();
        assert_eq!(stored, log);
        let wanted = connection(6, "10.1.0.5:999", "198.51.100.1:443");
        assert!(log.selects(Event::End, &wanted));
        assert!(!log.selects(Event::Start, &wanted));
        for other in [
            connection(17, "10.1.0.5:999", "198.51.100.1:443"),
            connection(6, "10.2.0.5:999", "198.51.100.1:443"),
            connection(6, "10.1.0.5:999", "198.51.100.1:444"),
            connection(6, "10.1.0.5:999", "198.51.100.7:443"),
        ] {
            assert!(!log.selects(Event::End, &other), "{other:?}");
            assert!(parse(json!({})).unwrap().selects(Event::Start, &other));
        }
    }

    #[test]
    fn a_mistake_is_named() {
        let rule = |rule: Value| json!({"filters": {"exclude": [rule]}});
        for (spec, word) in [
            (json!({"events": ["begin"]}), "begin"),
            (rule(json!({"protocol": ["tcp"]})), "protocol"),
            (rule(json!({"original": {"sourceCIDRs": ["10.1/16"]}})), "10.1/16"),
            (rule(json!({"original": {"sourcePorts": [{"start": 9, "end": 8}]}})), "port range"),
            (json!({"filters": {"include": vec![json!({}); MAX_RULES + 1]}}), "more than 64"),
        ] {
            let error = parse(spec).unwrap_err();
            assert!(error.contains(word), "{error}");
        }
    }
}
