//! The command line.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};

use crate::manifests::Options;
use crate::output::Format;

/// Installs Weir and inspects a running cluster.
#[derive(Debug, Parser)]
#[command(
    name = "weir",
    version,
    after_help = "Start here:\n  \
        weir status                                    components, databases and failing objects\n  \
        weir trace shop/web svc/shop/db                why can't this pod reach that one?\n  \
        weir explain pod shop/web                      one object's state\n  \
        weir diagnose                                  test connectivity between all nodes\n  \
        weir plan -f subnet.yaml                       what a manifest would change\n  \
        weir nbctl show                                the logical network\n  \
        weir vsctl NODE show                           Open vSwitch on a node\n\n\
        As a kubectl plugin (a link named kubectl-ko on the PATH): kubectl ko nbctl show"
)]
pub(crate) struct Arguments {
    /// The namespace of the object that a command names; otherwise the one that Weir runs in [default:
    /// $KUBE_OVN_NS, or kube-system]
    #[arg(short = 'n', long, global = true)]
    pub(crate) namespace: Option<String>,
    /// The kubectl executable to use
    #[arg(long, env = "KUBECTL", default_value = "kubectl", global = false)]
    pub(crate) kubectl: String,
    /// The subcommand
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Print the manifests that install Weir, ready for kubectl apply
    Manifests(Box<Options>),
    /// Switch a running Kube-OVN to Weir; only reports unless --apply is given
    Migrate(crate::migrate::Options),
    /// Finish an upgrade: wait for the databases, then restart Open vSwitch node by node
    Upgrade(crate::upgrade::Options),
    /// Remove Weir and restore the nodes' networking
    Uninstall(crate::uninstall::Options),
    /// Inspect, back up or restore the northbound database
    #[command(subcommand)]
    Nb(crate::database::Action),
    /// Inspect, back up or restore the southbound database
    #[command(subcommand)]
    Sb(crate::database::Action),
    /// Create or rotate the certificates of the database connections
    #[command(subcommand)]
    Tls(crate::tls::Action),
    /// Run ovn-nbctl against the northbound database
    #[command(disable_help_flag = true)]
    Nbctl(Pass),
    /// Run ovn-sbctl against the southbound database
    #[command(disable_help_flag = true)]
    Sbctl(Pass),
    /// Run ovs-vsctl on a node
    #[command(disable_help_flag = true)]
    Vsctl(PassNode),
    /// Run ovs-ofctl on a node
    #[command(disable_help_flag = true)]
    Ofctl(PassNode),
    /// Run ovs-dpctl on a node
    #[command(disable_help_flag = true)]
    Dpctl(PassNode),
    /// Run ovs-appctl on a node
    #[command(disable_help_flag = true)]
    Appctl(PassNode),
    /// Follow a packet and say whether it arrives, or what drops it
    Trace(crate::trace::Options),
    /// Like trace, but only in the logical network, without checking the nodes
    OvnTrace(crate::trace::Options),
    /// Follow the packets that policies deny, with the names of pods, policies and rules
    Drops(crate::drops::Options),
    /// Capture a pod's packets
    Tcpdump {
        /// [NAMESPACE/]POD, then tcpdump's own arguments
        #[arg(required = true, trailing_var_arg = true, value_name = "POD [ARGUMENTS]")]
        arguments: Vec<String>,
    },
    /// Test connectivity with a temporary pod on every node
    Diagnose(crate::tools::diagnose::Options),
    /// Measure latency and bandwidth between two nodes
    Perf(crate::tools::perf::Options),
    /// Collect logs and state for a bug report, without secrets
    Log(crate::tools::bundle::Options),
    /// Run the preflight checks on every node
    EnvCheck,
    /// Restart all of Weir, with Open vSwitch node by node
    Reload(crate::upgrade::Pace),
    /// Serve a read-only page with the topology, address usage, failing objects and traces
    Ui(crate::ui::Options),
    /// Show the health of components, databases and objects
    Status(Status),
    /// Show an object's state, and why it fails
    Explain(Explain),
    /// Show the pending changes to the northbound database, or what a manifest would change
    #[command(
        after_help = "Prints one line per row or membership. A standby controller shows what it would change as \
        leader, which previews a takeover."
    )]
    Plan {
        /// Preview this manifest without applying it; exits with 1 if it would be rejected
        #[arg(short, long, value_name = "FILE")]
        filename: Option<PathBuf>,
        #[command(flatten)]
        controller: Controller,
    },
    /// Compare incremental state with a full recompute
    #[command(
        after_help = "Recomputes everything and compares it with the controller's state. The controller pauses \
        meanwhile. A difference gives exit status 1 and is a bug in Weir: please report the output. Restarting \
        the controller clears it."
    )]
    Verify(Controller),
    /// Print changes as they happen, one per line
    Watch(Watch),
    /// Print a shell completion script
    Completion {
        /// The shell
        shell: clap_complete::Shell,
    },
    /// Call a diagnostics method with the parameters on standard input
    #[command(hide = true)]
    Rpc {
        method: String,
        #[command(flatten)]
        controller: Controller,
    },
}

/// Arguments for a program in a pod.
#[derive(Debug, Args)]
pub(crate) struct Pass {
    /// Arguments to pass through
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub(crate) arguments: Vec<OsString>,
}

/// Arguments for a program on a node.
#[derive(Debug, Args)]
pub(crate) struct PassNode {
    /// The node to run on
    pub(crate) node: String,
    /// Arguments to pass through
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub(crate) arguments: Vec<OsString>,
}

/// The process to query.
#[derive(Debug, Args)]
pub(crate) struct Recipient {
    /// Query this node's daemon instead of the leading controller
    #[arg(long, value_name = "NODE")]
    pub(crate) node: Option<String>,
    /// Query this Unix socket instead of the cluster
    #[arg(long, value_name = "PATH", conflicts_with = "node")]
    pub(crate) socket: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) format: Format,
}

/// The controller to query.
#[derive(Debug, Args)]
pub(crate) struct Controller {
    /// Query this Unix socket instead of the cluster
    #[arg(long, value_name = "PATH")]
    pub(crate) socket: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) format: Format,
}

impl Controller {
    /// The leading controller, or the one at the socket.
    pub(crate) fn recipient(&self) -> Recipient {
        Recipient { node: None, socket: self.socket.clone(), format: self.format.clone() }
    }
}

/// Options of `status`.
#[derive(Debug, Args)]
pub(crate) struct Status {
    /// Show the controller's watches, counters and connections instead of the summary
    #[arg(short, long)]
    pub(crate) verbose: bool,
    /// Wait until the cluster is healthy, and exit with 1 if it does not become so
    #[arg(long, conflicts_with_all = ["verbose", "node", "socket"])]
    pub(crate) wait: bool,
    /// How long to wait
    #[arg(long, value_name = "SECONDS", default_value_t = 300, requires = "wait")]
    pub(crate) timeout: u64,
    #[command(flatten)]
    pub(crate) recipient: Recipient,
}

/// Options of `explain`.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  weir explain pod web/a-0\n  weir explain subnet ovn-default\n  weir explain node n1"
)]
pub(crate) struct Explain {
    /// Kind, as kubectl knows it: pod, svc, subnets, Vpc, …
    pub(crate) kind: String,
    /// Name, or NAMESPACE/NAME for a namespaced kind
    #[arg(value_name = "[NAMESPACE/]NAME")]
    pub(crate) name: String,
    /// Show every row and field that Weir computes for the object, and what it read
    #[arg(short, long)]
    pub(crate) verbose: bool,
    #[command(flatten)]
    pub(crate) recipient: Recipient,
}

/// Options of `watch`.
#[derive(Debug, Args)]
pub(crate) struct Watch {
    #[command(flatten)]
    pub(crate) recipient: Recipient,
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;
    use rstest::rstest;

    use super::*;

    fn parse(line: &str) -> Command {
        Arguments::try_parse_from(line.split(' ')).unwrap().command
    }

    #[test]
    fn the_command_line_is_consistent() {
        Arguments::command().debug_assert();
    }

    #[rstest]
    #[case("weir nbctl show", &["show"])]
    #[case("weir nbctl --no-leader-only list Logical_Switch", &["--no-leader-only", "list", "Logical_Switch"])]
    #[case("kubectl-ko nbctl --help", &["--help"])]
    #[case("weir nbctl -- --if-exists lsp-del x", &["--if-exists", "lsp-del", "x"])]
    #[case("weir nbctl lsp-add s p -- set x y", &["lsp-add", "s", "p", "--", "set", "x", "y"])]
    #[case("weir nbctl", &[])]
    fn database_arguments_pass(#[case] line: &str, #[case] passed: &[&str]) {
        let Command::Nbctl(pass) = parse(line) else { panic!("not nbctl") };
        assert_eq!(pass.arguments, passed);
    }

    #[rstest]
    #[case("weir vsctl n1 show", "n1", &["show"])]
    #[case("weir vsctl n1 --columns=name list Bridge", "n1", &["--columns=name", "list", "Bridge"])]
    #[case("weir vsctl n1", "n1", &[])]
    fn switch_arguments_pass(#[case] line: &str, #[case] node: &str, #[case] passed: &[&str]) {
        let Command::Vsctl(pass) = parse(line) else { panic!("not vsctl") };
        assert_eq!((pass.node.as_str(), pass.arguments), (node, passed.iter().map(OsString::from).collect()));
    }

    #[test]
    fn after_the_pod_every_argument_is_tcpdumps() {
        let line = Arguments::try_parse_from("weir tcpdump -n shop web -nn -n icmp".split(' ')).unwrap();
        let Command::Tcpdump { arguments } = line.command else { panic!("not tcpdump") };
        assert_eq!((line.namespace.unwrap(), arguments.join(" ")), ("shop".into(), "web -nn -n icmp".into()));
    }

    #[test]
    fn a_node_is_needed() {
        Arguments::try_parse_from(["weir", "vsctl"]).unwrap_err();
    }
}
