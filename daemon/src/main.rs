//! The entry point of `kube-ovn-daemon`.

use std::process::ExitCode;

use clap::{CommandFactory, Parser};
use daemon::base::flags::{Flags, Options};

#[derive(Parser)]
#[command(name = "kube-ovn-daemon", about = Flags::command().get_about().cloned().unwrap_or_default())]
struct Arguments {
    #[command(flatten)]
    flags: Flags,
    #[command(flatten)]
    options: Options,
    /// For ovs-ovn, after ovs-vswitchd has ended: return this address from the tunnel bridge to its NIC, and exit.
    #[arg(long, value_name = "IP", hide = true)]
    release_tunnel_nic: Option<std::net::IpAddr>,
    /// For `weir upgrade`: only answer probes while the daemon is replaced, and create this file once that would work.
    #[arg(long, value_name = "FILE", hide = true)]
    stand_by: Option<std::path::PathBuf>,
}

fn main() -> ExitCode {
    daemon::host::sys::bound_heap();
    let Arguments { flags, options, release_tunnel_nic, stand_by } = Arguments::parse();
    daemon::telemetry::logs::start_with(&flags, &options);
    runtime::process::raise_file_limit();
    let check = flags.check;
    let outcome = if flags.install_cni_config {
        daemon::run::prepare_node(&flags)
    } else if flags.cleanup {
        return clean_up(&flags);
    } else {
        // Two threads serve a full node; more would only cost memory.
        tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .map_err(anyhow::Error::from)
            .and_then(|runtime| {
                if let Some(address) = release_tunnel_nic {
                    runtime.block_on(daemon::run::release_tunnel_nic(flags, address))
                } else if let Some(ready_file) = stand_by {
                    runtime.block_on(daemon::run::stand_by(flags, &ready_file))
                } else if check {
                    runtime.block_on(daemon::run::check(flags))
                } else {
                    runtime.block_on(daemon::run::run_with_options(flags, options))
                }
            })
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Runs `--cleanup` and prints what it did.
fn clean_up(flags: &Flags) -> ExitCode {
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            tracing::error!("{error}");
            return ExitCode::FAILURE;
        }
    };
    let cleaned = runtime.block_on(async {
        let host = daemon::host::hostnet::HostNet::own().await?;
        daemon::run::cleanup::run(flags, host).await
    });
    match cleaned {
        Ok(done) if done.is_empty() => println!("nothing to clean up on this node"),
        Ok(done) => done.iter().for_each(|line| println!("{line}")),
        Err(error) => {
            eprintln!("{error:#}");
            return ExitCode::FAILURE;
        }
    }
    ExitCode::SUCCESS
}
