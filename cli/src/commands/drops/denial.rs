//! A denial as it is printed.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use serde::Serialize;

use super::entry::{End, Entry};
use super::owners::{Owner, Owners};
use super::policy::Policy;

/// A log entry in the terms of Kubernetes.
#[derive(Debug, Serialize)]
pub(super) struct Denial {
    /// In UTC and of fixed width, so it sorts as text.
    pub(super) time: String,
    node: String,
    direction: &'static str,
    protocol: String,
    source: Peer,
    destination: Peer,
    policy: Policy,
}

#[derive(Debug, Serialize)]
struct Peer {
    address: IpAddr,
    port: Option<u16>,
    pod: Option<String>,
    node: Option<String>,
    vpc: Option<String>,
}

impl Denial {
    pub(super) fn new(entry: &Entry<'_>, node: &str, owners: &Owners, policy: Policy) -> Self {
        let [source, destination] = owners.of(entry);
        Self {
            time: format!("{:.0}", entry.time),
            node: node.into(),
            direction: entry.direction,
            protocol: entry.protocol.clone(),
            source: Peer::new(&entry.source, source),
            destination: Peer::new(&entry.destination, destination),
            policy,
        }
    }
}

impl Peer {
    fn new(end: &End<'_>, owner: Option<&Owner>) -> Self {
        Self {
            address: end.address,
            port: end.port,
            pod: owner
                .filter(|it| !it.namespace.is_empty())
                .map(|it| format!("{}/{}", it.namespace, it.name)),
            node: owner.filter(|it| it.namespace.is_empty()).map(|it| it.name.clone()),
            vpc: owner.map(|it| it.vpc.clone()),
        }
    }
}

impl fmt::Display for Denial {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { time, node, direction, protocol, source, destination, policy } = self;
        let Policy { kind, name, rule_index, rule } = policy;
        write!(out, "{time}  {node}  {protocol} {source} -> {destination}  {kind} {name}, {direction}")?;
        if let Some(index) = rule_index {
            write!(out, " rule {index}")?;
        }
        rule.iter().try_for_each(|rule| write!(out, " {rule:?}"))
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let address = match self.port {
            Some(port) => SocketAddr::new(self.address, port).to_string(),
            None => self.address.to_string(),
        };
        match (&self.pod, &self.node) {
            (Some(pod), _) => write!(out, "{pod} ({address})"),
            (_, Some(node)) => write!(out, "node {node} ({address})"),
            _ => out.write_str(&address),
        }
    }
}
