//! `status.acceptedSpec` of a Subnet or Vpc, whose views have only Kube-OVN's fields.

use std::sync::Arc;

use crds::AddedFields;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::rows;
use crate::compile::view::View;
use crate::model::compiled::{Facts, Fields, Gate, ObjectRef};
use crate::model::validate::accepted;
use crate::model::watched::Object;

/// Records the accepted spec `base` together with the object's added fields.
///
/// While an edit is rejected, the existing record is the only copy of the accepted added fields, so it is left alone.
pub(in crate::compile) fn record<S>(
    view: &dyn View,
    object: &ObjectRef,
    uid: &Arc<str>,
    base: &S,
    rejected: bool,
    facts: &mut Facts,
) where
    S: Accepted,
{
    let record = match view.stores().object(object).and_then(S::stored) {
        Some((requested, _)) if !rejected => accepted::record(&base.clone().with_added_of(requested)),
        Some((requested, existing)) if has_added_fields(requested, existing) => return,
        _ => accepted::record(base),
    };
    rows::kube(facts, object, uid, Gate::Now, Fields::AcceptedSpec(record));
}

fn has_added_fields<S: Accepted>(requested: &S, existing: Option<&Value>) -> bool {
    requested.only_added() != S::default() || accepted::added::<S>(existing) != S::default()
}

/// The spec of a Subnet or Vpc.
pub(in crate::compile) trait Accepted:
    AddedFields + DeserializeOwned + PartialEq + Serialize
{
    /// The requested spec and the existing record of an object.
    fn stored(object: &Object) -> Option<(&Self, Option<&Value>)>;
}

impl Accepted for crds::SubnetSpec {
    fn stored(object: &Object) -> Option<(&Self, Option<&Value>)> {
        let Object::Subnet(subnet) = object else { return None };
        Some((&subnet.spec, subnet.status.accepted_spec.as_ref()))
    }
}

impl Accepted for crds::VpcSpec {
    fn stored(object: &Object) -> Option<(&Self, Option<&Value>)> {
        let Object::Vpc(vpc) = object else { return None };
        Some((&vpc.spec, vpc.status.accepted_spec.as_ref()))
    }
}
