//! The syntax of flag values, as in Go.

use std::time::Duration;

pub(crate) use crds::spelling::boolean as parse_bool;

/// How a value is parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Type {
    /// Anything Go's `ParseBool` accepts; a bare `--flag` is `true`.
    Bool,
    /// Any text.
    Text,
    /// A non-negative integer.
    Number,
    /// A Go duration (`1m30s`), or a bare number in units of this many milliseconds.
    Duration(u64),
}

/// Ties a [`Type`] to its parser and to the Rust type of its values.
pub(crate) trait Syntax {
    type Value;
    const TYPE: Type;

    fn parse(text: &str) -> Result<Self::Value, String>;
}

pub(crate) type Seconds = DurationIn<1_000>;
pub(crate) type Minutes = DurationIn<60_000>;

/// See [`Type::Bool`].
pub(crate) struct Bool;

impl Syntax for Bool {
    type Value = bool;
    const TYPE: Type = Type::Bool;

    fn parse(text: &str) -> Result<bool, String> {
        parse_bool(text)
    }
}

/// See [`Type::Text`].
pub(crate) struct Text;

impl Syntax for Text {
    type Value = String;
    const TYPE: Type = Type::Text;

    fn parse(text: &str) -> Result<String, String> {
        Ok(text.to_owned())
    }
}

/// See [`Type::Number`].
pub(crate) struct Number;

impl Syntax for Number {
    type Value = u64;
    const TYPE: Type = Type::Number;

    fn parse(text: &str) -> Result<u64, String> {
        text.parse().map_err(|_| "expected a non-negative integer".to_owned())
    }
}

/// See [`Type::Duration`].
pub(crate) struct DurationIn<const UNIT_MS: u64>;

impl<const UNIT_MS: u64> Syntax for DurationIn<UNIT_MS> {
    type Value = Duration;
    const TYPE: Type = Type::Duration(UNIT_MS);

    fn parse(text: &str) -> Result<Duration, String> {
        parse_duration(text, UNIT_MS)
    }
}

/// Parses a Go duration (`300ms`, `1m30s`), or a bare number of `unit` milliseconds, since some Kube-OVN
/// flags are plain integers.
pub(crate) fn parse_duration(text: &str, unit: u64) -> Result<Duration, String> {
    let invalid = || "expected a duration such as 15s or 1m30s".to_owned();
    if let Ok(number) = text.parse::<u64>() {
        return number.checked_mul(unit).map(Duration::from_millis).ok_or_else(invalid);
    }
    let mut rest = text;
    let mut total = Duration::ZERO;
    while !rest.is_empty() {
        let digits = rest.find(|c: char| !c.is_ascii_digit() && c != '.').ok_or_else(invalid)?;
        let (number, tail) = rest.split_at(digits);
        let number: f64 = number.parse().map_err(|_| invalid())?;
        let letters = tail.find(|c: char| c.is_ascii_digit()).unwrap_or(tail.len());
        let (name, tail) = tail.split_at(letters);
        let seconds = match name {
            "ns" => 1e-9,
            "us" | "µs" => 1e-6,
            "ms" => 1e-3,
            "s" => 1.0,
            "m" => 60.0,
            "h" => 3600.0,
            _ => return Err(invalid()),
        };
        total += Duration::try_from_secs_f64(number * seconds).map_err(|_| invalid())?;
        rest = tail;
    }
    if text.is_empty() { Err(invalid()) } else { Ok(total) }
}
