//! What the controller and `ovn-central` tell each other about the interconnection of clusters.

use std::collections::BTreeMap;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// The administrator's settings.
pub const CONFIG_MAP: &str = "ovn-ic-config";
/// The Secret with the keys `cacert`, `cert` and `key` for the interconnection databases.
pub const SECRET: &str = "ovn-ic-tls";
/// The key of `NB_Global:external_ids` in which the controller writes the [`Membership`].
pub const MEMBERSHIP: &str = "weir-ic";

/// An availability zone, and where it is registered.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Zone {
    /// Its name.
    pub name: String,
    /// The hosts of the interconnection databases.
    pub hosts: Vec<String>,
    /// The northbound and the southbound port.
    pub ports: [u16; 2],
    /// Whether those need TLS.
    pub tls: bool,
    /// The router that is connected.
    pub router: String,
}

/// The checked settings, with what they depend on in the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Membership {
    /// This cluster.
    pub zone: Zone,
    /// The gateway chassis, in order of preference.
    pub gateways: Vec<String>,
    /// Announce and learn routes.
    pub auto_route: bool,
    /// What no other cluster's route may overlap.
    pub local: Vec<IpNet>,
    /// The subnets that are not announced.
    pub hidden: Vec<IpNet>,
}

/// The value of the annotation [`crate::keys::IC_STATE`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    /// The other zones that have a gateway.
    pub zones: Vec<String>,
    /// How many prefixes are routed to them.
    pub routes: usize,
    /// The routes that were refused, and why.
    pub refused: Vec<String>,
    /// What keeps this cluster from being connected.
    pub problems: Vec<String>,
    /// What is routed where, once the cluster has joined.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub routing: Option<Routing>,
}

/// Which addresses belong to which zone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Routing {
    /// This cluster's zone.
    pub zone: String,
    /// The VPC that is connected.
    pub vpc: String,
    /// The prefixes that were learned from each other zone.
    pub prefixes: BTreeMap<String, Vec<IpNet>>,
}
