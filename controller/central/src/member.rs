//! Runs one database's `ovsdb-server` and carries out the decisions of [`crate::plan`].

use std::collections::BTreeSet;
use std::fs;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use ovsdb::unixctl::{self, ClusterServer, ClusterStatus, Daemon, Role};
use serde_json::json;
use tokio::sync::watch;
use tracing::{info, warn};

use crate::api::Api;
use crate::plan::{self, Duty, Situation, Step};
use crate::probe::Readiness;
use crate::process::{Process, TICK, output};
use crate::settings::{Database, Paths, Settings, parse_remote};
use crate::state::{Local, Report, Source, Storage};
use crate::storage::{self, Files};

/// After this many starts without serving the database, its file counts as failing.
const MAX_STARTS: u32 = 3;
/// Long enough for a leader's report to mention a server that has just joined.
const ISOLATION: Duration = Duration::from_secs(15);
/// How long a server still counts as current after its leader is gone.
const CURRENT: Duration = Duration::from_secs(10);
/// How long a disruptive duty must persist, so that it does not rest on a view from before a change.
const SETTLE: Duration = Duration::from_secs(4);

pub(crate) struct Member<'a> {
    database: Database,
    paths: &'a Paths,
    settings: &'a Settings,
    api: &'a Api,
    local: &'a watch::Sender<Local>,
    server: Process,
    control: Daemon,
    report: Report,
    /// Starts since the server last served the database.
    starts: u32,
    /// When the server last knew a leader, or was started.
    connected: Instant,
    /// When [`plan::is_current`] last held.
    current: Option<Instant>,
    /// The end of the log in the previous round.
    log_end: u64,
    /// The current duty, and when it is due.
    pending: Option<(Duty, Instant)>,
    founded: bool,
    schema_checked: bool,
    /// The scheme on which the running server listens for clients.
    scheme: &'static str,
}

impl<'a> Member<'a> {
    pub(crate) fn new(
        database: Database,
        paths: &'a Paths,
        settings: &'a Settings,
        api: &'a Api,
        local: &'a watch::Sender<Local>,
    ) -> Self {
        Self {
            database,
            paths,
            settings,
            api,
            local,
            server: Process::default(),
            control: Daemon::at(paths.runtime(database, "ctl")),
            report: Report::default(),
            starts: 0,
            connected: Instant::now(),
            current: None,
            log_end: 0,
            pending: None,
            founded: false,
            schema_checked: false,
            scheme: settings.scheme(),
        }
    }

    pub(crate) async fn run(&mut self) {
        let mut readiness = Readiness::new(self.paths, self.database.name());
        loop {
            readiness.set(&self.tick().await);
            tokio::time::sleep(TICK).await;
        }
    }

    pub(crate) async fn stop(&mut self) {
        self.server.stop(Some(self.control.clone())).await;
    }

    /// One round. An error is the reason why the member is not ready.
    async fn tick(&mut self) -> Result<()> {
        let view = self.api.view().await;
        let addresses = &self.settings.addresses;
        let me = *addresses.iter().find(|own| view.members.contains(own)).unwrap_or(&addresses[0]);
        let address = self.settings.remote(me, self.database.raft_port());

        let running = self.server.is_running(self.database.name());
        let status = if running {
            self.follow_scheme().await?;
            self.observe().await
        } else {
            self.report = Report { storage: self.inspect()?, ..Report::default() };
            Ok(None)
        };
        self.report.outdated = self
            .report
            .storage
            .clustered()
            .is_some_and(|own| parse_remote(&own.address) != parse_remote(&address));
        let raft_is_plain =
            self.report.storage.clustered().is_some_and(|own| own.address.starts_with("tcp:"));
        self.report.plain = raft_is_plain || self.settings.scheme() == "tcp";
        self.report.northd = (self.database == Database::Sb).then(|| self.local.borrow().northd_active);
        let report = Some(self.report.clone());
        self.local.send_if_modified(|local| {
            std::mem::replace(&mut local.reports[self.database as usize], report.clone()) != report
        });

        let shared = view.shared.as_ref().map(|shared| &shared[self.database as usize]);
        self.founded &= shared.is_none_or(|shared| shared.source == Some(Source::Member(me)));
        let own = self.report.clone();
        let failing = !running && self.starts >= MAX_STARTS;
        let (founded, isolated) = (self.founded, self.connected.elapsed() > ISOLATION);
        if let (Ok(Some(status)), Some(shared)) = (&status, shared)
            && plan::is_current(&own, shared, status)
        {
            self.current = Some(Instant::now());
        }
        let current = self.current.is_some_and(|at| at.elapsed() < CURRENT);
        let it = Situation {
            me,
            members: &view.members,
            own: &own,
            shared,
            failing,
            isolated,
            current,
            founded,
            always_raft: self.settings.always_raft,
        };
        let version = shared.map_or("", |shared| &shared.version);

        let step = plan::step(&it);
        if step != Step::Serve {
            return self.change(step, me, &address, version).await;
        }
        if !running {
            self.start().await?;
            ensure!(!failing, "ovsdb-server keeps exiting; see this pod's log");
            bail!("ovsdb-server is starting");
        }
        let status = status?;
        let timer = Duration::from_millis(self.settings.election_timer);
        if let Some(duty) = self.when_due(plan::duty(&it, status.as_ref(), timer))
            && let Err(error) = self.perform(&duty, status.as_ref(), version).await
        {
            warn!("{}: {duty:?} failed: {error:#}", self.database.name());
        }
        let Some(status) = status else { return Ok(()) };
        ensure!(
            view.members != [me] || status.has_leader(),
            "this copy may lack the latest changes; list the former members again, or accept it with \
             `weir {} restore --from NODE`",
            self.database.short()
        );
        ensure!(
            status.status == "cluster member" && status.has_leader(),
            "{}; a majority of the members must be running and connected",
            if status.status == "cluster member" { "no leader" } else { &status.status }
        );
        ensure!(
            view.members.contains(&me),
            "{me} is not in ovn.members; delete this pod once the others are ready"
        );
        ensure!(!own.outdated, "waiting to rejoin the cluster as {address}");
        if own.leader && !self.schema_checked {
            self.update_schema().await?;
        }
        self.schema_checked = own.leader;
        Ok(())
    }

    fn inspect(&self) -> Result<Storage> {
        storage::inspect(&self.paths.file(self.database), self.database)
    }

    /// Updates the report from the running server. A busy server keeps its last report.
    async fn observe(&mut self) -> Result<Option<ClusterStatus>> {
        let name = self.database.name();
        match self.control.call("ovsdb-server/get-db-storage-status", &[name]).await {
            Ok(answer) if answer.trim() == "status: ok" => self.starts = 0,
            // The data is inconsistent, or the server has left its cluster.
            Ok(answer) | Err(unixctl::Error::Refused(answer)) => {
                self.stop().await;
                self.starts = MAX_STARTS;
                bail!("ovsdb-server no longer serves the database: {}", answer.trim());
            }
            Err(unixctl::Error::Io(_)) => bail!("ovsdb-server is starting"),
            Err(error) => return Err(error.into()),
        }
        let (Storage::Joining(own) | Storage::Clustered(own)) = &self.report.storage else {
            self.report.leader = true;
            return Ok(None);
        };
        let status = self.control.cluster_status(name).await?;
        if status.has_leader() {
            self.connected = Instant::now();
        }
        if status.servers.iter().any(|server| server.is_self) {
            self.report.storage = Storage::Clustered(own.clone());
        }
        self.report.leader = status.role == Role::Leader;
        // Entries from the last round may still be on their way.
        let end = std::mem::replace(&mut self.log_end, status.log.1);
        let keeps_up = |server: &ClusterServer| {
            let responds =
                server.last_message.zip(status.election_timer).is_some_and(|(age, timer)| age < timer);
            server.is_self || (responds && server.match_index.is_some_and(|index| index + 1 >= end))
        };
        let mut servers: Vec<_> = status.servers.iter().filter(|_| self.report.leader).collect();
        servers.sort_by_key(|server| &server.id);
        self.report.servers = servers.iter().map(|server| server.id.clone()).collect();
        self.report.behind = servers.iter().filter(|it| !keeps_up(it)).map(|it| it.id.clone()).collect();
        Ok(Some(status))
    }

    /// Stops the server and takes a step other than serving.
    async fn change(&mut self, step: Step, me: IpAddr, address: &str, version: &str) -> Result<()> {
        self.stop().await;
        let files = Files { paths: self.paths, database: self.database, current: &self.report.storage };
        match &step {
            Step::Wait(reason) => bail!("{reason}"),
            Step::Serve => {}
            Step::Claim => {
                self.api.record(self.database, &Source::Member(me), &BTreeSet::new(), version).await?
            }
            Step::MakeStandalone => files.make_standalone().await?,
            Step::Found => files.found(address, self.settings.election_timer).await?,
            Step::Join { cluster, remotes } => files.join(cluster, address, remotes).await?,
        }
        info!("{}: {step:?}", self.database.name());
        (self.starts, self.founded) = (0, step == Step::Found);
        bail!("ovsdb-server is starting")
    }

    /// Delays a disruptive duty by [`SETTLE`], and repeats it only rarely.
    fn when_due(&mut self, duty: Option<Duty>) -> Option<Duty> {
        let pending = self.pending.take();
        let (duty, now) = (duty?, Instant::now());
        if matches!(duty, Duty::Record(_) | Duty::SetElectionTimer(_)) {
            return Some(duty);
        }
        let due = pending.filter(|(pending, _)| *pending == duty).map_or(now + SETTLE, |(_, due)| due);
        self.pending = Some((duty.clone(), if due <= now { now + SETTLE * 10 } else { due }));
        (due <= now).then_some(duty)
    }

    async fn perform(&self, duty: &Duty, status: Option<&ClusterStatus>, version: &str) -> Result<()> {
        let name = self.database.name();
        match duty {
            Duty::Record(source) => {
                return self.api.record(self.database, source, &plan::holders(status), version).await;
            }
            Duty::Kick(id) => self.control.cluster_kick(name, id).await?,
            Duty::Reconnect => self.control.drop_connections().await?,
            Duty::Leave => self.control.cluster_leave(name).await?,
            Duty::SetElectionTimer(timer) => self.control.change_election_timer(name, *timer).await?,
        }
        info!("{name}: {duty:?}");
        Ok(())
    }

    async fn start(&mut self) -> Result<()> {
        if !self.server.may_start() {
            return Ok(());
        }
        let (paths, database) = (self.paths, self.database);
        if self.report.storage == Storage::Standalone {
            let files = Files { paths, database, current: &Storage::Standalone };
            files.drop_damaged_end().await?;
            files.update_schema().await?;
        }
        self.scheme = self.write_config()?;
        let mut arguments = self.settings.daemon_arguments();
        for (option, extension) in [("config-file", "json"), ("unixctl", "ctl"), ("pidfile", "pid")] {
            arguments.push(format!("--{option}={}", paths.runtime(database, extension).display()));
        }
        (self.starts, self.connected) = (self.starts.saturating_add(1), Instant::now());
        self.server.start("ovsdb-server", &arguments)
    }

    /// Writes the server's configuration file, and returns the scheme in it.
    fn write_config(&self) -> Result<&'static str> {
        let (paths, database, scheme) = (self.paths, self.database, self.settings.scheme());
        let mut remotes = self.settings.listeners(scheme, database.port());
        remotes.insert(format!("p{}", paths.socket(database)), json!({}));

        let config = json!({"remotes": remotes, "databases": {paths.file(database): {}}});
        fs::write(paths.runtime(database, "json"), config.to_string())?;
        Ok(scheme)
    }

    /// Switches the client port without a restart, so that the relays and their nodes stay connected.
    async fn follow_scheme(&mut self) -> Result<()> {
        if self.scheme != self.settings.scheme() {
            let scheme = self.write_config()?;
            self.control.call("ovsdb-server/reload", &[]).await?;
            self.scheme = scheme;
        }
        Ok(())
    }

    /// Converts a cluster's database to a newer schema. Never to an older one, because members of the
    /// previous release can still become leader during an upgrade.
    async fn update_schema(&self) -> Result<()> {
        let (socket, schema) = (self.paths.socket(self.database), self.paths.schema(self.database));
        let numbers = |text: String| text.trim().split('.').map(str::parse).collect::<Result<Vec<u32>, _>>();
        let ask = ["--timeout=30", "get-schema-version", &socket, self.database.name()];
        let live = output("ovsdb-client", &ask);
        if numbers(live.await?)? < numbers(storage::tool(&["schema-version", &schema]).await?)? {
            let backup = storage::backup_path(&self.paths.file(self.database));
            info!(
                "converting {} to this release's schema; the old data is in {backup}",
                self.database.name()
            );
            crate::backup::backup(self.paths, self.database, fs::File::create(backup)?).await?;
            output("ovsdb-client", &["--timeout=600", "convert", &socket, &schema]).await?;
        }
        Ok(())
    }
}
