//! What the pods of a cluster cost one node. Each contender has a node of its own, so all see the same changes.

use std::time::Duration;

use anyhow::Result;
use test_support::procfs;

use super::{Contender, Figures};
use crate::chassis::Chassis;
use crate::objects::{self, NODES, Pod};
use crate::rig::{self, Rig};
use crate::usage::Components;

const APPS: usize = 1000;
const PODS: usize = 10_000;
const SAMPLES: usize = 20;
/// An idle ovn-controller returns its free memory after 30 s.
const TRIM: Duration = Duration::from_secs(35);

struct Nodes(Vec<Chassis>);

impl Nodes {
    async fn rest(&self, rig: &Rig) -> Result<()> {
        for chassis in &self.0 {
            Components::of(rig, chassis)?.rest().await?;
        }
        Ok(())
    }

    fn bind(&self, numbers: std::ops::Range<usize>) -> Result<()> {
        for (node, chassis) in self.0.iter().enumerate() {
            let local = numbers.clone().filter(|number| number % NODES == node);
            chassis.bind(local.map(|number| Pod::new(number, APPS)))?;
        }
        Ok(())
    }

    fn kib(&self) -> Result<Vec<f64>> {
        self.0.iter().map(Chassis::kib).collect()
    }

    fn cpu_seconds(&self) -> Result<Vec<f64>> {
        self.0.iter().map(|chassis| Ok(procfs::thread_cpu_seconds(chassis.controller.pid())?)).collect()
    }

    /// Reports the mean CPU time of each ovn-controller for a change.
    async fn time(
        &self,
        rig: &Rig,
        what: &str,
        figures: &mut Figures,
        change: impl AsyncFn(usize) -> Result<()>,
    ) -> Result<()> {
        let before = self.cpu_seconds()?;
        for sample in 0..SAMPLES {
            change(sample).await?;
            self.rest(rig).await?;
        }

        for (after, before) in self.cpu_seconds()?.into_iter().zip(before) {
            let milliseconds = (after - before) * 1000.0 / SAMPLES as f64;
            figures.add(&format!("10,000 pods: ovn-controller's ms for {what}"), milliseconds);
        }
        Ok(())
    }
}

pub(super) fn run(contenders: &[Contender], figures: &mut Figures) -> Result<()> {
    rig::run(&contenders[0].program, APPS, false, async |rig| {
        let start = |(node, contender)| Chassis::start_silent(rig, contender, node);
        let nodes = Nodes(contenders.iter().enumerate().map(start).collect::<Result<_>>()?);
        nodes.bind(0..APPS)?;
        nodes.rest(rig).await?;
        let before = nodes.kib()?;

        rig.create_pods(APPS..PODS).await?;
        nodes.bind(APPS..PODS)?;
        nodes.rest(rig).await?;
        tokio::time::sleep(TRIM).await;
        for (after, before) in nodes.kib()?.into_iter().zip(before) {
            figures.add("10,000 pods: a node's KiB for each", (after - before) / (PODS - APPS) as f64);
        }

        let rig = &*rig;
        let pod = async |sample| rig.post([vec![Pod::new(PODS + sample, APPS).manifest()]]).await.map(drop);
        nodes.time(rig, "a pod", figures, pod).await?;
        let policy = async |sample| rig.post([vec![objects::policy(sample)]]).await.map(drop);
        nodes.time(rig, "a policy", figures, policy).await?;
        let recompute = async |_| nodes.0.iter().try_for_each(Chassis::recompute);
        nodes.time(rig, "a recompute", figures, recompute).await
    })
    .map(drop)
}
