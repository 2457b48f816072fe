//! The local directory that holds a migration's backup and progress.
//!
//! - `ovnnb_db.db`, `ovnsb_db.db`: Both databases as standalone files, which `weir nb restore` and `weir sb restore`
//!   accept.
//! - `resources.json`: All `kubeovn.io` objects.
//! - `plan.json`: Weir's objects, and the originals of everything that is replaced or removed.
//! - `values.yaml`: The chart values.
//! - `state.json`: The current step.

use std::fs::{self, DirBuilder, File};
use std::io::Write;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::steps::{Step, Undo};

pub(super) const STATE: &str = "state.json";
pub(super) const PLAN: &str = "plan.json";
/// All objects of kubeovn.io.
pub(super) const RESOURCES: &str = "resources.json";
pub(super) const VALUES: &str = "values.yaml";

/// Written before each step, so a step that it names may be incomplete and the next has not begun.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct State {
    pub(super) namespace: String,
    /// Identifies the cluster.
    pub(super) namespace_uid: String,
    /// See [`super::database::identity`].
    pub(super) northbound_uuid: String,
    /// The directory beside the database files that holds each node's copies.
    pub(super) node_copy: String,
    pub(super) step: Step,
    pub(super) rollback_step: Option<Undo>,
    /// Whether the migration, or else the rollback, is complete.
    pub(super) finished: bool,
}

/// The directory, locked against a second `weir migrate`.
pub(super) struct Backup {
    pub(super) path: PathBuf,
    directory: File,
}

impl Backup {
    /// Creates the directory for its owner alone, since Helm's records may hold private keys.
    pub(super) fn open(path: &Path) -> Result<Self> {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(path);
        let directory = created.and_then(|()| File::open(path));
        let directory = directory.with_context(|| format!("failed to open {}", path.display()))?;
        directory
            .try_lock()
            .map_err(|error| anyhow!("another weir migrate is using {}: {error}", path.display()))?;
        Ok(Self { path: std::path::absolute(path)?, directory })
    }

    /// Replaces a file atomically.
    pub(super) fn write(&self, name: &str, content: &[u8]) -> Result<()> {
        let write = || {
            let mut file = tempfile::NamedTempFile::new_in(&self.path)?;
            file.write_all(content)?;
            file.as_file().sync_all()?;
            file.persist(self.path.join(name))?;
            self.directory.sync_all()
        };
        write().with_context(|| format!("failed to write {}", self.path.join(name).display()))
    }

    pub(super) fn save(&self, name: &str, value: &impl Serialize) -> Result<()> {
        self.write(name, &serde_json::to_vec_pretty(value)?)
    }

    pub(super) fn load<T: DeserializeOwned>(&self, name: &str) -> Result<T> {
        let path = self.path.join(name);
        let load = || anyhow::Ok(serde_json::from_slice(&fs::read(&path)?)?);
        load().with_context(|| format!("failed to read {}", path.display()))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::plan::Plan;
    use super::*;

    #[test]
    fn the_files_of_release_0_4_are_read_and_written_unchanged() {
        let state = json!({
            "namespace": "kube-system", "namespaceUid": "a", "northboundUuid": "b", "nodeCopy": "before-weir",
            "step": "replace-databases", "rollbackStep": "restore-leftovers", "finished": false,
        });
        let plan = json!({
            "values": {}, "release": "weir", "memberNodes": ["n1"], "wanted": [], "replaced": [], "leftovers": [],
            "oldPermissions": [], "releaseRecords": [], "order": { "nodes-first": { "northd": "25.03" } },
        });

        assert_eq!(json!(State::deserialize(&state).unwrap()), state);
        assert_eq!(json!(Plan::deserialize(&plan).unwrap()), plan);
    }
}
