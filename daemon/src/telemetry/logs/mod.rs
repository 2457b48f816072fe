//! Logging setup, with a filter that the diagnostics method `log` can change at runtime.
//!
//! `WEIR_LOG` sets the filter, `WEIR_LOG_FORMAT=json` selects JSON, and klog's `-v` of 4 or more enables
//! debug messages.

mod file;

use std::sync::{Mutex, OnceLock, PoisonError};

use runtime::logging::{Filter, FilterHandle, Format};

pub(crate) use file::LogFile;

use crate::base::flags::Flags;

struct Switch {
    handle: FilterHandle,
    /// The initial filter.
    default: String,
    current: Mutex<String>,
}

static SWITCH: OnceLock<Switch> = OnceLock::new();

/// The filter selected by the environment or the flags.
fn default_filter(flags: &Flags) -> String {
    let from_environment = std::env::var("WEIR_LOG").or_else(|_| std::env::var("RUST_LOG"));
    if let Some(text) = from_environment.ok().filter(|text| runtime::logging::parse_filter(text).is_ok()) {
        return text;
    }
    runtime::klog::verbosity_filter("daemon", flags.klog.verbosity.into())
}

/// Starts logging. Call it once per process.
pub fn start(flags: &Flags) {
    let file = LogFile::of(flags);
    let problem = file.as_ref().err().map(ToString::to_string);
    // Fall back to stderr if there is no usable file.
    let stderr = flags.klog.to_stderr() || !matches!(file, Ok(Some(_)));
    crate::telemetry::metrics::write_logs_to(file.ok().flatten(), stderr);
    install(flags);
    if let Some(error) = problem {
        tracing::warn!(error, "failed to open the log file; logging to stderr");
    }
}

fn install(flags: &Flags) {
    let default = flags.log_filter.clone().unwrap_or_else(|| default_filter(flags));
    let filter = runtime::logging::parse_filter(&default).unwrap_or_else(|_| Filter::new("info"));
    let json =
        flags.log_format.clone().or_else(|| std::env::var("WEIR_LOG_FORMAT").ok()).as_deref() == Some("json");
    let format = if json { Format::JsonWithSpan } else { Format::Text };
    // Only the first call has an effect.
    if let Ok(handle) = runtime::logging::start(format, filter, crate::telemetry::metrics::CountingWriter) {
        let _ = SWITCH.set(Switch { handle, current: Mutex::new(default.clone()), default });
    }
}

/// The current filter; empty before [`start`].
pub(crate) fn filter() -> String {
    let current =
        SWITCH.get().map(|switch| switch.current.lock().unwrap_or_else(PoisonError::into_inner).clone());
    current.unwrap_or_default()
}

/// Sets and returns the filter, such as `debug` or `info,daemon::pod::plug=trace`. An empty one restores the
/// initial filter.
///
/// # Errors
/// If the filter is invalid. The current one is kept.
pub(crate) fn set_filter(text: &str) -> Result<String, String> {
    let Some(switch) = SWITCH.get() else { return Err("logging has not been started".into()) };
    let text = if text.is_empty() { switch.default.as_str() } else { text };
    let filter = runtime::logging::parse_filter(text)
        .map_err(|error| format!("invalid filter {text:?} ({error}); example: info,daemon=debug"))?;
    switch.handle.reload(filter).map_err(|error| error.to_string())?;
    text.clone_into(&mut switch.current.lock().unwrap_or_else(PoisonError::into_inner));
    tracing::info!(filter = text, "log filter changed");
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[test]
    fn verbosity_becomes_a_filter() {
        // These variables override `-v`.
        if std::env::var_os("WEIR_LOG").or_else(|| std::env::var_os("RUST_LOG")).is_none() {
            assert_eq!(default_filter(&Flags::parse_from(["x"])), "info");
            assert_eq!(
                default_filter(&Flags::parse_from(["x", "-v", "4"])),
                "info,daemon=debug,ovsdb=debug,runtime=debug"
            );
        }
        assert!(set_filter("debug").is_err(), "tests don't start logs");
    }
}
