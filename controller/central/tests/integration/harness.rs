//! Real `weir-central`, `ovsdb-server` and `ovn-northd` processes on loopback addresses, with a minimal API server.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output};
use std::time::Duration;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use ovsdb::testing::real::Root;
use serde_json::json;
use test_support::WAIT;
use test_support::api::FakeApi;

const NAMESPACE: &str = "kube-system";
const CONFIG_MAP: &str = "ovn-databases";

pub(crate) struct Cluster {
    folder: tempfile::TempDir,
    /// The first three bytes of the hosts' addresses, unique to this cluster.
    network: String,
    api: FakeApi,
    running: BTreeMap<u8, Child>,
    /// Extra environment of hosts that start from now on.
    pub(crate) environment: Vec<(&'static str, String)>,
    _runtime: tokio::runtime::Runtime,
}

impl Cluster {
    /// Lists these hosts as members and starts them.
    pub(crate) fn new(members: &[u8]) -> Self {
        let mut cluster = Self::stopped(members);
        members.iter().for_each(|host| cluster.start(*host));
        cluster
    }

    /// Only lists them.
    pub(crate) fn stopped(members: &[u8]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let root = Root::from_env().unwrap();
        let tools = ["ovsdb-tool", "ovsdb-client", "ovn-northd", "ovn-nbctl", "ovn-sbctl", "ovs-appctl"];
        for program in
            tools.map(|name| format!("usr/bin/{name}")).into_iter().chain(["usr/sbin/ovsdb-server".into()])
        {
            let command = root.command(&program, folder.path()).unwrap();
            let words = [command.get_program()].into_iter().chain(command.get_args());
            let line: Vec<_> = words.map(|word| format!("'{}'", word.display())).collect();
            let script = folder.path().join(program.rsplit('/').next().unwrap());
            fs::write(&script, format!("#!/bin/sh\nexec {} \"$@\"\n", line.join(" "))).unwrap();
            fs::set_permissions(script, fs::Permissions::from_mode(0o755)).unwrap();
        }

        let api = FakeApi::lenient();
        let metadata = json!({"namespace": NAMESPACE, "name": CONFIG_MAP});
        api.put("configmaps", json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}));
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
        let server = listener.local_addr().unwrap();
        runtime.block_on(async { api.serve(listener) });
        let kubeconfig = json!({
            "clusters": [{"name": "c", "cluster": {"server": format!("http://{server}")}}],
            "contexts": [{"name": "c", "context": {"cluster": "c"}}],
            "current-context": "c",
        });
        fs::write(folder.path().join("kubeconfig"), kubeconfig.to_string()).unwrap();

        let network = format!("127.{}.{}", server.port() >> 8, server.port() & 255);
        let environment = vec![("OVN_PKGDATADIR", root.file("usr/share/ovn").unwrap().display().to_string())];
        let cluster = Self { folder, network, api, running: BTreeMap::new(), environment, _runtime: runtime };
        cluster.list(members);
        cluster
    }

    pub(crate) fn address(&self, host: u8) -> String {
        format!("{}.{host}", self.network)
    }

    pub(crate) fn path(&self, host: u8, name: &str) -> PathBuf {
        self.folder.path().join(host.to_string()).join(name)
    }

    /// Sets the member list.
    pub(crate) fn list(&self, members: &[u8]) {
        let members = members.iter().map(|host| self.address(*host)).collect::<Vec<_>>().join(",");
        replace(&self.folder.path().join("members"), &members);
        self.api.edit("configmaps", NAMESPACE, CONFIG_MAP, &json!({"data": {"members": members}})).unwrap();
    }

    /// Sets the number of relays.
    pub(crate) fn relays(&self, count: &str) {
        replace(&self.folder.path().join("relays"), count);
    }

    pub(crate) fn annotate(&self, key: &str, value: &str) {
        let patch = json!({"metadata": {"annotations": {key: value}}});
        self.api.edit("configmaps", NAMESPACE, CONFIG_MAP, &patch).unwrap();
    }

    pub(crate) fn annotation(&self, key: &str) -> Option<String> {
        let config_map = self.api.object("configmaps", NAMESPACE, CONFIG_MAP).unwrap();
        config_map["metadata"]["annotations"][key].as_str().map(str::to_owned)
    }

    /// A program with a host's environment.
    pub(crate) fn command(&self, host: u8, program: &str) -> Command {
        let mut command = Command::new(program);
        command.env("PATH", self.folder.path()).env("KUBECONFIG", self.folder.path().join("kubeconfig"));
        command.env("OVN_MEMBERS_FILE", self.folder.path().join("members")).env("OVN_ELECTION_TIMER", "1500");
        command.env("POD_NAMESPACE", NAMESPACE);
        command.env("POD_NAME", format!("pod-{host}")).env("POD_IPS", self.address(host));
        command.envs(["OVN_RUNDIR", "OVN_DBDIR", "OVS_RUNDIR"].map(|name| (name, self.path(host, ""))));
        command.envs(self.environment.iter().cloned()).env_remove("HTTP_PROXY").env_remove("http_proxy");
        command
    }

    pub(crate) fn central(&self, host: u8) -> Command {
        self.command(host, env!("CARGO_BIN_EXE_weir-central"))
    }

    /// Starts a host with a new pod.
    pub(crate) fn start(&mut self, host: u8) {
        let metadata = json!({"namespace": NAMESPACE, "name": format!("pod-{host}")});
        let status = json!({"podIPs": [{"ip": self.address(host)}]});
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "status": status});
        self.api.put("pods", pod);
        fs::create_dir_all(self.path(host, "")).unwrap();
        for part in ["OVN_Northbound", "OVN_Southbound"] {
            let _ = fs::remove_file(self.path(host, &format!("weir-central.{part}")));
        }
        let log = fs::File::options().create(true).append(true).open(self.path(host, "log")).unwrap();
        let child = self.central(host).arg("run").stderr(log).process_group(0).spawn().unwrap();
        self.running.insert(host, child);
    }

    /// Kills a host's processes. Its pod stays, with its labels and annotations.
    pub(crate) fn kill(&mut self, host: u8) {
        let mut child = self.running.remove(&host).unwrap();
        killpg(Pid::from_raw(child.id().cast_signed()), Signal::SIGKILL).unwrap();
        child.wait().unwrap();
    }

    pub(crate) fn nbctl(&self, host: u8, arguments: &[&str]) -> Result<String, String> {
        let mut nbctl = self.command(host, "ovn-nbctl");
        text(nbctl.args(["--no-leader-only", "--timeout=5"]).args(arguments).output().unwrap())
    }

    pub(crate) fn probe(&self, host: u8) -> Result<String, String> {
        text(self.central(host).arg("probe").output().unwrap())
    }

    /// The only host whose pod has the label `ovn-ROLE-leader=true`.
    pub(crate) fn leader(&self, role: &str) -> Result<u8, String> {
        let objects = self.api.all("/api/v1/pods");
        let label = format!("ovn-{role}-leader");
        let pods = objects.iter().filter(|pod| pod["metadata"]["labels"][&label] == "true");
        let names = pods.map(|pod| pod["metadata"]["name"].as_str().unwrap());
        match names.map(|name| name["pod-".len()..].parse().unwrap()).collect::<Vec<u8>>()[..] {
            [host] if self.running.contains_key(&host) => Ok(host),
            ref hosts => Err(format!("{label} is set on {hosts:?}")),
        }
    }

    /// The Raft addresses of a database's servers, according to one of them.
    pub(crate) fn servers(&self, host: u8, database: &str) -> Result<Vec<String>, String> {
        let name = if database == "nb" { "OVN_Northbound" } else { "OVN_Southbound" };
        let mut appctl = self.command(host, "ovs-appctl");
        appctl
            .arg("-t")
            .arg(self.path(host, &format!("ovn{database}_db.ctl")))
            .args(["cluster/status", name]);
        let status = ovsdb::unixctl::ClusterStatus::parse(&text(appctl.output().unwrap())?).unwrap();
        let mut addresses: Vec<_> = status.servers.into_iter().map(|server| server.address).collect();
        addresses.sort();
        Ok(addresses)
    }

    /// Waits until these hosts are ready and form both clusters, and a write reaches the southbound database.
    pub(crate) fn healthy(&self, hosts: &[u8]) {
        self.until(|| {
            for host in hosts {
                self.probe(*host).map_err(|reason| format!("host {host}: {reason}"))?;
                for database in ["nb", "sb"].into_iter().filter(|_| hosts.len() > 1) {
                    let servers = self.servers(*host, database)?;
                    let found = servers.iter().map(|address| address.split(':').nth(1).unwrap().to_owned());
                    if !found.eq(hosts.iter().map(|host| self.address(*host))) {
                        return Err(format!("host {host} has the {database} servers {servers:?}"));
                    }
                }
            }
            self.writable(hosts[0])
        });
    }

    pub(crate) fn writable(&self, host: u8) -> Result<(), String> {
        ["nb", "sb", "northd"].into_iter().try_for_each(|role| self.leader(role).map(drop))?;
        self.nbctl(host, &["--wait=sb", "sync"]).map(drop)
    }

    pub(crate) fn until<T>(&self, check: impl FnMut() -> Result<T, String>) -> T {
        WAIT.every(Duration::from_millis(500))
            .until_ok_blocking(check)
            .unwrap_or_else(|reason| panic!("{reason}"))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for host in self.running.keys().copied().collect::<Vec<_>>() {
            self.kill(host);
            if std::thread::panicking() {
                let log = fs::read_to_string(self.path(host, "log")).unwrap_or_default();
                let lines: Vec<_> = log.lines().filter(|line| !line.contains("|INFO|")).collect();
                eprintln!("== host {host}\n{}", lines[lines.len().saturating_sub(60)..].join("\n"));
            }
        }
    }
}

/// Replaces a file that a running member reads. After `fs::write`, it would be empty for a moment.
pub(crate) fn replace(file: &Path, content: &str) {
    let draft = file.with_extension("draft");
    fs::write(&draft, content).unwrap();
    fs::rename(draft, file).unwrap();
}

pub(crate) fn text(output: Output) -> Result<String, String> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}
