//! The entry points that take or return released objects.

use super::objects::Object;
use crate::model::decode::{BadObject, Decoder};
use crate::model::facts::{Kind, ObjectRef};
use crate::model::io::{Input, Output};
use crate::model::update::{Decoded, Update};
use crate::pipeline::{Core, Fork, Preview, Review};
use crate::world::World;

impl Input {
    /// The number of a list that did not happen.
    const UNREADABLE: u64 = u64::MAX;

    /// In place of a kind's first [`Input::Listed`]: it cannot be listed. The pipeline starts without it, and
    /// keeps the rows that may belong to its objects until a list arrives.
    pub fn unreadable(kind: Kind) -> Self {
        Self::Fresh(kind, Self::UNREADABLE)
    }
}

impl From<Object> for Decoded {
    fn from(object: Object) -> Self {
        Self(object.into())
    }
}

impl From<Decoded> for Object {
    fn from(object: Decoded) -> Self {
        object.0.into()
    }
}

impl From<Input> for Update {
    fn from(input: Input) -> Self {
        match input {
            Input::Applied(object) => Self::Applied(object.into()),
            Input::Listed(kind, objects) => Self::Listed(kind, objects.into_iter().map(Into::into).collect()),
            Input::Fresh(kind, Input::UNREADABLE) => Self::Unreadable(kind),
            other => Self::Input(other),
        }
    }
}

impl From<Update> for Input {
    fn from(update: Update) -> Self {
        match update {
            Update::Applied(object) => Self::Applied(object.into()),
            Update::Listed(kind, objects) => {
                Self::Listed(kind, objects.into_iter().map(Into::into).collect())
            }
            Update::Unreadable(kind) => Self::unreadable(kind),
            Update::Input(input) => input,
        }
    }
}

impl Decoder {
    /// Like [`Self::decode`], for the released form of an object.
    ///
    /// # Errors
    /// [`BadObject`].
    pub fn object(&mut self, json: &str) -> Result<Object, BadObject> {
        self.decode(json).map(Into::into)
    }
}

impl Core {
    /// Like [`Self::review_in_any_order`], for the released form of objects.
    pub fn review(&self, old: Option<&Object>, new: Option<&Object>) -> Review {
        let [old, new] = [old, new].map(|object| object.cloned().map(Decoded::from));
        self.review_in_any_order(old.as_ref(), new.as_ref())
    }

    /// Like [`Self::update`], for the released form of an input.
    pub fn handle(&mut self, now_ms: u64, unix_s: i64, input: Input) -> Vec<Output> {
        self.update(now_ms, unix_s, input.into())
    }
}

impl Fork {
    /// Like [`Self::apply`], for the released form of objects.
    pub fn preview(self, objects: Vec<Object>) -> Preview {
        self.apply(objects.into_iter().map(Decoded::from).collect())
    }
}

impl World {
    /// A watch delivered an object.
    pub fn apply(&mut self, unix_s: i64, object: Object) {
        self.insert(unix_s, object.into());
    }

    /// A watch listed a kind. All other objects of the kind are gone.
    pub fn list(&mut self, unix_s: i64, kind: Kind, objects: Vec<Object>) {
        self.replace_all(unix_s, kind, objects.into_iter().map(Into::into).collect());
    }

    /// The object as the watch delivered it last.
    pub fn find(&self, object: &ObjectRef) -> Option<Object> {
        self.object(object).map(Into::into)
    }
}
