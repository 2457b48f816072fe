//! Journals the changes that may cut the node off, until the API server has answered after them.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use futures::future::join_all;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::ApiPath;
use crate::kube::is_reachable;

/// How long one probe takes at most, and how many must fail.
const PROBE: Duration = Duration::from_secs(2);
const PROBES: u32 = 3;
/// The pause before a change is judged again. It grows fourfold each time.
const FIRST_PAUSE_SECONDS: i64 = 60;
const LONGEST_PAUSE_SECONDS: i64 = 3600;

/// One change. `U` says how to undo it.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Trial<U> {
    undo: U,
    /// The URLs that answered before it.
    servers: Vec<String>,
    /// It cut the node off, and was undone.
    withheld: bool,
    /// The Unix time at which it is judged next, and the pause before that.
    due: i64,
    pause: i64,
}

/// The changes of one kind, by key.
pub(in crate::node) struct Trials<K, U> {
    path: ApiPath,
    file: Option<PathBuf>,
    all: BTreeMap<K, Trial<U>>,
}

fn now() -> i64 {
    jiff::Timestamp::now().as_second()
}

async fn answers(server: &str, probes: u32) -> bool {
    for _ in 0..probes {
        let deadline = Instant::now() + PROBE;
        if timeout_at(deadline, is_reachable(server)).await == Ok(true) {
            return true;
        }
        sleep_until(deadline).await;
    }
    false
}

impl<K: Ord + Clone + Serialize + DeserializeOwned, U: Clone + Serialize + DeserializeOwned> Trials<K, U> {
    /// Continues those of an earlier process.
    pub(in crate::node) fn open(path: &ApiPath, kind: &str) -> Self {
        let file = path.folder.as_ref().map(|folder| folder.join(format!("trials-{kind}.json")));
        let all = file.as_ref().and_then(|file| serde_json::from_slice(&std::fs::read(file).ok()?).ok());
        Self { path: path.clone(), file, all: all.unwrap_or_default() }
    }

    fn save(&self) {
        let Some(file) = &self.file else { return };
        let write = || {
            if self.all.is_empty() {
                return std::fs::remove_file(file);
            }
            let draft = file.with_extension("new");
            std::fs::write(&draft, serde_json::to_vec(&self.all)?)?;
            std::fs::rename(draft, file)
        };
        if let Err(error) = write() {
            tracing::warn!(%error, ?file, "failed to journal a change of the host's network");
        }
    }

    /// Journals changes that are about to be made.
    pub(in crate::node) async fn begin(&mut self, changes: Vec<(K, U)>) {
        let known = self.path.known.borrow().servers.clone();
        if changes.is_empty() || known.is_empty() {
            return;
        }
        let answered = join_all(known.iter().map(|server| answers(server, 1))).await;
        let mut servers =
            Vec::from_iter(known.iter().zip(answered).filter(|(_, ok)| *ok).map(|(url, _)| url.clone()));
        // The daemon has just learned of the change, so its own URL worked a moment ago.
        if servers.is_empty() {
            servers.push(known[0].clone());
        }
        for (key, undo) in changes {
            let pause = self.all.get(&key).map_or(0, |trial| trial.pause);
            self.all.insert(key, Trial { undo, servers: servers.clone(), withheld: false, due: 0, pause });
        }
        self.save();
    }

    /// The changes that are in place and should be judged now.
    pub(in crate::node) fn due(&self) -> Vec<(K, U)> {
        let due = self.all.iter().filter(|(_, trial)| !trial.withheld && trial.due <= now());
        due.map(|(key, trial)| (key.clone(), trial.undo.clone())).collect()
    }

    /// The changes whose trials have not ended, whether they are in place or not.
    pub(in crate::node) fn unproven(&self) -> impl Iterator<Item = (&K, &U)> {
        self.all.iter().map(|(key, trial)| (key, &trial.undo))
    }

    /// How to undo a change that is on trial and has not been undone.
    pub(in crate::node) fn in_place(&self, key: &K) -> Option<&U> {
        self.all.get(key).filter(|trial| !trial.withheld).map(|trial| &trial.undo)
    }

    /// The changes that must not be made now.
    pub(in crate::node) fn withheld(&self) -> impl Iterator<Item = &K> {
        self.all.iter().filter(|(_, trial)| trial.withheld && trial.due > now()).map(|(key, _)| key)
    }

    /// Whether the API server answers as it did before a change.
    pub(in crate::node) async fn api_answers(&self, key: &K) -> bool {
        let servers = self.all.get(key).map(|trial| &trial.servers[..]).unwrap_or_default();
        !join_all(servers.iter().map(|server| answers(server, PROBES))).await.contains(&false)
    }

    /// Judges a change again later. Until then it is `withheld`, or else stays in place.
    pub(in crate::node) fn postpone(&mut self, key: &K, withheld: bool) {
        if let Some(trial) = self.all.get_mut(key) {
            trial.withheld = withheld;
            trial.pause = (trial.pause * 4).clamp(FIRST_PAUSE_SECONDS, LONGEST_PAUSE_SECONDS);
            trial.due = now() + trial.pause;
            self.save();
        }
    }

    /// Ends the trials of changes that proved harmless, or that are no longer wanted.
    pub(in crate::node) fn end(&mut self, ended: impl Fn(&K) -> bool) {
        if self.all.extract_if(.., |key, _| ended(key)).count() > 0 {
            self.save();
        }
    }
}
