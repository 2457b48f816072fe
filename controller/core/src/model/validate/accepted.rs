//! `status.acceptedSpec`: the spec in effect, from which nodes and a restarted controller work.
//!
//! A copy of a very long list could push the object over etcd's size limit. Such a list is left
//! out, and its digest is recorded under `omitted`.

use std::sync::Arc;

use crds::AddedFields;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::model::strings::digest;
use crate::model::watched::Subnet;

/// The most bytes of JSON in a list that is copied.
const MAX_LIST: usize = 64 << 10;
const OMITTED: &str = "omitted";

/// Appended to the message about a rejected edit.
pub(crate) const STAYS_IN_EFFECT: &str = "The last accepted spec stays in effect";

pub(crate) fn record(spec: &impl Serialize) -> Value {
    let Ok(Value::Object(mut fields)) = serde_json::to_value(spec) else { return Value::Null };
    let mut omitted = Map::new();
    fields.retain(|name, value| {
        let long = value.is_array() && value.to_string().len() > MAX_LIST;
        if long {
            omitted.insert(name.clone(), digest(value).into());
        }
        !long
    });
    if !omitted.is_empty() {
        fields.insert(OMITTED.into(), omitted.into());
    }
    fields.into()
}

/// The recorded spec, with omitted lists taken from `current`. `None` if one of them has changed.
pub(crate) fn restore<S: Serialize + DeserializeOwned>(record: &Value, current: &S) -> Option<S> {
    let mut fields = record.as_object()?.clone();
    if let Some(Value::Object(omitted)) = fields.remove(OMITTED) {
        let mut current = serde_json::to_value(current).ok()?;
        for (name, recorded) in omitted {
            let list = current.get_mut(&name)?.take();
            (recorded == digest(&list)).then_some(())?;
            fields.insert(name, list);
        }
    }
    serde_json::from_value(fields.into()).ok()
}

/// A spec with only the fields of a record that Weir adds to Kube-OVN's.
pub(crate) fn added<S: AddedFields + DeserializeOwned>(record: Option<&Value>) -> S {
    record.and_then(|record| S::deserialize(record).ok()).unwrap_or_default().only_added()
}

/// Whether two records agree in the added fields.
pub(crate) fn same_added<S: AddedFields + DeserializeOwned + PartialEq>(
    a: &Option<Value>,
    b: &Option<Value>,
) -> bool {
    a == b || added::<S>(a.as_ref()) == added::<S>(b.as_ref())
}

/// The subnet with its accepted spec, which metrics and gateway probes follow.
pub fn subnet_in_effect(subnet: &Arc<Subnet>) -> Arc<Subnet> {
    let record = subnet.status.accepted_spec.as_ref().filter(|record| record.get("provider").is_some());
    let spec = record.and_then(|record| restore(record, &subnet.spec));
    spec.filter(|spec| *spec != subnet.spec)
        .map_or_else(|| subnet.clone(), |spec| Arc::new(Subnet { spec, ..(**subnet).clone() }))
}
