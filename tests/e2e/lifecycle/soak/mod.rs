//! Random changes of every kind, mixed with faults, on three nodes with three database members and every feature on.
//!
//! `WEIR_SOAK_SEEDS` lists the seeds. A seed repeats the changes and the faults, but not their timing.

mod catalog;
mod changes;
mod denied;
mod faults;
mod leaks;
mod recovery;
mod servers;

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::crashes::Crashes;
use e2e::lifecycle::with_lab;
use e2e::open_connections::{Kind, Stage, with_stage};
use e2e::servers::eventually;
use e2e::sockets::Host;
use lab::images::Binaries;
use lab::install::{self, Options};
use lab::kube_proxy::Mode;
use lab::plan::Family;
use lab::progress::{quiet_step, say, step};
use lab::state::Lab;
use lab::{api, demo, earlier, policy_crds, secondary};
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};

use self::catalog::Feature;
use self::changes::Changes;
use self::denied::Denied;
use self::faults::Fault;
use self::leaks::{Baseline, Usage};
use crate::upgrade::LAST;

/// How many changes are made just before a fault, and as many while it lasts.
const CHANGES: usize = 6;

fn options() -> Options {
    let on = ["flows", "monitoring", "speaker"];
    let set = on.map(|feature| format!("{feature}.enabled=true")).into();
    Options { members: 3, kube_proxy: Mode::None, set, ..Options::default() }
}

fn create_lab(name: &str) -> Result<Lab> {
    equip(demo::prepare(name, 3, Family::Dual, Binaries::Build, &options())?)
}

fn create_lab_of_last_release(name: &str) -> Result<Lab> {
    let options = options();
    equip(earlier::prepare(LAST, name, 3, Family::Dual, &options)?)
}

/// Adds what the features need beside Weir.
fn equip(lab: Lab) -> Result<Lab> {
    policy_crds::install(&lab)?;
    secondary::turn_on(&lab)?;
    let labels = ["ovn.kubernetes.io/external-gw=true", "ovn.kubernetes.io/bgp=true"];
    api::kubectl(&lab, ["label", "nodes", "n1", "n2"].into_iter().chain(labels))?;
    install::wait_rollout(&lab, "daemonset", "kube-ovn-speaker")?;
    Ok(lab)
}

/// Like [`with_lab`], with a server on the outside host.
fn with_soak_lab(
    name: &str,
    create: fn(&str) -> Result<Lab>,
    test: impl FnOnce(&Cluster) -> Result<()>,
) -> Result<()> {
    with_lab(name, create, |cluster| {
        Host::lab(cluster, "out")?.serving(&[servers::PORT])?;
        test(cluster)
    })
}

struct Soak<'a> {
    cluster: &'a Cluster,
    features: Vec<Feature>,
    baseline: Baseline,
}

impl<'a> Soak<'a> {
    fn new(cluster: &'a Cluster) -> Result<Self> {
        let features = catalog::read(&cluster.lab.plan)?;
        // A lab that KEEP=1 kept may have the objects of a failed run.
        Changes { cluster, features: &features, random: StdRng::seed_from_u64(0) }.delete_all()?;
        leaks::wait_for_dependent_pods(cluster)?;
        cluster.settle_flows()?;
        Ok(Self { cluster, features, baseline: Baseline::take(cluster)? })
    }

    fn recover(&self) -> Result<()> {
        quiet_step("  recovery", || recovery::wait(self.cluster, &self.features))
    }

    /// Creates everything, runs `work` while denied traffic is sent and streams are open, deletes everything and looks for leaks.
    fn run(
        &self,
        seed: u64,
        work: impl FnOnce(&mut Changes<'_>, &Denied, &mut Stage<'_>) -> Result<()>,
    ) -> Result<()> {
        let cluster = self.cluster;
        let mut changes = Changes { cluster, features: &self.features, random: StdRng::seed_from_u64(seed) };
        // The permanent features have the rules that deny.
        changes.create(true)?;
        self.recover()?;
        Denied::during(&self.features, |denied| {
            changes.create(false)?;
            self.recover()?;
            with_stage(cluster, &Kind::ALL, |stage| work(&mut changes, denied, stage))
        })?;
        quiet_step("deletion", || {
            changes.delete_all()?;
            self.baseline.wait_restored(cluster)
        })
    }

    /// Injects each fault once, in random order and on a random node.
    fn with_faults(&self, seed: u64, faults: &[Fault]) -> Result<()> {
        let crashes = Crashes::watch(&self.cluster.lab);
        self.run(seed, |changes, denied, stage| {
            let mut faults = faults.to_vec();
            faults.shuffle(&mut changes.random);
            for fault in faults {
                let node = self.cluster.nodes()?.choose(&mut changes.random).cloned().context("no node")?;
                let outcome = step(&format!("seed {seed}: {fault:?} on {}", node.name), || {
                    change_under_streams(changes, CHANGES, stage)?;

                    if matches!(fault, Fault::PowerLoss) {
                        stage.close();
                    }
                    // A fault may end allowed connections, but must not readmit forbidden ones.
                    stage.hold_during(|| {
                        fault.inject(self.cluster, &node, || changes.make(CHANGES))?;
                        self.recover()
                    })?;
                    stage.reopen()
                });
                crashes.expect_none().and(denied.expect_none_arrived()).and(outcome)?;
            }
            Ok(())
        })
    }

    /// Faults restart the processes, so only a run without any shows whether they grow.
    fn without_faults(&self, seed: u64) -> Result<()> {
        self.run(seed, |changes, _, stage| {
            let mut usage_after = |rounds| {
                for _ in 0..rounds {
                    change_under_streams(changes, 5 * CHANGES, stage)?;
                    self.recover()?;
                }
                Usage::take(self.cluster)
            };
            let warm = usage_after(2)?;
            warm.expect_no_growth(&usage_after(6)?)
        })
    }
}

/// Edits the streams' own rules, and then makes other changes. Allowed streams must go on, and forbidden ones stay cut.
///
/// Single datagrams may be lost, since the userspace datapath drops a few whenever a port is added.
fn change_under_streams(changes: &mut Changes<'_>, count: usize, stage: &mut Stage<'_>) -> Result<()> {
    let carrier = link_node(stage.cluster)?;
    stage.edit_at_random(&mut changes.random)?;
    stage.hold_during(|| changes.make(count))?;

    let Err(error) = stage.expect_rules() else { return Ok(()) };

    // On a busy machine, a node's datapath can stall until its links fail over, which ends their connections.
    let is_of_move =
        |violation: &String| violation.starts_with("TCP is cut") && violation.contains("ServiceLink");
    if link_node(stage.cluster)? == carrier || !stage.violations().iter().all(is_of_move) {
        return Err(error);
    }
    say(format!("  the streams' link has left {carrier}"));
    stage.reopen()
}

/// The node that carries the link of the streams.
fn link_node(cluster: &Cluster) -> Result<String> {
    let vip = lab::api::get(&cluster.lab, "/apis/kubeovn.io/v1/vips/weir-link-open-connections")?;
    let node = vip["metadata"]["annotations"][crds::keys::SERVICE_LINK_NODE].as_str();
    Ok(node.context("the link has no node")?.to_owned())
}

/// Creates every feature of the last release, and upgrades during random changes while denied traffic is sent.
fn upgrade_under_changes(cluster: &Cluster, seed: u64) -> Result<()> {
    // The last release ignores the new fields, which keep their objects' traffic as it is.
    crate::upgrade::apply_new_crds(cluster)?;
    let features = catalog::read_released(&cluster.lab.plan)?;
    let mut changes = Changes { cluster, features: &features, random: StdRng::seed_from_u64(seed) };
    changes.create(true)?;
    recovery::wait_working(cluster, &features)?;

    Denied::during(&features, |_| {
        changes.create(false)?;
        recovery::wait_working(cluster, &features)?;

        faults::upgrade(cluster, || changes.make(CHANGES))?;
        recovery::wait(cluster, &features)
    })?;

    changes.delete_all()?;
    eventually("the pods of the last release to be gone", || {
        let images = cluster.kubectl(&["-n", SYSTEM, "get", "pods", "--output=jsonpath={..spec..image}"])?;
        ensure!(!images.contains(LAST), "the last release still runs: {images}");
        Ok(())
    })
}

fn seeds() -> Result<Vec<u64>> {
    let seeds = std::env::var("WEIR_SOAK_SEEDS").unwrap_or_else(|_| "1 2 3 4 5".into());
    let seeds: Vec<u64> = seeds.split_whitespace().map(str::parse).collect::<Result<_, _>>()?;
    ensure!(!seeds.is_empty(), "WEIR_SOAK_SEEDS is empty");
    Ok(seeds)
}

#[test]
fn faults_and_changes_break_nothing() -> Result<()> {
    let seeds = seeds()?;
    with_soak_lab("soak", create_lab, |cluster| {
        let soak = Soak::new(cluster)?;
        for seed in seeds {
            step(&format!("seed {seed}"), || soak.with_faults(seed, &faults::ALL))?;
        }
        Ok(())
    })
}

#[test]
fn upgrade_from_the_last_release_breaks_nothing() -> Result<()> {
    let seed = seeds()?[0];
    with_soak_lab("soak-last", create_lab_of_last_release, |cluster| {
        step(&format!("upgrade from {LAST}"), || upgrade_under_changes(cluster, seed))?;

        // The upgraded cluster must serve the new features too, and survive a reboot.
        Soak::new(cluster)?.with_faults(seed, &[Fault::PowerLoss])
    })
}

#[test]
fn memory_does_not_grow() -> Result<()> {
    let seed = seeds()?[0];
    with_soak_lab("soak", create_lab, |cluster| Soak::new(cluster)?.without_faults(seed))
}

#[test]
fn planted_faults_fail_it() -> Result<()> {
    const CRASH: &str = "ended with status 139";
    // Each one leaves the cluster usable for the next.
    let planted = [
        (
            Fault::Plant(
                "ovs-vsctl add-br leftover -- set bridge leftover datapath_type=$(ovs-vsctl get bridge br-int datapath_type)",
            ),
            "leaked leftover",
        ),
        (Fault::Plant("kill -SEGV $(cat /run/ovn/ovn-controller.pid)"), CRASH),
        (Fault::OpenPolicies, "denied datagrams arrived"),
    ];
    let mut noticed = 0;
    let outcome = with_soak_lab("soak", create_lab, |cluster| {
        let soak = Soak::new(cluster)?;
        for (fault, words) in planted {
            let error = soak.with_faults(1, &[fault]).err().with_context(|| format!("{fault:?} passed"))?;
            ensure!(format!("{error:#}").contains(words), "{fault:?} failed for another reason: {error:#}");
            say(format!("{fault:?} failed the soak test: {error:#}"));
            noticed += 1;
        }
        Ok(())
    });
    // The crash also fails the test of the lab as a whole.
    let error = outcome.err().context("the lab's own check missed the crash")?;
    ensure!(noticed == planted.len() && error.to_string().contains(CRASH), "{error:#}");
    Ok(())
}
