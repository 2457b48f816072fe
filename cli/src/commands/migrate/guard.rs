//! Keeps the databases of a Kube-OVN without TLS closed to outsiders, from the start of a migration until they require it.
//!
//! The members' daemons take the firewall table over once they run, and remove it; see [`crds::databases`].

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::Result;
use crds::databases::{self, GENERATED_SECRET};
use crds::keys;
use k8s_openapi::api::core::v1::Node;
use serde_json::Value;

use super::helper::Helpers;
use super::plan::Plan;
use crate::cluster::wait::Progress;
use crate::cluster::workloads::CENTRAL;
use crate::cluster::{Api, MetaExt};
use crate::util::object::{items, kind, name, text};

/// `resources` are Kube-OVN's objects, whose IPs have the addresses of the listed clients.
pub(super) fn close(api: &Api, plan: &Plan, helpers: &Helpers, resources: &[Value]) -> Result<()> {
    let parse = |list: &str| Vec::from_iter(list.split(',').flat_map(str::parse::<IpAddr>));
    let mut admitted = BTreeSet::new();

    for node in api.cluster.list::<Node>(&[])? {
        let addresses = node.status.iter().flat_map(|status| status.addresses.iter().flatten());
        admitted.extend(addresses.flat_map(|address| parse(&address.address)));
        admitted.extend(parse(node.metadata.annotation(keys::IP_ADDRESS).unwrap_or_default()));
    }

    let clients = items(&plan.values["ovn"]["clientNamespaces"]);
    for ip in resources.iter().filter(|it| kind(it) == "IP" && clients.contains(&it["spec"]["namespace"])) {
        admitted.extend(parse(text(ip, "/spec/ipAddress")));
    }

    let script = databases::guard_script(&admitted);
    plan.member_nodes.iter().try_for_each(|node| helpers.run_with(node, "close-databases", &script))
}

/// Waits until every member requires TLS, which it does soon after Kube-OVN's last pod is gone.
pub(super) fn wait_for_tls(api: &Api) -> Result<()> {
    api.wait("the databases to require TLS", || {
        let members = api.pods(CENTRAL.app())?;
        Ok(match members.iter().find(|pod| pod["metadata"]["labels"][databases::TLS_LABEL] != "true") {
            Some(pod) => Progress::pending(format!("pod {} is still switching", name(pod))),
            None => Progress::Done(()),
        })
    })
}

/// Undoes [`close`], and deletes the Secret that Weir's `ovn-central` has generated.
pub(super) fn open(api: &Api, plan: &Plan, helpers: &Helpers) -> Result<()> {
    plan.member_nodes.iter().try_for_each(|node| helpers.run(node, "open-databases"))?;

    let (label, value) = GENERATED_SECRET;
    api.delete_and_wait(&["secrets", &format!("--selector={label}={value}")])
}
