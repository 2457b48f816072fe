//! `weir migrate-cni`: switches a cluster from another network plugin to Weir, and back. See
//! docs/operations/other-plugins.md.
//!
//! [`snapshot`] reads the cluster, and [`plan`] decides from it without further access. [`switch`] then moves one node
//! at a time, and [`finish`] cleans up once the user has uninstalled the previous plugin.

mod eviction;
mod finish;
mod helpers;
mod owners;
mod plan;
mod plugin;
mod policies;
mod probes;
mod record;
mod report;
mod snapshot;
mod switch;
#[cfg(test)]
pub(super) mod tests;
mod workloads;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use self::record::{Phase, Record, Side};
use self::snapshot::Snapshot;
use super::status;
use crate::cluster::{Api, Cluster};
use crate::setup::found::Found;
use crate::setup::helm::Helm;
use crate::setup::overrides::Overrides;
use crate::util::output::{Format, say};

/// Options of `migrate-cni`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Without --apply, --rollback or --finish, this changes no networking. It checks each node with a \
    temporary privileged pod, prints a report, and exits with status 1 if --apply would refuse."
)]
pub(crate) struct Options {
    /// Install Weir and switch one node at a time; run it again to resume after an interruption
    #[arg(long, group = "action")]
    apply: bool,
    /// Return the nodes to the previous plugin, and uninstall Weir
    #[arg(long, group = "action")]
    rollback: bool,
    /// After you have uninstalled the previous plugin: remove what it has left on the nodes
    #[arg(long, group = "action")]
    finish: bool,
    #[command(flatten)]
    overrides: Overrides,
    /// Accept these differences, as the report names them
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    allow: Vec<String>,
    /// Continue although the checks of `weir install` found problems
    #[arg(long)]
    force: bool,
    /// Pause after switching this many nodes
    #[arg(long, value_name = "N", requires = "apply")]
    max_nodes: Option<usize>,
    /// Name of the Helm release [default: weir]
    #[arg(long, value_name = "NAME")]
    release: Option<String>,
    /// The Helm executable to use
    #[arg(long, value_name = "PATH", env = "HELM", default_value = "helm")]
    helm: String,
    /// Limit of each wait, such as for a disruption budget
    #[arg(long, value_name = "SECONDS", default_value_t = 600, value_parser = clap::value_parser!(u32).range(1..))]
    timeout: u32,
    #[command(flatten)]
    format: Format,
}

pub(crate) fn run(cluster: &Cluster, options: &Options) -> Result<ExitCode> {
    let api = Api { cluster, timeout: Duration::from_secs(options.timeout.into()) };
    let begun = Record::load(cluster)?;
    if !(options.apply || options.rollback || options.finish) {
        ensure!(begun.is_none(), "a switch is in progress; continue with --apply, --rollback or --finish");
        inspect(&api, options)?;
        eprintln!("Nothing was changed. Add --apply to switch.");
        return Ok(ExitCode::SUCCESS);
    }

    let helm = Helm::find(&options.helm)?;
    let mut record = match begun {
        Some(record) => with_same_settings(record, options)?,
        None if options.apply => {
            let plan = inspect(&api, options)?;
            crate::setup::prepare(cluster, &plan.choice)?;
            plan.record
        }
        None => bail!("no switch is in progress in namespace {}", cluster.namespace()),
    };
    record.allowed.extend(options.allow.iter().cloned());

    if options.apply {
        apply(&api, &helm, &mut record, options.max_nodes)?;
    } else if options.rollback {
        roll_back(&api, &helm, &mut record)?;
    } else {
        finish::run(&api, &helm, &mut record)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints the report. Fails if the switch must not start.
fn inspect(api: &Api, options: &Options) -> Result<plan::Plan> {
    let given = options.overrides.values()?;
    let snapshot = Snapshot::read(api, &given)?;

    let mut plan = plan::make(&snapshot, given, api.cluster.namespace(), options.force)?;
    if let Some(release) = &options.release {
        plan.record.release.clone_from(release);
    }
    plan.report.allow(&options.allow);

    let text = plan.report.text()?;
    options.format.print(&plan.report, || text)?;
    plan.report.verdict().map(|()| plan)
}

fn with_same_settings(record: Record, options: &Options) -> Result<Record> {
    let mut values = record.values.clone();
    json_patch::merge(&mut values, &options.overrides.values()?);

    ensure!(
        values == record.values && options.release.iter().all(|release| *release == record.release),
        "--image, --values, --set or --release differ from the switch in progress; leave them out, or roll back first"
    );
    Ok(record)
}

fn apply(api: &Api, helm: &Helm, record: &mut Record, max_nodes: Option<usize>) -> Result<()> {
    const STOPPED: &str = "the switch stopped; resume it with --apply, or undo it with --rollback";
    ensure!(record.phase != Phase::Uninstalling, "a rollback is in progress; complete it with --rollback");
    ensure!(record.phase != Phase::Finishing, "all nodes have switched; continue with --finish");
    record.save(api)?;

    if record.phase == Phase::Installing {
        install_beside(api, helm, record).context(STOPPED)?;
    }
    let remaining = switch::all_nodes(api, record, Side::Weir, max_nodes).context(STOPPED)?;

    if remaining > 0 {
        say(format!("{remaining} node(s) still use {}. Continue with --apply.", record.plugin));
    } else {
        say(format!(
            "All pods use Weir, and --rollback still works. To complete the switch, {}, and run `weir migrate-cni --finish`.",
            record.plugin.removal()
        ));
    }
    Ok(())
}

fn install_beside(api: &Api, helm: &Helm, record: &mut Record) -> Result<()> {
    eprintln!("Installing the Helm release {} beside {}", record.release, record.plugin);
    if !helm.is_deployed(api.cluster, &record.release)? {
        // An interrupted installation holds the name.
        helm.uninstall(api.cluster, &record.release)?;
        helm.install(api.cluster, &record.release, &record.values)?;
    }
    status::wait_until_healthy(api.cluster, api.timeout)?;

    record.phase = Phase::Switching;
    record.save(api)
}

fn roll_back(api: &Api, helm: &Helm, record: &mut Record) -> Result<()> {
    const STOPPED: &str = "the rollback stopped; resume it with --rollback";
    let plugin = record.plugin;
    ensure!(
        record.phase != Phase::Finishing,
        "{plugin} is being removed from the nodes; continue with --finish"
    );
    ensure!(
        plugin.is_installed(&Found::read(api.cluster)?),
        "{plugin} no longer runs; install it again first"
    );
    record.save(api)?;

    if record.phase == Phase::Switching {
        switch::all_nodes(api, record, Side::Previous, None).context(STOPPED)?;
    }
    record.phase = Phase::Uninstalling;
    record.save(api)?;

    eprintln!("Uninstalling the Helm release {}", record.release);
    helpers::delete(api).and_then(|()| helm.uninstall(api.cluster, &record.release)).context(STOPPED)?;
    Record::delete(api)?;
    say(format!("All pods use {plugin} again. Weir's CRDs, custom resources and database files remain."));
    Ok(())
}
