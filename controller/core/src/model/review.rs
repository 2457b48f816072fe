//! What the admission webhook finds wrong with an object.

/// What a problem means for the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    /// It may be stored.
    Warning,
    /// Another object of the same manifest may resolve it, so it is refused only if the order is strict.
    OutOfOrder,
    /// It is refused.
    Refusal,
}

/// A problem, with the message of the condition or event that would report it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Finding {
    pub(crate) message: String,
    pub(crate) severity: Severity,
}

impl Severity {
    pub(crate) fn of(self, message: impl ToString) -> Finding {
        Finding { message: message.to_string(), severity: self }
    }
}
