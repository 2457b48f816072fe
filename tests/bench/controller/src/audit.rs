//! Counts one user's writes in the API server's audit log.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use anyhow::Result;
use serde_json::Value;

pub(crate) struct Audit {
    path: PathBuf,
    reader: BufReader<File>,
    /// The start of a line that is still being written.
    line: String,
    /// The text that marks the user's entries.
    marker: String,
}

impl Audit {
    pub(crate) fn open(path: PathBuf, user: &str) -> Result<Self> {
        let reader = BufReader::new(File::open(&path)?);
        Ok(Self { path, reader, line: String::new(), marker: format!(r#""username":"{user}""#) })
    }

    /// The writes since the last call, by verb and resource, such as `patch subnets/status`.
    pub(crate) fn take(&mut self) -> Result<BTreeMap<String, u64>> {
        let mut writes = BTreeMap::new();
        loop {
            while self.reader.read_line(&mut self.line)? > 0 && self.line.ends_with('\n') {
                if self.line.contains(&self.marker) {
                    let entry: Value = serde_json::from_str(&self.line)?;
                    let [verb, resource, sub] = ["/verb", "/objectRef/resource", "/objectRef/subresource"]
                        .map(|pointer| lab::api::text(&entry, pointer));
                    let name = format!("{verb} {resource}/{sub}");
                    *writes.entry(name.trim_end_matches('/').to_owned()).or_default() += 1;
                }
                self.line.clear();
            }
            // The API server starts a new file every 100 MB.
            let current = File::open(&self.path)?;
            if current.metadata()?.ino() == self.reader.get_ref().metadata()?.ino() {
                return Ok(writes);
            }
            self.reader = BufReader::new(current);
        }
    }
}
