//! `weir-gateway`: makes the network namespace of a NAT or egress gateway pod match its mounted configuration.
//!
//! It keeps no state outside the kernel, and leaves everything in place when it exits, except its BGP sessions.

mod agent;
mod config;
mod flows;
mod forwarding;
mod frr;
mod interfaces;
mod readiness;
mod routes;
mod ruleset;
mod table;
mod tunnel;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};
use tokio::signal::unix::{SignalKind, signal};

use crate::forwarding::Forwarding;
use crate::frr::Frr;

/// Applies the addresses, routes, NAT rules and limits of a gateway pod, and repairs them when they drift.
#[derive(Parser)]
#[command(name = "weir-gateway", version)]
struct Arguments {
    /// The directory that holds config.json.
    #[arg(long, default_value = crds::gateway::CONFIG_DIRECTORY)]
    config_directory: PathBuf,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Subcommand)]
enum Command {
    /// Succeeds if the running agent has applied its configuration, and otherwise prints why not.
    Ready,
    /// Sets the sysctls for forwarding these families, which needs a privileged container.
    Forward { families: Forwarding },
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let result = match arguments.command {
        Some(Command::Ready) => readiness::ask(),
        Some(Command::Forward { families }) => forward(families),
        None => run(&arguments.config_directory),
    };
    if let Err(error) = result {
        eprintln!("{error:#}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn forward(families: Forwarding) -> Result<()> {
    if families != Forwarding::None {
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(table::close())?;
    }
    families.apply()
}

fn run(directory: &Path) -> Result<()> {
    logging::start(logging::Format::TextWithoutTarget, logging::Filter::new("info"), std::io::stderr)?;
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let mut terminate = signal(SignalKind::terminate())?;
        let frr = Frr::default();
        let stopped = async {
            terminate.recv().await;
            frr.close_sessions().await;
        };
        tokio::select! {
            result = agent::run(directory, &frr) => result,
            result = frr.run() => result,
            () = stopped => Ok(()),
        }
    })
}
