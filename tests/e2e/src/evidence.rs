//! Saves the state of a lab for the case that a test fails.
//!
//! A failing test deletes its objects on its way out, before anyone knows that it has failed. So every clean-up begins
//! with a snapshot, and the last one is kept after a failure.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Result;
use lab::progress::say;
use lab::run::{command, output};
use lab::state::Lab;
use lab::{api, cache, collect, workspace_folder};
use serde_json::Value;

use crate::collections;

/// Clean-ups that follow each other this closely share the snapshot of the first.
const SAME_CLEANUP: Duration = Duration::from_secs(3);
/// The directories of a node that a snapshot has: the logs, and the databases of OVN and Open vSwitch.
const FILES: [&str; 2] = ["var/log/pods", "etc/origin"];

static LAST_CLEANUP: Mutex<Option<Instant>> = Mutex::new(None);

/// A clean-up that is under way.
#[must_use]
pub struct Cleaning(());

impl Drop for Cleaning {
    fn drop(&mut self) {
        *LAST_CLEANUP.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }
}

/// Takes a snapshot. Call it at the start of a `Drop` that undoes something, and keep the result until its end.
pub fn before_cleanup(lab: &Lab) -> Cleaning {
    let last = *LAST_CLEANUP.lock().unwrap_or_else(PoisonError::into_inner);
    if last.is_none_or(|last| last.elapsed() > SAME_CLEANUP)
        && let Err(error) = snapshot(lab, &draft(lab))
    {
        say(format!("failed to save the state before a clean-up: {error:#}"));
    }
    Cleaning(())
}

/// After a failure, collects the lab's logs and the last snapshot in `target/e2e-logs/TEST`.
pub(crate) fn finish(lab: &Lab, failed: bool) {
    let folder = workspace_folder().join("target/e2e-logs").join(api::field_manager());
    let keep = || {
        cache::remove(&folder)?;
        collect::collect(lab, &folder)?;
        if draft(lab).exists() {
            lab::run::run("cp", [Path::new("-rT"), &draft(lab), &folder.join("before-cleanup")])?;
        }
        say(format!("the evidence is in {}", folder.display()));
        Ok(())
    };
    let kept = if failed { keep() } else { Ok(()) };
    if let Err(error) = kept.and(cache::remove(&draft(lab))) {
        say(format!("failed to collect the logs: {error:#}"));
    }
}

fn draft(lab: &Lab) -> PathBuf {
    lab.path(format!("run/evidence-{}", std::process::id()))
}

fn snapshot(lab: &Lab, folder: &Path) -> Result<()> {
    cache::remove(folder)?;
    fs::create_dir_all(folder)?;
    for node in lab.nodes()? {
        let target = folder.join(&node.name);
        let sources = FILES.map(|path| lab.node_dir(&node).join("fs").join(path));
        fs::create_dir_all(&target)?;
        // Files may vanish meanwhile, so the exit status is ignored.
        output(command("cp", ["-r"]).args(sources).arg(target))?;
    }
    let mut paths = collections::compiled();
    paths.push("/api/v1/events".into());
    for (path, objects) in paths.iter().zip(api::lists(lab, &paths)?) {
        if !objects.is_empty() {
            fs::write(
                folder.join(format!("{}.json", collections::plural(path))),
                Value::from(objects).to_string(),
            )?;
        }
    }
    Ok(())
}
