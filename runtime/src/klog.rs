//! klog compatibility: verbosity levels, and the `klog_lines_total` and `klog_bytes_total` counters.

use std::sync::atomic::{AtomicU64, Ordering};
use std::{fmt, io};

use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use tracing::Level;
use tracing_subscriber::fmt::MakeWriter;

/// klog's levels. Debug and trace lines count as INFO.
const LEVELS: [&str; 3] = ["ERROR", "WARNING", "INFO"];
static LINES: [AtomicU64; 3] = [const { AtomicU64::new(0) }; 3];
static BYTES: [AtomicU64; 3] = [const { AtomicU64::new(0) }; 3];

/// The log filter for klog's `-v`. Targets match by prefix, so `controller` covers `controller_core`.
pub fn verbosity_filter(program: &str, verbosity: u64) -> String {
    let level = match verbosity {
        0..=3 => return "info".to_owned(),
        4..=5 => "debug",
        _ => "trace",
    };
    format!("info,{program}={level},ovsdb={level},runtime={level}")
}

/// Counts one line and passes it to a sink.
#[derive(Clone, Copy, Debug)]
pub struct LineWriter {
    sink: fn(&[u8], Level),
    level: Level,
}

impl LineWriter {
    /// A writer whose `sink` receives each line and its level.
    pub fn new(sink: fn(&[u8], Level)) -> Self {
        Self { sink, level: Level::INFO }
    }
}

impl MakeWriter<'_> for LineWriter {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        *self
    }

    fn make_writer_for(&self, meta: &tracing::Metadata<'_>) -> Self {
        Self { level: *meta.level(), ..*self }
    }
}

impl io::Write for LineWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let index = match self.level {
            Level::ERROR => 0,
            Level::WARN => 1,
            _ => 2,
        };
        LINES[index].fetch_add(1, Ordering::Relaxed);
        BYTES[index].fetch_add(line.len() as u64, Ordering::Relaxed);
        (self.sink)(line, self.level);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Encodes the counters.
///
/// # Errors
/// If the encoder fails.
pub fn encode(encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    for (name, help, counters) in
        [("klog_lines", "Log lines by level", &LINES), ("klog_bytes", "Log bytes by level", &BYTES)]
    {
        let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        for (level, counter) in LEVELS.iter().zip(counters) {
            let labels = [("level", *level)];
            ConstCounter::new(counter.load(Ordering::Relaxed)).encode(metric.encode_family(&labels)?)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verbosity_covers_the_workspace_crates_only() {
        let subscriber =
            tracing_subscriber::fmt().with_env_filter(verbosity_filter("controller", 4)).finish();
        tracing::subscriber::with_default(subscriber, || {
            assert!(tracing::enabled!(target: "controller::kube::watch", Level::DEBUG));
            assert!(tracing::enabled!(target: "controller_core::commit", Level::DEBUG));
            assert!(tracing::enabled!(target: "runtime::rpc", Level::DEBUG));
            assert!(!tracing::enabled!(target: "runtime::rpc", Level::TRACE));
            assert!(!tracing::enabled!(target: "hyper", Level::DEBUG));
        });
    }
}
