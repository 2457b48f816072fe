//! Runs `ovn-northd`. Every member has one, and the one that gets the southbound database's lock is active.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use ovsdb::unixctl::Daemon;
use tokio::sync::watch;

use crate::api::Api;
use crate::probe::Readiness;
use crate::process::{Process, TICK, output};
use crate::settings::{Database, Paths, Settings};
use crate::state::Local;

pub(crate) const NAME: &str = "ovn-northd";

pub(crate) struct Northd<'a> {
    paths: &'a Paths,
    settings: &'a Settings,
    api: &'a Api,
    local: &'a watch::Sender<Local>,
    process: Process,
    /// The remote and cluster ID of each database when it started. It would reject a new cluster as stale.
    started_with: [(String, Option<String>); 2],
    next_version_check: Instant,
}

impl<'a> Northd<'a> {
    pub(crate) fn new(
        paths: &'a Paths,
        settings: &'a Settings,
        api: &'a Api,
        local: &'a watch::Sender<Local>,
    ) -> Self {
        let (process, started_with) = Default::default();
        Self { paths, settings, api, local, process, started_with, next_version_check: Instant::now() }
    }

    pub(crate) async fn run(&mut self) {
        let mut readiness = Readiness::new(self.paths, NAME);
        loop {
            readiness.set(&self.tick().await);
            tokio::time::sleep(TICK).await;
        }
    }

    pub(crate) async fn stop(&mut self) {
        self.process.stop(Daemon::in_rundir(&self.paths.run, NAME).ok()).await;
    }

    async fn tick(&mut self) -> Result<()> {
        let members = self.api.view().await.members;
        let reports = self.local.borrow().reports.clone().map(Option::unwrap_or_default);
        let wanted = Database::ALL.map(|database| {
            let cluster = reports[database as usize].storage.clustered().map(|own| own.cluster.clone());
            (self.settings.own_remote(self.paths, &members, database), cluster)
        });
        if wanted != self.started_with {
            self.stop().await;
            self.started_with = wanted;
        }
        if !self.process.is_running(NAME) {
            self.set_active(false);
            // It backs off for seconds if the databases are not there yet.
            if self.process.may_start() && (members.len() > 1 || reports.iter().all(|report| report.leader)) {
                self.start()?;
            }
            bail!("starting");
        }
        let control = Daemon::in_rundir(&self.paths.run, NAME)?.timeout(Duration::from_secs(2));
        let active = match control.northd_status().await {
            // It does not answer during a long recompute. The liveness probe finds one that hangs.
            Err(ovsdb::unixctl::Error::Timeout(..)) => true,
            status => status? == "active",
        };
        self.set_active(active);
        if active && self.next_version_check < Instant::now() {
            self.next_version_check = Instant::now() + Duration::from_secs(10);
            self.read_version().await;
        }
        ensure!(members.len() > 1 || active, "waiting for the southbound database");
        Ok(())
    }

    fn set_active(&self, active: bool) {
        self.local.send_if_modified(|local| {
            local.northd_version.take_if(|_| !active);
            std::mem::replace(&mut local.northd_active, active) != active
        });
    }

    async fn read_version(&self) {
        let database = format!("--db={}", self.paths.socket(Database::Sb));
        let get = [&database, "--timeout=2", "get", "SB_Global", ".", "options:northd_internal_version"];
        if let Ok(version) = output("ovn-sbctl", &get).await {
            self.local.send_modify(|local| local.northd_version = Some(version.trim().replace('"', "")));
        }
    }

    fn start(&mut self) -> Result<()> {
        for entry in std::fs::read_dir(&self.paths.run)?.flatten() {
            if entry.file_name().to_string_lossy().starts_with("ovn-northd.") {
                std::fs::remove_file(entry.path())?;
            }
        }
        let [(nb, _), (sb, _)] = &self.started_with;
        let mut arguments = self.settings.daemon_arguments();
        arguments.extend([
            format!("--ovnnb-db={nb}"),
            format!("--ovnsb-db={sb}"),
            format!("--n-threads={}", self.settings.northd_threads),
            format!("--pidfile={}/{NAME}.pid", self.paths.run.display()),
        ]);
        self.process.start(NAME, &arguments)
    }
}
