//! The entry point of `kube-ovn-daemon`.

use std::process::ExitCode;

use clap::Parser;
use daemon::base::flags::Flags;
use daemon::host::hostnet::HostNet;
use daemon::run;

fn main() -> ExitCode {
    daemon::host::sys::bound_heap();
    let flags = Flags::parse();
    daemon::telemetry::logs::start(&flags);
    runtime::process::raise_file_limit();

    let outcome = if flags.install_cni_config {
        run::prepare_node(&flags)
    } else if flags.cleanup {
        if let Err(error) = clean_up(&flags) {
            eprintln!("{error:#}");
            return ExitCode::FAILURE;
        }
        Ok(())
    } else {
        start(flags)
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

fn start(flags: Flags) -> anyhow::Result<()> {
    // Two threads serve a full node; more would only cost memory.
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;

    if let Some(address) = flags.release_tunnel_nic {
        runtime.block_on(run::release_tunnel_nic(flags, address))
    } else if let Some(ready_file) = &flags.stand_by {
        runtime.block_on(run::stand_by(&flags, ready_file))
    } else if flags.check {
        runtime.block_on(run::check(&flags))
    } else {
        runtime.block_on(run::run(flags))
    }
}

/// Runs `--cleanup` and prints what it did.
fn clean_up(flags: &Flags) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let done = runtime.block_on(async { run::cleanup::run(flags, HostNet::own().await?).await })?;

    if done.is_empty() {
        println!("nothing to clean up on this node");
    }
    done.iter().for_each(|line| println!("{line}"));
    Ok(())
}
