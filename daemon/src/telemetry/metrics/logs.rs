//! Writes log lines to the log file and stderr, and counts them for `/metrics`.

use std::fmt;
use std::io::{self, Write};
use std::sync::{Mutex, OnceLock, PoisonError};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use runtime::klog::LineWriter;
use tracing::Level;
use tracing_subscriber::fmt::MakeWriter;

use crate::telemetry::logs::LogFile;

struct Target {
    file: Option<Mutex<FileState>>,
    stderr: bool,
}

struct FileState {
    file: LogFile,
    /// The last write failed, and the failure was reported.
    broken: bool,
}

impl Target {
    fn new(file: Option<LogFile>, stderr: bool) -> Self {
        Self { file: file.map(|file| Mutex::new(FileState { file, broken: false })), stderr }
    }

    /// Writes a line. `always` also sends it to stderr, as klog does for errors.
    fn write(&self, line: &[u8], always: bool, stderr: &mut impl Write) {
        let mut seen = self.stderr || always;
        if let Some(state) = &self.file {
            let mut state = state.lock().unwrap_or_else(PoisonError::into_inner);
            let written = state.file.write(line);
            if let Err(error) = &written {
                // A full disk must not stop the daemon or lose the line.
                seen = true;
                if !state.broken {
                    let path = state.file.path().display();
                    let _ = writeln!(stderr, "log file {path}: {error}; logging to stderr until it recovers");
                }
            }
            state.broken = written.is_err();
        }
        if seen {
            // A closed stderr must not stop the daemon.
            let _ = stderr.write_all(line);
        }
    }
}

/// The log destination; stderr until it is set.
static TARGET: OnceLock<Target> = OnceLock::new();

/// Sends log lines to `file`, and to stderr if `stderr` is set. Errors always go to stderr.
pub(crate) fn write_logs_to(file: Option<LogFile>, stderr: bool) {
    // Only the first call has an effect.
    let _ = TARGET.set(Target::new(file, stderr));
}

/// A `MakeWriter` that counts lines and writes them to the log destination.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CountingWriter;

impl<'a> MakeWriter<'a> for CountingWriter {
    type Writer = LineWriter;

    fn make_writer(&'a self) -> LineWriter {
        LineWriter::new(write_line)
    }

    fn make_writer_for(&'a self, meta: &tracing::Metadata<'_>) -> LineWriter {
        self.make_writer().make_writer_for(meta)
    }
}

fn write_line(line: &[u8], level: Level) {
    let mut stderr = io::stderr().lock();
    match TARGET.get() {
        Some(target) => target.write(line, level == Level::ERROR, &mut stderr),
        None => drop(stderr.write_all(line)),
    }
}

/// Exports the counters.
#[derive(Debug)]
pub(super) struct Lines;

impl Collector for Lines {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        runtime::klog::encode(&mut encoder)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_go_to_stderr_with_one_notice_while_the_file_fails() {
        let folder = tempfile::tempdir().unwrap();
        let logs = folder.path().join("logs");
        std::fs::create_dir(&logs).unwrap();
        let target = Target::new(Some(LogFile::small(&logs.join("x.log"), 4)), false);
        let mut seen = Vec::new();
        target.write(b"full\n", false, &mut seen);
        assert!(seen.is_empty());
        std::fs::rename(&logs, folder.path().join("away")).unwrap();
        target.write(b"one\n", false, &mut seen);
        target.write(b"two\n", false, &mut seen);
        let text = String::from_utf8(std::mem::take(&mut seen)).unwrap();
        assert!(text.ends_with("recovers\none\ntwo\n") && text.matches("log file").count() == 1, "{text}");
        std::fs::create_dir(&logs).unwrap();
        target.write(b"back\n", false, &mut seen);
        assert!(seen.is_empty());
        assert_eq!(std::fs::read(logs.join("x.log")).unwrap(), b"back\n");
        target.write(b"bad\n", true, &mut seen);
        assert_eq!(seen, b"bad\n", "errors always go to stderr");
    }
}
