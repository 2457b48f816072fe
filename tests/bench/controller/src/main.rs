//! The `controller-bench` command line. Progress goes to standard error and tables to standard output.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use controller_bench::rig::Program;
use controller_bench::sample::Run;
use controller_bench::scenarios::Scenario;
use controller_bench::{last_hop, nodes, null, plot, report, rows, tenants, webhook};
use test_support::procfs;

/// Weir's allocator, for a fair null writer.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The null writer has addresses for this many pods.
const MOST_PODS: usize = 30_000;

#[derive(Parser)]
#[command(about)]
enum Action {
    /// Measure a controller and write the results as JSON. Needs root.
    Run {
        /// The controller's name in tables and plots
        #[arg(long)]
        name: String,
        /// The JSON file to write
        #[arg(long)]
        output: PathBuf,
        /// The pods to create in each round
        #[arg(long, value_delimiter = ',', default_value = "1000,1000,1000,10000")]
        pods: Vec<usize>,
        /// The scenarios to run
        #[arg(long, value_delimiter = ',', default_value = "pods,loaded,leader-change")]
        scenarios: Vec<Scenario>,
        /// The controller's executable and any extra flags
        #[arg(last = true, required = true)]
        command: Vec<String>,
    },
    /// Time policies and endpoints until packets follow them, and print tables. Needs root.
    LastHop {
        #[command(flatten)]
        size: last_hop::Size,
        /// The controller's executable and any extra flags
        #[arg(last = true, required = true)]
        command: Vec<String>,
    },
    /// Create tenants, each with a Vpc, a Subnet and a pod, and print a table. Needs root.
    Tenants {
        /// The numbers of tenants to measure at
        #[arg(long, value_delimiter = ',', default_value = "200,1000")]
        sizes: Vec<usize>,
        /// The controller's executable and any extra flags
        #[arg(last = true, required = true)]
        command: Vec<String>,
    },
    /// Measure 1,000 nodes, with and without southbound relays, and print tables. Needs root.
    Nodes {
        /// The controller's executable and any extra flags
        #[arg(last = true, required = true)]
        command: Vec<String>,
    },
    /// Measure what a controller's rows cost OVN, beside those of an earlier release, and print a table. Needs root.
    Rows {
        #[command(flatten)]
        options: rows::Options,
        /// The controller's executable and any extra flags
        #[arg(last = true, required = true)]
        command: Vec<String>,
    },
    /// Time requests among 1,000 subnets, with and without the admission webhook, and print a table. Needs root.
    Webhook {
        /// The controller's executable and any extra flags
        #[arg(last = true, required = true)]
        command: Vec<String>,
    },
    /// Print tables of all JSON results in a folder, and write plots there
    Report { folder: PathBuf },
    /// Print the main figures of all JSON results in a folder, side by side
    Summary { folder: PathBuf },
    #[command(hide = true)]
    Null {
        #[arg(long)]
        kubeconfig: PathBuf,
        #[arg(long)]
        ovn_nb_addr: String,
    },
}

fn main() -> Result<()> {
    lab::progress::begin();
    match Action::parse() {
        Action::Run { name, output, pods, scenarios, command } => {
            ensure!(
                pods.iter().all(|pods| (1..=MOST_PODS).contains(pods)),
                "--pods must be 1 to {MOST_PODS}"
            );
            let own = std::env::current_exe()?.display().to_string();
            let null = Program { command: vec![own, "null".into()], null: true };
            let controller = Program { command, null: false };
            let mut run = Run { name, machine: machine()?, samples: Vec::new() };
            fs::create_dir_all(output.parent().context("--output must be a file")?)?;
            for scenario in scenarios {
                run.samples.extend(scenario.run(&controller, &null, &pods)?);
                fs::write(&output, json(&run)?)?;
            }
            Ok(())
        }
        Action::LastHop { size, command } => last_hop::run(&Program { command, null: false }, size),
        Action::Tenants { sizes, command } => tenants::run(&Program { command, null: false }, &sizes),
        Action::Nodes { command } => nodes::run(&Program { command, null: false }),
        Action::Rows { options, command } => rows::run(command, &options),
        Action::Webhook { command } => webhook::run(command),
        Action::Report { folder } => {
            let runs = read_runs(&folder)?;
            print!("{}", report::tables(&runs));
            plot::write(&runs, &folder)
        }
        Action::Summary { folder } => {
            print!("{}", report::headline(&read_runs(&folder)?));
            Ok(())
        }
        Action::Null { kubeconfig, ovn_nb_addr } => {
            nix::sys::prctl::set_thp_disable(true)?;
            tokio::runtime::Runtime::new()?.block_on(null::run(&kubeconfig, &ovn_nb_addr))
        }
    }
}

/// One line per sample.
fn json(run: &Run) -> Result<String> {
    Ok(serde_json::to_string(run)?.replace(r#"{"step""#, "\n{\"step\"") + "\n")
}

fn read_runs(folder: &Path) -> Result<Vec<Run>> {
    let mut runs: Vec<Run> = Vec::new();
    for entry in fs::read_dir(folder).with_context(|| format!("failed to read {}", folder.display()))? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "json") {
            runs.push(lab::state::read_json(&path)?);
        }
    }
    ensure!(!runs.is_empty(), "{} has no results", folder.display());
    runs.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(runs)
}

fn machine() -> Result<String> {
    let field = |file, key| procfs::field(file, key).unwrap_or_else(|_| "unknown".into());
    let (cpu, memory) = (field("cpuinfo", "model name"), field("meminfo", "MemTotal"));
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease")?;
    Ok(format!("{} x {cpu}, {memory}, Linux {}", std::thread::available_parallelism()?, kernel.trim()))
}
