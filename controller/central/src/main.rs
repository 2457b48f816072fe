//! `weir-central`: the main process of an `ovn-central` pod. See `docs/operations/high-availability.md`.
//!
//! One [`member`] loop per database runs its `ovsdb-server` and does what [`plan`] decides. Members learn about
//! each other through the Kubernetes API ([`api`]), but one with an intact file also starts without it.

mod api;
mod backup;
mod external;
mod former_clients;
mod global_services;
mod interconnection;
mod ipsec;
mod member;
mod mirror;
mod nodes;
mod northd;
mod plan;
mod probe;
mod process;
mod relays;
mod secret;
mod settings;
mod signer;
mod state;
mod storage;
mod verify;

use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use settings::{Database, Paths, Settings};

/// Runs OVN's databases and ovn-northd, alone or as a Raft cluster.
#[derive(Parser)]
#[command(name = "weir-central", version)]
struct Arguments {
    #[command(flatten)]
    paths: Paths,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run the databases and ovn-northd until SIGTERM
    Run(Box<Settings>),
    /// Fail, with the reason, unless this member is ready
    Probe {
        /// Fail only if a process hangs
        #[arg(long)]
        live: bool,
    },
    /// Write a snapshot of a database to standard output
    Backup { database: Database },
    /// Replace the contents of a running database with the snapshot on standard input
    Restore { database: Database },
    /// Compare the southbound database with what a new ovn-northd writes to a copy, and print the result as JSON
    Verify,
    /// Import the Services that this cluster and its peers export, until SIGTERM
    GlobalServices(global_services::Options),
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let Arguments { paths, command } = Arguments::parse();
    let result = match command {
        Command::Run(settings) => run(paths, &settings).await,
        Command::Probe { live } => probe::check(&paths, live).await,
        Command::Backup { database } => backup::backup(&paths, database, std::io::stdout()).await,
        Command::Restore { database } => backup::restore(&paths, database, std::io::stdin()).await,
        Command::Verify => verify::run(&paths).await,
        Command::GlobalServices(options) => global_services::run(options).await,
    };
    result.map_or_else(
        |error| {
            eprintln!("weir-central: {error:#}");
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}

async fn run(mut paths: Paths, settings: &Settings) -> Result<()> {
    anyhow::ensure!(
        !settings.node_certificates || (settings.tls && settings.pod.is_some()),
        "--node-certificates needs --tls and --pod"
    );
    anyhow::ensure!(!settings.ipsec || settings.pod.is_some(), "--ipsec needs --pod");
    runtime::logging::start(
        runtime::logging::Format::Text,
        runtime::logging::parse_filter(&settings.log)?,
        std::io::stderr,
    )?;
    runtime::process::raise_file_limit();
    let mut terminate = signal(SignalKind::terminate())?;
    std::fs::create_dir_all(&paths.run)?;
    std::fs::create_dir_all(&paths.data)?;
    if let Some(volume) = &settings.volume {
        paths.move_to(volume)?;
    }
    let paths = &paths;
    probe::reset(paths);

    let local = watch::Sender::new(state::Local::default());
    let api = api::Api::connect(settings).await?;
    let prepare = async {
        secret::provide(settings, api.kube()).await;
        former_clients::check(settings, &api).await
    };
    let former_remain = tokio::select! {
        remain = prepare => remain,
        _ = terminate.recv() => return Ok(()),
    };

    let former_clients = former_clients::follow(settings, &api, former_remain);
    let [mut nb, mut sb] =
        Database::ALL.map(|database| member::Member::new(database, paths, settings, &api, &local));
    let mut northd = northd::Northd::new(paths, settings, &api, &local);
    let nodes = nodes::run(paths, settings, api.kube());
    let relays = relays::run(paths, settings);
    let ipsec = ipsec::run(paths, settings, api.kube());
    let interconnection = interconnection::run(paths, settings, &api, &local);
    let databases = async {
        match settings.external() {
            Some(remotes) => return external::run(paths, settings, remotes, &local).await,
            None => tokio::join!(nb.run(), sb.run(), northd.run(), relays),
        };
        Ok(())
    };
    tokio::select! {
        result = databases => result?,
        _ = async { tokio::join!(api.run(&local), nodes, ipsec, interconnection, former_clients) } => {}
        _ = terminate.recv() => {}
        _ = tokio::signal::ctrl_c() => {}
    }
    tokio::join!(northd.stop(), nb.stop(), sb.stop());
    Ok(())
}
