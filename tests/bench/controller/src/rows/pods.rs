//! What the pods of a cluster cost one node. Each contender has a cluster of its own, with the flows of its northd.

use std::ops::Range;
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

struct Node<'a> {
    rig: &'a Rig,
    chassis: &'a Chassis,
}

impl Node<'_> {
    async fn rest(&self) -> Result<()> {
        Components::of(self.rig, self.chassis)?.rest().await
    }

    async fn bind(&self, numbers: Range<usize>) -> Result<()> {
        let local = numbers.filter(|number| number % NODES == 0);
        self.chassis.bind(local.map(|number| Pod::new(number, APPS)))?;
        self.rest().await
    }

    /// Reports ovn-controller's mean CPU time for a change.
    async fn time(
        &self,
        what: &str,
        figures: &mut Figures,
        change: impl AsyncFn(usize) -> Result<()>,
    ) -> Result<()> {
        let cpu_seconds = || procfs::thread_cpu_seconds(self.chassis.controller.pid());
        let before = cpu_seconds()?;
        for sample in 0..SAMPLES {
            change(sample).await?;
            self.rest().await?;
        }

        let milliseconds = (cpu_seconds()? - before) * 1000.0 / SAMPLES as f64;
        figures.add(&format!("10,000 pods: ovn-controller's ms for {what}"), milliseconds);
        Ok(())
    }
}

async fn measure(rig: &mut Rig, contender: &Contender, figures: &mut Figures) -> Result<()> {
    contender.take_over(rig).await?;
    let chassis = &Chassis::start_silent(rig, contender)?;
    Node { rig, chassis }.bind(0..APPS).await?;
    let before = chassis.kib()?;

    rig.create_pods(APPS..PODS).await?;
    let node = Node { rig, chassis };
    node.bind(APPS..PODS).await?;
    tokio::time::sleep(TRIM).await;
    figures.add("10,000 pods: a node's KiB for each", (chassis.kib()? - before) / (PODS - APPS) as f64);

    let pod = async |sample| node.rig.post([vec![Pod::new(PODS + sample, APPS).manifest()]]).await.map(drop);
    node.time("a pod", figures, pod).await?;
    let policy = async |sample| node.rig.post([vec![objects::policy(sample)]]).await.map(drop);
    node.time("a policy", figures, policy).await?;
    node.time("a recompute", figures, async |_| chassis.recompute()).await
}

pub(super) fn run(contenders: &[Contender], figures: &mut Figures) -> Result<()> {
    for contender in contenders {
        rig::run(&contenders[0].program, APPS, false, async |rig| measure(rig, contender, figures).await)?;
    }
    Ok(())
}
