//! The work for creating, editing and deleting objects of each kind, among few and among many of them.

use std::time::Duration;

use controller_core::model::compiled::{Kind, ObjectRef};
use controller_core::model::resource::Resource;
use ovsdb::testing::{Database, northbound};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::pipeline::{Api, Line, add, kinds};
use crate::{cluster, units};

const NODES: usize = 5;

/// See `growth.yaml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    pub name: String,
    /// Why the work for one copy grows with their number.
    pub grows: Option<String>,
    #[serde(default)]
    shared: Vec<Value>,
    each: Vec<Value>,
    edit: Value,
}

/// The mean work for one copy.
#[derive(Clone, Copy, Debug)]
pub struct Work {
    pub time: Duration,
    pub allocations: usize,
    pub units: usize,
    pub operations: usize,
}

impl Work {
    fn each(self, before: Self, copies: usize) -> Self {
        Self {
            time: (self.time - before.time) / copies as u32,
            allocations: (self.allocations - before.allocations) / copies,
            units: (self.units - before.units) / copies,
            operations: (self.operations - before.operations) / copies,
        }
    }
}

/// The work for a copy that was created with all others, and for one that is created, edited and deleted later.
#[derive(Clone, Copy, Debug)]
pub struct Measured {
    pub at_once: Work,
    pub alone: Work,
}

/// Fails if a kind has no scenario, unless a cluster has only a few of it.
pub fn scenarios() -> Vec<Scenario> {
    let all: Vec<Scenario> = serde_saphyr::from_str(include_str!("growth.yaml")).unwrap();
    let few = [Kind::ConfigMap, Kind::ServiceCidr, Kind::BaselineAdminNetworkPolicy].into_iter();
    let few = few.chain([Kind::TenantNetworkClass, Kind::HostFirewall]);
    let covered: Vec<_> =
        all.iter().flat_map(|it| &it.each).map(|body| reference(body).kind).chain(few).collect();
    let missing: Vec<_> = kinds().filter(|kind| !covered.contains(kind)).collect();
    assert!(missing.is_empty(), "add {missing:?} to growth.yaml");
    all
}

fn fill(template: &Value, copy: usize) -> Value {
    // Names of one length, and no address that ends in 0.
    let [number, high, low] = [10_000 + copy, copy / 250, copy % 250 + 1].map(|it| it.to_string());
    serde_json::from_str(
        &template.to_string().replace("$N", &number).replace("$H", &high).replace("$L", &low),
    )
    .unwrap()
}

fn reference(body: &Value) -> ObjectRef {
    let named = |kind: &Kind| body["kind"] == Resource::of(*kind).name;
    let kind = kinds().find(named).unwrap_or_else(|| panic!("unknown kind: {body}"));
    let text = |field| body["metadata"][field].as_str().unwrap_or_default();
    ObjectRef::namespaced(kind, text("namespace"), text("name"))
}

struct Cluster {
    api: Api,
    db: Database,
    line: Line,
}

impl Cluster {
    fn settle(&mut self) {
        self.line.run(&mut self.api, &mut self.db);
        self.line.rest(&mut self.api, &mut self.db);
    }

    fn apply(&mut self, body: Value) {
        add(&mut self.line, &mut self.api, reference(&body), body);
        self.settle();
    }

    fn totals(&self) -> Work {
        let counters = self.line.core.counters();
        Work {
            time: self.line.spent,
            allocations: self.line.allocations,
            units: counters.compiled as usize,
            operations: counters.commit.operations as usize,
        }
    }

    /// Fails if an object was refused, since that takes less work.
    fn assert_accepted(&self, object: &ObjectRef) {
        let body: Value = serde_json::from_str(&self.api.objects[object]).unwrap();
        let mut conditions = body["status"]["conditions"].as_array().into_iter().flatten();
        assert!(!conditions.any(|it| it["type"] == "Validated" && it["status"] == "False"), "{body}");
    }
}

impl Scenario {
    fn copy(&self, copy: usize) -> Vec<Value> {
        self.each.iter().map(|body| fill(body, copy)).collect()
    }

    fn cluster(&self) -> Cluster {
        let mut api = Api::default();
        for name in ["default", "kube-system"] {
            api.put(&ObjectRef::cluster(Kind::Namespace, name), json!({}));
        }
        for index in 0..NODES {
            let mut node = cluster::node(index);
            node["metadata"]["labels"] = json!({"ovn.kubernetes.io/external-gw": "true"});
            api.put(&ObjectRef::cluster(Kind::Node, cluster::node_name(index)), node);
        }
        for body in &self.shared {
            api.put(&reference(body), body.clone());
        }
        let mut cluster = Cluster { api, db: Database::new(northbound()), line: Line::new() };
        cluster.line.load(&cluster.api, &cluster.db, "one");
        cluster.settle();
        cluster
    }

    /// Creates `copies` at once, and then creates, edits and deletes `samples` more, one at a time.
    pub fn measure(&self, copies: usize, samples: usize) -> Measured {
        let mut cluster = self.cluster();
        let empty = cluster.totals();
        for body in (0..copies).flat_map(|copy| self.copy(copy)) {
            add(&mut cluster.line, &mut cluster.api, reference(&body), body);
        }
        cluster.settle();
        let before = cluster.totals();
        for copy in copies..copies + samples {
            let bodies = self.copy(copy);
            let objects: Vec<_> = bodies.iter().map(reference).collect();
            bodies.into_iter().for_each(|body| cluster.apply(body));
            let mut last: Value =
                serde_json::from_str(&cluster.api.objects[objects.last().unwrap()]).unwrap();
            json_patch::merge(&mut last, &fill(&self.edit, copy));
            cluster.apply(last);
            objects.iter().for_each(|object| cluster.assert_accepted(object));
            for object in objects.iter().rev() {
                cluster.line.delete(&mut cluster.api, object);
                cluster.settle();
            }
            let left: Vec<_> = objects.iter().filter(|it| cluster.api.objects.contains_key(it)).collect();
            assert!(left.is_empty(), "{}: {left:?} were not deleted", self.name);
        }
        let after = cluster.totals();
        let differences = cluster.line.core.verify();
        assert_eq!(differences.total, 0, "{}: {differences:?}", self.name);
        Measured { at_once: before.each(empty, copies), alone: after.each(before, samples) }
    }
}

/// Prints the table. `WEIR_BENCH_SCENARIO` selects rows by the start of their name.
pub fn run() {
    let samples = cluster::number("WEIR_BENCH_SAMPLES", 20);
    let only = std::env::var("WEIR_BENCH_SCENARIO").unwrap_or_default();
    println!(
        "\n| objects | number | CPU time each, at once | CPU time for one more | its allocations | units | row operations |"
    );
    println!("|---|---|---|---|---|---|---|");
    for scenario in scenarios().iter().filter(|scenario| scenario.name.starts_with(&only)) {
        let many = cluster::number("WEIR_BENCH_COPIES", if scenario.grows.is_some() { 500 } else { 5000 });
        let both = [many / 10, many].map(|copies| (copies, scenario.measure(copies, samples)));
        let column = |figure: fn((usize, Measured)) -> String| both.map(figure).join(" / ");
        println!(
            "| {} | {} | {} | {} | {} | {} | {} |",
            scenario.name,
            column(|(copies, _)| units::count(copies)),
            column(|(_, it)| units::time(it.at_once.time)),
            column(|(_, it)| units::time(it.alone.time)),
            column(|(_, it)| units::count(it.alone.allocations)),
            column(|(_, it)| units::count(it.alone.units)),
            column(|(_, it)| units::count(it.alone.operations)),
        );
    }
}
