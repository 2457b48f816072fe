//! The tenant that works at its limits.

use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::servers;
use e2e::workload::Namespace;
use lab::api;
use serde_json::{Value, json};

use super::{apply, delete, object, tenant};

const NAME: &str = "noisy";
/// The search for the largest accepted size ends here.
const MAX_SIZE: u32 = 32_768;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Load {
    ServicePorts,
    PolicyAddresses,
    PolicySelectors,
    PodLabels,
    Networks,
}

pub(super) struct Noisy<'a> {
    cluster: &'a Cluster,
    namespace: Namespace<'a>,
    socket: UdpSocket,
    peer: IpAddr,
    /// Each load with its size. They share one budget, so they take turns.
    loads: Vec<(Load, u32)>,
}

impl<'a> Noisy<'a> {
    pub(super) fn start(cluster: &'a Cluster) -> Result<Self> {
        let namespace = tenant(cluster, NAME)?;
        let pods = [("media-1", "n1"), ("media-2", "n2"), ("media-3", "n2")];
        let [client, peer, _] = servers::start(&namespace, pods.map(|(name, node)| (name, node, json!({}))))?;
        let socket = servers::inside(cluster, &client, || Ok(UdpSocket::bind((client.addresses[0], 0))?))?;
        let loads = vec![(Load::PodLabels, 64), (Load::Networks, 1)];
        let mut noisy = Self { cluster, namespace, socket, peer: peer.addresses[0], loads };
        for load in [Load::ServicePorts, Load::PolicyAddresses, Load::PolicySelectors] {
            noisy.loads.push((load, noisy.largest(load)?));
        }
        cluster.settle_flows()?;
        Ok(noisy)
    }

    /// Each `edit` changes every entry of the one before.
    fn manifest(&self, load: Load, size: u32, edit: u32) -> Value {
        let entries = (0..size).map(|entry| entry + edit % 3 * size);
        let policy = |from: Value| {
            object(
                "NetworkPolicy",
                NAME,
                "large",
                json!({ "podSelector": {}, "ingress": [{ "from": from }] }),
            )
        };
        match load {
            Load::ServicePorts => {
                let ports =
                    Value::from_iter(entries.map(|n| json!({ "name": format!("p{n}"), "port": 1 + n })));
                object(
                    "Service",
                    NAME,
                    "large",
                    json!({ "selector": { "app": "media" }, "sessionAffinity": "ClientIP", "ports": ports }),
                )
            }
            Load::PolicyAddresses => {
                let scattered =
                    entries.map(|n| format!("{}/32", Ipv4Addr::from(n.wrapping_mul(2_654_435_761))));
                policy(json!([{ "ipBlock": { "cidr": "0.0.0.0/0", "except": Value::from_iter(scattered) } }]))
            }
            Load::PolicySelectors => {
                let lacking = |n| json!([{ "key": format!("k{n}"), "operator": "DoesNotExist" }]);
                policy(
                    entries.map(|n| json!({ "podSelector": { "matchExpressions": lacking(n) } })).collect(),
                )
            }
            Load::PodLabels => {
                // An edit per request, and a new pod for every 20 of them.
                let mut pod = self.namespace.pod(&format!("large-{}", edit / 20), "n1");
                pod["metadata"]["labels"] =
                    entries.map(|n| (format!("l{n:062}"), format!("{edit:063}"))).collect();
                pod["metadata"]["annotations"] =
                    json!({ "example.kubernetes.io/note": format!("{edit:015000}") });
                pod
            }
            Load::Networks => {
                let spec = json!({ "role": "Secondary", "cidr": format!("10.221.{}.0/24", edit % 256) });
                object("TenantNetwork", NAME, &format!("extra-{edit}"), spec)
            }
        }
    }

    /// Asks `weir plan`, which does not use up the namespace's rate of changes.
    fn exceeds_budget(&self, load: Load, size: u32) -> Result<bool> {
        let manifest = self.manifest(load, size, 0);
        let endpoint = |pod: &Value| {
            let target = json!({ "kind": "Pod", "namespace": NAME, "name": pod["metadata"]["name"], "uid": pod["metadata"]["uid"] });
            json!({ "addresses": [pod["status"]["podIP"]], "nodeName": pod["spec"]["nodeName"], "targetRef": target })
        };
        let slice = json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
            "metadata": { "name": "large", "namespace": NAME, "labels": { "kubernetes.io/service-name": "large" } },
            "ports": manifest["spec"]["ports"], "endpoints": Value::from_iter(self.namespace.pods()?.iter().map(endpoint)),
        });
        let list = json!({ "kind": "List", "items": [manifest, slice] }).to_string();
        let mut plan = api::kubectl_command(&self.cluster.lab);
        let output = lab::run::capture_with_input(plan.args(["ko", "plan", "-f", "-"]), list.as_bytes())?;
        Ok(output.lines().any(|line| line.contains("warning") && line.contains("budget")))
    }

    /// The largest size that the budgets accept, to within 8%.
    fn largest(&self, load: Load) -> Result<u32> {
        let mut accepted = 1;
        let mut refused = MAX_SIZE;
        while refused > accepted + 1 + accepted * 8 / 100 {
            let size = (accepted * refused).isqrt().max(accepted + 1);
            if self.exceeds_budget(load, size)? { refused = size } else { accepted = size }
        }
        ensure!(accepted > 1, "no size of {load:?} is accepted");
        lab::progress::say(format!("{load:?}: {accepted} are accepted"));
        Ok(accepted)
    }

    /// Makes noise while `work` runs, with all loads in each `cycle`. Also returns table rows with the requests.
    pub(super) fn during<T>(
        &self,
        dry_run: bool,
        cycle: Duration,
        work: impl FnOnce() -> Result<T>,
    ) -> Result<(T, String)> {
        let done = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let edits = scope.spawn(|| self.edit(dry_run, cycle, &done));
            let queries = scope.spawn(|| if dry_run { Ok(String::new()) } else { self.query(&done) });
            let result = work();
            done.store(true, Ordering::Relaxed);
            Ok((result?, edits.join().unwrap()? + &queries.join().unwrap()?))
        })
    }

    fn edit(&self, dry_run: bool, cycle: Duration, done: &AtomicBool) -> Result<String> {
        let turn = cycle.div_f64(self.loads.len() as f64);
        let mut began = Instant::now();
        let mut index = 0;
        let mut counts = vec![0; self.loads.len()];
        let mut stored: Option<Value> = None;
        while !done.load(Ordering::Relaxed) {
            if began.elapsed() >= turn {
                began = Instant::now();
                index = (index + 1) % self.loads.len();
                lab::progress::say(format!("the load is {:?}", self.loads[index].0));
            }
            let (load, size) = self.loads[index];
            let manifest = self.manifest(load, size, counts[index]);
            if let Some(old) = stored.take_if(|old| super::path(old) != super::path(&manifest)) {
                delete(self.cluster, &old)?;
            }
            match apply(self.cluster, &manifest, dry_run) {
                // The last network may still count against the quota.
                Err(error) if load == Load::Networks && error.to_string().contains("denied the request") => {
                    continue;
                }
                result => result?,
            }
            counts[index] += 1;
            stored = (!dry_run).then_some(manifest);
        }
        ensure!(!counts.contains(&0), "a load never ran: {counts:?}");
        Ok(self
            .loads
            .iter()
            .zip(counts)
            .map(|((load, size), count)| format!("| {load:?} | {size} | {count} |\n"))
            .collect())
    }

    fn query(&self, done: &AtomicBool) -> Result<String> {
        let path = format!("{}/namespaces/{NAME}/flows?from=-3600", crds::flows::API);
        let mut largest = 0;
        let mut count = 0;
        while !done.load(Ordering::Relaxed) {
            (2000..2500).try_for_each(|port| self.socket.send_to(b"?", (self.peer, port)).map(drop))?;
            largest = largest.max(self.cluster.kubectl(&["get", "--raw", &path])?.len());
            count += 1;
        }
        Ok(format!("| Flow queries | {} KiB | {count} |", largest / 1024))
    }
}
