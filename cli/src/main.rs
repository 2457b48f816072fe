//! `weir`: installs Weir and inspects a running cluster. As `kubectl-ko`, it replaces Kube-OVN's kubectl
//! plugin.
//!
//! It reaches the cluster through `kubectl`, and the controller and the daemons by running itself in their
//! pods. `upgrade` and `uninstall` also run in Helm hooks, so they use the API directly.

mod arguments;
mod causes;
mod database;
mod diagnostics;
mod drops;
mod explain;
mod health;
mod kubectl;
mod manifests;
mod migrate;
mod output;
mod preview;
mod rpc;
mod status;
mod target;
mod text;
mod tls;
mod tools;
mod trace;
mod ui;
mod uninstall;
mod upgrade;

use std::io::Write;
use std::process::ExitCode;

use clap::{CommandFactory, Parser};

use arguments::{Arguments, Command};

fn main() -> ExitCode {
    // `kubectl ko nbctl …` starts `kubectl-ko nbctl …`: the same commands.
    match run(Arguments::parse()) {
        Ok(code) => code,
        // The reader closed the pipe, as in `weir … | head`.
        Err(error) if is_broken_pipe(&error) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("weir: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: Arguments) -> anyhow::Result<ExitCode> {
    let default = std::env::var("KUBE_OVN_NS").unwrap_or_else(|_| "kube-system".to_owned());
    let namespace = arguments.namespace.clone().unwrap_or_else(|| default.clone());
    let mut cluster = kubectl::Cluster::new(arguments.kubectl, namespace);
    if let Command::Trace(_)
    | Command::OvnTrace(_)
    | Command::Tcpdump { .. }
    | Command::Explain(_)
    | Command::Plan { filename: Some(_), .. } = arguments.command
    {
        cluster = cluster.for_objects(arguments.namespace, default);
    }
    match arguments.command {
        Command::Manifests(options) => {
            print(&manifests::render(&options, cluster.namespace())?)?;
            Ok(ExitCode::SUCCESS)
        }
        Command::Migrate(options) => migrate::run(&cluster, &options),
        Command::Upgrade(options) => upgrade::run(&cluster, &options),
        Command::Uninstall(options) => uninstall::run(&cluster, &options),
        Command::Nb(action) => database::NORTHBOUND.run(&cluster, &action),
        Command::Sb(action) => database::SOUTHBOUND.run(&cluster, &action),
        Command::Tls(action) => tls::run(&cluster, &action),
        Command::Nbctl(pass) => database::NORTHBOUND.ctl(&cluster, &pass.arguments),
        Command::Sbctl(pass) => database::SOUTHBOUND.ctl(&cluster, &pass.arguments),
        Command::Vsctl(pass) => kubectl::switch(&cluster, "ovs-vsctl", &pass),
        Command::Ofctl(pass) => kubectl::switch(&cluster, "ovs-ofctl", &pass),
        Command::Dpctl(pass) => tools::dpctl(&cluster, &pass),
        Command::Appctl(pass) => kubectl::switch(&cluster, "ovs-appctl", &pass),
        Command::Trace(options) => trace::run(&cluster, &options, true),
        Command::OvnTrace(options) => trace::run(&cluster, &options, false),
        Command::Drops(options) => drops::run(&cluster, &options),
        Command::Tcpdump { arguments } => tools::tcpdump(&cluster, &arguments),
        Command::Diagnose(options) => tools::diagnose::run(&cluster, &options),
        Command::Perf(options) => tools::perf::run(&cluster, &options),
        Command::Log(options) => tools::bundle::run(&cluster, &options),
        Command::EnvCheck => tools::env_check(&cluster),
        Command::Reload(pace) => tools::reload(&cluster, &pace),
        Command::Ui(options) => ui::run(cluster, &options),
        Command::Status(options) => {
            let one_process = options.recipient.node.is_some() || target::is_local(&options.recipient);
            let full = !options.wait && (options.verbose || one_process);
            if full { diagnostics::status(&cluster, &options) } else { status::run(&cluster, &options) }
        }
        Command::Explain(options) => {
            let full =
                options.verbose || options.recipient.format.is_json() || target::is_local(&options.recipient);
            if full { diagnostics::explain(&cluster, &options) } else { explain::run(&cluster, &options) }
        }
        Command::Plan { filename: Some(file), controller } => {
            preview::run(&cluster, &controller.recipient(), &file)
        }
        Command::Plan { filename: None, controller } => diagnostics::plan(&cluster, &controller),
        Command::Rpc { method, controller } => diagnostics::relay(&cluster, &method, &controller),
        Command::Completion { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Arguments::command(), "weir", &mut script);
            print(&String::from_utf8(script)?)?;
            Ok(ExitCode::SUCCESS)
        }
        Command::Verify(options) => diagnostics::verify(&cluster, &options),
        Command::Watch(options) => diagnostics::watch(&cluster, &options),
    }
}

/// Writes to standard output. Unlike `print!`, returns an error if the pipe is closed.
fn print(text: &str) -> std::io::Result<()> {
    let mut out = std::io::stdout().lock();
    out.write_all(text.as_bytes())?;
    out.flush()
}

fn is_broken_pipe(error: &anyhow::Error) -> bool {
    let error = error.root_cause().downcast_ref::<std::io::Error>();
    error.is_some_and(|error| error.kind() == std::io::ErrorKind::BrokenPipe)
}
