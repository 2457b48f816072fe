//! Previews of objects that generate others.

use super::*;
use crate::pipeline::Preview;
use crate::tests::golden::edit;

/// Previews an edit of an object's spec, or a new object.
fn preview(bench: &Bench, object: &ObjectRef, spec: &Value) -> Preview {
    let metadata = json!({
        "name": object.name, "namespace": object.namespace, "uid": "new", "creationTimestamp": "2040-01-01T00:00:00Z",
    });
    let mut body = bench.api.get(object).cloned().unwrap_or(json!({ "metadata": metadata }));
    json_patch::merge(&mut body, &json!({ "spec": spec }));
    bench.core().fork().unwrap().apply(vec![decode(object.kind, &body.to_string())])
}

/// The routers, switches and router ports, as a preview words their creation.
fn topology(bench: &Bench) -> BTreeSet<String> {
    let of_table =
        |table| columns(bench, table, &["name"]).into_iter().map(move |name| format!("add {table} {name}"));
    ["Logical_Router", "Logical_Switch", "Logical_Router_Port"].into_iter().flat_map(of_table).collect()
}

#[track_caller]
fn assert_predicted(preview: &Preview, before: &BTreeSet<String>, after: &BTreeSet<String>) {
    assert_ne!(before, after);
    let missing: Vec<_> = after.difference(before).filter(|line| !preview.changes.contains(line)).collect();
    assert!(missing.is_empty() && preview.problems.is_empty(), "{missing:?} in {preview:#?}");
}

#[test]
fn a_vpcs_first_service_link_is_previewed() {
    let mut bench = with_class();
    let spec = json!({ "serviceLink": { "exportTo": { "namespaces": ["web"] } } });
    let before = topology(&bench);
    let predicted = preview(&bench, &vpc("blue"), &spec);

    change(&mut bench, &vpc("blue"), spec.clone());
    assert_predicted(&predicted, &before, &topology(&bench));
    assert_eq!(preview(&bench, &vpc("blue"), &spec), Preview::default());

    let malformed = json!({ "serviceLink": { "sharedServices": ["kubernetes.default"] } });
    let problems = preview(&bench, &vpc("blue"), &malformed).problems;
    assert!(problems.iter().any(|it| it.message.contains("NAMESPACE/NAME")), "{problems:?}");
}

#[test]
fn a_tenant_network_and_an_edit_of_its_class_are_previewed() {
    let mut bench = with_class();
    let labels = json!({ "metadata": { "labels": { "pod-security.kubernetes.io/enforce": "baseline" } } });
    edit(&mut bench, &cluster(Kind::Namespace, "a"), labels);
    let main = ObjectRef::namespaced(Kind::TenantNetwork, "a", "main");
    let spec = json!({ "cidr": CIDR, "dns": false, "natOutgoing": true });
    let before = topology(&bench);
    let predicted = preview(&bench, &main, &spec);
    bench.api.create(&main, json!({ "metadata": { "uid": "new" }, "spec": spec })).unwrap();
    bench.settle();
    assert_predicted(&predicted, &before, &topology(&bench));
    assert!(predicted.changes.iter().any(|line| line.starts_with("add NAT")), "{predicted:#?}");

    let spec = json!({ "serviceLink": { "exportTo": { "namespaces": ["web"] } } });
    let before = topology(&bench);
    let predicted = preview(&bench, &class(), &spec);
    change(&mut bench, &class(), spec);
    assert_predicted(&predicted, &before, &topology(&bench));

    let removal = preview(&bench, &main, &json!({ "natOutgoing": false }));
    assert!(removal.changes.iter().any(|line| line.starts_with("delete NAT")), "{removal:#?}");
}
