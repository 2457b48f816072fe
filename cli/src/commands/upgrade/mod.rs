//! `weir upgrade`: prepares an upgrade, applies its manifests unless Helm does, and finishes it.
//!
//! ovn-controller keeps its flows while ovn-northd has another version, so the databases go first and the nodes follow,
//! unless [`order`] has chosen the reverse.
//! All state is in the API server: the command can be repeated, and two runs can overlap.

mod gateways;
pub(super) mod order;
mod plan;
mod standby;
mod state;

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use crds::databases;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::{DeleteParams, ListParams, Preconditions};

use self::plan::Step;
use self::standby::Image;
use self::state::{PodState, Workload};
use crate::changes::{self, Allow};
use crate::cluster::wait::{self, Progress};
use crate::cluster::workloads::{CENTRAL, CONTROLLER, DAEMON, Name, switches};
use crate::cluster::{Cluster, Connection, pull, temporary};
use crate::util::object;
use crate::util::output::say;
use crate::yaml;

/// Options of `upgrade`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Without Helm, give it the new manifests:\n  weir manifests ... | weir upgrade -f -\n\n\
    Without -f, it finishes an upgrade whose manifests are applied. The chart runs it with `helm upgrade`."
)]
pub(crate) struct Options {
    /// Print what would be restarted, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Only list the objects whose traffic this release would change, and fail unless --allow accepts each change
    #[arg(long, conflicts_with_all = ["dry_run", "prepare"])]
    check: bool,
    /// Check the cluster, pull the image, apply these manifests and finish the upgrade; - is standard input
    #[arg(short, long, value_name = "FILE", conflicts_with_all = ["dry_run", "check", "prepare"])]
    filename: Option<PathBuf>,
    /// For the chart's hook: do only what comes before the manifests are applied
    #[arg(long, value_name = "OVN_VERSION", conflicts_with = "dry_run", hide = true)]
    prepare: Option<Option<String>>,
    /// The new image
    #[arg(long, requires = "prepare", hide = true)]
    image: Option<String>,
    /// A Secret that it needs; may be repeated
    #[arg(long, requires = "image", hide = true)]
    pull_secret: Vec<String>,
    #[command(flatten)]
    allow: Allow,
    #[command(flatten)]
    pace: Pace,
}

/// How a rollout proceeds.
#[derive(Debug, clap::Args)]
pub(crate) struct Pace {
    /// How long to wait for a node or a rollout that makes no progress
    #[arg(long, value_name = "SECONDS", default_value_t = Pace::default().timeout)]
    pub(crate) timeout: u32,
    /// How long a restarted node must stay healthy before the next one is restarted
    #[arg(long, value_name = "SECONDS", default_value_t = Pace::default().pause)]
    pub(crate) pause: u32,
    /// Number of nodes to restart at a time
    #[arg(long, value_name = "N", default_value_t = Pace::default().parallel)]
    pub(crate) parallel: NonZeroUsize,
    /// Neither restart nor wait for this node's pods; may be repeated
    #[arg(long, value_name = "NODE")]
    pub(crate) skip_node: Vec<String>,
}

impl Default for Pace {
    fn default() -> Self {
        // The pause covers three failed readiness probes of the daemon.
        Self { timeout: 240, pause: 10, parallel: NonZeroUsize::MIN, skip_node: Vec::new() }
    }
}

pub(crate) fn run(cluster: &Cluster, options: &Options) -> Result<ExitCode> {
    let read = |file: &PathBuf| {
        yaml::read_objects(file).with_context(|| format!("failed to read {}", file.display()))
    };
    let manifests = options.filename.as_ref().map(read).transpose()?;

    cluster.connect(async |connection| {
        let Options { allow, pace, .. } = options;
        if options.check {
            changes::check(connection, allow).await?;
            say("the upgrade may proceed");
            return Ok(());
        }

        let nodes = connection.nodes().await?;
        if let Some(unknown) = pace.skip_node.iter().find(|node| !nodes.contains_key(*node)) {
            anyhow::bail!("--skip-node: there is no node {unknown}");
        }

        let rollout = Rollout { connection, pace };
        if let Some(version) = &options.prepare {
            let image =
                options.image.clone().map(|name| Image { name, pull_secrets: options.pull_secret.clone() });
            return rollout.prepare(image.as_ref(), version.as_deref(), allow).await;
        }
        if options.dry_run {
            eprint!("{}", allow.describe(&changes::of_running_release(connection).await?));
            return rollout.preview().await;
        }

        if let Some(objects) = &manifests {
            rollout.prepare(Some(&Image::of(objects)?), None, allow).await?;
            let list = object::list(objects);
            // A conflict with whoever installed Weir would leave the release half applied.
            let apply = ["apply", "--server-side", "--force-conflicts", "--filename=-"];
            cluster.pipe(&apply, list.to_string().as_bytes())?;
            say("applied the manifests");
        }
        finish(connection, pace).await
    })?;
    Ok(ExitCode::SUCCESS)
}

/// Restarts Open vSwitch before or after ovn-central, waits for the controller, the daemons and TLS, and updates the gateways.
pub(crate) async fn finish(connection: &Connection<'_>, pace: &Pace) -> Result<()> {
    let rollout = Rollout { connection, pace };
    rollout.pull_image().await?;
    let nodes_first = order::is_held(connection).await?;
    if !nodes_first {
        rollout.wait_rolled_out(CENTRAL).await?;
    }
    for switch in switches(connection).await? {
        rollout.restart(switch).await?;
        rollout.wait_rolled_out(switch).await?;
    }
    // Until now, its pods have kept the kubelets from removing the unused image.
    temporary::stop(connection, pull::PULL).await?;
    if nodes_first {
        order::hold(connection, false).await?;
        rollout.wait_rolled_out(CENTRAL).await?;
    }
    rollout.wait_rolled_out(CONTROLLER).await?;
    // A pod on a node that is down uses up maxUnavailable, which stalls the DaemonSet's own rollout.
    if rollout.read(DAEMON).await?.pods.iter().any(PodState::is_left_out) {
        rollout.restart(DAEMON).await?;
    }
    rollout.wait_rolled_out(DAEMON).await?;
    temporary::stop(connection, pull::STANDBY).await?;

    rollout.wait_for_tls().await?;
    for gateway in gateways::held(connection).await? {
        say(format!("updating the gateway {gateway}"));
        let updated = gateway.update(connection, pace.timeout).await;
        updated.with_context(|| {
            format!(
                "{gateway} has not recovered, so no further gateway was updated; run `weir upgrade` to go on"
            )
        })?;
    }
    say("the upgrade is complete");
    Ok(())
}

struct Rollout<'a> {
    connection: &'a Connection<'a>,
    pace: &'a Pace,
}

impl Rollout<'_> {
    async fn read(&self, name: Name) -> Result<Workload> {
        state::workload(self.connection, name, &self.pace.skip_node).await
    }

    /// Does what comes before the new manifests are applied. `version` is that of their OVN, if the operator has given it.
    async fn prepare(&self, image: Option<&Image>, version: Option<&str>, allow: &Allow) -> Result<()> {
        let connection = self.connection;
        changes::check(connection, allow).await?;

        let prepared = async {
            let mut printed = None;
            if let Some(image) = image
                && standby::start(connection, image).await?
            {
                let check = async || Ok(plan::rolled_out(&self.read(pull::STANDBY).await?));
                let started = wait::until(pull::STANDBY.name, self.pace.timeout, check).await;
                started.with_context(|| {
                    format!("{} does not run on every node, so nothing was changed", image.name)
                })?;
                printed = standby::ovn_version(connection, image).await?;
            }

            let version = version.map_or_else(|| order::version(printed), |given| Ok(given.to_owned()))?;
            order::choose(connection, &version, allow).await
        };
        let prepared = prepared.await;
        if prepared.is_err() {
            temporary::stop(connection, pull::STANDBY).await?;
        }
        prepared
    }

    /// Waits until the databases require TLS, unless a pod that was left out still needs them plain.
    async fn wait_for_tls(&self) -> Result<()> {
        let api = self.connection.api::<Pod>();
        let check = async || {
            let pods = api.list(&ListParams::default().labels(databases::PODS)).await?.items;
            if databases::are_plain(&pods) {
                return Ok(Progress::Done(false));
            }

            let is_switching = |pod: &&Pod| {
                pod.labels().get(databases::TLS_LABEL).is_some_and(|it| it != "true")
                    && pod.metadata.deletion_timestamp.is_none()
            };
            Ok(match pods.iter().find(is_switching) {
                Some(pod) => Progress::pending(format!("pod {} is switching to TLS", pod.name_any())),
                None => Progress::Done(true),
            })
        };

        if !wait::until(CENTRAL.name, self.pace.timeout, check)
            .await
            .context("the databases have not switched to TLS")?
        {
            say(format!("{CENTRAL}: the databases do without TLS, since a pod still lacks it"));
        }
        Ok(())
    }

    async fn preview(&self) -> Result<()> {
        for name in [vec![CENTRAL], switches(self.connection).await?, vec![CONTROLLER, DAEMON]].concat() {
            let workload = self.read(name).await?;
            if name.is_switch() {
                for pod in plan::outdated(&workload) {
                    say(format!("{name}: would restart {pod}"));
                }
                for pod in plan::outdated_and_down(&workload) {
                    say(format!("{name}: would delete {pod}, which is unreachable"));
                }
            }
            match plan::rolled_out(&workload) {
                Progress::Done(()) => say(format!("{name}: up to date")),
                Progress::Pending { reason, .. } => say(format!("{name}: would wait: {reason}")),
            }
        }
        for gateway in gateways::held(self.connection).await? {
            say(format!("would update the gateway {gateway}"));
        }
        Ok(())
    }

    async fn pull_image(&self) -> Result<()> {
        let check = async || match pull::start(self.connection).await? {
            true => Ok(plan::rolled_out(&self.read(pull::PULL).await?)),
            false => Ok(Progress::Done(())),
        };
        let pulled = wait::until(pull::PULL.name, self.pace.timeout, check).await;
        pulled.context("failed to pull the image on every node, so Open vSwitch was not restarted")
    }

    async fn wait_rolled_out(&self, name: Name) -> Result<()> {
        let check = async || {
            let workload = self.read(name).await?;
            Ok(plan::rolled_out(&workload).map(|()| workload))
        };
        let workload = wait::until(name.name, self.pace.timeout, check)
            .await
            .with_context(|| format!("{name} is not rolled out; fix the cause and run `weir upgrade`"))?;
        for pod in workload.pods.iter().filter(|pod| pod.is_left_out()) {
            let reason = if pod.skipped { "skipped" } else { "unreachable" };
            say(format!("{name}: not waiting for {pod}, which is {reason}"));
        }
        say(format!("{name}: up to date"));
        Ok(())
    }

    /// Replaces outdated pods in batches, and stops at the first node that does not recover.
    async fn restart(&self, name: Name) -> Result<()> {
        loop {
            let check = async || Ok(plan::next(&self.read(name).await?, self.pace.parallel));
            let step = wait::until(name.name, self.pace.timeout, check).await;
            match step.with_context(|| format!("failed to restart {name}"))? {
                Step::Restart { pods, left } => {
                    for (index, pod) in pods.iter().enumerate() {
                        say(format!("{name}: restarting {pod} ({} left)", left - index));
                        self.delete(pod).await?;
                    }
                    self.wait_recovered(name, &pods.into_iter().map(|pod| pod.node).collect::<Vec<_>>())
                        .await?;
                }
                Step::Await(node) => self.wait_recovered(name, &[node]).await?,
                // Last, so that a failed rollout does not reach them.
                Step::Finish(unreachable) => {
                    for pod in unreachable {
                        say(format!("{name}: deleting {pod}, which is updated when it is reachable again"));
                        self.delete(&pod).await?;
                    }
                    return Ok(());
                }
            }
        }
    }

    async fn delete(&self, pod: &PodState) -> Result<()> {
        let api = self.connection.api::<Pod>();
        let uid = Preconditions { uid: Some(pod.uid.clone()), resource_version: None };
        match api.delete(&pod.name, &DeleteParams::default().preconditions(uid)).await {
            // Another run was faster.
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
            deleted => deleted.map(drop).with_context(|| format!("failed to delete {pod}")),
        }
    }

    async fn wait_recovered(&self, name: Name, nodes: &[String]) -> Result<()> {
        let pause = Duration::from_secs(self.pace.pause.into());
        let (mut healthy_since, mut node) = (None, &nodes[0]);
        let check = async || {
            let workload = self.read(name).await?;
            if let Some((failing, problem)) =
                nodes.iter().find_map(|it| Some((it, plan::node_problem(&workload, it)?)))
            {
                (healthy_since, node) = (None, failing);
                return Ok(Progress::pending(problem));
            }
            Ok(match healthy_since.get_or_insert_with(Instant::now).elapsed() >= pause {
                true => Progress::Done(()),
                false => {
                    Progress::pending(format!("healthy on {}; watching for {pause:?}", nodes.join(", ")))
                }
            })
        };
        let recovered =
            wait::until(name.name, self.pace.timeout.saturating_add(self.pace.pause), check).await;
        recovered.with_context(|| {
            format!(
                "node {node} has not recovered, so no further {name} pod was restarted; fix it and run \
                 `weir upgrade`, or continue without it with `weir upgrade --skip-node {node}`"
            )
        })
    }
}
