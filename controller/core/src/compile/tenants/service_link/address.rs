//! The Vip that holds a link's addresses in the default VPC. It also tells the nodes about the link, since no tenant
//! can write it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use crds::keys;
use crds::service_link::{ExportedPort, SUBNET, VIP_PREFIX};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::target_ports::TargetPorts;
use crate::compile::build::generated::Generated;
use crate::compile::build::report::{Outcome, pending, problem};
use crate::compile::view::View;
use crate::model::compiled::{Facts, Kind, ObjectRef};
use crate::model::projected::{Allocation, AllocationStatus};
use crate::model::watched::{Vip, Vpc};

fn name(vpc: &Vpc) -> String {
    format!("{VIP_PREFIX}{}", vpc.meta.name)
}

/// The link's addresses. While it has none, this asks for them.
pub(super) fn allocate(
    view: &dyn View,
    vpc: &Vpc,
    generated: &mut Generated<'_>,
    facts: &mut Facts,
) -> Outcome<Arc<Allocation>> {
    let name = name(vpc);
    let stored = view.stores().named::<Vip>(&name);
    let is_own = stored.is_some_and(|vip| vip.meta.owners.iter().any(|owner| owner.uid == vpc.meta.uid));
    let vip = view.vip(&name).filter(|vip| is_own && !vip.deleting);
    if let Some(allocation) = vip.as_ref().and_then(|vip| vip.lease.clone()) {
        return Ok(allocation);
    }
    keep(vpc, node(view, vpc).map_or("", |node| node), &Served::default(), generated, facts)?;
    match vip.map(|vip| view.lease(&vip.port)) {
        Some(AllocationStatus::Refused(reason, message)) => problem(
            &reason,
            format!(
                "Vip {name}: {message}; if it is from a backup, deleting it gives the link another address"
            ),
        ),
        _ => pending("allocating the address of its service link"),
    }
}

/// The node that carries the link now.
pub(super) fn node<'a>(view: &'a dyn View, vpc: &Vpc) -> Option<&'a Arc<str>> {
    view.stores().named::<Vip>(&name(vpc))?.meta.annotations.get(keys::SERVICE_LINK_NODE)
}

/// What a link remembers so that an edit does not cut traffic.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct History {
    /// The last valid addresses of its DNS server.
    pub(super) dns: Vec<IpAddr>,
    /// By exported Service, the pods that may have open connections.
    pub(super) endpoints: BTreeMap<String, BTreeSet<IpAddr>>,
    /// The ports of those connections.
    pub(super) ports: TargetPorts,
}

pub(super) fn history(view: &dyn View, vpc: &Vpc) -> History {
    let vip = view.stores().named::<Vip>(&name(vpc));
    let text = vip.and_then(|vip| vip.meta.annotations.get(keys::SERVICE_LINK_HISTORY));
    text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
}

/// What the nodes need to know about the link's load balancers, and its new history.
#[derive(Default)]
pub(super) struct Served {
    pub(super) ports: Vec<ExportedPort>,
    /// Each address of the DNS server with each of its backends.
    pub(super) dns: Vec<(IpAddr, IpAddr)>,
    pub(super) history: History,
}

/// States the Vip.
pub(super) fn keep(
    vpc: &Vpc,
    node: &str,
    served: &Served,
    generated: &mut Generated<'_>,
    facts: &mut Facts,
) -> Outcome {
    let body = json!({
        "metadata": {
            "labels": { keys::SERVICE_LINK_LABEL: "true" },
            "annotations": {
                keys::SERVICE_LINK_NODE: node,
                keys::SERVICE_LINK_PORTS: json!(served.ports).to_string(),
                keys::SERVICE_LINK_DNS: json!(served.dns).to_string(),
                keys::SERVICE_LINK_HISTORY: json!(served.history).to_string(),
            },
        },
        "spec": { "subnet": SUBNET },
    });
    generated.apply(facts, ObjectRef::cluster(Kind::Vip, name(vpc)), body)
}
