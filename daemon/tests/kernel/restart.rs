//! Restarts of the ovs-ovn pod under traffic, with its real start script and real OVN on two nodes.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use daemon::host::sys::Namespace;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use ovsdb::testing::real::Root;

use crate::icmp;
use crate::support::ovn::Ovn;
use crate::support::underlay::{sh, until_shown};
use crate::support::{command_line, new_namespace, path_of, routed_pod};

/// What the scripts run of the image.
const PROGRAMS: [&str; 9] = [
    "usr/lib/openvswitch-switch/ovs-vswitchd",
    "usr/sbin/ovsdb-server",
    "usr/bin/ovn-appctl",
    "usr/bin/ovn-controller",
    "usr/bin/ovs-appctl",
    "usr/bin/ovs-ofctl",
    "usr/bin/ovs-vsctl",
    "usr/bin/ovsdb-client",
    "usr/bin/ovsdb-tool",
];

/// A node with its pod ovs-ovn and one other.
struct Chassis {
    namespace: Namespace,
    pod: Namespace,
    folder: tempfile::TempDir,
    /// A line of shell that sets the script's variables.
    environment: String,
    script: Option<Child>,
}

impl Chassis {
    fn new(name: &str) -> Self {
        let (root, folder) = (Root::from_env().unwrap(), tempfile::tempdir().unwrap());
        for program in PROGRAMS {
            let command = root.command(program, folder.path()).unwrap();
            let file = folder.path().join(Path::new(program).file_name().unwrap());
            fs::write(&file, format!("#!/bin/sh\nexec {} \"$@\"\n", command_line(&command))).unwrap();
            fs::set_permissions(&file, fs::Permissions::from_mode(0o755)).unwrap();
        }
        let (here, schemas) = (folder.path().display(), root.file("usr/share/openvswitch").unwrap());
        let environment = format!(
            "export PATH={here}:$PATH NODE_NAME={name} OVS_RUNDIR={here} OVN_RUNDIR={here} OVS_SYSCONFDIR={here} \
             OVS_PKGDATADIR={}",
            schemas.display()
        );
        Self { namespace: new_namespace(), pod: new_namespace(), folder, environment, script: None }
    }

    fn sh(&self, script: &str) -> String {
        sh(&self.namespace, &format!("{}\n{script}", self.environment))
    }

    fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap()
    }

    /// Starts the script, and waits until ovn-controller, its last daemon, calls the southbound database.
    async fn start(&mut self, southbound: &str) {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/scripts/start-ovs-ovn.sh");
        let mut command = Command::new("sh");
        command.arg("-c").arg(format!("{}; exec sh {}", self.environment, script.display()));
        command.env("OVN_SB_ADDR", southbound).stdout(Stdio::null());
        command.stderr(fs::File::create(self.folder.path().join("log")).unwrap());
        self.script = Some(self.namespace.run(move || command.spawn()).unwrap().unwrap());
        let runs = || self.log().contains(&format!("{southbound}: connecting"));
        until_shown("ovn-controller runs", runs, || self.log()).await;
    }

    fn stop(&mut self) {
        if let Some(mut script) = self.script.take() {
            let _ = kill(Pid::from_raw(script.id().cast_signed()), Signal::SIGTERM);
            let _ = script.wait();
        }
    }

    /// Gives the node its tunnel address and [`routed_pod`] number `n`.
    fn plug(&self, n: u8) {
        self.sh(&format!(
            "ip addr add 10.9.0.{n}/24 dev eth1; ip link set eth1 up
            ip link add pod up type veth peer name eth0 address 0a:58:0a:10:00:{:02x} netns {}
            ovs-vsctl set Open_vSwitch . external_ids:ovn-encap-ip=10.9.0.{n} \
                -- add-port br-int pod -- set Interface pod external_ids:iface-id=pod-{n}.web",
            10 + n,
            path_of(&self.pod)
        ));
        sh(&self.pod, &format!("ip addr add 10.16.0.{}/16 dev eth0; ip link set eth0 up", 10 + n));
    }
}

impl Drop for Chassis {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Two nodes whose pods reach each other; their flows use connection tracking, a tunnel option, a group and a meter.
async fn two_nodes() -> (Ovn, Chassis, Chassis) {
    let ovn = Ovn::central().await;
    let (mut a, mut b) = (Chassis::new("a"), Chassis::new("b"));
    a.sh(&format!("ip link add eth1 type veth peer name eth1 netns {}", path_of(&b.namespace)));
    ovn.add_policy(&[ovn.add_pod(&routed_pod(1)).await, ovn.add_pod(&routed_pod(2)).await]).await;
    for line in [
        "lb-add web 10.96.0.9:80 10.16.0.11:80,10.16.0.12:80 -- ls-lb-add ovn-default web",
        "qos-add ovn-default from-lport 100 udp rate=1000",
    ] {
        ovn.nbctl(&line.split(' ').collect::<Vec<_>>());
    }
    for (n, chassis) in [(1, &mut a), (2, &mut b)] {
        chassis.start(&ovn.southbound()).await;
        chassis.plug(n);
    }
    assert!((0..60).any(|_| icmp::ping(&a.pod, "10.16.0.12", 1) == 1), "{}", a.log());
    ovn.nbctl(&["--wait=hv", "sync"]);
    (ovn, a, b)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make test-kernel"]
async fn traffic_continues_while_ovs_restarts() {
    let (ovn, mut a, b) = two_nodes().await;
    // While no ovs-vswitchd runs, only flows pass that the kernel has.
    sh(&a.pod, "ip neigh replace 10.16.0.12 lladdr 0a:58:0a:10:00:0c dev eth0");
    sh(&b.pod, "ip neigh replace 10.16.0.11 lladdr 0a:58:0a:10:00:0b dev eth0");
    let stream = icmp::stream(&a.pod, "10.16.0.12");
    assert_eq!(icmp::ping(&a.pod, "10.16.0.12", 20), 20);
    a.stop();
    a.start(&ovn.southbound()).await;
    ovn.nbctl(&["--wait=hv", "sync"]);
    a.sh("ovs-appctl revalidator/wait; ovs-appctl revalidator/wait");
    let stream = stream.end();
    println!("through a restart of ovs-ovn: {stream:?}");
    assert_eq!(stream.lost(), 0, "{stream:?}\n{}", a.log());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make test-kernel"]
async fn ovs_needs_either_its_saved_flows_or_the_database() {
    let (ovn, mut a, _b) = two_nodes().await;
    let tables = "for what in meters groups flows; do ovs-ofctl -O OpenFlow15 --no-stats dump-$what br-int | sort; done";
    // Two spellings of one action.
    let before = a.sh(tables).replace("dec_ttl()", "dec_ttl");
    assert!(before.contains("meter:") && before.contains("group:"), "{before}");
    a.stop();
    a.start("unix:/nowhere").await;
    super::assert_reaches(&a.pod, &["10.16.0.12"], &a.log());
    let after = a.sh(tables);
    assert_eq!(before.lines().find(|line| !after.contains(line)), None);

    a.stop();
    a.sh("echo nonsense >> $OVS_RUNDIR/br-int.saved/flows");
    a.start(&ovn.southbound()).await;
    ovn.nbctl(&["--wait=hv", "sync"]);
    assert!(a.log().contains("could not be restored"), "{}", a.log());
    super::assert_reaches(&a.pod, &["10.16.0.12"], &a.log());
}

/// Runs on either datapath: both pods are on one node.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_daemon_that_dies_is_restarted_alone() {
    let (ovn, mut a, other) = (Ovn::central().await, Chassis::new("a"), new_namespace());
    a.environment += &format!(" HW_OFFLOAD=false OVS_DATAPATH_TYPE={}", crate::support::datapath());
    ovn.add_policy(&[ovn.add_pod(&routed_pod(1)).await, ovn.add_pod(&routed_pod(2)).await]).await;
    a.start(&ovn.southbound()).await;
    assert_eq!(a.sh("ovs-vsctl get Open_vSwitch . other_config:hw-offload").trim(), "\"false\"");
    a.sh("ip link add eth1 type veth peer name peer1");
    a.plug(1);
    a.sh(&format!(
        "ip link add other up type veth peer name eth0 address 0a:58:0a:10:00:0c netns {}
        ovs-vsctl add-port br-int other -- set Interface other external_ids:iface-id=pod-2.web",
        path_of(&other)
    ));
    sh(&other, "ip addr add 10.16.0.12/16 dev eth0; ip link set eth0 up");
    let reaches = || (0..60).any(|_| icmp::ping(&a.pod, "10.16.0.12", 1) == 1);
    assert!(reaches(), "{}", a.log());

    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/scripts/healthcheck.sh");
    let passes = |probe: &str| {
        a.sh(&format!("sh {} ovs {probe} && echo yes || true", script.display())).contains("yes")
    };
    let daemons = ["ovn-controller", "ovsdb-server", "ovs-vswitchd"];
    let pids = || daemons.map(|name| fs::read_to_string(a.folder.path().join(format!("{name}.pid"))).ok());
    let signal = |name: &str, signal: &str| a.sh(&format!("kill -s {signal} $(cat $OVS_RUNDIR/{name}.pid)"));
    // The second crash of ovn-controller is followed by a pause.
    for (round, dead) in [0, 0, 1, 2].into_iter().enumerate() {
        // As ovn-controller 26.03.1 leaves it on a gateway node. Only a starting ovs-vswitchd obeys it.
        a.sh("ovs-vsctl set Open_vSwitch . other_config:flow-restore-wait=true");
        let (before, stream) = (pids(), icmp::stream(&a.pod, "10.16.0.12"));
        signal(daemons[dead], "KILL");
        assert!(passes("live"), "{}", a.log());
        until_shown("it runs again", || pids()[dead] != before[dead] && passes(""), || a.log()).await;
        ovn.nbctl(&["--wait=hv", "sync"]);
        let stream = stream.end();
        assert!((0..3).all(|n| n == dead || pids()[n] == before[n]), "round {round}\n{}", a.log());
        // The userspace datapath needs the other two: ovs-vswitchd does not forward while it has no database.
        assert!(
            daemons[dead] != "ovn-controller" || stream.lost() == 0,
            "round {round}: {stream:?}\n{}{}",
            a.sh("ovs-appctl dpctl/show"),
            a.log()
        );
        assert!(reaches(), "round {round}\n{}", a.log());
    }
    signal("ovn-controller", "STOP");
    let hung = passes("live");
    signal("ovn-controller", "CONT");
    assert!(!hung, "a daemon that hangs fails the liveness probe");
}
