//! Stands in for databases that run elsewhere. Their usual sockets lead there, so tools and the other loops work.

use anyhow::{Context, Result};
use ovsdb::{Endpoint, Options};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::mirror::Mirror;
use crate::probe::Readiness;
use crate::process::TICK;
use crate::settings::{Database, Paths, Settings};
use crate::state::{Local, Report};
use crate::{northd, relays};

pub(crate) async fn run(
    paths: &Paths,
    settings: &Settings,
    remotes: [&str; 2],
    local: &watch::Sender<Local>,
) -> Result<()> {
    let connect = |database: Database| {
        let mut options = Options::new(Endpoint::parse_list(remotes[database as usize])?, database.name())
            .table(database.global_table(), ["options"]);
        options.tls = settings.certificates();
        let mut mirror = Mirror::new(options);
        mirror.expose(&paths.runtime(database, "sock"))?;
        anyhow::Ok((mirror, Readiness::new(paths, database.name())))
    };
    let mut databases = [connect(Database::Nb)?, connect(Database::Sb)?];
    let mut northd = Readiness::new(paths, northd::NAME);
    Readiness::new(paths, relays::NAME).set(&Ok(()));
    loop {
        let mut state = Local::default();
        for ((mirror, readiness), report) in databases.iter_mut().zip(&mut state.reports) {
            mirror.update()?;
            readiness.set(&mirror.content().map(drop));
            *report = Some(Report { leader: mirror.content().is_ok(), ..Report::default() });
        }
        let global = databases[1].0.content().ok().and_then(|sb| sb.rows(Database::Sb.global_table()).next());
        let version = global.and_then(|row| row.map_get("options", "northd_internal_version"));
        northd.set(&version.map(drop).context("none has written to the southbound database"));
        (state.northd_active, state.northd_version) = (version.is_some(), version.map(str::to_owned));
        local.send_if_modified(|local| std::mem::replace(local, state.clone()) != state);
        sleep(TICK).await;
    }
}
