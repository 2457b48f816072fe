//! What the admission webhook finds wrong with an object.

use std::sync::Arc;

use super::compiled::{Kind, ObjectRef};

/// What a problem means for the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    /// It may be stored. Another object of the same manifest may resolve it.
    Warning,
    /// It is refused.
    Refusal,
}

/// A problem, with the message of the condition or event that would report it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Finding {
    pub(crate) message: String,
    pub(crate) severity: Severity,
    pub(crate) missing: Option<Missing>,
}

/// An object, or a label of one, that the controller has not seen. Its watch may lag.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Missing {
    /// The object.
    pub object: ObjectRef,
    /// The key and value of the label; `None` if the object itself is missing.
    pub label: Option<(&'static str, &'static str)>,
}

impl Missing {
    /// A cluster-scoped object.
    pub(crate) fn object(kind: Kind, name: &str) -> Self {
        Self { object: ObjectRef::cluster(kind, name), label: None }
    }
}

/// Where a problem comes from, beyond what its reason says.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Cause {
    Missing(Missing),
    /// An object that the spec refers to cannot be used, perhaps because it misses another.
    Inherited(Option<Missing>),
    /// The namespace has no network of its own yet.
    AwaitedNetwork,
}

impl Cause {
    pub(crate) fn missing(&self) -> Option<Missing> {
        match self {
            Self::Missing(missing) => Some(missing.clone()),
            Self::Inherited(missing) => missing.clone(),
            Self::AwaitedNetwork => None,
        }
    }
}

/// The cause of the condition and event that have this message.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Explanation {
    pub(crate) message: Arc<str>,
    pub(crate) cause: Cause,
}

impl Finding {
    pub(crate) fn because(self, missing: Option<Missing>) -> Self {
        Self { missing, ..self }
    }
}

impl Severity {
    pub(crate) fn of(self, message: impl ToString) -> Finding {
        Finding { message: message.to_string(), severity: self, missing: None }
    }
}
