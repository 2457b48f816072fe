//! The error type, and how messages quote their input.

use std::fmt::{self, Write};

/// Most characters of input that a message quotes in one place.
const EXCERPT_LEN: usize = 40;

/// Why a text was refused: one line with the cause and, where one is known, the fix.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Error(pub(crate) String);

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// Formats an [`Error`].
macro_rules! error {
    ($($argument:tt)*) => { $crate::Error(format!($($argument)*)) };
}
pub(crate) use error;

/// Displays the start of some input, with everything but printable ASCII escaped.
pub(crate) struct Excerpt<'a>(pub(crate) &'a str);

impl fmt::Display for Excerpt<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut room = EXCERPT_LEN;
        for c in self.0.chars() {
            let printable = matches!(c, ' '..='~');
            let len = if printable { 1 } else { c.escape_default().len() };
            let Some(left) = room.checked_sub(len) else { return f.write_str("...") };
            room = left;
            if printable { f.write_char(c)? } else { write!(f, "{}", c.escape_default())? }
        }
        Ok(())
    }
}
