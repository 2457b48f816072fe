//! Objects of unsupported kinds get a condition, or an event if their schema has no conditions. The address
//! of an IptablesEIP is still reserved, and a failure to do so is reported.

use std::sync::Arc;

use super::rows::{self, NOT_YET};
use crate::compile::View;
use crate::model::facts::{Facts, Gate, Kind, ObjectRef};
use crate::model::objects::IPTABLES_EIPS;
use crate::model::view::{AllocationStatus, nat_port};

/// Condition reason: the IptablesEIP's address is reserved.
const RESERVED: &str = "AddressReserved";
/// Condition reason: it has no address that needs reserving.
const NONE: &str = "NoAddress";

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
    if plural == IPTABLES_EIPS {
        let (status, reason, message) = match view.lease(&nat_port(name)) {
            AllocationStatus::Refused(reason, message) => (true, reason, message),
            AllocationStatus::Held(_) => (false, RESERVED.into(), "".into()),
            // Keep the previous condition until the outcome is known.
            AllocationStatus::Moving | AllocationStatus::Pending => return facts,
            AllocationStatus::None => (false, NONE.into(), "".into()),
        };
        if status {
            rows::warning(&mut facts, &object, &uid, &reason, &message);
        }
        rows::condition(&mut facts, &object, &uid, Gate::Now, ("Error", status), (&reason, &message));
    }
    facts
}
