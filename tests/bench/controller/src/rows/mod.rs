//! What a controller's rows cost northd and a node. An earlier release takes over each cluster for comparison.

mod cluster;
mod complete;
mod pods;
mod tenants;
mod tunnels;

use std::path::PathBuf;

use anyhow::Result;
use ovsdb::testing::real::Root;

use self::complete::Class;
use crate::ovn::Northd;
use crate::report::number;
use crate::rig::{Program, Rig};

/// A cluster to measure.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub enum Shape {
    /// 200 nodes, 10 subnets, 6,000 pods, 600 policies and 2,000 Services
    Cluster,
    /// A node while the cluster grows to 10,000 pods
    Pods,
    /// 5,000 tenants
    Tenants,
    /// Tenants with a TenantNetwork, a service link, NAT and a policy each
    Networks,
    /// Routed tenants with a policy each
    Routed,
    /// 300 tenants with one external network and one gateway node
    External,
    /// A node with 999 tunnels
    Tunnels,
    /// The cluster of 200 nodes, with a northd without its shortcuts as the baseline
    Northd,
}

/// What to measure.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// The controller of an earlier release
    #[arg(long, requires = "baseline_ovn")]
    baseline: Option<String>,
    /// The folder that `lab ovs-root` of that release prints
    #[arg(long, requires = "baseline")]
    baseline_ovn: Option<PathBuf>,
    /// The clusters to measure
    #[arg(long, value_delimiter = ',', default_value = "cluster,pods,external,tunnels")]
    shapes: Vec<Shape>,
    /// The tenants of the shapes `networks` and `routed`
    #[arg(long, default_value_t = 2000)]
    tenants: usize,
}

pub(crate) struct Contender {
    program: Program,
    /// The folder with its OVN.
    pub(crate) ovn: Root,
    pub(crate) is_baseline: bool,
}

impl Contender {
    /// Makes it the running controller, and gives northd its rows.
    async fn take_over(&self, rig: &mut Rig) -> Result<()> {
        rig.ovn.stop_northd();
        if self.is_baseline {
            rig.start(&self.program)?;
        }
        // A controller may pause between its start and its writes.
        let mut transactions = None;
        while transactions.replace(rig.ovn.transactions()) != Some(rig.ovn.transactions()) {
            rig.wait_idle().await?;
            rig.wait_idle().await?;
        }
        rig.ovn.restart_northd_of(&self.ovn, Northd::Default)?;
        rig.settle().await.map(drop)
    }
}

/// The rows of the table, each with the figures of the contenders in their order.
#[derive(Default)]
struct Figures(Vec<(String, Vec<f64>)>);

impl Figures {
    fn add(&mut self, what: &str, value: f64) {
        lab::progress::say(format!("{what}: {}", number(value)));
        match self.0.iter_mut().find(|(known, _)| known == what) {
            Some((_, values)) => values.push(value),
            None => self.0.push((what.into(), vec![value])),
        }
    }

    fn print(&self, has_baseline: bool) {
        for (what, values) in &self.0 {
            if !has_baseline {
                println!("| {what} | {} |", number(values[0]));
                continue;
            }

            let cells =
                [Some(values[0]), values.get(1).copied(), values.get(1).map(|before| values[0] / before)];
            println!("| {what} | {} |", cells.map(|cell| cell.map(number).unwrap_or_default()).join(" | "));
        }
    }
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Measures the shapes and prints a table.
pub fn run(command: Vec<String>, options: &Options) -> Result<()> {
    let Options { baseline, baseline_ovn, shapes, tenants } = options;
    let program = |command| Program { command, null: false };
    let flags = command[1..].to_vec();

    let mut contenders =
        vec![Contender { program: program(command), ovn: Root::from_env()?, is_baseline: false }];
    if let Some((path, ovn)) = baseline.as_ref().zip(baseline_ovn.as_ref()) {
        let program = program([vec![path.clone()], flags].concat());
        contenders.push(Contender { program, ovn: Root::at(ovn), is_baseline: true });
    }

    let has_baseline = contenders.len() > 1 || shapes.iter().any(|shape| matches!(shape, Shape::Northd));
    if has_baseline {
        println!("| measure | Weir | baseline | ratio |\n|---|---|---|---|");
    } else {
        println!("| measure | Weir |\n|---|---|");
    }

    for shape in shapes {
        let mut figures = Figures::default();
        match shape {
            Shape::Cluster => cluster::run(&contenders, &mut figures)?,
            Shape::Northd => cluster::compare_northds(&contenders[0], &mut figures)?,
            Shape::Pods => pods::run(&contenders, &mut figures)?,
            Shape::Tenants => tenants::isolated(&contenders, &mut figures)?,
            Shape::Networks => complete::run(&contenders, Class::Networks, *tenants, &mut figures)?,
            Shape::Routed => complete::run(&contenders, Class::Routed, *tenants, &mut figures)?,
            Shape::External => tenants::external(&contenders, &mut figures)?,
            Shape::Tunnels => tunnels::run(&contenders[0].program, &mut figures)?,
        }
        figures.print(has_baseline);
    }
    Ok(())
}
