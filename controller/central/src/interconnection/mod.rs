//! Joins other clusters with `ovn-ic`; see `docs/tasks/interconnection.md`.
//!
//! The pod with the active `ovn-northd` does this. It follows the [`Membership`] that the controller writes to the
//! northbound database. `ovn-ic` announces routes but learns none, because it cannot refuse those that overlap.

mod global;
mod ports;
mod routes;
mod zones;

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use crds::interconnection::{CONFIG_MAP, Membership, State, Zone};
use crds::keys;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::ResourceExt;
use kube::api::{Patch, PatchParams};
use ovsdb::{Endpoint, Filter, Options, TransactionBuilder};
use serde_json::json;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use self::global::Global;
use self::zones::Zones;
use crate::api::Api;
use crate::mirror::Mirror;
use crate::process::{Process, REFRESH, TICK};
use crate::settings::{Database, Paths, Settings};
use crate::state::Local;

const NAME: &str = "ovn-ic";
/// The key in `external_ids` of the rows that are written here. A route's has the zone that it leads to.
const OWNER: &str = "weir-ic-zone";
/// How many refused routes are named.
const NAMED: usize = 10;

pub(crate) async fn run(paths: &Paths, settings: &Settings, api: &Api, local: &watch::Sender<Local>) {
    let Some(client) = api.kube() else { return };
    let (config_maps, mut local) = (kube::Api::namespaced(client, &settings.namespace), local.subscribe());
    loop {
        let _ = local.wait_for(|local| local.northd_active).await;
        let global = Mirror::new(own(paths, Database::Nb).table("NB_Global", global::COLUMNS));
        let mut agent = Agent { paths, settings, api, global, link: None };
        tokio::select! {
            () = agent.run(&config_maps) => {}
            _ = local.wait_for(|local| !local.northd_active) => {}
        }
    }
}

/// This pod's copy of a database. A follower passes writes on.
fn own(paths: &Paths, database: Database) -> Options {
    let mut options = Options::new(vec![Endpoint::Unix(paths.runtime(database, "sock"))], database.name());
    options.leader_only = false;
    options
}

/// Where `ovn-ic`, `ovn-ic-nbctl` and `ovn-ic-sbctl` look for a database.
fn socket(paths: &Paths, database: Database) -> PathBuf {
    paths.run.join(format!("ovn_ic_{}_db.sock", database.short()))
}

struct Agent<'a> {
    paths: &'a Paths,
    settings: &'a Settings,
    api: &'a Api,
    global: Mirror,
    link: Option<Link>,
}

/// What runs while the cluster joins, is in or leaves a zone.
struct Link {
    zone: Zone,
    nb: Mirror,
    sb: Mirror,
    ic_nb: Mirror,
    ic_sb: Mirror,
    daemon: Process,
    /// The cluster's own databases, as the daemon was given them.
    remotes: [String; 2],
    /// The result of the last pass, until something changes.
    state: Option<State>,
}

impl Agent<'_> {
    async fn run(&mut self, config_maps: &kube::Api<ConfigMap>) {
        // An earlier pod may have left a state.
        let (mut last, mut due, mut failing) = (None, Some(Instant::now()), false);
        loop {
            sleep(TICK).await;
            let state = match self.tick().await {
                Ok(Pass::Pending) => continue,
                Ok(Pass::Off) => None,
                Ok(Pass::Joined(state)) => Some(state),
                Err(error) => {
                    let mut state = State::default();
                    state.problems.push(format!("{error:#}"));
                    Some(state)
                }
            };
            if state != last {
                let notes = state.iter().flat_map(|state| state.problems.iter().chain(&state.refused));
                notes.for_each(|note| warn!("interconnection: {note}"));
                (last, due) = (state, Some(Instant::now()));
            }
            if due.is_some_and(|due| due <= Instant::now()) {
                // It is repeated, since replacing the ConfigMap drops the annotation.
                let published = timeout(REFRESH, publish(config_maps, last.as_ref())).await;
                let error = published.unwrap_or_else(|late| Err(late.into())).err();
                if let Some(error) = error.as_ref().filter(|_| !failing) {
                    warn!("failed to annotate ConfigMap {CONFIG_MAP}: {error:#}");
                }
                failing = error.is_some();
                due = (failing || last.is_some()).then(|| Instant::now() + REFRESH);
            }
        }
    }

    async fn tick(&mut self) -> Result<Pass> {
        let mut changed = self.global.update()?;
        let Ok(replica) = self.global.content() else { return Ok(Pass::Pending) };
        let global = Global::read(replica)?;
        let staying = global.wanted.as_ref().filter(|wanted| global.is_compatible(&wanted.zone));
        let Some(zone) = staying.map(|it| &it.zone).or(global.joined.as_ref()) else {
            self.link = None;
            return Ok(Pass::Off);
        };
        let link = match self.link.take_if(|link| link.zone == *zone) {
            Some(link) => link,
            None => Link::new(self.paths, self.settings, zone)?,
        };
        let link = self.link.insert(link);
        for mirror in [&mut link.nb, &mut link.sb, &mut link.ic_nb, &mut link.ic_sb] {
            changed |= mirror.update()?;
        }
        link.state.take_if(|_| changed);
        if link.nb.content().and(link.sb.content()).is_err()
            || link.ic_nb.is_connecting()
            || link.ic_sb.is_connecting()
        {
            return Ok(Pass::Pending);
        }
        let Some(membership) = staying else { return link.leave(&global).await.map(|()| Pass::Pending) };
        let mut state = match link.state.clone() {
            Some(state) => state,
            None => link.join(&global, membership).await?,
        };
        link.state = Some(state.clone());
        let members = self.api.view().await.members;
        let remotes = Database::ALL.map(|database| self.settings.own_remote(self.paths, &members, database));
        link.keep_running(self.paths, self.settings, remotes).await?;
        state
            .problems
            .extend(link.zones().err().map(|error| format!("{error:#}; the routes stay as they are")));
        Ok(Pass::Joined(state))
    }
}

enum Pass {
    Off,
    /// There is nothing to say yet.
    Pending,
    Joined(State),
}

impl Link {
    fn new(paths: &Paths, settings: &Settings, zone: &Zone) -> Result<Self> {
        let shared = |database: Database| {
            let port = zone.ports[database as usize];
            let endpoints = zone.hosts.iter().cloned().map(|host| match zone.tls {
                true => Endpoint::Ssl { host, port },
                false => Endpoint::Tcp { host, port },
            });
            let mut options = Options::new(endpoints.collect(), database.name().replace("OVN_", "OVN_IC_"));
            options.tls = zone.tls.then(|| crate::mirror::certificates(&settings.ic_tls_directory));
            let mut mirror = Mirror::new(zones::tables(options, database));
            mirror.expose(&socket(paths, database)).map(|()| mirror)
        };
        let nb = own(paths, Database::Nb)
            .table("Logical_Router", ["name", "static_routes", "policies"])
            .filter("Logical_Router", Filter::equals("name", &*zone.router));
        let sb = own(paths, Database::Sb).table("Chassis", ["other_config", "encaps"]).table("Encap", ["ip"]);
        Ok(Self {
            zone: zone.clone(),
            nb: Mirror::new(routes::tables(ports::tables(nb))),
            sb: Mirror::new(sb),
            ic_nb: shared(Database::Nb)?,
            ic_sb: shared(Database::Sb)?,
            daemon: Process::default(),
            remotes: Default::default(),
            state: None,
        })
    }

    fn zones(&self) -> Result<Zones<'_>> {
        Ok(Zones { own: &self.zone, nb: self.ic_nb.content()?, sb: self.ic_sb.content()? })
    }

    /// Brings the northbound database in line. Without the shared databases, it works from what was learned before.
    async fn join(&self, global: &Global<'_>, membership: &Membership) -> Result<State> {
        let (nb, zone, mut state) = (self.nb.content()?, &self.zone, State::default());
        if global.name != zone.name {
            ensure!(
                !self.zones()?.is_foreign(self.sb.content()?),
                "another cluster has the az-name {}; choose another",
                zone.name
            );
        }
        let router = nb.rows("Logical_Router").next();
        let router = router.with_context(|| format!("the router {} does not exist", zone.router))?;
        let (zones, mut transaction) = (self.zones().ok(), TransactionBuilder::new());
        let mut ports = ports::current(nb, zone);
        if let Some(zones) = &zones {
            ports = zones.ports(&ports, &mut state.problems);
            state.zones = zones.others();
        }
        ports::write(nb, router, membership, &ports, &mut transaction);
        let known = routes::current(nb, router);
        let offers = zones.as_ref().map_or_else(|| known.clone(), |zones| zones.offers(&ports));
        let (accepted, refused) = routes::select(offers, &known, membership);
        let mut barriers =
            zones.as_ref().map_or_else(|| routes::outbound_barriers(nb, router), Zones::barriers);
        barriers.extend(routes::inbound_barriers(membership, &ports));
        let remote = routes::write(nb, router, &ports, &accepted, barriers, &mut transaction);
        global.join(membership, &remote, &mut transaction);
        self.nb.write(transaction.build()).await?;

        state.routes = remote.len();
        state.routing = Some(routes::by_zone(zone, &accepted));
        state.refused.extend(refused.iter().take(NAMED).cloned());
        state.refused.extend(
            (refused.len() > NAMED).then(|| format!("{} more routes are refused", refused.len() - NAMED)),
        );
        let problems = [
            (membership.gateways.is_empty(), "no node of gw-nodes runs Open vSwitch"),
            (global.ipsec, "the tunnels between clusters do not work with IPsec"),
        ];
        state
            .problems
            .extend(problems.iter().filter(|(holds, _)| *holds).map(|(_, text)| (*text).to_owned()));
        Ok(state)
    }

    /// One step of leaving. The record goes last, so that another pod can finish.
    async fn leave(&mut self, global: &Global<'_>) -> Result<()> {
        self.daemon.stop(None).await;
        let (nb, sb, mut transaction) = (self.nb.content()?, self.sb.content()?, TransactionBuilder::new());
        if let Some(router) = nb.rows("Logical_Router").next() {
            ports::remove(nb, router, &self.zone, &mut transaction);
            routes::write(nb, router, &[], &[], Vec::new(), &mut transaction);
        }
        global.leave(&mut transaction);
        self.nb.write(transaction.build()).await?;
        self.sb.write(zones::forget_remote_chassis(sb)).await?;
        match self.zones() {
            Ok(zones) => self.ic_sb.write(zones.withdraw(sb)).await?,
            Err(error) if global.wanted.is_some() => {
                warn!("the zone {} stays registered: {error:#}", self.zone.name)
            }
            Err(error) => {
                return Err(error.context(format!("failed to unregister the zone {}", self.zone.name)));
            }
        }
        self.nb.write(vec![global.forget()]).await?;
        info!("left the zone {}", self.zone.name);
        Ok(())
    }

    async fn keep_running(&mut self, paths: &Paths, settings: &Settings, remotes: [String; 2]) -> Result<()> {
        if std::mem::replace(&mut self.remotes, remotes) != self.remotes {
            self.daemon.stop(None).await;
        }
        if self.daemon.is_running(NAME) || !self.daemon.may_start() {
            return Ok(());
        }
        let mut arguments = settings.daemon_arguments();
        arguments.push(format!("--unixctl={}/{NAME}.ctl", paths.run.display()));
        for (database, remote) in Database::ALL.into_iter().zip(&self.remotes) {
            let (short, shared) = (database.short(), socket(paths, database));
            arguments.extend([
                format!("--ovn{short}-db={remote}"),
                format!("--ic-{short}-db=unix:{}", shared.display()),
            ]);
        }
        self.daemon.start(NAME, &arguments)
    }
}

async fn publish(config_maps: &kube::Api<ConfigMap>, state: Option<&State>) -> Result<()> {
    let text = state.map(|state| json!(state).to_string());
    let config = config_maps.get_opt(CONFIG_MAP).await?;
    if config.is_some_and(|config| config.annotations().get(keys::IC_STATE) != text.as_ref()) {
        let patch = Patch::Merge(json!({"metadata": {"annotations": {keys::IC_STATE: text}}}));
        config_maps.patch(CONFIG_MAP, &PatchParams::default(), &patch).await?;
    }
    Ok(())
}
