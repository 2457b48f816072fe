//! Runs on the machine what `uml/on-machine.sh` asks for.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

use anyhow::Result;

use crate::run::command;

/// The programs that the script stands in for.
pub(super) const PROGRAMS: [&str; 9] =
    ["apt-get", "buildah", "cargo", "cc", "git", "go", "micromamba", "mmdebstrap", "strip"];

struct Running {
    folder: PathBuf,
    process: Child,
}

/// A folder in which each request is a folder with a script named `run`.
pub(super) struct Requests {
    folder: PathBuf,
    running: Vec<Running>,
}

impl Requests {
    pub(super) fn create(folder: PathBuf) -> Result<Self> {
        fs::create_dir(&folder)?;
        Ok(Self { folder, running: Vec::new() })
    }

    /// Starts the new requests, and answers those that have ended.
    pub(super) fn serve(&mut self) -> Result<()> {
        for entry in fs::read_dir(&self.folder)? {
            let folder = entry?.path();
            if folder.join("run").exists() {
                self.running.push(Running { process: start(&folder)?, folder });
            }
        }

        for mut request in std::mem::take(&mut self.running) {
            match request.process.try_wait()? {
                Some(status) => {
                    let draft = request.folder.join("draft");
                    fs::write(&draft, status.code().unwrap_or(1).to_string())?;
                    fs::rename(draft, request.folder.join("status"))?;
                }
                None => self.running.push(request),
            }
        }
        Ok(())
    }
}

fn start(folder: &Path) -> Result<Child> {
    let script = folder.join("started");
    fs::rename(folder.join("run"), &script)?;

    let mut bash = command("bash", [script]);
    bash.env_clear().stdin(Stdio::null());
    bash.stdout(File::create(folder.join("stdout"))?).stderr(File::create(folder.join("stderr"))?);
    Ok(bash.spawn()?)
}
