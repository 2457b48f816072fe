//! The scenarios. In each, the controller and the null writer take turns on one cluster.

use std::time::Duration;

use anyhow::Result;
use clap::ValueEnum;

use crate::rig::{self, Program, Rig};
use crate::sample::{Sample, Step};

/// The apps, each of which starts with one pod.
pub const APPS: usize = 1000;
/// The pods that are created one at a time.
const SINGLE_PODS: usize = 20;
const LEADER_CHANGES: usize = 3;

/// A scenario, which has a cluster of its own.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Scenario {
    /// Create pods, add single ones, restart the controller, and delete the pods
    Pods,
    /// Give each app a Service and a NetworkPolicy, then create and delete pods
    Loaded,
    /// Kill the leader of a three-member northbound database
    LeaderChange,
}

impl Scenario {
    /// Runs one round for each number of pods in `rounds`.
    pub fn run(self, controller: &Program, null: &Program, rounds: &[usize]) -> Result<Vec<Sample>> {
        rig::run(controller, APPS, matches!(self, Self::LeaderChange), async |rig| {
            let rounds = match self {
                Self::Pods => rounds,
                Self::Loaded => {
                    rig.measure(Step::Services, Rig::create_services).await?;
                    rig.measure(Step::Policies, Rig::create_policies).await?;
                    rounds
                }
                Self::LeaderChange => &[1; LEADER_CHANGES],
            };
            for pods in rounds {
                for program in [controller, null] {
                    self.round(rig, program, *pods).await?;
                }
            }
            Ok(())
        })
    }

    async fn round(self, rig: &mut Rig, program: &Program, pods: usize) -> Result<()> {
        // The first pod shows that the new process is ready.
        rig.start(program)?;
        rig.create_pods(APPS..APPS + 1).await?;
        rig.delete_pods(APPS..APPS + 1).await?;
        rig.settle().await?;

        let end = APPS + pods;
        if let Self::LeaderChange = self {
            rig.measure(Step::LeaderChange, async |rig| rig.change_leader(APPS).await).await?;
            rig.delete_pods(APPS..APPS + 1).await?;
            return rig.settle().await.map(drop);
        }
        rig.measure(Step::Create, async |rig| rig.create_pods(APPS..end).await).await?;
        if let Self::Pods = self {
            single_pods(rig, end).await?;
            restart(rig, program, end).await?;
        }
        rig.measure(Step::Delete, async |rig| rig.delete_pods(APPS..end).await).await
    }
}

async fn single_pods(rig: &mut Rig, first: usize) -> Result<()> {
    let numbers = first..first + SINGLE_PODS;
    rig.measure(Step::OnePod, async |rig| {
        let mut spans = Vec::new();
        for number in numbers.clone() {
            spans.extend(rig.create_pods(number..number + 1).await?);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Ok(spans)
    })
    .await?;
    rig.delete_pods(numbers).await?;
    rig.settle().await.map(drop)
}

async fn restart(rig: &mut Rig, program: &Program, pod: usize) -> Result<()> {
    rig.stop()?;
    rig.measure(Step::Restart, async |rig| {
        rig.start(program)?;
        rig.create_pods(pod..pod + 1).await
    })
    .await?;
    rig.delete_pods(pod..pod + 1).await?;
    rig.settle().await.map(drop)
}
