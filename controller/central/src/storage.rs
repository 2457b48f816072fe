//! Inspects, creates and converts database files while no server has them open.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, ErrorKind};
use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde_json::json;
use tracing::{info, warn};

use crate::process::output;
use crate::settings::{Database, Paths};
use crate::state::{Identity, Storage};

/// The fields of a file's first record that matter here; see ovsdb(5).
#[derive(Deserialize)]
struct Header {
    name: String,
    #[serde(default)]
    cluster_id: String,
    #[serde(default)]
    server_id: String,
    #[serde(default)]
    local_address: String,
    remote_addresses: Option<Vec<String>>,
}

/// Reads a file's header. Damage further on shows when the server opens the file.
pub(crate) fn inspect(path: &str, database: Database) -> Result<Storage> {
    let mut file = match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Storage::Missing),
        file => BufReader::new(file.with_context(|| format!("failed to open {path}"))?),
    };
    let mut magic = Vec::new();
    if file.read_until(b'\n', &mut magic)? == 0 {
        return Ok(Storage::Missing);
    }
    let header = Header::deserialize(&mut serde_json::Deserializer::from_reader(file));
    let Some(header) = header.ok().filter(|header| header.name == database.name()) else {
        return Ok(Storage::Unreadable);
    };
    let identity =
        Identity { cluster: header.cluster_id, server: header.server_id, address: header.local_address };
    Ok(match (magic.starts_with(b"OVSDB JSON "), magic.starts_with(b"OVSDB CLUSTER ")) {
        (true, _) => Storage::Standalone,
        (_, true) if header.remote_addresses.is_some() => Storage::Joining(identity),
        (_, true) => Storage::Clustered(identity),
        _ => Storage::Unreadable,
    })
}

/// Replaces one database's file. Each change is an atomic rename, and data that it displaces is kept.
pub(crate) struct Files<'a> {
    pub(crate) paths: &'a Paths,
    pub(crate) database: Database,
    pub(crate) current: &'a Storage,
}

impl Files<'_> {
    pub(crate) async fn make_standalone(&self) -> Result<()> {
        let draft = self.standalone_copy().await?;
        self.install(&draft)
    }

    pub(crate) async fn found(&self, address: &str, election_timer: u64) -> Result<()> {
        let (source, draft) = (self.standalone_copy().await?, self.draft("cluster")?);
        let timer = format!("--election-timer={election_timer}");
        tool(&[&timer, "create-cluster", &draft, &source, address]).await?;
        fs::remove_file(source)?;
        self.install(&draft)
    }

    pub(crate) async fn join(&self, cluster: &str, address: &str, remotes: &[String]) -> Result<()> {
        let (draft, id) = (self.draft("cluster")?, format!("--cid={cluster}"));
        let mut arguments = vec![&id, "join-cluster", &draft, self.database.name(), address];
        arguments.extend(remotes.iter().map(String::as_str));
        tool(&arguments).await?;
        self.install(&draft)
    }

    /// `ovsdb-server` would silently cut a standalone file off at its first damaged record, which is normal
    /// for a write that a power failure interrupted. This keeps the original, and fails if no data would be left.
    pub(crate) async fn drop_damaged_end(&self) -> Result<()> {
        let file = self.paths.file(self.database);
        let log = tokio::process::Command::new("ovsdb-tool").args(["show-log", &file]).output().await?;
        if log.status.success() {
            return Ok(());
        }
        // A record takes two lines, and the first is the schema.
        let intact =
            String::from_utf8_lossy(&log.stdout).lines().filter(|line| line.starts_with("record ")).count();
        ensure!(intact > 1, crate::plan::UNREADABLE);
        warn!("dropping the damaged end of {file}: {}", String::from_utf8_lossy(&log.stderr).trim());
        let (content, draft) = (fs::read(&file)?, self.draft("standalone")?);
        let length: usize =
            content.split_inclusive(|byte| *byte == b'\n').take(2 * intact).map(<[u8]>::len).sum();
        fs::write(&draft, &content[..length])?;
        self.install(&draft)
    }

    /// Converts a standalone file to this image's schema, if it has another.
    pub(crate) async fn update_schema(&self) -> Result<()> {
        let (file, schema) = (self.paths.file(self.database), self.paths.schema(self.database));
        if tool(&["needs-conversion", &file, &schema]).await?.trim() == "yes" {
            info!("converting {file} to this release's schema");
            let draft = self.draft("standalone")?;
            tool(&["convert", &file, &schema, &draft]).await?;
            self.install(&draft)?;
        }
        Ok(())
    }

    /// The current data in standalone format, or an empty database.
    async fn standalone_copy(&self) -> Result<String> {
        let (file, draft) = (self.paths.file(self.database), self.draft("standalone")?);
        match self.current {
            Storage::Clustered(_) => tool(&["cluster-to-standalone", &draft, &file]).await?,
            Storage::Standalone | Storage::Unreadable => tool(&["compact", &file, &draft]).await?,
            Storage::Missing | Storage::Joining(_) => {
                warn!("creating an empty {} database", self.database.name());
                tool(&["create", &draft, &self.paths.schema(self.database)]).await?;
                let insert = json!({"op": "insert", "table": self.database.global_table(), "row": {}});
                tool(&["transact", &draft, &format!("[\"{}\", {insert}]", self.database.name())]).await?
            }
        };
        Ok(draft)
    }

    /// A free path beside the file.
    fn draft(&self, suffix: &str) -> Result<String> {
        let path = format!("{}.new-{suffix}", self.paths.file(self.database));
        match fs::remove_file(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error.into()),
            _ => Ok(path),
        }
    }

    fn install(&self, draft: &str) -> Result<()> {
        let file = self.paths.file(self.database);
        if !self.current.is_empty() {
            let backup = backup_path(&file);
            fs::hard_link(&file, &backup).with_context(|| format!("failed to back up {file}"))?;
            info!("kept the previous file as {backup}");
        }
        File::open(draft)?.sync_all()?;
        fs::rename(draft, &file).with_context(|| format!("failed to replace {file}"))?;
        Ok(File::open(&self.paths.data)?.sync_all()?)
    }
}

pub(crate) fn backup_path(file: &str) -> String {
    format!("{file}.backup-{}", SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis())
}

pub(crate) async fn tool(arguments: &[&str]) -> Result<String> {
    output("ovsdb-tool", arguments).await
}

#[cfg(test)]
mod tests {
    use rstest::rstest;

    use super::*;

    fn identity() -> Identity {
        Identity { cluster: "c".into(), server: "s".into(), address: "tcp:192.0.2.1:6643".into() }
    }

    const RAFT: &str = r#"OVSDB CLUSTER 1 0
{"name":"OVN_Northbound","cluster_id":"c","server_id":"s","local_address":"tcp:192.0.2.1:6643","#;

    #[rstest]
    #[case(String::new(), Storage::Missing)]
    #[case("\0\0\0".into(), Storage::Unreadable)]
    #[case("OVSDB JSON 1 0\n{\"name\":\"OVN_Northbound\"}\nOVSDB".into(), Storage::Standalone)]
    #[case("OVSDB JSON 1 0\n{\"name\":\"OVN_Southbound\"}\n".into(), Storage::Unreadable)]
    #[case(format!("{RAFT}\"prev_data\":[{{}}]}}\nOVSDB"), Storage::Clustered(identity()))]
    #[case(format!("{RAFT}\"remote_addresses\":[]}}"), Storage::Joining(identity()))]
    #[case(RAFT.into(), Storage::Unreadable)]
    fn headers(#[case] content: String, #[case] expected: Storage) {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, content).unwrap();
        assert_eq!(inspect(file.path().to_str().unwrap(), Database::Nb).unwrap(), expected);
    }
}
