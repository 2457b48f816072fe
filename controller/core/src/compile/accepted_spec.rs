//! `status.acceptedSpec` of a Subnet or Vpc, whose views have only Kube-OVN's fields.

use std::sync::Arc;

use crds::spec::Extended;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::rows;
use crate::compile::view::View;
use crate::model::compiled::{Facts, Fields, Gate, ObjectRef};
use crate::model::validate::accepted;
use crate::model::watched::Object;

/// Records the accepted spec `base` together with the object's added fields.
pub(super) fn record(
    view: &dyn View,
    object: &ObjectRef,
    uid: &Arc<str>,
    base: &impl Serialize,
    rejected: bool,
    facts: &mut Facts,
) {
    let record = match view.stores().object(object) {
        Some(Object::Subnet(subnet)) => {
            merged(base, &subnet.spec.added, subnet.status.accepted_spec.as_ref(), rejected)
        }
        Some(Object::Vpc(vpc)) => merged(base, &vpc.spec.added, vpc.status.accepted_spec.as_ref(), rejected),
        _ => Some(accepted::record(base)),
    };
    if let Some(record) = record {
        rows::kube(facts, object, uid, Gate::Now, Fields::AcceptedSpec(record));
    }
}

/// While an edit is rejected, the existing record is the only copy of the accepted added fields, so it is left alone.
fn merged<A>(base: &impl Serialize, added: &A, existing: Option<&Value>, rejected: bool) -> Option<Value>
where
    A: Default + DeserializeOwned + PartialEq + Serialize,
{
    if !rejected {
        return Some(accepted::record(&Extended::new(base, added)));
    }
    let has_added_fields = *added != A::default() || accepted::added::<A>(existing) != A::default();
    (!has_added_fields).then(|| accepted::record(base))
}
