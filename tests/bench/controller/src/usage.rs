//! The CPU time and memory of each component, as table cells.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use test_support::procfs;

use crate::chassis::Chassis;
use crate::rig::Rig;

/// The table columns, and their alignment row.
pub(crate) const COLUMNS: &str =
    "controller | northbound | northd | southbound | ovn-controller | ovs-vswitchd |";
pub(crate) const RULE: &str = "---|---|---|---|---|---|";
/// The components are idle once they use under a tenth of a core for this long.
const IDLE: Duration = Duration::from_millis(300);

/// The processes, in the order of [`COLUMNS`].
pub(crate) struct Components([u32; 6]);

/// Their CPU seconds so far.
pub(crate) struct Cpu([f64; 6]);

impl Components {
    pub(crate) fn of(rig: &Rig, chassis: &Chassis) -> Result<Self> {
        Ok(Self([
            rig.controller_pid().context("no controller runs")?,
            rig.ovn.northbound_pid().context("no northbound server runs")?,
            rig.ovn.northd.pid(),
            rig.ovn.southbound.pid().context("no southbound server runs")?,
            chassis.controller.pid(),
            chassis.switch.pid(),
        ]))
    }

    pub(crate) fn cpu(&self) -> Result<Cpu> {
        let mut seconds = [0.0; 6];
        for (seconds, pid) in seconds.iter_mut().zip(self.0) {
            *seconds = procfs::thread_cpu_seconds(pid)?;
        }
        Ok(Cpu(seconds))
    }

    /// The CPU time since `before` for each of `count` things, in milliseconds.
    pub(crate) fn cpu_cells(&self, before: &Cpu, count: usize) -> Result<String> {
        let spent = self.cpu()?.0.into_iter().zip(before.0).map(|(now, then)| (now - then) * 1000.0);
        Ok(spent.map(|ms| format!(" {} |", crate::report::number(ms / count as f64))).collect())
    }

    /// The resident memory in MiB.
    pub(crate) fn memory_cells(&self) -> Result<String> {
        self.0.iter().map(|pid| Ok(format!(" {} |", procfs::status(*pid, "VmRSS")? / 1024))).collect()
    }

    /// Waits until all are idle, except ovs-vswitchd, which polls its ports.
    pub(crate) async fn rest(&self) -> Result<()> {
        let began = Instant::now();
        let total = || anyhow::Ok(self.cpu()?.0[..5].iter().sum::<f64>());
        loop {
            let before = total()?;
            tokio::time::sleep(IDLE).await;
            if total()? - before < 0.1 * IDLE.as_secs_f64() {
                return Ok(());
            }
            ensure!(began.elapsed() < Duration::from_secs(600), "OVN does not become idle");
        }
    }
}

/// A table of what each step of a growing cluster cost.
pub(crate) struct Growth<'a> {
    components: &'a Components,
    before: Cpu,
    cpu: String,
    memory: String,
}

impl<'a> Growth<'a> {
    /// Starts with the cluster as it is, described by `start`.
    pub(crate) async fn begin(components: &'a Components, start: &str) -> Result<Self> {
        components.rest().await?;
        Ok(Self {
            components,
            before: components.cpu()?,
            cpu: format!("| CPU ms each | {COLUMNS}\n|---|{RULE}\n"),
            memory: format!("| MiB | {COLUMNS}\n|---|{RULE}\n| {start} |{}\n", components.memory_cells()?),
        })
    }

    /// Ends a step that added `count` objects.
    pub(crate) async fn added(&mut self, count: usize, what: &str) -> Result<()> {
        self.components.rest().await?;
        let step = format!("{} more {what}", crate::report::number(count as f64));
        self.cpu += &format!("| {step} |{}\n", self.components.cpu_cells(&self.before, count)?);
        self.memory += &format!("| {step} |{}\n", self.components.memory_cells()?);
        self.before = self.components.cpu()?;
        lab::progress::say(step);
        Ok(())
    }

    pub(crate) fn print(&self) {
        println!("\n{}\n{}", self.memory, self.cpu);
    }
}
