//! A real ovn-northd with both databases, and ovn-trace.

use std::process::{Child, Stdio};

use ovsdb::testing::real::{Root, Server};
use serde_json::{Value, json};

/// A northbound and a southbound database with northd between them.
pub struct Ovn<'a> {
    root: Root,
    northbound: &'a Server,
    southbound: Server,
    northd: Child,
}

impl Drop for Ovn<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = std::fs::read_to_string(self.southbound.directory().join("northd.log"));
            eprintln!(
                "--- log of northd, with the exit status {:?}\n{}",
                self.northd.try_wait(),
                log.unwrap_or_default()
            );
        }

        let _ = self.northd.kill();
        let _ = self.northd.wait();
    }
}

/// Long enough for the first pass over 1,000 tenants.
const TIMEOUT: &str = "--timeout=180";

impl<'a> Ovn<'a> {
    pub fn start(northbound: &'a Server) -> Self {
        let root = Root::from_env().unwrap();
        let southbound = Server::start(&root.file("usr/share/ovn/ovn-sb.ovsschema").unwrap()).unwrap();
        let directory = southbound.directory();
        let mut command = root.command("usr/bin/ovn-northd", directory).unwrap();
        let log = std::fs::File::create(directory.join("northd.log")).unwrap();
        let northd = command
            .arg(format!("--ovnnb-db=unix:{}", northbound.socket().display()))
            .arg(format!("--ovnsb-db=unix:{}", southbound.socket().display()))
            .arg(format!("--unixctl={}", directory.join("northd.ctl").display()))
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .unwrap();
        Self { root, northbound, southbound, northd }
    }

    /// Whether OVN was compiled with a patch of `deploy/ovn/patches`.
    pub fn has_patch(&self, name: &str) -> bool {
        let Ok(list) = self.root.file("usr/share/ovn/weir-patches") else { return false };
        std::fs::read_to_string(list).unwrap().lines().any(|line| line == name)
    }

    /// Waits until northd has compiled what is in the database now.
    pub fn sync(&self) {
        self.nbctl(&["--wait=sb", "sync"]);
    }

    /// Also waits for the next pass. That one gets northd's own southbound writes, which can make it start from scratch.
    fn settle(&self) {
        self.sync();
        self.sync();
    }

    pub fn nbctl(&self, command: &[&str]) {
        let database = format!("--db=unix:{}", self.northbound.socket().display());
        let arguments = [&[&*database, TIMEOUT], command].concat();
        self.root.run("usr/bin/ovn-nbctl", self.southbound.directory(), &arguments).unwrap();
    }

    /// Runs a line of `ovn-nbctl`, and waits until northd has also seen its own writes.
    pub fn apply(&self, line: &str) {
        self.nbctl(&Vec::from_iter(line.split(' ')));
        self.settle();
    }

    /// Suspends northd during `changes`, so that it gets them in one pass.
    pub async fn in_one_pass(&self, changes: impl Future<Output = ()>) {
        let signal = |name: &str| {
            let status =
                std::process::Command::new("kill").args([name, &self.northd.id().to_string()]).status();
            assert!(status.unwrap().success());
        };
        self.settle();
        signal("-STOP");
        changes.await;
        signal("-CONT");
    }

    /// Whether a client has incremented `nb_cfg`, and northd has not answered.
    pub fn is_awaited(&self) -> bool {
        let database = format!("--db=unix:{}", self.northbound.socket().display());
        let arguments = [&*database, "get", "NB_Global", ".", "nb_cfg", "sb_cfg"];
        let both = self.root.run("usr/bin/ovn-nbctl", self.southbound.directory(), &arguments).unwrap();
        both.lines().next() != both.lines().nth(1)
    }

    /// Waits until a logical port is bound. Until then its chassis may be unknown, and a sync would not wait
    /// for it.
    pub fn wait_up(&self, port: &str) {
        let database = format!("--db=unix:{}", self.northbound.socket().display());
        let arguments = [&*database, TIMEOUT, "wait-until", "Logical_Switch_Port", port, "up=true"];
        self.root.run("usr/bin/ovn-nbctl", self.southbound.directory(), &arguments).unwrap();
    }

    /// Waits until every chassis has installed what is in the database now.
    pub fn sync_nodes(&self) -> Result<(), String> {
        let database = format!("--db=unix:{}", self.northbound.socket().display());
        let arguments = [&*database, TIMEOUT, "--wait=hv", "sync"];
        let result = self.root.run("usr/bin/ovn-nbctl", self.southbound.directory(), &arguments);
        result.map(drop).map_err(|error| {
            let log = self.southbound.directory().join("northd.log");
            format!("{error}\nnorthd:\n{}", std::fs::read_to_string(log).unwrap_or_default())
        })
    }

    /// Where ovn-controllers connect to.
    pub fn southbound(&self) -> String {
        format!("unix:{}", self.southbound.socket().display())
    }

    /// Traces a packet.
    pub fn trace(&self, switch: &str, packet: &str) -> String {
        let database = format!("--db=unix:{}", self.southbound.socket().display());
        let arguments = [&*database, "--minimal", "--ct=new", switch, packet];
        self.root.run("usr/bin/ovn-trace", self.southbound.directory(), &arguments).unwrap()
    }

    /// The logical flows of a switch or router, as `ovn-sbctl` lists them.
    pub fn logical_flows(&self, datapath: &str) -> String {
        let database = format!("--db={}", self.southbound());
        let arguments = [&*database, "lflow-list", datapath];
        self.root.run("usr/bin/ovn-sbctl", self.southbound.directory(), &arguments).unwrap()
    }

    /// Whether the first packet of a connection leaves by a port.
    pub fn delivers(&self, packet: &str, port: &str) -> bool {
        let database = format!("--db={}", self.southbound());
        let arguments = [&[&*database, "--minimal"][..], &["--ct=new"; 8], &[packet]].concat();
        let trace = self.root.run("usr/bin/ovn-trace", self.southbound.directory(), &arguments).unwrap();
        assert!(trace.starts_with('#'), "{packet}: {trace}");
        trace.contains(&format!("output(\"{port}\")"))
    }

    /// How often northd has recomputed all logical flows.
    pub fn recomputes(&self) -> u64 {
        let socket = self.southbound.directory().join("northd.ctl");
        let arguments = ["-t", socket.to_str().unwrap(), "inc-engine/show-stats", "lflow", "recompute"];
        self.root
            .run("usr/bin/ovn-appctl", self.southbound.directory(), &arguments)
            .unwrap()
            .trim()
            .parse()
            .unwrap()
    }

    /// Makes northd recompute everything, and waits for the result.
    pub fn recompute(&self) {
        let socket = self.southbound.directory().join("northd.ctl");
        let arguments = ["-t", socket.to_str().unwrap(), "inc-engine/recompute"];
        self.root.run("usr/bin/ovn-appctl", self.southbound.directory(), &arguments).unwrap();
        self.sync();
    }

    /// The number of logical flows, and the least CPU seconds that northd takes to recompute them.
    pub fn recompute_cost(&self) -> (usize, f64) {
        let used = || test_support::procfs::thread_cpu_seconds(self.northd.id()).unwrap();
        let recompute = |_| {
            self.settle();
            let before = used();
            self.recompute();
            used() - before
        };
        let seconds = (0..3).map(recompute).fold(f64::MAX, f64::min);
        let select = json!(["OVN_Southbound", { "op": "select", "table": "Logical_Flow", "where": [], "columns": ["_uuid"] }]);
        (self.southbound.call("transact", &select).unwrap()[0]["rows"].as_array().unwrap().len(), seconds)
    }

    /// The MAC of every `MAC_Binding` row.
    pub fn learned_macs(&self) -> Vec<String> {
        let replica = self.southbound.dump("OVN_Southbound").unwrap();
        replica.rows("MAC_Binding").filter_map(|row| row.str("mac")).map(String::from).collect()
    }

    /// The columns of every `IP_Multicast` row.
    pub fn multicast(&self) -> String {
        let database = format!("--db=unix:{}", self.southbound.socket().display());
        let columns = "--columns=enabled,querier,eth_src,ip4_src,ip6_src";
        let arguments = [&*database, "--bare", columns, "list", "IP_Multicast"];
        self.root.run("usr/bin/ovn-sbctl", self.southbound.directory(), &arguments).unwrap()
    }

    /// Sets the status of every BFD session, as ovn-controller would.
    pub fn sessions(&self, status: &str) {
        let database = format!("--db=unix:{}", self.southbound.socket().display());
        let list = ["--bare", "--columns=_uuid", "list", "BFD"];
        let arguments: Vec<&str> = [&*database].into_iter().chain(list).collect();
        let rows = self.root.run("usr/bin/ovn-sbctl", self.southbound.directory(), &arguments).unwrap();
        let status = format!("status={status}");
        for row in rows.split_whitespace() {
            let arguments = [&*database, "set", "BFD", row, &status];
            self.root.run("usr/bin/ovn-sbctl", self.southbound.directory(), &arguments).unwrap();
        }
    }

    /// Priorities of all gateways of router ports, the highest first.
    pub fn priorities(&self) -> Vec<i64> {
        let database = format!("--db=unix:{}", self.northbound.socket().display());
        let arguments = [&*database, "--bare", "--columns=priority", "list", "Gateway_Chassis"];
        let text = self.root.run("usr/bin/ovn-nbctl", self.southbound.directory(), &arguments).unwrap();
        let mut all: Vec<i64> = text.split_whitespace().map(|word| word.parse().unwrap()).collect();
        all.sort_unstable_by(|a, b| b.cmp(a));
        all
    }

    /// The MAC of a router port.
    pub fn router_mac(&self, port: &str) -> String {
        let database = format!("--db=unix:{}", self.northbound.socket().display());
        let arguments = [&*database, "--bare", "get", "Logical_Router_Port", port, "mac"];
        let mac = self.root.run("usr/bin/ovn-nbctl", self.southbound.directory(), &arguments).unwrap();
        mac.trim().trim_matches('"').to_owned()
    }
}

/// One side of a connection.
pub struct End {
    pub port: String,
    pub mac: String,
    pub ips: Vec<String>,
}

pub fn end(port: &str, annotations: &Value) -> End {
    let text = |key: &str| annotations[format!("ovn.kubernetes.io/{key}")].as_str().unwrap().to_owned();
    End {
        port: port.into(),
        mac: text("mac_address"),
        ips: text("ip_address").split(',').map(str::to_owned).collect(),
    }
}

pub fn packet(from: &End, to_mac: &str, to: &str) -> String {
    let v6 = to.contains(':');
    let source = from.ips.iter().find(|ip| ip.contains(':') == v6).unwrap();
    let field = if v6 { "ip6" } else { "ip4" };
    format!(
        "inport == \"{}\" && eth.src == {} && eth.dst == {to_mac} && {field}.src == {source} && {field}.dst == {to} \
         && ip.ttl == 64 && tcp && tcp.dst == 80",
        from.port, from.mac
    )
}
