//! An OVN chassis: a real ovs-vswitchd with dummy interfaces and a real ovn-controller.

use std::collections::BTreeSet;
use std::process::{Child, Stdio};

use ovsdb::testing::real::{Root, Server};

use super::ovn::Ovn;

/// Killed on drop.
struct Process(Child);

impl Process {
    /// Starts a client of the chassis's database, whose log and control socket get this name.
    fn start(root: &Root, database: &Server, program: &str, name: &str, arguments: &[&str]) -> Self {
        let directory = database.directory();
        let log = std::fs::File::create(directory.join(format!("{name}.log"))).unwrap();

        let mut command = root.command(program, directory).unwrap();
        command.arg(format!("unix:{}", database.socket().display())).args(arguments);
        command.arg(format!("--unixctl={}", directory.join(format!("{name}.ctl")).display()));
        Self(command.stdout(Stdio::null()).stderr(log).spawn().unwrap())
    }

    fn controller(root: &Root, database: &Server) -> Self {
        Self::start(root, database, "usr/bin/ovn-controller", "ovn-controller", &[])
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub struct Chassis {
    // Dropped in this order.
    controller: Option<Process>,
    _switch: Process,
    database: Server,
    root: Root,
}

impl Chassis {
    /// Starts `chassis-<node>` with interfaces for these logical ports. The dummy datapath needs no
    /// privileges.
    pub fn start(ovn: &Ovn<'_>, node: &str, ip: &str, ports: &[&str]) -> Self {
        let root = Root::from_env().unwrap();
        let database = Server::vswitch().unwrap();
        let directory = database.directory().to_owned();
        let remote = format!("unix:{}", database.socket().display());
        let mut wanted = vec![
            format!("--db={remote}"),
            "--no-wait".into(),
            "init".into(),
            "--".into(),
            "set".into(),
            "Open_vSwitch".into(),
            ".".into(),
            format!("external_ids:system-id=chassis-{node}"),
            format!("external_ids:hostname={node}"),
            format!("external_ids:ovn-remote={}", ovn.southbound()),
            "external_ids:ovn-encap-type=geneve".into(),
            format!("external_ids:ovn-encap-ip={ip}"),
            "--".into(),
            "add-br".into(),
            "br-int".into(),
            "--".into(),
            "set".into(),
            "bridge".into(),
            "br-int".into(),
            "datapath_type=dummy".into(),
            "fail-mode=secure".into(),
        ];
        for (index, port) in ports.iter().enumerate() {
            let device = format!("p{index}");
            wanted.extend(
                ["--", "add-port", "br-int", &device, "--", "set", "interface", &device].map(Into::into),
            );
            wanted.extend(["type=dummy".to_owned(), format!("external_ids:iface-id={port}")]);
        }
        let wanted: Vec<&str> = wanted.iter().map(String::as_str).collect();
        root.run("usr/bin/ovs-vsctl", &directory, &wanted).unwrap();
        let switch = Process::start(
            &root,
            &database,
            "usr/lib/openvswitch-switch/ovs-vswitchd",
            "vswitchd",
            &["--enable-dummy=override", "--disable-system", "--no-chdir"],
        );
        let controller = Some(Process::controller(&root, &database));
        Self { controller, _switch: switch, database, root }
    }

    /// Runs a line of `ovs-vsctl`.
    pub fn vsctl(&self, line: &str) -> String {
        let database = format!("--db=unix:{}", self.database.socket().display());
        let arguments: Vec<_> = std::iter::once(&*database).chain(line.split_whitespace()).collect();
        self.root.run("usr/bin/ovs-vsctl", self.database.directory(), &arguments).unwrap()
    }

    /// Sends a command to the control socket of the process with this name.
    fn appctl(&self, name: &str, command: &[&str]) -> String {
        let directory = self.database.directory();
        let socket = directory.join(format!("{name}.ctl"));
        let arguments = [&["-t", socket.to_str().unwrap()], command].concat();
        self.root.run("usr/bin/ovs-appctl", directory, &arguments).unwrap()
    }

    /// Pauses ovn-controller during `changes`, so that it gets them in one pass.
    pub fn in_one_pass(&self, changes: impl FnOnce()) {
        self.appctl("ovn-controller", &["debug/pause"]);
        changes();
        self.appctl("ovn-controller", &["debug/resume"]);
    }

    /// Pauses ovn-controller during `changes`, so that it gets them in a pass that recomputes everything.
    pub fn in_a_recompute(&self, changes: impl FnOnce()) {
        self.in_one_pass(|| {
            changes();
            self.appctl("ovn-controller", &["inc-engine/recompute"]);
        });
    }

    /// How often ovn-controller has recomputed a node of its engine.
    pub fn recomputes(&self, node: &str) -> u64 {
        self.appctl("ovn-controller", &["inc-engine/show-stats", node, "recompute"]).trim().parse().unwrap()
    }

    /// The switches and routers for which it has flows.
    pub fn datapaths(&self) -> BTreeSet<String> {
        let dump = self.appctl("ovn-controller", &["debug/dump-local-datapaths"]);
        dump.lines().map(str::to_owned).collect()
    }

    /// Kills ovn-controller, and starts it again after `changes`.
    pub fn without_controller(&mut self, changes: impl FnOnce()) {
        self.controller = None;
        changes();
        self.controller = Some(Process::controller(&self.root, &self.database));
    }

    /// Flows and groups of br-int, sorted, without cookies and counters.
    pub fn flows(&self) -> Vec<String> {
        let directory = self.database.directory();
        let management = format!("unix:{}", directory.join("br-int.mgmt").display());
        let dump = |what: &str| {
            let arguments = ["-OOpenFlow15", "--no-stats", "--no-names", what, &management];
            self.root.run("usr/bin/ovs-ofctl", directory, &arguments).unwrap()
        };
        let (flows, groups) = (dump("dump-flows"), dump("dump-groups"));
        let without_cookie = |line: &str| {
            let parts = line.trim().split(", ").filter(|part| !part.starts_with("cookie="));
            parts.collect::<Vec<_>>().join(", ")
        };
        let mut lines: Vec<String> = flows.lines().chain(groups.lines()).map(without_cookie).collect();
        lines.retain(|line| !line.starts_with("OFPST_") && !line.is_empty());
        lines.sort();
        lines
    }

    /// Adds a bridge for a physical network, with the port `wire`.
    pub fn connect(&self, network: &str) {
        self.vsctl(&format!(
            "add-br br-wire -- set Bridge br-wire datapath_type=dummy -- add-port br-wire wire \
             -- set Open_vSwitch . external_ids:ovn-bridge-mappings={network}:br-wire"
        ));
    }

    /// Receives a packet, written as a datapath flow, on that port.
    pub fn receive(&self, packet: &str) {
        self.receive_on("wire", &[packet]);
    }

    /// Receives packets on an interface. That of the Nth logical port is `pN`.
    pub fn receive_on(&self, interface: &str, packets: &[&str]) {
        // An interface queues at most 100 packets.
        for batch in packets.chunks(32) {
            self.appctl("vswitchd", &[&["netdev-dummy/receive", interface], batch].concat());
        }
    }

    /// Lets ovs-vswitchd execute a packet from the port `wire` as it does an upcall of the kernel's datapath.
    pub fn execute(&self, flow: &str) {
        let directory = self.database.directory();
        let ofctl = |arguments: &[&str]| self.root.run("usr/bin/ovs-ofctl", directory, arguments).unwrap();

        let frame = ofctl(&["compose-packet", "--bare", flow]);
        let packet = format!("in_port=wire packet={} actions=normal", frame.trim());
        ofctl(&["--timeout=30", "packet-out", "br-wire", &packet]);
    }

    /// Waits until the datapath's cached flows follow the OpenFlow tables. The first round may have begun before a change.
    pub fn revalidate(&self) {
        for _ in 0..2 {
            self.appctl("vswitchd", &["revalidator/wait"]);
        }
    }

    /// Keeps the datapath's cached flows as they are.
    pub fn pause_revalidation(&self) {
        self.appctl("vswitchd", &["revalidator/pause"]);
    }

    /// Starts to record the frames that an interface delivers.
    pub fn record(&self, interface: &str) {
        let directory = self.database.directory().display();
        self.vsctl(&format!("set Interface {interface} options:tx_pcap={directory}/{interface}.pcap"));
    }

    /// Those frames.
    pub fn recorded(&self, interface: &str) -> Vec<Vec<u8>> {
        let pcap = std::fs::read(self.database.directory().join(format!("{interface}.pcap"))).unwrap();
        let mut rest = &pcap[24..];
        let mut frames = Vec::new();
        while let Some((header, body)) = rest.split_at_checked(16)
            && let Some((frame, next)) =
                body.split_at_checked(u32::from_ne_bytes(header[8..12].try_into().unwrap()) as usize)
        {
            frames.push(frame.to_vec());
            rest = next;
        }
        frames
    }

    /// The tail of its logs, for failure messages.
    pub fn logs(&self) -> String {
        let read = |name: &str| {
            let text = std::fs::read_to_string(self.database.directory().join(name)).unwrap_or_default();
            let lines: Vec<&str> = text.lines().collect();
            lines[lines.len().saturating_sub(30)..].join("\n")
        };
        format!("vswitchd:\n{}\novn-controller:\n{}", read("vswitchd.log"), read("ovn-controller.log"))
    }
}
