//! Logging to stderr as text or JSON, counted by level for `/metrics`.

use std::io::{self, Write};

use logging::Filter;

pub use runtime::logs::encode;

/// How to log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// One readable line per event.
    Text,
    /// One JSON object per event.
    Json,
}

/// Starts logging with `filter` (from `WEIR_LOG`), or else with klog's `-v` level.
///
/// # Errors
/// If the filter is invalid or logging has already started.
pub fn start(format: Format, filter: Option<&str>, verbosity: u64) -> Result<(), String> {
    let filter = match filter {
        Some(text) => logging::parse_filter(text).map_err(|error| {
            format!(
                "WEIR_LOG: invalid filter `{text}` ({error}); example: info,controller::kube::watch=debug"
            )
        })?,
        None => Filter::new(runtime::logs::verbosity_filter("controller", verbosity)),
    };
    // A closed stderr must not stop the controller.
    let writer = runtime::logs::LineWriter::new(|line, _| drop(io::stderr().lock().write_all(line)));
    let format = match format {
        Format::Text => logging::Format::Text,
        Format::Json => logging::Format::Json,
    };
    logging::start(format, filter, writer).map(drop).map_err(|error| error.to_string())
}
