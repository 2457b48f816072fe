//! What Services and NetworkPolicies cost the pipeline: loading all, changing one, and restarting.

use std::net::Ipv4Addr;
use std::time::Duration;

use controller_core::model::compiled::{Kind, ObjectRef};
use ovsdb::testing::{Database, northbound};
use serde_json::{Value, json};
use stats_alloc::Region;

use crate::ALLOCATOR;
use crate::cluster;
use crate::pipeline::{Api, Line, add};
use crate::units;

const NODES: usize = 100;
const NAMESPACES: usize = 100;
const CHANGES: usize = 100;

/// A merge patch for an object of the application with this number.
type Patch = fn(&Cluster, usize) -> (ObjectRef, Value);

/// Applications that each have `replicas` pods.
struct Cluster {
    api: Api,
    db: Database,
    line: Line,
    replicas: usize,
}

fn object(kind: Kind, app: usize, replica: usize) -> ObjectRef {
    ObjectRef::namespaced(kind, cluster::namespace(app % NAMESPACES), format!("app-{app}-{replica}"))
}

fn labels(app: usize) -> Value {
    json!({ "app": format!("app-{app}") })
}

impl Cluster {
    fn new(apps: usize, replicas: usize) -> Self {
        let mut api = Api::default();
        for index in 0..NAMESPACES {
            api.put(&ObjectRef::cluster(Kind::Namespace, cluster::namespace(index)), json!({}));
            api.put(&ObjectRef::cluster(Kind::Subnet, format!("subnet-{index}")), cluster::subnet(index));
        }
        for index in 0..NODES {
            api.put(&ObjectRef::cluster(Kind::Node, cluster::node_name(index)), cluster::node(index));
        }
        for pod in 0..apps * replicas {
            let (app, node) = (pod / replicas, cluster::node_name(pod % NODES));
            let body = json!({ "metadata": { "labels": labels(app) }, "spec": { "nodeName": node } });
            api.put(&object(Kind::Pod, app, pod % replicas), body);
        }
        let mut cluster = Self { api, db: Database::new(northbound()), line: Line::new(), replicas };
        cluster.restart("first");
        cluster
    }

    /// Replaces the controller, and returns the bytes that the old one held.
    fn restart(&mut self, epoch: &str) -> usize {
        let old = std::mem::replace(&mut self.line, Line::new()).core;
        let region = Region::new(ALLOCATOR);
        drop(old);
        let held = region.change().bytes_deallocated;
        self.line.load(&self.api, &self.db, epoch);
        self.line.run(&mut self.api, &mut self.db);
        held
    }

    /// The northbound database's values as JSON, in bytes.
    fn database_size(&self) -> usize {
        let replica = self.db.replica();
        let values = replica.tables().flat_map(|table| table.rows()).flat_map(|row| row.columns());
        values.map(|(_, value)| value.to_json().to_string().len()).sum()
    }

    fn get(&self, object: &ObjectRef) -> Value {
        self.api.objects.get(object).map_or_else(|| json!({}), |text| serde_json::from_str(text).unwrap())
    }

    /// Applies patches in one burst. Returns the CPU time, units compiled and row operations.
    fn apply(&mut self, patches: impl IntoIterator<Item = (Patch, usize)>) -> (Duration, u64, u64) {
        let (spent, before) = (self.line.spent, self.line.core.counters());
        for (patch, app) in patches {
            let (object, patch) = patch(self, app);
            let mut body = self.get(&object);
            json_patch::merge(&mut body, &patch);
            add(&mut self.line, &mut self.api, object, body);
        }
        self.line.run(&mut self.api, &mut self.db);
        let after = self.line.core.counters();
        (
            self.line.spent - spent,
            after.compiled - before.compiled,
            after.commit.operations - before.commit.operations,
        )
    }

    fn slice(&self, app: usize, unready: usize) -> (ObjectRef, Value) {
        let endpoint = |replica| {
            let pod = object(Kind::Pod, app, replica);
            json!({
                "addresses": [self.get(&pod)["metadata"]["annotations"]["ovn.kubernetes.io/ip_address"]],
                "conditions": { "ready": replica >= unready },
                "targetRef": { "kind": "Pod", "namespace": *pod.namespace, "name": *pod.name },
            })
        };
        let slice = object(Kind::EndpointSlice, app, 0);
        let body = json!({
            "metadata": { "labels": { "kubernetes.io/service-name": *slice.name } },
            "ports": [{ "port": 8080 }],
            "endpoints": (0..self.replicas).map(endpoint).collect::<Vec<_>>(),
        });
        (slice, body)
    }
}

fn service(app: usize) -> (ObjectRef, Value) {
    let ip = Ipv4Addr::from_bits(Ipv4Addr::new(10, 240, 0, 1).to_bits() + u32::try_from(app).unwrap());
    (object(Kind::Service, app, 0), json!({ "spec": { "clusterIPs": [ip], "ports": [{ "port": 80 }] } }))
}

/// Admits the next application of the namespace.
fn policy(app: usize, port: u16) -> (ObjectRef, Value) {
    let from = json!([{ "podSelector": { "matchLabels": labels(app + NAMESPACES) } }]);
    let spec = json!({
        "podSelector": { "matchLabels": labels(app) },
        "policyTypes": ["Ingress"],
        "ingress": [{ "from": from, "ports": [{ "port": port }] }],
    });
    (object(Kind::NetworkPolicy, app, 0), json!({ "spec": spec }))
}

fn relabel(app: usize) -> (ObjectRef, Value) {
    (object(Kind::Pod, app + NAMESPACES, 0), json!({ "metadata": { "labels": labels(app) } }))
}

fn measure(what: &str, replicas: usize, load: &[Patch], changes: &[(&str, Patch)]) {
    let [few, many] = [1_000, 10_000].map(|apps| {
        let mut cluster = Cluster::new(apps, replicas);
        // The baseline is a controller that has written nothing.
        cluster.restart("second");
        let (without, stored) = (cluster.restart("third"), cluster.database_size());
        let (time, ..) = cluster.apply((0..apps).flat_map(|app| load.iter().map(move |patch| (*patch, app))));
        let stored = (cluster.database_size() - stored) / apps;
        let mut cells = Vec::new();
        let mut work = Vec::new();
        for (change, patch) in changes {
            let mut costs: Vec<_> = (0..CHANGES).map(|app| cluster.apply([(*patch, app)])).collect();
            costs.sort();
            let median = costs[CHANGES / 2].0;
            let (units, rows) = costs.iter().map(|(_, units, rows)| (*units, *rows)).max().unwrap();
            cells.push(format!("{change}: {}, {units}, {rows}", units::time(median)));
            assert!(rows > 0, "the change reaches OVN");
            work.push((units, rows));
        }
        cluster.api.writes.clear();
        let bytes = (cluster.restart("fourth") - without) / apps;
        let (kib, changes, restart) = (bytes as f64 / 1024.0, cells.join("; "), cluster.line.spent);
        let ([apps, stored], [time, restart]) =
            ([apps, stored].map(units::count), [time, restart].map(units::time));
        println!("| {apps} {what} | {time} | {kib:.1} KiB | {stored} B | {changes} | {restart} |");
        assert!(cluster.api.writes.is_empty(), "a restart writes nothing: {:?}", cluster.api.writes);
        assert_eq!(cluster.line.core.counters().commit.transactions, 1, "a restart writes only its token");
        work
    });
    assert_eq!(few, many, "a change costs the same among 1,000 and 10,000 {what}");
}

pub fn run() {
    println!(
        "\n| objects | load | memory each | database each | one change: median, units, rows | restart |"
    );
    println!("|---|---|---|---|---|---|");
    measure(
        "policies",
        1,
        &[|_, app| policy(app, 80)],
        &[("rule edited", |_, app| policy(app, 81)), ("pod relabelled", |_, app| relabel(app))],
    );
    measure(
        "Services",
        10,
        &[|_, app| service(app), |cluster, app| cluster.slice(app, 0)],
        &[("endpoint unready", |cluster, app| cluster.slice(app, 1))],
    );
}
