//! A Vlan: its subnets, its finalizer and conflicts of its id. The subnet unit creates the localnet port, and
//! the daemons configure the nodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::json;

use super::build::rows;
use crate::compile::view::View;
use crate::model::compiled::{Facts, Fields, Gate, Kind, ObjectRef};

/// Condition reason: deletion is waiting for its Subnets.
const IN_USE: &str = "InUse";

pub(super) fn compile(view: &dyn View, name: &Arc<str>) -> Facts {
    let mut facts = Facts::default();
    let Some(vlan) = view.vlan(name) else { return facts };
    let object = ObjectRef::cluster(Kind::Vlan, name.clone());
    if vlan.provider.is_empty() && !vlan.deleting {
        let provider = [("provider".into(), json!(view.config().underlay.provider))];
        rows::kube(&mut facts, &object, &vlan.uid, Gate::Now, Fields::Spec(provider.into()));
    }
    let status = BTreeMap::from([
        ("subnets".into(), json!(vlan.subnets)),
        ("conflict".into(), json!(vlan.conflict.is_some())),
    ]);
    rows::kube(&mut facts, &object, &vlan.uid, Gate::Now, Fields::Status(status));
    rows::kube(&mut facts, &object, &vlan.uid, Gate::Now, Fields::Finalizer(!vlan.subnets.is_empty()));
    if vlan.deleting && !vlan.subnets.is_empty() {
        let users: Vec<&str> = vlan.subnets.iter().map(|subnet| &**subnet).collect();
        let message = format!("Vlan deletion is waiting for Subnet {}; delete it first", users.join(", "));
        rows::condition(&mut facts, &object, &vlan.uid, Gate::Now, ("Ready", false), (IN_USE, &message));
        rows::warning(&mut facts, &object, &vlan.uid, IN_USE, &message);
        return facts;
    }
    match &vlan.conflict {
        Some(other) => {
            let message = format!(
                "the older Vlan {other} already uses id {} on ProviderNetwork {}; choose another id",
                vlan.id, vlan.provider
            );
            rows::condition(
                &mut facts,
                &object,
                &vlan.uid,
                Gate::Now,
                ("Ready", false),
                ("Conflict", &message),
            );
            rows::warning(&mut facts, &object, &vlan.uid, "Conflict", &message);
        }
        None => {
            let why = ("ReconcileSuccess", "");
            rows::condition(&mut facts, &object, &vlan.uid, Gate::Now, ("Ready", true), why);
        }
    }
    facts
}
