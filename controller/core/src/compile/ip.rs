//! An IP object whose port is gone: removes its finalizer, then deletes it. While the port exists, the port's
//! unit owns the object.

use std::sync::Arc;

use super::build::rows;
use crate::compile::view::View;
use crate::model::compiled::{Facts, Fields, Gate, Kind, ObjectRef};

pub(super) fn compile(view: &dyn View, name: &Arc<str>) -> Facts {
    let mut facts = Facts::default();
    if let Some(uid) = view.orphan_ip(name) {
        let object = ObjectRef::cluster(Kind::Ip, name.clone());
        rows::kube(&mut facts, &object, &uid, Gate::Now, Fields::Finalizer(false));
        rows::kube(&mut facts, &object, &uid, Gate::Now, Fields::Absent);
    }
    facts
}
