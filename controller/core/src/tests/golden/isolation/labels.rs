//! A tenant whose labels or grants have a mistake gets no network.

use rstest::rstest;

use super::*;

const POD_SECURITY: &str = "pod-security.kubernetes.io/enforce";

fn label(bench: &mut Bench, labels: Value) {
    edit(bench, &web(), json!({ "metadata": { "labels": labels } }));
}

#[test]
fn a_restricted_namespace_that_nothing_takes_waits_and_its_older_pods_are_named() {
    let mut bench = two_nodes();
    let before = start(&mut bench, "old", json!({}));
    restrict(&mut bench);

    assert_eq!(start(&mut bench, "new", json!({})), None);
    assert!(bench.warned(&pod("new"), &["no TenantNetworkClass selects", "spec.namespaces"]));
    assert!(bench.warned(&web(), &["no TenantNetworkClass selects"]));
    restart(&mut bench, Isolation::default());
    assert_eq!((address(&bench, "old"), address(&bench, "new")), (before, None));

    add(&mut bench, &subnet("own"), json!({ "cidrBlock": "10.60.0.0/24", "namespaces": ["web"] }));
    assert_eq!(address(&bench, "new").unwrap(), "10.60.0.2");
    assert!(warnings(&bench).contains("Pod web/old") && warnings(&bench).contains("not isolated"));

    bench.api.remove(&pod("old"));
    bench.settle();
    assert_eq!(warnings(&bench), "[]");
}

#[test]
fn a_namespace_needs_the_admission_policies_only_if_it_is_restricted() {
    let mut bench = two_nodes();
    restart(&mut bench, Isolation { admission_policies: false, ..Isolation::default() });
    assert!(start(&mut bench, "trusted", json!({})).is_some());

    restrict_in_default_subnet(&mut bench);
    assert_eq!(start(&mut bench, "new", json!({})), None);
    assert!(bench.warned(&pod("new"), &["admission policies", "Kubernetes 1.30"]));

    restart(&mut bench, Isolation::default());
    assert!(address(&bench, "new").is_some());
}

#[rstest]
#[case(Value::Null)]
#[case("privileged".into())]
fn a_restriction_needs_pod_security(#[case] level: Value) {
    let mut bench = two_nodes();
    restrict_in_default_subnet(&mut bench);
    let before = start(&mut bench, "old", json!({}));
    label(&mut bench, json!({ POD_SECURITY: level }));

    assert_eq!(start(&mut bench, "new", json!({})), None);
    assert!(bench.warned(&pod("new"), &["pod-security.kubernetes.io/enforce=baseline"]));
    assert!(bench.warned(&web(), &["pod-security.kubernetes.io/enforce=baseline"]));
    restart(&mut bench, Isolation::default());
    assert!(before.is_some() && address(&bench, "old") == before);

    label(&mut bench, json!({ POD_SECURITY: "restricted" }));
    assert!(address(&bench, "new").is_some());
    assert_eq!(warnings(&bench), "[]");
}

#[rstest]
#[case(json!({ "hostNetwork": true }))]
#[case(json!({ "containers": [{ "securityContext": { "privileged": true } }] }))]
fn a_pod_that_can_reach_its_node_is_named_once_its_namespace_is_restricted(#[case] spec: Value) {
    let mut bench = two_nodes();
    add(&mut bench, &pod("old"), spec);
    assert_eq!(warnings(&bench), "[]");

    restrict_in_default_subnet(&mut bench);
    assert!(warnings(&bench).contains("Pod web/old") && warnings(&bench).contains("not isolated"));
}

#[rstest]
#[case("labels", "ovn.kubernetes.io/isolaton")]
#[case("labels", "kubeovn.io/isolation")]
#[case("labels", "isolation")]
#[case("annotations", "ovn.kubernetes.io/isolation")]
fn a_misspelt_restriction_keeps_pods_waiting(#[case] map: &str, #[case] key: &str) {
    let mut bench = two_nodes();
    label(&mut bench, json!({ POD_SECURITY: "restricted", "example.com/isolation": "restricted" }));
    assert!(start(&mut bench, "old", json!({})).is_some());

    edit(&mut bench, &web(), json!({ "metadata": { map: { key: "restricted" } } }));
    assert_eq!(start(&mut bench, "new", json!({})), None);
    assert!(bench.warned(&pod("new"), &[key, "add the label ovn.kubernetes.io/isolation=restricted"]));

    edit(&mut bench, &web(), json!({ "metadata": { map: { key: null } } }));
    assert!(address(&bench, "new").is_some());
}

#[test]
fn a_subnet_that_lacks_its_vpc_leads_no_tenant_into_the_default_one() {
    let mut bench = two_nodes();
    restrict(&mut bench);
    add(&mut bench, &vpc("red"), json!({ "namespaces": ["web"] }));
    add(&mut bench, &subnet("own"), json!({ "cidrBlock": "10.60.0.0/24", "namespaces": ["web"] }));

    assert_eq!(start(&mut bench, "a", json!({})), None);
    assert!(bench.warned(&pod("a"), &["Vpc red", "spec.vpc of Subnet own"]));

    edit(&mut bench, &subnet("own"), json!({ "spec": { "vpc": "red" } }));
    assert_eq!(address(&bench, "a").unwrap(), "10.60.0.2");
}
