//! The tenant whose changes are timed.

use std::io::Read;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cni_bench::Times;
use e2e::cluster::{Cluster, PATIENCE};
use e2e::servers;
use e2e::sockets::Host;
use e2e::workload::Namespace;
use lab::api;
use lab::checks::probe;
use serde_json::json;

use super::{apply, delete, object, path, tenant};

pub(super) const CHANGES: [&str; 3] =
    ["Pod created until Ready", "Policy edited until it admits", "Endpoint replaced until it answers"];
/// Slower changes are logged, to show which load has delayed them.
const SLOW_MS: [u128; 3] = [2500, 400, 400];
const NAME: &str = "quiet";
const PORTS: [u16; 2] = [7000, 7001];
const BACKENDS: [&str; 2] = ["left", "right"];
const ATTEMPT: Duration = Duration::from_millis(50);

pub(super) struct Quiet<'a> {
    cluster: &'a Cluster,
    namespace: Namespace<'a>,
    client: Host,
    /// The pod that the policy selects.
    guarded: IpAddr,
    round: usize,
}

impl<'a> Quiet<'a> {
    pub(super) fn start(cluster: &'a Cluster) -> Result<Self> {
        let namespace = tenant(cluster, NAME)?;
        let pods = [("client", "n1"), ("guarded", "n2"), (BACKENDS[0], "n2"), (BACKENDS[1], "n2")];
        let [client, others @ ..] =
            servers::start(&namespace, pods.map(|(name, node)| (name, node, json!({}))))?;
        for server in &others {
            Host::pod(cluster, server)?.serving(&PORTS)?;
        }
        let client = Host::pod(cluster, &client)?;
        let quiet = Self { cluster, namespace, client, guarded: others[0].addresses[0], round: 0 };
        quiet.edit_policy()?;
        quiet.move_service()?;
        cluster.settle_flows()?;
        Ok(quiet)
    }

    /// The times of each of [`CHANGES`], for at least this long and this many samples.
    pub(super) fn measure(&mut self, length: Duration, samples: usize) -> Result<[Times; 3]> {
        let began = Instant::now();
        let mut rounds = Vec::new();
        while began.elapsed() < length || rounds.len() < samples {
            self.round += 1;
            let times = [self.start_pod()?, self.edit_policy()?, self.move_service()?];
            if times.iter().zip(SLOW_MS).any(|(time, slow)| time.as_millis() > slow) {
                lab::progress::say(format!("a slow round: {times:.2?}"));
            }
            rounds.push(times);
        }
        Ok([0, 1, 2].map(|change| Times::new(rounds.iter().map(|round| round[change]).collect())))
    }

    fn start_pod(&self) -> Result<Duration> {
        let pod = self.namespace.pod(&format!("new-{}", self.round), ["n1", "n2"][self.round % 2]);
        let began = Instant::now();
        apply(self.cluster, &pod, false)?;
        let took = until(began, 2 * ATTEMPT, || {
            ensure!(
                api::condition(&api::get(&self.cluster.lab, &path(&pod))?, "Ready") == "True",
                "the pod is not ready"
            );
            Ok(())
        })?;
        delete(self.cluster, &pod)?;
        Ok(took)
    }

    /// Opens the port that the last round closed.
    fn edit_policy(&self) -> Result<Duration> {
        let port = PORTS[self.round % 2];
        let spec = json!({ "podSelector": { "matchLabels": { "app": "guarded" } }, "ingress": [{ "ports": [{ "port": port }] }] });
        let began = Instant::now();
        apply(self.cluster, &object("NetworkPolicy", NAME, "guarded", spec), false)?;
        self.until_answered(began, (self.guarded, port).into(), "guarded")
    }

    fn move_service(&self) -> Result<Duration> {
        let backend = BACKENDS[self.round % 2];
        let spec = json!({ "selector": { "app": backend }, "ports": [{ "port": PORTS[0] }] });
        let began = Instant::now();
        apply(self.cluster, &object("Service", NAME, "web", spec), false)?;
        let ip = probe::cluster_ips(&self.cluster.lab, NAME, "web")?[0];
        self.until_answered(began, (ip, PORTS[0]).into(), backend)
    }

    fn until_answered(&self, began: Instant, address: SocketAddr, server: &str) -> Result<Duration> {
        self.client.run(|| {
            until(began, ATTEMPT / 5, || {
                let mut stream = TcpStream::connect_timeout(&address, ATTEMPT)?;
                stream.set_read_timeout(Some(ATTEMPT))?;
                let mut answer = String::new();
                stream.read_to_string(&mut answer)?;
                ensure!(answer.starts_with(server), "{answer} answers instead of {server}");
                Ok(())
            })
        })
    }
}

/// Polls at a fixed interval, and returns the time from `began` until the check passes.
fn until(began: Instant, interval: Duration, check: impl Fn() -> Result<()>) -> Result<Duration> {
    while let Err(error) = check() {
        ensure!(began.elapsed() < PATIENCE, "timed out: {error:#}");
        std::thread::sleep(interval);
    }
    Ok(began.elapsed())
}
