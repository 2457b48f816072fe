//! Reports the annotations of a Subnet or IPPool that have no effect.

use super::service::pools::Pool;
use super::{View, rows};
use crate::model::facts::Facts;
use crate::model::objects::Object;
use crate::model::pool_settings::{self, Modes};
use crate::model::validate;

pub(super) fn check(view: &dyn View, object: &Object, facts: &mut Facts) {
    if !matches!(object, Object::Subnet(_) | Object::IpPool(_)) {
        return;
    }
    let mut problems = pool_settings::problems(object.meta());
    if let Some(Ok(modes)) = Modes::of(object.meta()) {
        problems.extend(Pool::new(view, object, modes).and_then(|pool| pool.unsuitable()));
    }
    if let Some(message) = validate::summary(&problems) {
        rows::warning(facts, &object.reference(), &object.meta().uid, rows::NO_EFFECT, &message);
    }
}
