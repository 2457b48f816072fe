//! What a controller's rows cost northd and a node. An earlier release takes over each cluster for comparison.

mod cluster;
mod tenants;
mod tunnels;

use anyhow::Result;

use crate::ovn::Northd;
use crate::report::number;
use crate::rig::{Program, Rig};

/// A cluster to measure.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub enum Shape {
    /// 200 nodes, 10 subnets, 6,000 pods, 600 policies and 2,000 Services
    Cluster,
    /// 5,000 tenants
    Tenants,
    /// 300 tenants with one external network and one gateway node
    External,
    /// A node with 999 tunnels
    Tunnels,
    /// The cluster of 200 nodes, with a northd without its shortcuts as the baseline
    Northd,
}

struct Contender {
    program: Program,
    is_baseline: bool,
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
        rig.ovn.restart_northd(if self.is_baseline { Northd::Stock } else { Northd::Default })?;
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

/// Measures the shapes and prints a table. The baseline gets the Service shards that its manual recommends.
pub fn run(command: Vec<String>, baseline: Option<String>, shapes: &[Shape]) -> Result<()> {
    let baseline = baseline.map(|path| [&[path, "--service-shards=64".into()], &command[1..]].concat());
    let contender =
        |command, is_baseline| Contender { program: Program { command, null: false }, is_baseline };
    let mut contenders = vec![contender(command, false)];
    contenders.extend(baseline.map(|command| contender(command, true)));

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
            Shape::Tenants => tenants::isolated(&contenders, &mut figures)?,
            Shape::External => tenants::external(&contenders, &mut figures)?,
            Shape::Tunnels => tunnels::run(&contenders[0].program, &mut figures)?,
        }
        figures.print(has_baseline);
    }
    Ok(())
}
