//! What members know about themselves and each other.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// A server's place in a Raft cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub(crate) cluster: String,
    pub(crate) server: String,
    /// Such as `ssl:192.0.2.1:6643`.
    pub(crate) address: String,
}

/// The state of a database file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Storage {
    #[default]
    Missing,
    Unreadable,
    Standalone,
    /// Has no data until the cluster accepts it.
    Joining(Identity),
    Clustered(Identity),
}

impl Storage {
    pub(crate) fn is_empty(&self) -> bool {
        matches!(self, Self::Missing | Self::Joining(_))
    }

    /// The identity of a file that has a cluster's data.
    pub(crate) fn clustered(&self) -> Option<&Identity> {
        if let Self::Clustered(identity) = self { Some(identity) } else { None }
    }
}

/// What a member publishes about one database, as an annotation of its pod.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    pub(crate) storage: Storage,
    pub(crate) leader: bool,
    /// The short IDs of the cluster's servers. Only a leader reports them.
    pub(crate) servers: Vec<String>,
    /// Those of them that do not respond or lack part of the log.
    pub(crate) behind: Vec<String>,
    /// Its Raft address no longer matches the settings, as after TLS was enabled.
    pub(crate) outdated: bool,
    /// Its client port or its Raft port does without TLS.
    pub(crate) plain: bool,
    /// Whether its ovn-northd is active. Only for the southbound database, which has the lock.
    pub(crate) northd: Option<bool>,
}

/// Which copy of a database is valid, recorded as an annotation of the ConfigMap. It decides between files
/// that have diverged, such as those of a cluster from before a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// That member's file. With several members, it starts a new cluster from the file.
    Member(IpAddr),
    /// The Raft cluster with that ID.
    Cluster(String),
}

impl Source {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        match text.split_once(':')? {
            ("member", address) => address.parse().ok().map(Self::Member),
            ("cluster", id) => Some(Self::Cluster(id.to_owned())),
            _ => None,
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Member(address) => write!(f, "member:{address}"),
            Self::Cluster(id) => write!(f, "cluster:{id}"),
        }
    }
}

/// What the API says about one database.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Shared {
    pub(crate) source: Option<Source>,
    /// The addresses of the servers that have the source. Unlike reports, this record outlives their pods.
    pub(crate) holders: BTreeSet<IpAddr>,
    /// The other pods' reports, under each of their addresses.
    pub(crate) peers: BTreeMap<IpAddr, Report>,
    /// The ConfigMap's resource version, which guards writes of `source`.
    pub(crate) version: String,
}

/// This pod's state, by database.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Local {
    pub(crate) reports: [Option<Report>; 2],
    pub(crate) northd_active: bool,
    /// The internal version of the active ovn-northd, which each ovn-controller must match.
    pub(crate) northd_version: Option<String>,
}
