//! Logging to stderr as text or JSON, counted by level for `/metrics`.

use std::io::{self, Write};

use tracing_subscriber::EnvFilter;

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
        Some(text) => EnvFilter::try_new(text).map_err(|error| {
            format!(
                "WEIR_LOG: invalid filter `{text}` ({error}); example: info,controller::kube::watch=debug"
            )
        })?,
        None => EnvFilter::new(runtime::logs::verbosity_filter("controller", verbosity)),
    };
    // A closed stderr must not stop the controller.
    let writer = runtime::logs::LineWriter::new(|line, _| drop(io::stderr().lock().write_all(line)));
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(writer).with_ansi(false);
    let result = match format {
        Format::Text => builder.try_init(),
        Format::Json => builder.json().flatten_event(true).with_current_span(false).try_init(),
    };
    result.map_err(|error| error.to_string())
}
