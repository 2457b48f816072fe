//! The `lab` command line. Progress goes to standard error and results to standard output.

use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Result, bail};
use clap::{Parser, Subcommand};

use lab::cache::Cache;
use lab::conformance::{self, Suite};
use lab::datapath::Datapath;
use lab::images::{self, Binaries, Wanted};
use lab::kernel::{self, Nodes};
use lab::plan::{Family, Net};
use lab::progress::{begin, quiet_step};
use lab::state::{DEFAULT_NAME, Lab, lock, names};
use lab::{
    api, checks, collect, control, demo, install, kube_proxy, life, netns, node, outside, packages, process,
    programs, secondary, swap,
};

#[derive(Parser)]
#[command(name = "lab", about = "Real Kubernetes clusters on one machine, with Weir as their network")]
struct Arguments {
    /// The lab's name; several can run side by side
    #[arg(long, global = true, env = "WEIR_LAB", default_value = DEFAULT_NAME)]
    name: String,
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand)]
enum Action {
    /// Install what the machine lacks and build the programs (cached)
    Tools {
        /// Only those that `make test` needs
        #[arg(long)]
        basic: bool,
    },
    /// Install or build the Kubernetes programs (cached) and print their folder
    Programs,
    /// Print the folder with Debian trixie's OVS and OVN programs, making it if it is missing
    OvsRoot,
    /// Print the folder with Debian trixie's NetworkManager, making it if it is missing
    NmRoot,
    /// Print the folder with cnitool and the standard CNI plugins that tests use, building it if it is missing
    CniTools,
    /// Print the path of Helm, building it if it is missing
    HelmPath,
    /// Run a command under Debian's kernel in QEMU, with this machine's files and no network
    Guest {
        /// The Debian release whose kernel it is
        #[arg(long, env = "WEIR_GUEST_SUITE", default_value = lab::debian::SUITE)]
        suite: String,
        /// Give it a NIC with SR-IOV
        #[arg(long)]
        sriov: bool,
        /// The command
        #[arg(last = true, required = true)]
        command: Vec<String>,
    },
    /// Run a command under User-Mode Linux, where labs have the kernel's datapath
    Uml {
        /// The command
        #[arg(last = true, required = true)]
        command: Vec<String>,
    },
    /// Build all images and import them into the nodes
    Images {
        /// Use the programs already in the target directory
        #[arg(long)]
        no_build: bool,
        /// Only pause, busybox and CoreDNS
        #[arg(long)]
        base: bool,
    },
    /// Start a cluster, or change its number of nodes
    Up {
        /// How many nodes
        #[arg(long, default_value_t = 2)]
        nodes: u8,
        /// ipv4, ipv6 or dual
        #[arg(long, default_value = "dual")]
        family: Family,
    },
    /// Stop a cluster and remove its state, even after a crash
    Down,
    /// Show what runs
    Status,
    /// Add, delete, stop, start, reboot, disconnect or reconnect a node
    #[command(subcommand)]
    Node(NodeAction),
    /// Run a command inside a node
    Exec {
        /// The node, or one of `outside`, `control`, `vlan100`, `vlan200` and `gateway`
        host: String,
        /// The command
        #[arg(last = true, required = true)]
        command: Vec<String>,
    },
    /// Print the shell commands that select this lab's kubectl, weir and kubeconfig
    Env,
    /// Run kubectl as the cluster's administrator
    #[command(disable_help_flag = true)]
    Kubectl {
        /// Its arguments
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
    /// Install Weir and CoreDNS as a user would, and wait until the cluster is usable
    Install(install::Options),
    /// Run Helm as the cluster's administrator, in Weir's namespace
    #[command(disable_help_flag = true)]
    Helm {
        /// Its arguments
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<String>,
    },
    /// Replace Weir's programs in a running lab and restart them, without building an image
    Swap {
        /// Use the programs already in the target directory
        #[arg(long)]
        no_build: bool,
        /// Build and replace only these programs, such as kube-ovn-daemon
        programs: Vec<String>,
    },
    /// Give pods the interfaces that their Multus annotation asks for, or stop doing so
    SecondaryNetworks { state: Switch },
    /// Install the CRDs of AdminNetworkPolicy, BaselineAdminNetworkPolicy and ClusterNetworkPolicy
    PolicyCrds,
    /// Change how the nodes run kube-proxy
    KubeProxy { mode: kube_proxy::Mode },
    /// Run the smoke test and print the results
    Show,
    /// Run up, images, install and show
    Demo {
        /// How many nodes
        #[arg(long, default_value_t = 2)]
        nodes: u8,
        /// ipv4, ipv6 or dual
        #[arg(long, default_value = "dual")]
        family: Family,
        /// Use the programs already in the target directory
        #[arg(long)]
        no_build: bool,
        /// With kernel, the nodes are QEMU guests. By default, they use the running kernel's datapath if it has one
        #[arg(long, value_enum, conflicts_with = "bare")]
        datapath: Option<Datapath>,
        /// Stop after importing the images
        #[arg(long, conflicts_with_all = ["members", "member_nodes", "set", "namespace", "kube_proxy", "extra"])]
        bare: bool,
        #[command(flatten)]
        options: install::Options,
    },
    /// Run a conformance suite against a running lab, building it if it is missing
    Conformance {
        /// The suite to run (default: Kubernetes' own, one after the other)
        #[arg(long)]
        suite: Option<Suite>,
        /// Run the [sig-network] specs that match this regular expression instead; with a policy suite, its cases
        #[arg(long)]
        focus: Option<String>,
        /// How many specs run in parallel
        #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..))]
        procs: u8,
    },
    /// Collect logs and state into a directory
    Collect {
        /// The folder
        folder: PathBuf,
    },
    /// List the processes of a lab, by host
    Ps,
    /// Stop, start or restart a control plane component
    Control {
        /// stop, start or restart
        action: ControlAction,
        /// etcd, kube-apiserver, kube-controller-manager or kube-scheduler
        component: String,
    },
    #[command(hide = true)]
    Place {
        #[arg(long)]
        cgroup: Option<String>,
        #[arg(long)]
        netns: Option<String>,
        #[arg(last = true, required = true)]
        command: Vec<String>,
    },
    #[command(hide = true)]
    NodeRun { config: PathBuf, record: PathBuf },
    #[command(hide = true)]
    NodeInit { config: PathBuf },
    #[command(hide = true)]
    OutsideServe,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum ControlAction {
    Stop,
    Start,
    Restart,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Switch {
    On,
    Off,
}

#[derive(Subcommand)]
enum NodeAction {
    /// Add a node
    Add {
        /// Its name (default: the next nN)
        node: Option<String>,
    },
    /// Stop a node and remove it from the cluster
    Delete { node: String },
    /// Shut a node down
    Stop {
        node: String,
        /// Cut its power instead
        #[arg(long)]
        power: bool,
    },
    /// Boot a node that is off
    Start { node: String },
    /// Cut a node's power and boot it again
    Reboot { node: String },
    /// Drop all packets from and to a node, silently
    Cut {
        node: String,
        /// Only eth0 (management), eth1 (tunnels) or eth2 (physical)
        #[arg(long)]
        net: Option<u8>,
    },
    /// Reconnect a node after `cut`
    Heal {
        node: String,
        /// Only eth0 (management), eth1 (tunnels) or eth2 (physical)
        #[arg(long)]
        net: Option<u8>,
    },
}

fn main() -> ExitCode {
    begin();
    let arguments = Arguments::parse();
    match act(arguments) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("lab: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn act(arguments: Arguments) -> Result<ExitCode> {
    let name = arguments.name.as_str();
    match arguments.action {
        Action::Tools { basic: true } => demo::basic_tools(&Cache::open()?).map(drop)?,
        Action::Tools { basic: false } => demo::tools(&Cache::open()?).map(drop)?,
        Action::Programs => {
            packages::ensure()?;
            println!("{}", programs::ensure(&Cache::open()?)?.kube.display());
        }
        Action::OvsRoot => {
            packages::ensure()?;
            println!("{}", lab::debian::ovs_root(&Cache::open()?)?.display());
        }
        Action::NmRoot => {
            packages::ensure()?;
            println!("{}", lab::debian::network_manager_root(&Cache::open()?)?.display());
        }
        Action::CniTools => println!("{}", programs::cni_tools(&Cache::open()?)?.display()),
        Action::HelmPath => println!("{}", programs::helm(&Cache::open()?)?.display()),
        Action::Guest { suite, sriov, command } => {
            let run = if sriov { lab::guest::run_with_sriov } else { lab::guest::run };
            return run(&Cache::open()?, &suite, &command).map(ExitCode::from);
        }
        Action::Uml { command } => return lab::uml::run(&Cache::open()?, &command).map(ExitCode::from),
        Action::Up { nodes, family } => {
            packages::ensure()?;
            let cache = Cache::open()?;
            let programs = programs::ensure(&cache)?;
            let lab = life::up(name, nodes, family, &programs, &cache)?;
            println!("export KUBECONFIG={}", lab.kubeconfig().display());
        }
        Action::Images { no_build, base } => {
            let cache = Cache::open()?;
            let programs = programs::ensure(&cache)?;
            let mut wanted = Wanted { archives: images::base_archives(&cache, &programs)?, seed: None };
            if !base {
                let binaries = if no_build { Binaries::AsTheyAre } else { Binaries::Build };
                wanted.archives.push(images::weir_archive(&cache, &programs, binaries)?);
            }
            if let Some(lab) = Lab::open(name)? {
                let _lock = lock(name)?;
                wanted.save(&lab)?;
                images::import(&lab)?;
            }
        }
        Action::Down => life::down(name)?,
        Action::Status => return status(name),
        Action::Node(action) => act_on_node(name, action)?,
        Action::Exec { host, command } => exec(&Lab::existing(name)?, &host, &command)?,
        Action::Env => {
            let kubectl = api::kubectl_command(&Lab::existing(name)?);
            // In a shell, GOGC would affect every Go program.
            for (variable, value) in kubectl.get_envs().filter(|(variable, _)| *variable != "GOGC") {
                let value = value.unwrap_or_default().to_string_lossy().replace('\'', r"'\''");
                println!("export {}='{value}'", variable.display());
            }
        }
        Action::Kubectl { args } => {
            let error = api::kubectl_command(&Lab::existing(name)?).args(args).exec();
            bail!("cannot run kubectl: {error}");
        }
        Action::Helm { args } => {
            let error = install::helm_command(&Lab::existing(name)?)?.args(args).exec();
            bail!("cannot run helm: {error}");
        }
        Action::Install(options) => {
            let _lock = lock(name)?;
            install::install(&Lab::existing(name)?, &options)?;
        }
        Action::Swap { no_build, programs } => {
            let programs = swap::select(&programs)?;
            if !no_build {
                images::build_programs(&programs)?;
            }
            let _lock = lock(name)?;
            swap::swap_programs(&Lab::existing(name)?, &programs)?;
        }
        Action::SecondaryNetworks { state: Switch::On } => secondary::turn_on(&Lab::existing(name)?)?,
        Action::SecondaryNetworks { state: Switch::Off } => secondary::turn_off(&Lab::existing(name)?)?,
        Action::PolicyCrds => lab::policy_crds::install(&Lab::existing(name)?)?,
        Action::KubeProxy { mode } => {
            let _lock = lock(name)?;
            kube_proxy::set(&Lab::existing(name)?, mode)?;
        }
        Action::Show => return show(&Lab::existing(name)?),
        Action::Demo { nodes, family, no_build, datapath, bare, options } => {
            let binaries = if no_build { Binaries::AsTheyAre } else { Binaries::Build };
            if !bare {
                let kind = match datapath {
                    None => Nodes::Namespaces,
                    Some(Datapath::Userspace) => Nodes::Userspace,
                    Some(Datapath::Kernel) => Nodes::Guests,
                };
                return show(&demo::prepare_on(kind, name, nodes, family, binaries, &options)?);
            }
            demo::prepare_bare(name, nodes, family, binaries)?;
        }
        Action::Conformance { suite, focus, procs } => {
            conformance::run(&Lab::existing(name)?, suite, focus.as_deref(), procs)?;
        }
        Action::Collect { folder } => collect::collect(&Lab::existing(name)?, &folder)?,
        Action::Ps => print!("{}", life::processes(&Lab::existing(name)?)?),
        Action::Control { action, component } => {
            let lab = Lab::existing(name)?;
            if !matches!(action, ControlAction::Start) {
                control::stop_component(&lab, &component)?;
            }
            if !matches!(action, ControlAction::Stop) {
                control::start_component(&lab, &component)?;
            }
        }
        Action::Place { cgroup, netns, command } => {
            process::become_placed(cgroup.as_deref(), netns.as_deref(), &command)?;
        }
        Action::NodeRun { config, record } => lab::node_init::run(&config, &record)?,
        Action::NodeInit { config } => lab::node_init::init(&config)?,
        Action::OutsideServe => outside::serve()?,
    }
    Ok(ExitCode::SUCCESS)
}

fn show(lab: &Lab) -> Result<ExitCode> {
    let outcomes = checks::show::run(lab)?;
    println!("\nlab {}, {}, {} nodes\n", lab.plan.name, lab.plan.family, lab.nodes()?.len());
    println!("{}", checks::table(&outcomes));
    let good = outcomes.iter().all(|outcome| outcome.good);
    if good {
        println!("to use the cluster: eval \"$(target/debug/lab --name {} env)\"", lab.plan.name);
    }
    Ok(if good { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn status(name: &str) -> Result<ExitCode> {
    let lab = Lab::existing(name)?;
    let (lines, good) = life::status(&lab)?;
    println!("lab {name}, number {}, {}, {}", lab.plan.index, lab.plan.family, lab.dir.display());
    println!("datapath {}", lab.datapath().name());
    lines.iter().for_each(|line| println!("{line}"));
    let others: Vec<_> = names().into_iter().filter(|other| other != name).collect();
    if !others.is_empty() {
        println!("other labs: {}", others.join(" "));
    }
    Ok(if good { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn nets(number: Option<u8>) -> Result<Vec<Net>> {
    Ok(match number {
        None => Net::ALL.to_vec(),
        Some(number) => match Net::ALL.into_iter().find(|net| net.number() == number) {
            Some(net) => vec![net],
            None => bail!("a node has eth0, eth1 and eth2, no eth{number}"),
        },
    })
}

fn act_on_node(name: &str, action: NodeAction) -> Result<()> {
    let lab = Lab::existing(name)?;
    let _lock = lock(name)?;
    match action {
        NodeAction::Add { node } => {
            let added = node::add(&lab, node.as_deref())?;
            images::import(&lab)?;
            life::wait_registered(&lab, &added)?;
            println!("{}", added.name);
            Ok(())
        }
        NodeAction::Delete { node } => node::delete(&lab, &lab.node(&node)?),
        NodeAction::Stop { node, power } => {
            let node = lab.node(&node)?;
            quiet_step(&format!("node {} off", node.name), || node::stop(&lab, &node, power))
        }
        NodeAction::Start { node } => node::start(&lab, &lab.node(&node)?),
        NodeAction::Reboot { node } => {
            let node = lab.node(&node)?;
            quiet_step(&format!("node {} off", node.name), || node::stop(&lab, &node, true))?;
            quiet_step(&format!("node {} on", node.name), || node::start(&lab, &node))
        }
        NodeAction::Cut { node, net } => netns::cut(&lab.plan, &lab.node(&node)?.member(), &nets(net)?),
        NodeAction::Heal { node, net } => netns::heal(&lab.plan, &lab.node(&node)?.member(), &nets(net)?),
    }
}

/// Execs a command inside a node or another host.
fn exec(lab: &Lab, host: &str, command: &[String]) -> Result<()> {
    let netns = match host {
        "outside" => Some("out"),
        "control" => Some("cp"),
        _ => lab::vlan::is_host(host).then_some(host),
    };
    if let Some(netns) = netns {
        return process::become_placed(None, Some(&lab.plan.netns(netns)), command);
    }
    let node = lab.node(host)?;
    if kernel::is_guest(lab, &node) {
        return kernel::become_shell(lab, &node, command);
    }
    let mut inside = node::command_in(lab, &node)?;
    node::join_cgroup(lab, &node)?;
    let error = inside.args(command).exec();
    bail!("cannot enter {host}: {error}");
}
