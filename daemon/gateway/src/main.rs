//! `weir-gateway`: makes the network namespace of a NAT or egress gateway pod match its mounted configuration.
//!
//! It keeps no state outside the kernel, and leaves everything in place when it exits, except its BGP and BFD sessions.

mod agent;
mod bfd;
mod config;
mod files;
mod flows;
mod forwarding;
mod frr;
mod interfaces;
mod networks;
mod observer;
mod readiness;
mod routes;
mod ruleset;
mod table;
mod tunnel;
mod vty;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};
use tokio::signal::unix::{SignalKind, signal};

use crate::bfd::Bfd;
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
    Forward {
        families: Forwarding,
        /// Also count the packets and bytes of each connection.
        #[arg(long)]
        accounting: bool,
    },
    /// Serves metrics and logs connections, as observability.json says.
    Observe,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let result = match arguments.command {
        Some(Command::Ready) => readiness::ask(),
        Some(Command::Forward { families, accounting }) => forward(families, accounting),
        Some(Command::Observe) => until_terminated(observer::run(&arguments.config_directory), async {}),
        None => run(&arguments.config_directory),
    };
    if let Err(error) = result {
        eprintln!("{error:#}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn forward(families: Forwarding, accounting: bool) -> Result<()> {
    if families != Forwarding::None {
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(table::close())?;
    }
    if accounting && let Err(error) = forwarding::enable_accounting() {
        eprintln!("connections will have no counters: {error:#}");
    }
    families.apply()
}

fn run(directory: &Path) -> Result<()> {
    let frr = Frr::default();
    let bfd = Bfd::default();
    let work = async {
        tokio::select! {
            result = agent::run(directory, &frr, &bfd) => result,
            result = frr.run() => result,
            () = bfd.run() => Ok(()),
        }
    };
    until_terminated(work, frr.close_sessions())
}

/// Runs `work` until SIGTERM has arrived and `stop` has finished.
fn until_terminated(work: impl Future<Output = Result<()>>, stop: impl Future<Output = ()>) -> Result<()> {
    runtime::logging::start(
        runtime::logging::Format::TextWithoutTarget,
        runtime::logging::Filter::new("info"),
        std::io::stderr,
    )?;
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let mut terminate = signal(SignalKind::terminate())?;
        let stopped = async {
            terminate.recv().await;
            stop.await;
        };
        tokio::select! {
            result = work => result,
            () = stopped => Ok(()),
        }
    })
}
