//! Figures as the manual prints them.

use std::time::Duration;

/// With at least two digits, such as `877 ms` or `2.0 s`.
pub(crate) fn time(duration: Duration) -> String {
    let (value, unit) = match duration.as_secs_f64() {
        seconds if seconds >= 1.0 => (seconds, "s"),
        seconds if seconds >= 1e-3 => (seconds * 1e3, "ms"),
        seconds => (seconds * 1e6, "µs"),
    };
    format!("{value:.*} {unit}", usize::from(value < 10.0))
}

/// Such as `6,510` or `3.5 million`.
pub(crate) fn count(count: impl TryInto<u64>) -> String {
    match count.try_into().unwrap_or(u64::MAX) {
        count @ ..1000 => count.to_string(),
        count @ ..1_000_000 => format!("{},{:03}", count / 1000, count % 1000),
        count => format!("{:.1} million", count as f64 / 1e6),
    }
}
