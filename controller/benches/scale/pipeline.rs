//! CPU time and allocations of the pipeline alone, with an in-memory API server and database.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use controller_core::model::compiled::{Kind, ObjectRef};
use controller_core::model::config::Config;
use controller_core::model::decode::Decoder;
use controller_core::model::io::{Input, KubeError, KubeWrite, Output};
use controller_core::model::watched::Object;
use controller_core::pipeline::Core;
use ovsdb::testing::{Database, northbound};
use serde_json::{Value, json};
use stats_alloc::Region;

use crate::ALLOCATOR;
use crate::cluster::{self, Size};
use crate::{cpu, units};

const UNIX_S: i64 = 1_800_000_000;

/// The kinds that the controller lists.
pub fn kinds() -> impl Iterator<Item = Kind> {
    Kind::NEEDED.iter().copied()
}

fn config() -> Config {
    let flags = controller::flags::Flags::parse_from([
        "controller",
        "--default-cidr=10.0.0.0/12",
        "--service-cluster-ip-range=10.240.0.0/16",
    ])
    .unwrap();
    let environment = |name: &str| {
        let values = [
            ("POD_NAME", "a"),
            ("POD_NAMESPACE", "kube-system"),
            ("OVN_DB_IPS", "127.0.0.1"),
            ("POD_IPS", "127.0.0.1"),
        ];
        values.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned())
    };
    controller::flags::settings::Settings::new(&flags, environment).unwrap().core
}

/// Objects as text, as an API server keeps them.
#[derive(Default)]
pub struct Api {
    pub objects: BTreeMap<ObjectRef, String>,
    version: u64,
    /// One long-lived decoder per kind, as in the watches, so that equal strings are shared.
    decoders: BTreeMap<Kind, Decoder>,
    /// Write counts by verb and kind.
    pub writes: BTreeMap<String, u64>,
}

impl Api {
    pub fn put(&mut self, object: &ObjectRef, mut body: Value) -> Object {
        self.version += 1;
        body["metadata"]["name"] = (*object.name).into();
        if !object.namespace.is_empty() {
            body["metadata"]["namespace"] = (*object.namespace).into();
        }
        if body["metadata"]["uid"].is_null() {
            body["metadata"]["uid"] = format!("uid-{}", self.version).into();
        }
        body["metadata"]["resourceVersion"] = self.version.to_string().into();
        let text = body.to_string();
        let decoder = self.decoders.entry(object.kind).or_insert_with(|| Decoder::new(object.kind));
        let decoded = decoder.decode(&text).unwrap();
        self.objects.insert(object.clone(), text);
        decoded
    }

    fn write(&mut self, write: KubeWrite) -> (Result<(), KubeError>, Option<Input>) {
        let (what, object) = match &write {
            KubeWrite::Create { object, .. } | KubeWrite::Apply { object, .. } => ("create", object),
            KubeWrite::Patch { object, .. } => ("patch", object),
            KubeWrite::Delete { object, .. } => ("delete", object),
        };
        *self.writes.entry(format!("{what} {:?}", object.kind)).or_default() += 1;
        match write {
            KubeWrite::Create { object, .. } if self.objects.contains_key(&object) => {
                (Err(KubeError::Exists), None)
            }
            KubeWrite::Create { object, mut body } | KubeWrite::Apply { object, mut body, .. } => {
                if let Some(text) = self.objects.get(&object) {
                    body["metadata"]["uid"] =
                        serde_json::from_str::<Value>(text).unwrap()["metadata"]["uid"].take();
                }
                let object = self.put(&object, body);
                (Ok(()), Some(Input::Applied(object)))
            }
            KubeWrite::Patch { object, mut patch, .. } => {
                let Some(text) = self.objects.get(&object) else { return (Err(KubeError::Gone), None) };
                let mut value: Value = serde_json::from_str(text).unwrap();
                if let Some(metadata) = patch.get_mut("metadata").and_then(Value::as_object_mut) {
                    metadata.remove("resourceVersion");
                }
                json_patch::merge(&mut value, &patch);
                let leaving = !value["metadata"]["deletionTimestamp"].is_null()
                    && value["metadata"]["finalizers"].as_array().is_none_or(Vec::is_empty);
                if leaving {
                    self.objects.remove(&object);
                    return (Ok(()), Some(Input::Deleted(object)));
                }
                let object = self.put(&object, value);
                (Ok(()), Some(Input::Applied(object)))
            }
            KubeWrite::Delete { object, .. } => self.delete(object),
        }
    }

    fn delete(&mut self, object: ObjectRef) -> (Result<(), KubeError>, Option<Input>) {
        let Some(text) = self.objects.get(&object) else { return (Err(KubeError::Gone), None) };
        let mut value: Value = serde_json::from_str(text).unwrap();
        if value["metadata"]["finalizers"].as_array().is_some_and(|list| !list.is_empty()) {
            value["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
            let object = self.put(&object, value);
            return (Ok(()), Some(Input::Applied(object)));
        }
        self.objects.remove(&object);
        (Ok(()), Some(Input::Deleted(object)))
    }

    fn list(&self, kind: Kind) -> Vec<Object> {
        let mut decoder = Decoder::new(kind);
        let of_kind = self.objects.iter().filter(|(object, _)| object.kind == kind);
        of_kind.map(|(_, text)| decoder.decode(text).unwrap()).collect()
    }
}

/// A core and its measurements.
pub struct Line {
    pub core: Core,
    inputs: VecDeque<Input>,
    now_ms: u64,
    pub spent: Duration,
    longest: Duration,
    pub allocations: usize,
}

impl Line {
    pub fn new() -> Self {
        Self {
            core: Core::new(config()),
            inputs: VecDeque::new(),
            now_ms: 0,
            spent: Duration::ZERO,
            longest: Duration::ZERO,
            allocations: 0,
        }
    }

    pub fn load(&mut self, api: &Api, db: &Database, epoch: &str) {
        self.load_standby(api, db);
        self.inputs.push_back(Input::Elected { epoch: epoch.into() });
    }

    fn load_standby(&mut self, api: &Api, db: &Database) {
        for kind in kinds() {
            self.inputs.push_back(Input::Listed(kind, api.list(kind)));
        }
        let (replica, schema) = (db.replica(), db.schema().clone());
        let changes = replica.changes_since(&Database::new(northbound()).replica());
        self.inputs.push_back(Input::NbLoaded { replica, changes, schema });
    }

    pub fn run(&mut self, api: &mut Api, db: &mut Database) {
        self.run_until(api, db, |_| false);
    }

    fn run_until(&mut self, api: &mut Api, db: &mut Database, done: impl Fn(&Api) -> bool) {
        let mut wake = None;
        while !done(api) {
            let input = match (self.inputs.pop_front(), wake.take()) {
                (Some(input), _) => input,
                (None, Some(at)) if !self.core.quiet() => {
                    self.now_ms = self.now_ms.max(at);
                    Input::Tick
                }
                _ => return,
            };
            let (start, region) = (cpu::spent(), Region::new(ALLOCATOR));
            let outputs = self.core.handle(self.now_ms, UNIX_S, input);
            let (took, change) = (cpu::spent() - start, region.change());
            self.spent += took;
            self.longest = self.longest.max(took);
            self.allocations += change.allocations + change.reallocations;
            for output in outputs {
                match output {
                    Output::Transact { tag, operations } => {
                        let (result, changes) = db.execute(&operations);
                        if !changes.is_empty() {
                            self.inputs.push_back(Input::NbChanged { replica: db.replica(), changes });
                        }
                        self.inputs.push_back(Input::NbReply { tag, result });
                    }
                    Output::Kube { id, write } => {
                        let (result, seen) = api.write(write);
                        self.inputs.extend(seen);
                        self.inputs.push_back(Input::KubeReply { id, result });
                    }
                    Output::WakeAt(at) => wake = Some(at),
                    // These watches miss nothing, so no relist is needed.
                    Output::Refresh(kind, number) => self.inputs.push_back(Input::Fresh(kind, number)),
                    Output::Event(_) | Output::Fenced => {}
                }
            }
        }
    }

    /// Lets time pass until nothing is due.
    pub fn rest(&mut self, api: &mut Api, db: &mut Database) {
        self.now_ms += 20_000;
        self.inputs.push_back(Input::Tick);
        self.run(api, db);
    }

    /// Deletes an object as a user would. Its finalizers may keep it.
    pub fn delete(&mut self, api: &mut Api, object: &ObjectRef) {
        self.inputs.extend(api.delete(object.clone()).1);
    }

    /// Prints a step's row of the table, and starts the next step.
    fn report(&mut self, what: &str, before: &controller_core::pipeline::Counters) {
        let now = self.core.counters();
        println!(
            "| {what} | {} | {} | {} | {} | {} |",
            units::time(self.spent),
            units::time(self.longest),
            units::count(self.allocations),
            units::count(now.compiled - before.compiled),
            units::count(now.commit.operations - before.commit.operations),
        );
        (self.spent, self.longest, self.allocations) = (Duration::ZERO, Duration::ZERO, 0);
    }
}

pub fn add(line: &mut Line, api: &mut Api, object: ObjectRef, body: Value) {
    line.inputs.push_back(Input::Applied(api.put(&object, body)));
}

fn pod(index: usize, size: Size) -> (ObjectRef, Value) {
    let namespace = cluster::namespace(index % size.subnets.max(1));
    let object = ObjectRef::namespaced(Kind::Pod, namespace, cluster::pod_name(index));
    (object, cluster::pod(index, index % size.nodes))
}

/// Runs everything and prints it. Returns how many units 100 single pods compiled.
pub fn run(size: Size) -> u64 {
    let Size { pods, nodes, subnets, .. } = size;
    println!(
        "\n| {} pods, {} nodes, {subnets} subnets | CPU time | longest input | allocations | units compiled | row operations |",
        units::count(pods),
        units::count(nodes)
    );
    println!("|---|---|---|---|---|---|");
    let (mut api, mut db) = (Api::default(), Database::new(northbound()));
    for index in 0..size.subnets.max(1) {
        api.put(&ObjectRef::cluster(Kind::Namespace, cluster::namespace(index)), json!({}));
    }
    for index in 0..size.subnets {
        api.put(&ObjectRef::cluster(Kind::Subnet, format!("subnet-{index}")), cluster::subnet(index));
    }
    for index in 0..size.nodes {
        api.put(&ObjectRef::cluster(Kind::Node, cluster::node_name(index)), cluster::node(index));
    }
    let mut line = Line::new();
    let mut before = line.core.counters();
    line.load(&api, &db, "one");
    line.run(&mut api, &mut db);
    line.report("Start without pods", &before);

    before = line.core.counters();
    for index in 0..size.pods {
        let (object, body) = pod(index, size);
        add(&mut line, &mut api, object, body);
    }
    line.run(&mut api, &mut db);
    let per_kind = api.writes.iter().map(|(what, count)| format!("{what} {count}")).collect::<Vec<_>>();
    line.report("Create all pods", &before);
    eprintln!("API writes so far: {}", per_kind.join(", "));

    before = line.core.counters();
    for extra in 0..100 {
        let (object, body) = pod(size.pods + extra, size);
        add(&mut line, &mut api, object, body);
        line.run(&mut api, &mut db);
    }
    let compiled = line.core.counters().compiled - before.compiled;
    line.report("Create 100 more, one at a time", &before);

    before = line.core.counters();
    let node = ObjectRef::cluster(Kind::Node, cluster::node_name(size.nodes));
    add(&mut line, &mut api, node.clone(), cluster::node(size.nodes));
    line.run(&mut api, &mut db);
    line.report("Add a node", &before);
    before = line.core.counters();
    api.objects.remove(&node);
    line.inputs.push_back(Input::Deleted(node));
    line.run(&mut api, &mut db);
    line.report("Remove a node", &before);

    before = line.core.counters();
    let namespace = ObjectRef::cluster(Kind::Namespace, cluster::namespace(0));
    let mut body: Value = serde_json::from_str(&api.objects[&namespace]).unwrap();
    body["metadata"]["labels"] = json!({"team": "a"});
    add(&mut line, &mut api, namespace, body);
    line.run(&mut api, &mut db);
    let inside = size.pods / size.subnets.max(1);
    line.report(&format!("Relabel a namespace of {inside} pods"), &before);

    before = line.core.counters();
    let subnet = ObjectRef::cluster(Kind::Subnet, cluster::CHANGED.0);
    let mut body: Value = serde_json::from_str(&api.objects[&subnet]).unwrap();
    body["spec"]["gateway"] = cluster::CHANGED.1.into();
    add(&mut line, &mut api, subnet, body);
    line.run(&mut api, &mut db);
    line.report("Change a subnet's gateway", &before);
    let counters = line.core.counters();
    eprintln!(
        "graph: {} edges, {:.1} a pod, {:.0} B a pod",
        counters.edges,
        counters.edges as f64 / size.pods as f64,
        counters.graph_bytes as f64 / size.pods as f64
    );
    let kept_after_load = weigh("the load", line, size.pods);

    api.writes.clear();
    let mut line = Line::new();
    before = line.core.counters();
    line.load(&api, &db, "two");
    line.run(&mut api, &mut db);
    line.report("Restart", &before);
    assert!(api.writes.is_empty(), "a restart writes nothing: {:?}", api.writes);
    assert_eq!(line.core.counters().commit.transactions, 1, "a restart writes nothing but its token");
    let start = cpu::spent();
    assert_eq!(line.core.verify().total, 0);
    println!("| `weir verify` | {} | | | | |", units::time(cpu::spent() - start));
    let kept = weigh("a restart", line, size.pods);
    take_over(&mut api, &mut db, size);
    println!("| Heap per pod, without the replica: {:.1} KiB | | | | | |", kept / 1024.0);
    // Memory left over from a burst would be held for months.
    assert!(
        kept_after_load <= kept * 1.15,
        "after the load {kept_after_load:.0} B a pod are kept, after a restart {kept:.0}"
    );
    compiled
}

/// A standby is elected, with one pod waiting for it.
fn take_over(api: &mut Api, db: &mut Database, size: Size) {
    let mut line = Line::new();
    line.load_standby(api, db);
    let (object, body) = pod(size.pods + 100, size);
    add(&mut line, api, object.clone(), body);
    for input in line.inputs.drain(..) {
        line.core.handle(0, UNIX_S, input);
    }
    let before = line.core.counters();
    line.inputs.push_back(Input::Elected { epoch: "three".into() });
    line.run_until(api, db, |api| api.objects[&object].contains(crds::keys::ROUTED));
    assert!(api.objects[&object].contains(crds::keys::ROUTED), "the new leader serves the pod");
    line.report("A standby takes over and serves a pod", &before);
    let before = line.core.counters();
    line.inputs.push_back(Input::Tick);
    line.run(api, db);
    line.report("It then checks all objects", &before);
}

/// Prints the core's memory per pod, by component. Shared data counts for the component dropped last. The
/// in-memory database is not counted.
fn weigh(when: &str, line: Line, pods: usize) -> f64 {
    let each = |region: &Region<'_, _>| region.change().bytes_deallocated as f64 / pods as f64;
    let all = Region::new(ALLOCATOR);
    let mut parts = String::new();
    let Line { core, inputs, .. } = line;
    drop(inputs);
    for (name, part) in core.take_apart() {
        let region = Region::new(ALLOCATOR);
        drop(part);
        parts += &format!("{name} {:.0}, ", each(&region));
    }
    eprintln!("kept after {when}: {:.0} B a pod ({parts})", each(&all));
    each(&all)
}

/// Creates and deletes uniquely named pods in rounds, and checks that memory does not grow. It counts the
/// whole process: the in-memory API server and database hold the same at the same point of each round.
pub fn churn(size: Size, rounds: usize) {
    let all = Region::new(ALLOCATOR);
    let held = || {
        let change = all.change();
        // Includes reallocations.
        let net = change.bytes_allocated as isize - change.bytes_deallocated as isize;
        usize::try_from(net).unwrap_or_default()
    };
    let (mut api, mut db) = (Api::default(), Database::new(northbound()));
    for index in 0..size.subnets.max(1) {
        api.put(&ObjectRef::cluster(Kind::Namespace, cluster::namespace(index)), json!({}));
    }
    for index in 0..size.subnets {
        let object = ObjectRef::cluster(Kind::Subnet, format!("subnet-{index}"));
        api.put(&object, cluster::subnet(index));
    }
    for index in 0..size.nodes {
        api.put(&ObjectRef::cluster(Kind::Node, cluster::node_name(index)), cluster::node(index));
    }
    let mut line = Line::new();
    line.load(&api, &db, "one");
    line.run(&mut api, &mut db);
    let before = held();
    let mut figures = Vec::with_capacity(rounds);
    for round in 0..rounds {
        // New names of the same length in each round.
        let pods: Vec<_> =
            (0..size.pods).map(|index| pod(1_000_000 + round * size.pods + index, size)).collect();
        let objects: Vec<ObjectRef> = pods.iter().map(|(object, _)| object.clone()).collect();
        for (object, body) in pods {
            add(&mut line, &mut api, object, body);
        }
        line.run(&mut api, &mut db);
        let full = held();
        for object in objects {
            api.objects.remove(&object);
            line.inputs.push_back(Input::Deleted(object));
        }
        line.run(&mut api, &mut db);
        let left = api.objects.keys().filter(|object| matches!(object.kind, Kind::Pod | Kind::Ip));
        assert_eq!(left.filter(|object| !object.name.starts_with("node-")).count(), 0, "all are gone");
        // Let write expectations expire.
        for _ in 0..3 {
            line.rest(&mut api, &mut db);
        }
        line.inputs.shrink_to_fit();
        figures.push((full, held()));
    }
    eprintln!("{} pods a round; bytes without pods {before}, then with and without: {figures:?}", size.pods);
    // A leak per pod shows in every round, a table resize in only one. Resource versions occasionally gain a
    // digit.
    let mut more: Vec<isize> = figures.windows(2).map(|two| two[1].1 as isize - two[0].1 as isize).collect();
    more.sort_unstable();
    let usual = more[more.len() / 2] as f64 / size.pods as f64;
    assert!(usual < 3.0, "{usual:.0} B of each pod that came and went are left: {figures:?}");
    // Tables are still growing before that.
    let (middle, last) = (figures[rounds / 2], figures[rounds - 1]);
    assert!(
        last.0 as f64 <= middle.0 as f64 * 1.02,
        "memory grows with a constant number of pods: {figures:?}"
    );
    // Tables keep their capacity, about a tenth of the pods' memory.
    let kept = (last.1 - before) as f64 / size.pods as f64;
    assert!(kept < 1024.0, "{kept:.0} B of each pod stay when all are gone");
}

/// Units, rows and API writes needed when a new label binds a namespace full of pods to another subnet.
pub fn relabelled(pods: usize) -> (u64, u64, BTreeMap<String, u64>) {
    let (mut api, mut db) = (Api::default(), Database::new(northbound()));
    let size = Size { pods, nodes: 10, subnets: 0 };
    let namespace = ObjectRef::cluster(Kind::Namespace, cluster::namespace(0));
    api.put(&namespace, json!({}));
    let mut bound = cluster::subnet(0);
    bound["spec"]["namespaces"] = json!([]);
    bound["spec"]["namespaceSelectors"] = json!([{"matchLabels": {"team": "a"}}]);
    api.put(&ObjectRef::cluster(Kind::Subnet, cluster::CHANGED.0), bound);
    for index in 0..size.nodes {
        api.put(&ObjectRef::cluster(Kind::Node, cluster::node_name(index)), cluster::node(index));
    }
    let mut line = Line::new();
    line.load(&api, &db, "one");
    for index in 0..pods {
        let (object, body) = pod(index, size);
        add(&mut line, &mut api, object, body);
    }
    line.run(&mut api, &mut db);
    api.writes.clear();
    let before = line.core.counters();
    let mut body: Value = serde_json::from_str(&api.objects[&namespace]).unwrap();
    body["metadata"]["labels"] = json!({"team": "a"});
    add(&mut line, &mut api, namespace.clone(), body);
    line.run(&mut api, &mut db);
    let after = line.core.counters();
    let stored: Value = serde_json::from_str(&api.objects[&namespace]).unwrap();
    let subnet = &stored["metadata"]["annotations"]["ovn.kubernetes.io/logical_switch"];
    assert_eq!(subnet, cluster::CHANGED.0, "the namespace is bound to the other subnet");
    let operations = after.commit.operations - before.commit.operations;
    (after.compiled - before.compiled, operations, api.writes)
}
