//! The addresses of LoadBalancer Services and EgressIPs, from the Vips that the controller generates for them.

use std::net::IpAddr;

use crds::keys;
use kube::runtime::watcher::Config;
use kube::{Api, Client};
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use super::cluster::resource;
use super::reflect::Reflector;
use super::views::{named, text};
use crate::host::netlink::Mac;

/// A Vip that nodes answer ARP for. Any other has only `announced`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Layer2Address {
    pub(crate) subnet: String,
    /// The interface on nodes that have no address in the subnet.
    pub(crate) interface: String,
    pub(crate) ips: Vec<IpAddr>,
    /// The first of these that is alive answers.
    pub(crate) nodes: Vec<String>,
    /// The nodes that check whether another host has the addresses. There are none once the Service has them.
    pub(crate) probers: Vec<String>,
    pub(crate) announced: Announced,
    /// For an EgressIP, the destination MAC of the packets that get the address.
    pub(crate) egress_hop: Option<Mac>,
}

/// Addresses that nodes announce, by ARP or BGP.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Announced {
    pub(crate) ips: Vec<IpAddr>,
    /// The node that answers ARP comes first.
    pub(crate) nodes: Vec<String>,
}

impl Layer2Address {
    pub(super) fn project(value: &Value) -> Result<Self, String> {
        named(value)?;
        let metadata = &value["metadata"];
        let annotation = |key: &str| metadata["annotations"][key].as_str().unwrap_or_default().trim();
        if metadata["deletionTimestamp"].is_string() {
            return Ok(Self::default());
        }

        let names =
            |key: &str| -> Vec<String> { annotation(key).split_terminator(',').map(Into::into).collect() };
        let ips: Vec<IpAddr> =
            ["/status/v4ip", "/status/v6ip"].iter().filter_map(|at| text(value, at).parse().ok()).collect();
        let nodes = [names(keys::LAYER2_NODES), names(keys::BGP_NODES)].concat();
        let announced = Announced { ips: ips.clone(), nodes };
        if !annotation(keys::LOAD_BALANCER).contains("layer2") {
            return Ok(Self { announced, ..Self::default() });
        }

        Ok(Self {
            subnet: text(value, "/spec/subnet"),
            interface: annotation(keys::LOAD_BALANCER_INTERFACE).into(),
            ips,
            probers: names(keys::LAYER2_PROBERS),
            nodes: names(keys::LAYER2_NODES),
            announced,
            egress_hop: annotation(keys::EGRESS_HOP).parse().ok(),
        })
    }
}

/// Follows the Vips until cancelled.
pub(crate) async fn follow(vips: &Reflector<Layer2Address>, client: &Client, cancel: CancellationToken) {
    let api = Api::all_with(client.clone(), &resource(crds::GROUP, crds::VERSION, "Vip", "vips"));
    vips.follow(api, Config::default().labels(keys::LOAD_BALANCER_LABEL), cancel).await;
}
