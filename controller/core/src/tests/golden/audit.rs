//! Flow records that are read after their ends have changed.

use crds::flows::{Connection, EGRESS_BIT, Flow, Local, Rule, Verdict};
use serde_json::json;

use super::networks::{add, two_nodes};
use super::{Families, annotate, assert_warning, cluster, config, edit, pod};
use crate::compile::admin_policy::LAST;
use crate::model::compiled::{Kind, ObjectRef};
use crate::model::config::Config;
use crate::pipeline::Core;
use crate::tests::sim::Bench;

/// Pod `client` (10.16.0.2), under a policy in audit mode that allows only `a.example.com`.
fn audited() -> (Bench, ObjectRef) {
    let mut bench = two_nodes();
    let mut base = config(Families::V4);
    base.enable_lb = true;
    bench.processes.iter_mut().for_each(|process| process.paused = true);
    let process = bench.start_with(Core::new(Config { flows: true, ..base }));
    bench.elect(process);
    add(&mut bench, &pod("client"), json!({ "nodeName": "n-1" }));
    let rules = json!([
        { "action": "Allow", "to": [{ "domainNames": ["a.example.com"] }] },
        { "action": "Deny", "to": [{ "networks": ["0.0.0.0/0"] }] },
    ]);
    let policy = cluster(Kind::AdminNetworkPolicy, "p");
    add(&mut bench, &policy, json!({ "subject": { "namespaces": {} }, "egress": rules }));
    annotate(&mut bench, &policy, json!({ "audit": "true" }));
    (bench, policy)
}

fn read(bench: &Bench, destination: &str, time: i64) -> Flow {
    let local = Local {
        namespace: pod("client").namespace.to_string(),
        pod: "client".into(),
        subnet: "ovn-default".into(),
        ..Local::default()
    };
    let addresses = ["10.16.0.2", destination].map(|ip| ip.parse().unwrap());
    let record = (Connection::new(local.into(), addresses, (6, 80), EGRESS_BIT), time, 1);
    bench.processes.last().unwrap().core.describe("n-1", &record, (Rule::new("Default", "", None), LAST))
}

fn resolve(bench: &mut Bench, ip: &str) {
    let resolver = bench.api.names(Kind::DnsNameResolver).remove(0);
    let addresses = json!([{ "ip": ip, "ttlSeconds": 60, "lastLookupTime": "2026-01-01T00:00:00Z" }]);
    let names = json!([{ "dnsName": "a.example.com.", "resolvedAddresses": addresses }]);
    edit(bench, &resolver, json!({ "status": { "resolvedNames": names } }));
}

#[test]
fn a_connection_stays_allowed_after_its_address_has_expired() {
    let (mut bench, _) = audited();
    resolve(&mut bench, "192.0.2.1");
    let then = bench.unix_s();
    resolve(&mut bench, "192.0.2.2");
    bench.later(100_000);
    assert_eq!(read(&bench, "192.0.2.1", then).verdict, Verdict::Allowed);
    assert_eq!(read(&bench, "192.0.2.1", bench.unix_s()).verdict, Verdict::Audited);
}

#[test]
fn a_name_with_a_cluster_ip_is_reported() {
    let (mut bench, policy) = audited();
    resolve(&mut bench, "10.96.0.7");
    assert_warning(&bench, &policy, "a.example.com resolves to a ClusterIP");
}

#[test]
fn pods_that_have_ended_are_still_named_and_judged() {
    let (mut bench, _) = audited();
    add(&mut bench, &pod("job"), json!({ "nodeName": "n-1", "restartPolicy": "Never" }));
    let then = bench.unix_s();
    edit(&mut bench, &pod("job"), json!({ "status": { "phase": "Succeeded" } }));
    bench.api.remove(&pod("client"));
    bench.settle();
    bench.later(100_000);
    let flow = read(&bench, "10.16.0.3", then);
    assert_eq!(flow.destination.pod, "job");
    assert_eq!(flow.verdict, Verdict::Audited);
    assert!(read(&bench, "10.16.0.3", bench.unix_s()).destination.forgotten);
}
