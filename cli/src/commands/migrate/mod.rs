//! `weir migrate`: switches a running Kube-OVN to Weir, and back. See docs/operations/migration.md.
//!
//! [`installation`] takes a snapshot of the cluster. [`checks`], [`values`], [`plan`] and [`steps`] decide
//! from it without further access, and [`switch`] carries the plan out.

mod backup;
mod chain;
mod checks;
mod database;
mod dependents;
mod guard;
mod helper;
mod installation;
mod order;
mod plan;
#[cfg(test)]
mod platform_tests;
mod ports;
mod preview;
mod rendered;
mod report;
mod rows;
mod steps;
mod switch;
#[cfg(test)]
pub(super) mod tests;
mod values;
mod workloads;

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::core::v1::Namespace;
use serde_json::{Value, json};

use self::backup::{Backup, PLAN, RESOURCES, STATE, State, VALUES};
use self::checks::Unsupported;
use self::installation::Installation;
use self::plan::Plan;
use self::report::Report;
use self::steps::Step;
use self::switch::Switch;
use crate::cluster::{Api, Cluster, MetaExt};
use crate::util::object::list;
use crate::util::output::print;

/// Options of `migrate`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Without --apply or --rollback, this changes no networking. It runs Weir's controller \
    read-only in a temporary pod, prints a report, and exits with status 1 if --apply would refuse."
)]
pub(crate) struct Options {
    /// Back up, then switch to Weir; run it again to resume after an interruption
    #[arg(long)]
    apply: bool,
    /// Restore Kube-OVN and its databases from the backup
    #[arg(long, conflicts_with_all = ["apply", "image", "values", "allow", "release", "json"])]
    rollback: bool,
    /// Weir's image [default: the chart's]
    #[arg(long, value_name = "REFERENCE")]
    image: Option<String>,
    /// Chart values that override the derived ones; repeatable
    #[arg(short = 'f', long, value_name = "FILE")]
    values: Vec<PathBuf>,
    /// Accept these unsupported features and changes of traffic, as the report names them
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    allow: Vec<String>,
    /// Directory for the backup, the chart values and the progress
    #[arg(long, value_name = "DIR", default_value = "weir-migration")]
    backup_dir: PathBuf,
    /// Name of the Helm release that may take over afterwards
    #[arg(long, value_name = "NAME", default_value = "weir")]
    release: String,
    /// Number of nodes to switch at a time
    #[arg(long, value_name = "N", default_value = "1")]
    parallel: NonZeroUsize,
    /// Limit of each wait, such as for a node's pods
    #[arg(long, value_name = "SECONDS", default_value_t = 300, value_parser = clap::value_parser!(u32).range(1..))]
    timeout: u32,
    /// Only read objects: create no pod, and skip the northbound changes and the dry run
    #[arg(long, conflicts_with_all = ["apply", "rollback"])]
    no_preview: bool,
    /// Only print the chart values for these rendered manifests of Kube-OVN, without a cluster; repeatable, - is standard input
    #[arg(long, value_name = "FILE", conflicts_with_all = ["apply", "rollback", "allow", "no_preview"])]
    from_manifests: Vec<PathBuf>,
    /// Print the report as JSON
    #[arg(long)]
    json: bool,
}

impl Options {
    /// Applies `--values` and `--image`.
    fn overridden(&self, values: &Value) -> Result<Value> {
        let mut values = values.clone();
        for file in &self.values {
            let context = || format!("failed to read {}", file.display());
            json_patch::merge(&mut values, &crate::manifests::read_values(file).with_context(context)?);
        }
        if let Some(image) = &self.image {
            json_patch::merge(&mut values, &json!({"image": {"repository": image, "tag": ""}}));
        }
        Ok(values)
    }
}

pub(crate) fn run(cluster: &Cluster, options: &Options) -> Result<ExitCode> {
    let api = Api { cluster, timeout: Duration::from_secs(options.timeout.into()) };
    let begun = options.backup_dir.join(STATE).exists();
    if !options.from_manifests.is_empty() {
        rendered::run(options, cluster.namespace())?;
    } else if options.rollback {
        let folder = options.backup_dir.display();
        ensure!(begun, "{folder} holds no migration; set --backup-dir to the directory that --apply used");
        roll_back(&api, options, &Backup::open(&options.backup_dir)?)?;
    } else if options.apply && begun {
        migrate(&api, options, &Backup::open(&options.backup_dir)?)?;
    } else {
        let (found, plan) = inspect(&api, options)?;
        if options.apply {
            let backup = Backup::open(&options.backup_dir)?;
            back_up(&api, &backup, &found, &plan)?;
            migrate(&api, options, &backup)?;
        } else {
            eprintln!("Nothing was changed. Add --apply to migrate.");
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints the report. Fails if the migration must not start.
fn inspect(api: &Api, options: &Options) -> Result<(Installation, Plan)> {
    if let Some(running) = api.cluster.find::<DaemonSet>(api.cluster.namespace(), helper::NAME)? {
        let folder = json!(running.metadata.annotation(helper::FOLDER_ANNOTATION));
        bail!("a migration is in progress; continue with --apply or --rollback, and --backup-dir {folder}");
    }
    let mut found = Installation::read(api)?;
    let mut warnings = values::warnings(&found);
    warnings.extend(dependents::warnings(&found));
    if !options.no_preview {
        found.read_datapath(api)?;
        if let Err(error) = found.read_database_peers(api) {
            warnings.push(format!(
                "failed to list the databases' clients; pods among them need ovn.clientNamespaces: {error:#}"
            ));
        }
    } else {
        warnings
            .push("--no-preview misses database clients that have the address in a Secret or a file".into());
    }
    let mut derived = values::derive(&found)?;
    let values = options.overridden(&derived)?;
    let mut problems = checks::problems(&found, &derived, &values);
    let mut unsupported = checks::unsupported(&found);
    unsupported.extend(dependents::unsupported(&found, &values));
    unsupported.extend(checks::traffic_changes(&found));
    let mut plan = Plan::new(&found, values, api.cluster.namespace(), &options.release)?;
    if found.release().is_some() && plan.release_records.is_empty() {
        unsupported.push(Unsupported {
            name: "release".to_owned(),
            consequence: "Helm's records were not found; uninstalling the release would delete Weir"
                .to_owned(),
            objects: found.summary().release.into_iter().collect(),
        });
    }

    let mut northbound = None;
    if !options.no_preview && problems.is_empty() {
        eprintln!("Checking every write with a server-side dry run");
        let previewed =
            plan.dry_run(api, helper::daemon_set(&plan, "")?).context("the dry run failed").and_then(|()| {
                eprintln!("Running Weir's controller read-only in the temporary pod {}", preview::POD);
                preview::run(api, &found, &plan).context("the preview failed")
            });
        match previewed {
            Ok(preview) => {
                northbound = Some(preview.northbound);
                unsupported.extend(preview.chain.unsupported());
                if let Some(chain) = preview.chain.value() {
                    derived["agent"]["cniChain"] = chain;
                    let values = options.overridden(&derived)?;
                    plan = Plan::new(&found, values, api.cluster.namespace(), &options.release)?;
                }
                plan.order = preview.releases.order(&plan);
                unsupported.extend(preview.releases.unsupported(&plan));
                if !preview.unknown_columns.is_empty() {
                    unsupported.push(Unsupported {
                        name: "schema".to_owned(),
                        consequence: "Weir's OVN ignores or drops these columns".to_owned(),
                        objects: preview.unknown_columns,
                    });
                }
            }
            Err(error) => problems.push(format!("{error:#}")),
        }
    }
    let names: Vec<_> = unsupported.iter().map(|feature| feature.name.clone()).collect();
    for name in options.allow.iter().filter(|name| !names.contains(name)) {
        eprintln!("warning: --allow {name} matches nothing that was found");
    }
    let report = Report {
        installation: found.summary(),
        unsupported,
        refused: names.into_iter().filter(|name| !options.allow.contains(name)).collect(),
        problems,
        warnings,
        northbound,
        objects: plan.changes(),
        values: plan.values.clone(),
    };
    print(&if options.json { format!("{:#}\n", json!(report)) } else { report.to_string() })?;
    match report.refusal() {
        Some(refusal) => bail!(refusal),
        None => Ok((found, plan)),
    }
}

fn back_up(api: &Api, backup: &Backup, found: &Installation, plan: &Plan) -> Result<()> {
    ensure!(!backup.path.join(STATE).exists(), "another migration has begun in {}", backup.path.display());
    eprintln!("Backing up to {}", backup.path.display());
    let pod = found.database_pod()?;
    for database in database::DATABASES {
        backup.write(&format!("ovn{}_db.db", database.short), &database::backup(api, pod, database)?)?;
    }
    backup.save(RESOURCES, &list(&found.resources))?;
    backup.write(VALUES, crate::yaml::to_string(&plan.values)?.as_bytes())?;
    backup.save(PLAN, plan)?;
    // Last, because its presence says that the backup is complete.
    let state = State {
        namespace: api.cluster.namespace().to_owned(),
        namespace_uid: namespace_uid(api)?,
        northbound_uuid: database::identity(api, pod)?,
        node_copy: jiff::Timestamp::now().strftime("before-weir-%Y%m%dT%H%M%SZ").to_string(),
        step: Step::PrepareNodes,
        rollback_step: None,
        finished: false,
    };
    backup.save(STATE, &state)
}

fn namespace_uid(api: &Api) -> Result<String> {
    let namespace = api.cluster.find::<Namespace>("", api.cluster.namespace())?.unwrap_or_default();
    Ok(namespace.metadata.uid().to_owned())
}

fn load<'a>(api: &'a Api, options: &Options, backup: &'a Backup) -> Result<Switch<'a>> {
    let state: State = backup.load(STATE)?;
    ensure!(
        state.namespace_uid == namespace_uid(api)?,
        "{} belongs to another cluster or namespace ({}); check the kubectl context and --namespace",
        backup.path.display(),
        state.namespace
    );
    Ok(Switch { api, backup, plan: backup.load(PLAN)?, state, parallel: options.parallel })
}

fn migrate(api: &Api, options: &Options, backup: &Backup) -> Result<()> {
    let mut switch = load(api, options, backup)?;
    let folder = backup.path.display();
    if switch.state.rollback_step.is_some() {
        ensure!(switch.state.finished, "a rollback is in progress; finish it with --rollback");
        bail!("the migration in {folder} was rolled back; set --backup-dir to a new directory");
    }
    ensure!(
        options.overridden(&switch.plan.values)? == switch.plan.values
            && options.release == switch.plan.release,
        "--image, --values or --release differ from the migration in {folder}; repeat them, or roll back first"
    );
    if !switch.state.finished {
        switch
            .migrate()
            .context("the migration stopped; resume it with --apply, or undo it with --rollback")?;
    }
    eprintln!(
        "The cluster runs Weir. Keep {folder} for --rollback. To let Helm manage it, install this release's chart:\n  \
         helm install {} weir-{}.tgz --namespace {} --values {folder}/{VALUES}",
        switch.plan.release,
        env!("CARGO_PKG_VERSION"),
        switch.state.namespace
    );
    Ok(())
}

fn roll_back(api: &Api, options: &Options, backup: &Backup) -> Result<()> {
    let mut switch = load(api, options, backup)?;
    if switch.state.rollback_step.is_some() && switch.state.finished {
        eprintln!("The migration in {} was already rolled back.", backup.path.display());
        return Ok(());
    }
    switch.roll_back().context("the rollback stopped; resume it with --rollback")?;
    eprintln!("The cluster runs Kube-OVN again.");
    Ok(())
}
