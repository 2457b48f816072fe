//! Probes other pingers, nodes, the API server and DNS from a pod.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use anyhow::Result;
use futures::future::join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use tokio::process::Command;
use tokio::time::timeout;

use crate::gauges::{Labels, labels};

const PINGS: u64 = 3;
const TIMEOUT: Duration = Duration::from_secs(5);
/// How often the other pingers are listed.
const RELIST: Duration = Duration::from_secs(60);

#[derive(clap::Args)]
pub(crate) struct Options {
    /// This node's address
    #[arg(long, env = "HOST_IP")]
    host_ip: IpAddr,
    /// Seconds between rounds
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..))]
    interval: u64,
    /// How many other nodes each pinger probes: those that follow it by name
    #[arg(long, default_value_t = 10)]
    max_peers: usize,
    /// A name in the cluster to resolve
    #[arg(long, default_value = "kubernetes.default")]
    internal_dns: String,
    /// A name outside the cluster to resolve
    #[arg(long)]
    external_dns: Option<String>,
    /// Addresses outside the cluster to ping
    #[arg(long, value_delimiter = ',')]
    external_address: Vec<IpAddr>,
}

type Latency = Family<Labels, Histogram, fn() -> Histogram>;

/// The metrics of a request that succeeds or fails.
struct Request {
    healthy: Family<Labels, Gauge>,
    unhealthy: Family<Labels, Gauge>,
    latency: Latency,
}

impl Request {
    fn new(name: &str, registry: &mut Registry) -> Self {
        let latency = Latency::new_with_constructor(|| {
            Histogram::new([2., 5., 10., 15., 20., 25., 30., 35., 40., 45., 50.])
        });
        let this = Self { healthy: Family::default(), unhealthy: Family::default(), latency };
        registry.register(
            format!("pinger_{name}_healthy"),
            "1 if the last request succeeded",
            this.healthy.clone(),
        );
        registry.register(
            format!("pinger_{name}_unhealthy"),
            "1 if the last request failed",
            this.unhealthy.clone(),
        );
        registry.register(format!("pinger_{name}_latency_ms"), "Duration of requests", this.latency.clone());
        this
    }

    async fn measure<T, E>(&self, node: &str, request: impl Future<Output = Result<T, E>>) {
        let (labels, start) = (labels(&[("nodeName", node)]), Instant::now());
        let succeeded = matches!(timeout(TIMEOUT, request).await, Ok(Ok(_)));
        self.healthy.get_or_create(&labels).set(succeeded.into());
        self.unhealthy.get_or_create(&labels).set((!succeeded).into());
        if succeeded {
            self.latency.get_or_create(&labels).observe(start.elapsed().as_secs_f64() * 1000.0);
        }
    }
}

/// The metrics of pings to one kind of target.
struct Pings {
    sent: Family<Labels, Counter>,
    lost: Family<Labels, Counter>,
    latency: Latency,
}

impl Pings {
    fn new(name: &str, registry: &mut Registry) -> Self {
        let latency =
            Latency::new_with_constructor(|| Histogram::new([0.25, 0.5, 1., 2., 5., 10., 30., 50., 100.]));
        let this = Self { sent: Family::default(), lost: Family::default(), latency };
        registry.register(format!("pinger_{name}_ping_count"), "Pings sent", this.sent.clone());
        registry.register(format!("pinger_{name}_ping_lost"), "Pings without a reply", this.lost.clone());
        registry.register(format!("pinger_{name}_ping_latency_ms"), "Round-trip time", this.latency.clone());
        this
    }

    async fn measure(&self, (address, labels): &Target) {
        let mut ping = Command::new("ping");
        let output = ping
            .args(["-n", "-i", "0.1", "-W", "1", "-c", &PINGS.to_string(), &address.to_string()])
            .output()
            .await;
        let output =
            output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default();
        let replies =
            output.lines().filter_map(|line| line.split_once("time=")?.1.strip_suffix(" ms")?.parse().ok());
        let answered = replies.map(|time| self.latency.get_or_create(labels).observe(time)).count();
        self.sent.get_or_create(labels).inc_by(PINGS);
        self.lost.get_or_create(labels).inc_by(PINGS.saturating_sub(answered as u64));
    }

    fn forget(&self, (_, labels): &Target) {
        self.sent.remove(labels);
        self.lost.remove(labels);
        self.latency.remove(labels);
    }
}

type Target = (IpAddr, Labels);

pub(crate) struct Pinger {
    options: Options,
    node: String,
    /// The labels of this end of a ping.
    source: Labels,
    client: kube::Client,
    /// The API server, internal DNS and external DNS.
    requests: [Request; 3],
    /// Pods, nodes and external addresses.
    pings: [Pings; 3],
}

impl Pinger {
    pub(crate) async fn new(
        options: Options,
        node: &str,
        address: IpAddr,
        registry: &mut Registry,
    ) -> Result<Self> {
        let (host, pod) = (options.host_ip.to_string(), address.to_string());
        Ok(Self {
            options,
            node: node.to_owned(),
            source: labels(&[("src_node_name", node), ("src_node_ip", &host), ("src_pod_ip", &pod)]),
            client: kube::Client::try_default().await?,
            requests: ["apiserver", "internal_dns", "external_dns"].map(|name| Request::new(name, registry)),
            pings: ["pod", "node", "external"].map(|name| Pings::new(name, registry)),
        })
    }

    pub(crate) async fn run(&self) {
        let (started, mut relist) = (Instant::now(), Instant::now());
        let mut targets: [BTreeSet<Target>; 3] = Default::default();
        loop {
            if relist <= Instant::now() {
                match self.targets().await {
                    Ok(new) => {
                        for ((old, new), pings) in targets.iter().zip(&new).zip(&self.pings) {
                            old.difference(new).for_each(|gone| pings.forget(gone));
                        }
                        targets = new;
                    }
                    Err(error) => tracing::warn!("failed to list the other pingers: {error:#}"),
                }
                // Sooner at first, while the other pods of a rollout start.
                relist = Instant::now() + started.elapsed().min(RELIST);
            }
            let [api, internal, external] = &self.requests;
            let resolve = |name: &str| tokio::net::lookup_host((name.to_owned(), 0));
            let pings = self
                .pings
                .iter()
                .zip(&targets)
                .flat_map(|(pings, targets)| targets.iter().map(|it| pings.measure(it)));
            tokio::join!(
                api.measure(&self.node, self.client.apiserver_version()),
                internal.measure(&self.node, resolve(&self.options.internal_dns)),
                join_all(
                    self.options.external_dns.iter().map(|name| external.measure(&self.node, resolve(name)))
                ),
                join_all(pings),
            );
            tokio::time::sleep(Duration::from_secs(self.options.interval)).await;
        }
    }

    async fn targets(&self) -> Result<[BTreeSet<Target>; 3]> {
        let api = kube::Api::<Pod>::default_namespaced(self.client.clone());
        let pods =
            timeout(TIMEOUT, api.list(&ListParams::default().labels("app=kube-ovn-pinger").match_any()))
                .await??;
        let live = pods.items.into_iter().filter(|pod| pod.metadata.deletion_timestamp.is_none());
        let mut peers: Vec<_> = live.filter_map(|pod| Some((pod.spec?.node_name?, pod.status?))).collect();
        peers.sort_by_key(|(node, _)| (*node < self.node, node.clone()));
        let target = |address: &str, more: &[(&'static str, &str)]| {
            Some((address.parse().ok()?, [self.source.clone(), labels(more)].concat()))
        };
        let [mut to_pods, mut to_nodes]: [BTreeSet<_>; 2] = Default::default();
        // The first is this pod.
        for (node, status) in peers.iter().take(self.options.max_peers + 1) {
            let host = status.host_ip.as_deref().unwrap_or_default();
            let [name, ip] = [("target_node_name", node.as_str()), ("target_node_ip", host)];
            to_nodes.extend(target(host, &[name, ip]));
            let addresses = status.pod_ips.iter().flatten();
            to_pods
                .extend(addresses.filter_map(|pod| target(&pod.ip, &[name, ip, ("target_pod_ip", &pod.ip)])));
        }
        let external = self.options.external_address.iter().map(IpAddr::to_string);
        Ok([
            to_pods,
            to_nodes,
            external.filter_map(|address| target(&address, &[("target_address", &address)])).collect(),
        ])
    }
}
