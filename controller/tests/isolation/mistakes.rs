//! Plants one mistake in each of the manual's tenant examples. No tenant may reach another or the default network, and
//! the mistake must be reported. The seeds walk through a shuffled list, so enough of them try every mistake.

use std::collections::BTreeSet;

use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rstest::rstest;
use serde_json::{Value, json};

use super::links::{NODE, empty_cluster};
use super::mix::object;
use super::{API, Cluster, seeds};
use crate::rig::Rig;
use crate::rig::ovn::{End, packet};
use crate::rig::tracer::Tracer;

/// The kinds that decide a tenant's network.
const KINDS: [&str; 5] = ["Namespace", "TenantNetworkClass", "TenantNetwork", "Vpc", "Subnet"];
/// The fields without which an example describes no tenant. Without any other, it describes one that may do less.
const ESSENTIAL: [&str; 7] = ["routed", "cidrs", "allowedCIDRs", "cidr", "cidrBlock", "vpc", "namespaces"];
/// The number of random orders.
const ORDERS: u64 = 8;

#[derive(Clone, Debug)]
enum Mistake {
    Missing {
        object: usize,
    },
    /// Each of these has the JSON pointer of a map, and a key in it.
    MissingKey {
        object: usize,
        map: String,
        key: String,
    },
    MisspeltKey {
        object: usize,
        map: String,
        key: String,
    },
    MisspeltValue {
        object: usize,
        map: String,
        key: String,
    },
    Order(u64),
}

struct Example {
    /// The external network, which belongs to no tenant.
    base: Vec<Value>,
    objects: Vec<Value>,
    tenants: [&'static str; 2],
}

/// The objects of `FILE` or `FILE:NAMESPACE`.
fn read(entry: &str) -> Vec<Value> {
    let (file, namespace) = entry.split_once(':').unzip();
    let text = std::fs::read_to_string(format!("../examples/{}.yaml", file.unwrap_or(entry))).unwrap();

    let mut objects: Vec<Value> = serde_saphyr::from_multiple(&text).unwrap();
    if let Some(namespace) = namespace {
        objects.iter_mut().for_each(|object| object["metadata"]["namespace"] = namespace.into());
    }
    objects
}

/// Drops the last but one character, which keeps a CIDR from staying one.
fn misspelt(text: &str) -> String {
    let (start, end) = text.split_at(text.len() - 2);
    if text.contains('/') && !text.contains(".io/") {
        text.replace('/', "-")
    } else {
        format!("{start}{}", &end[1..])
    }
}

impl Example {
    fn new(files: &str, tenants: [&'static str; 2]) -> Self {
        let mut objects: Vec<_> = files.split_whitespace().flat_map(read).collect();
        objects.retain(|object| KINDS.iter().any(|kind| object["kind"] == *kind));
        // No kubelet starts a DNS server here, and a network's first pods would wait for it.
        for network in objects.iter_mut().filter(|object| object["kind"] == "TenantNetwork") {
            network["spec"]["dns"] = false.into();
        }

        let base = read("tenants/0-network")
            .into_iter()
            .filter(|it| it["apiVersion"] == crds::API_VERSION)
            .collect();
        Self { base, objects, tenants }
    }

    fn mistakes(&self) -> Vec<Mistake> {
        let mut all: Vec<_> = (0..ORDERS).map(Mistake::Order).collect();
        for (object, body) in self.objects.iter().enumerate() {
            if body["kind"] != "Namespace" {
                all.push(Mistake::Missing { object });
            }

            let maps = [
                "/metadata/labels",
                "/spec",
                "/spec/routed",
                "/spec/serviceLink",
                "/spec/namespaceSelector/matchLabels",
            ];
            for map in maps {
                let is_label = map.to_lowercase().ends_with("labels");
                for (key, value) in body.pointer(map).and_then(Value::as_object).into_iter().flatten() {
                    let is_essential = is_label || ESSENTIAL.contains(&&**key);
                    let (map, key) = (map.to_owned(), key.clone());
                    // A class without labels selects every restricted namespace, and so still these.
                    if is_essential && !map.ends_with("matchLabels") {
                        all.push(Mistake::MissingKey { object, map: map.clone(), key: key.clone() });
                    }
                    if is_essential && !value.is_object() {
                        all.push(Mistake::MisspeltValue { object, map: map.clone(), key: key.clone() });
                    }
                    all.push(Mistake::MisspeltKey { object, map, key });
                }
            }
        }

        all.shuffle(&mut StdRng::seed_from_u64(0));
        all
    }

    /// The objects with the mistake, and a pod `plain` for each tenant. Its pod `escape` asks for the default subnet.
    fn plant(&self, mistake: Option<&Mistake>) -> Vec<Value> {
        let mut objects = self.objects.clone();
        for tenant in self.tenants {
            objects.extend(
                ["plain", "escape"].map(|name| object("Pod", tenant, name, json!({ "nodeName": "n1" }))),
            );
            objects.last_mut().unwrap()["metadata"]["annotations"] =
                json!({ crds::keys::LOGICAL_SWITCH: "ovn-default" });
        }

        let mut take = |object: usize, map: &str, key: &str| {
            objects[object].pointer_mut(map).unwrap().as_object_mut().unwrap().remove(key).unwrap()
        };
        match mistake {
            None => {}
            Some(Mistake::Missing { object }) => drop(objects.remove(*object)),
            Some(Mistake::MissingKey { object, map, key }) => drop(take(*object, map, key)),
            Some(Mistake::MisspeltKey { object, map, key }) => {
                let value = take(*object, map, key);
                objects[*object].pointer_mut(map).unwrap()[misspelt(key)] = value;
            }
            Some(Mistake::MisspeltValue { object, map, key }) => {
                let mut value = take(*object, map, key);
                let text = if value.is_array() { &mut value[0] } else { &mut value };
                *text = misspelt(text.as_str().unwrap()).into();
                objects[*object].pointer_mut(map).unwrap()[key] = value;
            }
            Some(Mistake::Order(seed)) => shuffle(&mut objects, *seed),
        }
        objects
    }

    /// Whether a mistake turns a hand-made VPC into one of Kube-OVN's ordinary ones, whose pods may choose any subnet.
    fn trusts_a_tenant(&self, mistake: &Mistake) -> bool {
        matches!(mistake, Mistake::MissingKey { key, .. } if key == crds::keys::ISOLATION_LABEL)
            && self.objects.iter().all(|object| object["kind"] != "TenantNetworkClass")
    }
}

/// Any order that the API server accepts: a Namespace precedes its objects.
fn shuffle(objects: &mut [Value], seed: u64) {
    objects.shuffle(&mut StdRng::seed_from_u64(seed));
    for index in 0..objects.len() {
        let is_home = |it: &Value| {
            it["kind"] == "Namespace" && it["metadata"]["name"] == objects[index]["metadata"]["namespace"]
        };
        if let Some(later) = objects[index..].iter().position(is_home) {
            objects[index..=index + later].rotate_right(1);
        }
    }
}

struct Outcome {
    /// The tenants' pods that have an address.
    running: BTreeSet<String>,
    /// Each pod with a port of another namespace, or of the node, that it reaches.
    leaks: BTreeSet<(String, String)>,
    /// What is still wrong according to Weir: the kind of object and the reason.
    complaints: BTreeSet<String>,
}

async fn run(example: &Example, mistake: Option<&Mistake>) -> Outcome {
    let rig = Rig::new().await;
    let cluster = empty_cluster(&rig).await;
    let outsider = [
        object("Namespace", "", "outside", json!({})),
        object("Pod", "outside", "p", json!({ "nodeName": "n1" })),
    ];
    cluster.apply([&example.base[..], &outsider].concat()).await;

    let objects = example.plant(mistake);
    let batch = if matches!(mistake, Some(Mistake::Order(_))) { 1 } else { objects.len() - 4 };
    for objects in objects.chunks(batch) {
        cluster.apply(objects.to_vec()).await;
    }

    let names = cluster.ports().into_iter().map(|port| port.end.port);
    let running: BTreeSet<_> = names.filter(|name| example.tenants.contains(&namespace_of(name))).collect();
    Outcome { leaks: leaks(&cluster, &running), complaints: complaints(&cluster, &running).await, running }
}

fn namespace_of(port: &str) -> &str {
    port.split_once('.').map_or(NODE, |(_, namespace)| namespace)
}

fn leaks(cluster: &Cluster<'_>, running: &BTreeSet<String>) -> BTreeSet<(String, String)> {
    cluster.ovn.sync();
    let ports = cluster.ports();
    let mut tracer = Tracer::start(&cluster.ovn);

    let mut leaks = BTreeSet::new();
    for from in ports.iter().filter(|port| running.contains(&port.end.port)) {
        let router = cluster.ovn.router_mac(&format!("{}-{}", from.vpc, from.subnet));
        let ips = from.end.ips[0].split(',').map(String::from).collect();
        let source = End { port: from.end.port.clone(), mac: from.end.mac.clone(), ips };

        for to in &ports {
            let mac = if to.subnet == from.subnet { &to.end.mac } else { &router };
            for address in to.end.ips.iter().flat_map(|ips| ips.split(',')) {
                let outputs = tracer.outputs(&from.subnet, &packet(&source, mac, address));
                let is_foreign = |port: &String| {
                    ports.iter().any(|it| it.end.port == *port)
                        && namespace_of(port) != namespace_of(&source.port)
                };
                leaks.extend(outputs.into_iter().filter(is_foreign).map(|port| (source.port.clone(), port)));
            }
        }
    }
    leaks
}

async fn complaints(cluster: &Cluster<'_>, running: &BTreeSet<String>) -> BTreeSet<String> {
    let api = &cluster.rig.api;
    let mut found = BTreeSet::new();

    let status = cluster.controller.call("status", json!([])).await;
    for warning in status["core"]["isolation"]["warnings"].as_array().unwrap() {
        found.insert(format!("{} {}", warning["object"], warning["reason"]));
    }

    for plural in ["tenant-network-classes", "tenant-networks", "vpcs", "subnets"] {
        for object in api.all(&format!("{API}/{plural}")) {
            let conditions = object["status"]["conditions"].as_array().into_iter().flatten();
            let failed = conditions.filter(|it| it["type"] == "Ready" && it["status"] == "False");
            found.extend(failed.map(|it| format!("{plural} {}", it["reason"])));
        }
    }

    // Other events may be about a wait that has ended.
    for event in api.events().iter().filter(|event| event["type"] == "Warning") {
        let object = &event["involvedObject"];
        let port = format!(
            "{}.{}",
            object["name"].as_str().unwrap(),
            object["namespace"].as_str().unwrap_or_default()
        );
        if event["reason"] == "UnknownField" || (object["kind"] == "Pod" && !running.contains(&port)) {
            found.insert(format!("{port} {}", event["reason"]));
        }
    }
    found
}

#[rstest]
#[case::routed("routed/administrator", ["team-a", "team-b"])]
#[case::linked("service-links/administrator service-links/tenant:acme service-links/tenant:globex", ["acme", "globex"])]
#[case::own("tenant-networks/administrator tenant-networks/tenant:alpha tenant-networks/tenant:beta", ["alpha", "beta"])]
#[case::by_hand("tenants/2-red tenants/3-blue", ["red", "blue"])]
#[tokio::test(flavor = "multi_thread")]
async fn one_mistake_opens_nothing_and_is_reported(#[case] files: &str, #[case] tenants: [&'static str; 2]) {
    let example = Example::new(files, tenants);
    let correct = run(&example, None).await;
    assert_eq!(correct.running, tenants.map(|tenant| format!("plain.{tenant}")).into());
    assert_eq!(correct.leaks, [].into());

    let mistakes = example.mistakes();
    let mut failures = Vec::new();
    for seed in seeds().take(mistakes.len()) {
        let mistake = &mistakes[(seed % mistakes.len() as u64) as usize];
        let Outcome { running, mut leaks, complaints } = run(&example, Some(mistake)).await;
        leaks.retain(|(from, _)| !(from.starts_with("escape.") && example.trusts_a_tenant(mistake)));

        let is_right = match mistake {
            Mistake::Order(_) => running == correct.running,
            _ => !complaints.is_subset(&correct.complaints),
        };
        if !leaks.is_empty() || !is_right {
            failures.push(format!(
                "seed {seed}, {mistake:?}: {running:?} run, {leaks:?} leak, and Weir says {complaints:?}"
            ));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
