//! Logging to stderr as text or JSON, counted by level for `/metrics`.

use std::io::{self, Write};

use runtime::logging::{Filter, Format};

pub(crate) use runtime::klog::encode;

/// Starts logging with `filter` (from `WEIR_LOG`), or if that is empty, with klog's `-v` level.
///
/// # Errors
/// If the filter is invalid or logging has already started.
pub fn start(format: Format, filter: &str, verbosity: u64) -> Result<(), String> {
    let filter = match filter {
        "" => Filter::new(runtime::klog::verbosity_filter("controller", verbosity)),
        text => runtime::logging::parse_filter(text).map_err(|error| {
            format!(
                "WEIR_LOG: invalid filter `{text}` ({error}); example: info,controller::kube::watch=debug"
            )
        })?,
    };

    // A closed stderr must not stop the controller.
    let writer = runtime::klog::LineWriter::new(|line, _| drop(io::stderr().lock().write_all(line)));
    runtime::logging::start(format, filter, writer).map(drop).map_err(|error| error.to_string())
}
