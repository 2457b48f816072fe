//! Carries out the steps of a migration or rollback.

use std::num::NonZeroUsize;

use anyhow::{Result, anyhow, ensure};
use crds::keys::FINALIZER;
use k8s_openapi::api::core::v1::Node;
use serde_json::{Value, json};

use super::backup::{Backup, RESOURCES, STATE, State};
use super::chain::Chain;
use super::helper::{self, Helpers};
use super::installation::{AGENT, CENTRAL, CONTROLLER, LEASE, OVS, OVS_DPDK};
use super::order::{DATABASES_CONFIG, Order};
use super::plan::Plan;
use super::ports::Ports;
use super::steps::{Step, Undo, steps, undo};
use super::workloads::{self, NodePods};
use super::{database, guard};
use crate::cluster::wait::Progress;
use crate::cluster::{Api, MetaExt, NodeExt};
use crate::util::object::{abridged, app, is_ready, is_workload, items, kind, name, same_program};

/// Defines `save_flows`, whose output Weir's `ovs-ovn` loads when it starts.
const FLOWS: &str = include_str!("../../../../deploy/scripts/flows.sh");
const KEEP_CERTIFICATE: &str = include_str!("../../../../deploy/scripts/keep-shared-certificate.sh");

pub(super) struct Switch<'a> {
    pub(super) api: &'a Api<'a>,
    pub(super) backup: &'a Backup,
    pub(super) plan: Plan,
    pub(super) state: State,
    /// How many nodes are switched at a time.
    pub(super) parallel: NonZeroUsize,
}

impl<'a> Switch<'a> {
    /// Runs the migration from the step that the state names.
    pub(super) fn migrate(&mut self) -> Result<()> {
        let first = self.state.step;
        let steps = steps(&self.plan.order);
        for (index, &(step, title)) in steps.iter().enumerate().filter(|(_, (step, _))| *step >= first) {
            self.state.step = step;
            self.backup.save(STATE, &self.state)?;
            eprintln!("[{}/{}] {title}", index + 1, steps.len());
            self.step(step)?;
        }
        self.state.finished = true;
        self.backup.save(STATE, &self.state)
    }

    /// Undoes the steps that have begun, or continues doing so.
    pub(super) fn roll_back(&mut self) -> Result<()> {
        let (steps, first) = (undo(self.state.step), self.state.rollback_step);
        for (index, &(step, title)) in steps.iter().enumerate().filter(|(_, (step, _))| Some(*step) >= first)
        {
            // A failed check has changed nothing, so the migration can still be resumed.
            if step != Undo::CheckCopies {
                (self.state.rollback_step, self.state.finished) = (Some(step), false);
                self.backup.save(STATE, &self.state)?;
            }
            eprintln!("[{}/{}] {title}", index + 1, steps.len());
            self.undo(step)?;
        }
        self.state.finished = true;
        self.backup.save(STATE, &self.state)
    }

    fn step(&self, step: Step) -> Result<()> {
        let (api, plan) = (self.api, &self.plan);
        match step {
            Step::PrepareNodes => {
                let helpers = self.helpers(&[])?;
                for node in helpers.nodes() {
                    let chain = Chain::parse(&helpers.output(node, "save-node")?).unwrap_or_default();
                    for plugin in chain.missing_from(&plan.values) {
                        eprintln!("warning: node {node} chains {plugin}, which agent.cniChain.plugins lacks");
                    }
                }
                Ok(())
            }
            Step::CloseDatabases if plan.starts_plain()? => {
                guard::close(api, plan, &self.helpers(&[])?, &self.saved_resources()?)
            }
            Step::CloseDatabases => Ok(()),
            // Helm deletes a release's objects by name, whoever owns them by then, and its post-delete hook
            // removes finalizers. Without the records, it does neither.
            Step::RemoveRelease => api.delete(&plan.release_records),
            Step::RemoveLeftovers => {
                api.delete(&plan.leftovers)?;
                // Kube-OVN's controller has to see the pingers go, or their ports stay.
                plan.leftovers.iter().filter(|it| is_workload(it)).try_for_each(|it| workloads::stop(api, it))
            }
            Step::StopController => self.stop_controller(),
            Step::StopDatabases => {
                let helpers = self.helpers(&[])?;
                workloads::stop(api, plan.old_object(CENTRAL)?)?;
                plan.member_nodes.iter().try_for_each(|node| helpers.run(node, "save-databases"))
            }
            Step::ApplyDefinitions => workloads::apply_definitions(api, &plan.wanted),
            Step::StartDatabases => match &plan.order {
                Order::DatabasesFirst => self.start_databases(plan.new_object(CENTRAL)?),
                Order::NodesFirst { northd } => self.restart_old_databases(northd),
            },
            Step::StartController => workloads::start(api, plan.new_object(CONTROLLER)?).map(drop),
            Step::SwitchNodes => {
                // On each node it waits for Weir's agent, and so for the end of Kube-OVN's IKE daemon.
                api.apply(&Vec::from_iter(plan.ipsec().cloned()))?;
                let daemon_sets = [plan.new_object(OVS)?, plan.new_object(AGENT)?];
                let daemon_sets = Vec::from_iter(daemon_sets.into_iter().chain(plan.new_object(OVS_DPDK)));
                self.switch_nodes(&daemon_sets, &self.helpers(&[])?, |pods, outdated| {
                    let (switches, agents): (Vec<_>, Vec<_>) =
                        outdated.iter().cloned().partition(|pod| app(pod) != app(daemon_sets[1]));
                    for pod in &switches {
                        self.keep_certificate(pod);
                        self.save_flows(pod);
                    }
                    // The switch is slow to stop, and Weir's agent should not set the node up against it.
                    pods.delete(&switches)?;
                    pods.delete(&agents)
                })
            }
            Step::ReplaceDatabases => self.start_databases(plan.new_object(CENTRAL)?),
            Step::RequireTls => guard::wait_for_tls(api),
            Step::CleanUp => {
                api.delete(&plan.old_permissions)?;
                self.remove_helpers()
            }
        }
    }

    fn undo(&self, step: Undo) -> Result<()> {
        let (api, plan) = (self.api, &self.plan);
        let on_members = |action| {
            let helpers = self.helpers(&self.unreachable_nodes()?)?;
            plan.member_nodes.iter().try_for_each(|node| helpers.run(node, action))
        };
        match step {
            Undo::CheckCopies => {
                let checked = on_members("check-databases");
                if checked.is_err() && self.state.finished {
                    self.remove_helpers()?;
                }
                checked
            }
            Undo::StopController => {
                self.remove_own_release()?;
                self.stop_controller()?;
                self.remove_finalizers()
            }
            Undo::RestoreDatabases => {
                workloads::stop(api, plan.new_object(CENTRAL)?)?;
                on_members("restore-databases")
            }
            Undo::RestoreDefinitions => {
                workloads::apply_definitions(api, &[&plan.replaced[..], &plan.old_permissions].concat())
            }
            Undo::StartDatabases => {
                self.start_databases(plan.old_object(CENTRAL)?)?;
                if self.state.step >= Step::StartController {
                    Ports::read(api)?.delete_stale(api, &self.saved_resources()?)?;
                }
                self.reset_southbound_clients()
            }
            Undo::StartController => workloads::start(api, plan.old_object(CONTROLLER)?).map(drop),
            Undo::SwitchNodes => {
                let unreachable = self.unreachable_nodes()?;
                if !unreachable.is_empty() {
                    eprintln!("warning: skipping unreachable nodes: {}", unreachable.join(", "));
                }
                let helpers = self.helpers(&unreachable)?;
                // Kube-OVN's agents run their own IKE daemons.
                api.delete(&Vec::from_iter(plan.ipsec().cloned()))?;
                let daemon_sets = [plan.old_object(OVS)?, plan.old_object(AGENT)?];
                let daemon_sets = Vec::from_iter(daemon_sets.into_iter().chain(plan.old_object(OVS_DPDK)));
                self.switch_nodes(&daemon_sets, &helpers, |pods, outdated| {
                    pods.delete(outdated)?;
                    helpers.run(pods.node, "restore-node")?;
                    pods.wait_ready()?;
                    helpers.run(pods.node, "restore-switch")
                })
            }
            Undo::RestoreLeftovers => api.apply(&plan.leftovers.iter().rev().cloned().collect::<Vec<_>>()),
            Undo::RestoreRelease => api.apply(&plan.release_records),
            Undo::OpenDatabases if plan.starts_plain()? => {
                guard::open(api, plan, &self.helpers(&self.unreachable_nodes()?)?)
            }
            Undo::OpenDatabases => Ok(()),
            Undo::CleanUp => {
                api.delete(&plan.added())?;
                self.remove_helpers()?;
                self.list_new_pods()
            }
        }
    }

    fn helpers(&self, skipped: &[String]) -> Result<Helpers<'a>> {
        self.api.apply(&[helper::daemon_set(&self.plan, &self.backup.path.to_string_lossy())?])?;
        Helpers::wait(self.api, &self.plan, &self.state.node_copy, skipped)
    }

    fn remove_helpers(&self) -> Result<()> {
        self.api.delete_and_wait(&["daemonset", helper::NAME])
    }

    /// The nodes whose kubelet has stopped reporting.
    fn unreachable_nodes(&self) -> Result<Vec<String>> {
        let nodes = self.api.cluster.list::<Node>(&["--selector=kubernetes.io/os=linux"])?;
        Ok(nodes
            .iter()
            .filter(|node| node.condition("Ready").is_some_and(|ready| ready.status == "Unknown"))
            .map(|node| node.metadata.name().to_owned())
            .collect())
    }

    /// Also deletes the Lease, so that the next controller need not wait for it to expire.
    fn stop_controller(&self) -> Result<()> {
        workloads::stop(self.api, self.plan.old_object(CONTROLLER)?)?;
        self.api.delete_and_wait(&[LEASE])
    }

    /// Fails if the servers came up empty, before a controller writes to them or a node follows them.
    fn start_databases(&self, central: &Value) -> Result<()> {
        for pod in workloads::start(self.api, central)?.iter().filter(|pod| is_ready(pod)) {
            let found = self.api.wait("the northbound database", || {
                database::identity(self.api, name(pod)).map(Progress::Done)
            })?;
            ensure!(
                found == self.state.northbound_uuid,
                "pod {} serves another northbound database than the one that was backed up",
                name(pod)
            );
        }
        Ok(())
    }

    /// Runs Kube-OVN's `ovn-central` for the nodes of both kinds.
    fn restart_old_databases(&self, northd: &str) -> Result<()> {
        // Weir's daemons then let their ovn-controller follow this release.
        let annotation = format!("{}={northd}", crds::keys::NORTHD_VERSION);
        self.api.run(&["annotate", "--overwrite", DATABASES_CONFIG, &annotation])?;

        // It labels its own pods, and Weir's version of its ServiceAccount mounts no token.
        let mut central = self.plan.old_object(CENTRAL)?.clone();
        central["spec"]["template"]["spec"]["automountServiceAccountToken"] = true.into();
        self.start_databases(&central)
    }

    /// Replaces the DaemonSets, then has `stop` remove each node's outdated pods and waits for the new ones.
    fn switch_nodes(
        &self,
        daemon_sets: &[&Value],
        helpers: &Helpers,
        stop: impl Fn(&NodePods, &[Value]) -> Result<()> + Sync,
    ) -> Result<()> {
        daemon_sets.iter().try_for_each(|set| workloads::adopt_pods(self.api, set))?;
        let nodes = helpers.nodes();
        let switch = |node| {
            let pods = NodePods { api: self.api, daemon_sets, node };
            stop(&pods, &pods.list()?.1)?;
            pods.wait_ready()
        };
        let mut done = 0;
        for batch in nodes.chunks(self.parallel.get()) {
            done += batch.len();
            eprintln!("  {} ({done} of {})", batch.join(", "), nodes.len());
            std::thread::scope(|scope| {
                let threads: Vec<_> = batch.iter().map(|&node| scope.spawn(move || switch(node))).collect();
                threads
                    .into_iter()
                    .try_for_each(|thread| thread.join().map_err(|_| anyhow!("a thread panicked"))?)
            })?;
        }
        // Restores their update strategies.
        self.api.apply(&Vec::from_iter(daemon_sets.iter().copied().cloned()))
    }

    /// Lets the new `ovn-controller` follow the databases until the node has its own certificate. One that a rollback has
    /// left is no longer valid.
    fn keep_certificate(&self, pod: &Value) {
        let script = format!("rm -f /run/ovn/chassis.pem\n{KEEP_CERTIFICATE}");
        if let Err(error) = self.api.exec(name(pod), "openvswitch", &["sh", "-c", &script]) {
            eprintln!(
                "warning: failed to keep the certificate, so the node will wait for its own: {error:#}"
            );
        }
    }

    /// Lets the new Open vSwitch forward before its `ovn-controller` has computed any flows.
    fn save_flows(&self, pod: &Value) {
        let script = format!("ovs_rundir=/var/run/openvswitch\n{FLOWS}\nsave_flows");
        if let Err(error) = self.api.exec(name(pod), "openvswitch", &["sh", "-c", &script]) {
            eprintln!(
                "warning: failed to save the flows, so traffic will wait for ovn-controller: {error:#}"
            );
        }
    }

    /// An `ovn-controller` that has seen Weir's Raft log would reject the restored, older one as stale.
    fn reset_southbound_clients(&self) -> Result<()> {
        if self.state.step < Step::StartDatabases {
            return Ok(());
        }
        let ovs = self.plan.old_object(OVS)?;
        let mut pods = Vec::new();
        for switch in [ovs].into_iter().chain(self.plan.old_object(OVS_DPDK)) {
            pods.extend(self.api.pods(app(switch))?.into_iter().filter(|pod| same_program(pod, switch)));
        }
        for pod in &pods {
            let program = ["ovn-appctl", "--timeout=10", "-t", "ovn-controller", "sb-cluster-state-reset"];
            if let Err(error) = self.api.exec(name(pod), "openvswitch", &program) {
                eprintln!("warning: failed to reset ovn-controller; delete its pod: {error:#}");
            }
        }
        Ok(())
    }

    /// If Helm has taken over, uninstalling that release later would delete Kube-OVN. Also removes the Jobs
    /// and permissions that only Helm renders.
    fn remove_own_release(&self) -> Result<()> {
        let (api, release) = (self.api, &self.plan.release);
        api.delete_and_wait(&["secrets", &format!("--selector=owner=helm,name={release}")])?;
        api.delete_and_wait(&["configmaps", "weir-release-started", "weir-release-finished"])?;
        let mut kinds =
            "jobs.batch,serviceaccounts,roles,rolebindings,clusterroles,clusterrolebindings".to_owned();
        // The plan lacks the policy if a later `helm upgrade` added it.
        if api.serves_admission_policies()? {
            kinds += ",validatingadmissionpolicies,validatingadmissionpolicybindings";
        }
        let mut objects = api.cluster.export(&[&kinds, "--selector=app.kubernetes.io/managed-by=Helm"])?;
        objects.retain(|object| {
            let annotations = &object["metadata"]["annotations"];
            name(object).starts_with("weir-")
                && annotations["meta.helm.sh/release-name"] == *release
                && annotations["meta.helm.sh/release-namespace"] == self.state.namespace
        });
        api.delete(&objects)
    }

    /// Kube-OVN, or its older releases, set no finalizer on these kinds, and so would never remove one.
    fn remove_finalizers(&self) -> Result<()> {
        for object in self
            .api
            .cluster
            .export(&["provider-networks.kubeovn.io,vlans.kubeovn.io,vpc-nat-gateways.kubeovn.io"])?
        {
            let Some(index) = items(&object["metadata"]["finalizers"]).iter().position(|f| f == FINALIZER)
            else {
                continue;
            };
            let path = format!("/metadata/finalizers/{index}");
            let patch =
                json!([{"op": "test", "path": path, "value": FINALIZER}, {"op": "remove", "path": path}]);
            let resource = format!("{}.v1.kubeovn.io", kind(&object));
            self.api.run(&[
                "patch",
                &resource,
                name(&object),
                "--type=json",
                "--patch",
                &patch.to_string(),
            ])?;
        }
        Ok(())
    }

    fn saved_resources(&self) -> Result<Vec<Value>> {
        Ok(items(&self.backup.load::<Value>(RESOURCES)?["items"]).to_vec())
    }

    fn list_new_pods(&self) -> Result<()> {
        if self.state.step < Step::StartController {
            return Ok(());
        }
        let new = Ports::read(self.api)?.missing(&self.saved_resources()?);
        if !new.is_empty() {
            eprintln!(
                "warning: recreate these pods, whose ports the restored databases lack: {}",
                abridged(&new)
            );
            self.backup.write("new-pods.txt", (new.join("\n") + "\n").as_bytes())?;
        }
        Ok(())
    }
}
