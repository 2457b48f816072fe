//! Objects of unsupported kinds get a condition, or an event if their schema has no conditions.

use std::sync::Arc;

use super::rows::{self, NOT_YET};
use crate::compile::view::View;
use crate::model::compiled::{Facts, Gate, Kind, ObjectRef};

pub(super) fn compile(view: &dyn View, plural: &'static str, namespace: &Arc<str>, name: &Arc<str>) -> Facts {
    let mut facts = Facts::default();
    let Some(uid) = view.other(plural, namespace, name) else { return facts };
    let object = ObjectRef { kind: Kind::Other(plural), namespace: namespace.clone(), name: name.clone() };
    let info = crds::kind_by_plural(plural);
    let message = format!(
        "this version of Weir does not support {} yet; existing OVN rows are left unchanged. Use a \
         version that supports it, or delete the object",
        info.map_or(plural, |info| info.kind)
    );
    if info.is_some_and(|info| info.has_conditions) {
        rows::condition(&mut facts, &object, &uid, Gate::Now, ("Ready", false), (NOT_YET, &message));
    } else {
        rows::warning(&mut facts, &object, &uid, NOT_YET, &message);
    }
    facts
}
