//! The logging setup of all of Weir's programs. Each chooses a format, a filter and a destination.

use tracing_subscriber::filter::ParseError;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::{Layer, SubscriberExt};
use tracing_subscriber::util::{SubscriberInitExt, TryInitError};
use tracing_subscriber::{Registry, fmt, reload};

/// Selects events by target and level, such as `info,ovsdb=debug`.
pub use tracing_subscriber::EnvFilter as Filter;

/// Replaces the filter while the program runs.
pub type FilterHandle = reload::Handle<Filter, Registry>;

/// What a log line holds. No format uses colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Time, level, target, message and fields.
    Text,
    /// The same without the target.
    TextWithoutTarget,
    /// Only the message and fields.
    Message,
    /// One JSON object, with the fields at its top level.
    Json,
    /// The same, and the current span as `span`.
    JsonWithSpan,
}

/// Parses a user's filter, with the usual other names of levels. Errors are logged unless it turns them `off`, because
/// an unknown word counts as a target and would otherwise select nothing.
///
/// # Errors
/// If a directive is malformed.
pub fn parse_filter(text: &str) -> Result<Filter, ParseError> {
    let mut directives = vec!["error".to_owned()];
    for directive in text.split(',').map(str::trim) {
        let (target, level) = directive.split_at(directive.rfind('=').map_or(0, |at| at + 1));
        let level = match &*level.to_ascii_lowercase() {
            "warning" => "warn",
            "verbose" => "debug",
            "fatal" | "critical" => "error",
            _ => level,
        };
        directives.push(format!("{target}{level}"));
    }
    Filter::try_new(directives.join(","))
}

/// Starts logging for the whole process, including libraries that use the `log` crate.
///
/// # Errors
/// If logging has already started.
pub fn start<W>(format: Format, filter: Filter, writer: W) -> Result<FilterHandle, TryInitError>
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    let (subscriber, handle) = subscriber(format, filter, writer);
    subscriber.try_init()?;
    Ok(handle)
}

fn subscriber<W>(format: Format, filter: Filter, writer: W) -> (impl SubscriberInitExt, FilterHandle)
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    let lines = fmt::layer().with_ansi(false).log_internal_errors(true).with_writer(writer);
    let lines = match format {
        Format::Text => lines.boxed(),
        Format::TextWithoutTarget => lines.with_target(false).boxed(),
        Format::Message => lines.without_time().with_level(false).with_target(false).boxed(),
        Format::Json | Format::JsonWithSpan => {
            lines.json().flatten_event(true).with_current_span(format == Format::JsonWithSpan).boxed()
        }
    };
    let (filter, handle) = reload::Layer::new(filter);
    (Registry::default().with(filter).with(lines), handle)
}

#[cfg(test)]
mod tests {
    use std::io::{self, Read};
    use std::sync::Mutex;

    use super::*;

    fn logged(format: Format, work: impl FnOnce(&FilterHandle)) -> String {
        let (reader, writer) = io::pipe().unwrap();
        let (subscriber, handle) = subscriber(format, Filter::new("info"), Mutex::new(writer));
        let guard = subscriber.set_default();
        work(&handle);
        // Closes the pipe.
        drop(guard);
        let mut text = String::new();
        (&reader).read_to_string(&mut text).unwrap();
        text
    }

    #[test]
    fn each_format_has_its_parts() {
        let line = |format| logged(format, |_| tracing::warn!(target: "weir", port = 1, "down"));
        assert!(line(Format::Text).ends_with("Z  WARN weir: down port=1\n"));
        assert!(line(Format::TextWithoutTarget).ends_with("Z  WARN down port=1\n"));
        assert_eq!(line(Format::Message), "down port=1\n");
        assert!(line(Format::Json).contains(r#""level":"WARN","message":"down","port":1,"target":"weir""#));

        let line = |format| logged(format, |_| tracing::info_span!("pass").in_scope(|| tracing::info!("x")));
        assert!(line(Format::JsonWithSpan).contains(r#""span":"#));
        assert!(!line(Format::Json).contains(r#""span":"#));
    }

    #[test]
    fn only_off_silences_errors() {
        for (filter, expected) in [
            ("warning", "e w"),
            (" WARNING ", "e w"),
            ("verbose", "e w i d"),
            ("info, weir=Warning", "e w"),
            ("weir", "e w i d"),
            ("other=debug", "e"),
            ("inof", "e"),
            ("off", ""),
        ] {
            let text = logged(Format::Message, |handle| {
                handle.reload(parse_filter(filter).unwrap()).unwrap();
                tracing::error!(target: "weir", "e");
                tracing::warn!(target: "weir", "w");
                tracing::info!(target: "weir", "i");
                tracing::debug!(target: "weir", "d");
            });
            assert_eq!(text.trim().replace('\n', " "), expected, "{filter}");
        }
    }

    #[test]
    fn the_filter_can_be_replaced() {
        let text = logged(Format::Message, |handle| {
            tracing::debug!("before");
            handle.reload(Filter::new("debug")).unwrap();
            tracing::debug!("after");
        });
        assert_eq!(text, "after\n");
    }
}
