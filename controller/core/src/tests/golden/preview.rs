//! A preview predicts what applying an object does, and changes nothing itself.

use serde_json::{Value, json};

use super::networks::{add, all_rows, subnet, two_nodes};
use super::pod;
use crate::model::compiled::ObjectRef;
use crate::pipeline::Preview;
use crate::tests::sim::Bench;
use crate::tests::sim::api::decode;

fn preview(bench: &Bench, object: &ObjectRef, mut body: Value) -> Preview {
    let metadata = &mut body["metadata"];
    (metadata["name"], metadata["namespace"]) = ((*object.name).into(), (*object.namespace).into());
    (metadata["uid"], metadata["creationTimestamp"]) = ("previewed".into(), "2040-01-01T00:00:00Z".into());
    bench.core().fork().unwrap().apply(vec![decode(object.kind, &body.to_string())])
}

#[test]
fn a_new_subnet_adds_rows_and_an_overlapping_one_is_rejected() {
    let mut bench = two_nodes();
    let (rows, spec) = (all_rows(&bench), json!({"cidrBlock": "10.50.0.0/24"}));
    let new = preview(&bench, &subnet("blue"), json!({"spec": spec}));
    assert!(
        new.changes.contains(&"add Logical_Switch blue".to_owned()) && new.problems.is_empty(),
        "{new:?}"
    );
    bench.settle();
    assert_eq!(all_rows(&bench), rows);

    add(&mut bench, &subnet("blue"), spec.clone());
    let same = bench.api.get(&subnet("blue")).unwrap().to_string();
    let fork = bench.core().fork().unwrap();
    assert_eq!(fork.apply(vec![decode(subnet("blue").kind, &same)]), Preview::default());

    let Preview { changes, problems } = preview(&bench, &subnet("red"), json!({"spec": spec}));
    let problems: Vec<_> =
        problems.iter().map(|it| (&*it.object, it.rejected, it.message.contains("blue"))).collect();
    assert_eq!((changes, problems), (vec![], vec![("Subnet red", true, true)]));
}

#[test]
fn a_pod_gets_a_port_or_the_reason_why_not() {
    let bench = two_nodes();
    let asking = |address: &str| {
        let annotations = json!({"ovn.kubernetes.io/ip_address": address});
        preview(
            &bench,
            &pod("a"),
            json!({"metadata": {"annotations": annotations}, "spec": {"nodeName": "n-1"}}),
        )
    };
    assert!(asking("10.16.0.9").changes.contains(&"add Logical_Switch_Port a.web".to_owned()));
    let refused = asking("192.0.2.9");
    assert!(refused.problems.iter().any(|it| it.message.contains("192.0.2.9")), "{refused:?}");
}

#[test]
fn an_unscheduled_pod_gets_a_port_in_a_new_subnet() {
    let metadata = json!({"name": "blue", "uid": "s"});
    let network = decode(
        subnet("blue").kind,
        &json!({"metadata": metadata, "spec": {"cidrBlock": "10.50.0.0/24"}}).to_string(),
    );
    let metadata = json!({"name": "a", "namespace": "web", "uid": "p", "annotations": {crds::keys::LOGICAL_SWITCH: "blue"}});
    let new = decode(pod("a").kind, &json!({"metadata": metadata}).to_string());
    let bench = two_nodes();
    let both = bench.core().fork().unwrap().apply(vec![new.clone(), network]);
    assert!(
        both.changes.contains(&"add Logical_Switch_Port a.web".to_owned()) && both.problems.is_empty(),
        "{both:?}"
    );
    let alone = bench.core().fork().unwrap().apply(vec![new]);
    assert!(alone.problems.iter().any(|it| it.message.contains("not previewed")), "{alone:?}");
}
