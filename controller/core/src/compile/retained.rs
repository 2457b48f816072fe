//! A retained address without a pod, held for the next pod of a StatefulSet or Deployment or reserved by a
//! user.
//!
//! A port named after its workload stays, without memberships. The IP object records the address across
//! restarts.

use std::sync::Arc;

use crds::{keys, names};
use ovsdb::Value;

use super::build::rows;
use crate::compile::view::View;
use crate::model::compiled::{Column, Facts, Fields, Gate, Keep, Kind, KubeFact, ObjectRef, RowKey, Table};
use crate::model::projected::{Allocation, AllocationStatus, RetainedView};

pub(super) fn compile(view: &dyn View, port: &Arc<str>) -> Facts {
    let mut facts = Facts::default();
    let Some(kept) = view.kept(port) else { return facts };
    let object = ObjectRef::cluster(Kind::Ip, port.clone());
    let allocation = match view.lease(port) {
        AllocationStatus::Held(allocation) => allocation,
        AllocationStatus::Refused(reason, message) => {
            if let Some(uid) = &kept.uid {
                rows::warning(&mut facts, &object, uid, &reason, &message);
            }
            return facts;
        }
        AllocationStatus::Moving | AllocationStatus::Pending | AllocationStatus::None => return facts,
    };
    if kept.row {
        let usable = view.subnet(&allocation.subnet).is_some_and(|subnet| subnet.supported);
        if usable {
            row(&kept, &allocation, &mut facts);
        } else {
            facts.keeps.push(Keep::Row(RowKey::new(Table::LogicalSwitchPort, port.clone())));
        }
    }
    let owner = rows::IpOwner {
        namespace: &kept.namespace,
        pod: &kept.pod,
        pod_type: &kept.pod_type,
        node: &kept.node,
        annotations: &kept.annotations,
    };
    let mut body = rows::ip_object(&allocation, &owner, None);
    if kept.reserved {
        body["metadata"]["labels"][crds::keys::IP_RESERVED_LABEL] = "true".into();
    }
    facts.kube.push(KubeFact { object, uid: None, gate: Gate::Now, fields: Fields::Object(body) });
    facts
}

/// Sets only the address and what is needed to recreate a lost row. Other columns stay as the last pod left
/// them. The address must be right, since the restore trusts rows.
fn row(kept: &RetainedView, allocation: &Allocation, facts: &mut Facts) {
    let switch = RowKey::new(Table::LogicalSwitch, &*allocation.subnet);
    let id = format!("{}/{}", kept.namespace, kept.pod);
    let mut ids = vec![("ls", &*allocation.subnet), ("pod", &*id)];
    let provider = names::provider_in(&allocation.port, &kept.pod, &kept.namespace);
    ids.extend(provider.map(|provider| ("provider", provider)));
    // Only pods list virtual IPs.
    let marks = [("vendor", keys::VENDOR)].into_iter().chain(ids);
    rows::named(Table::LogicalSwitchPort, &allocation.port, switch, "ports")
        .whole("type", Value::string(""))
        .whole("addresses", Value::strings([rows::port_address(allocation)]))
        // The next pod needs a fresh activation, and a VM may start on any node, wherever a migration left
        // it.
        .column("options", Column::map_without([] as [(&str, &str); 0], &rows::ACTIVATION))
        .column("external_ids", Column::map_without(marks, &rows::VIP_MARKS))
        .add(facts);
}
