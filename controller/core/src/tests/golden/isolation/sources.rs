//! Which pods may send from addresses other than their own.

use rstest::rstest;

use super::*;

/// The addresses that a pod may use, unless it may use all.
fn allowed_sources(bench: &Bench, pod: &str) -> Option<String> {
    let port = bench.row("Logical_Switch_Port", &format!("{pod}.web")).unwrap();
    Some(port.get("port_security")?.set_strings().next()?.split_once(' ')?.1.into())
}

fn with_context(list: &str, context: Value) -> Value {
    json!({ "spec": { list: [{}, { "securityContext": context }] } })
}

fn annotated(pairs: Value) -> Value {
    json!({ "metadata": { "annotations": keys(pairs) } })
}

#[rstest]
#[case(json!({}), true)]
#[case(with_context("containers", json!({ "privileged": false, "capabilities": { "add": ["NET_RAW"] } })), true)]
#[case(with_context("containers", json!({ "capabilities": { "drop": ["NET_ADMIN"] } })), true)]
#[case(annotated(json!({ "port_security": "fasle" })), true)]
#[case(annotated(json!({ "port_security": "false" })), false)]
#[case(annotated(json!({ "layer2_forward": "true" })), false)]
#[case(with_context("containers", json!({ "privileged": true })), false)]
#[case(with_context("containers", json!({ "capabilities": { "add": ["NET_ADMIN"] } })), false)]
#[case(with_context("containers", json!({ "capabilities": { "add": ["ALL"] } })), false)]
#[case(with_context("initContainers", json!({ "capabilities": { "add": ["cap_net_admin"] } })), false)]
fn port_security_is_on_unless_a_trusted_pod_needs_it_off(#[case] mut body: Value, #[case] is_on: bool) {
    let mut bench = two_nodes();
    body["spec"]["nodeName"] = "n-1".into();
    bench.api.create(&pod("a"), body).unwrap();
    bench.settle();
    assert_eq!(allowed_sources(&bench, "a").is_some(), is_on);

    restrict_in_default_subnet(&mut bench);
    assert_eq!(allowed_sources(&bench, "a").unwrap(), "10.16.0.2");

    edit(&mut bench, &web(), json!({ "metadata": { "labels": null } }));
    annotate(&mut bench, &pod("a"), json!({ "port_security": "true" }));
    assert_eq!(allowed_sources(&bench, "a").unwrap(), "10.16.0.2");
}

#[test]
fn only_the_vms_of_a_restricted_namespace_have_port_security() {
    let mut bench = two_nodes();
    let owners = json!([{ "apiVersion": "kubevirt.io/v1", "kind": "VirtualMachineInstance", "name": "vm", "uid": "u" }]);
    bench.add_pod_of("virt-launcher-vm", "n-1", json!({}), owners);
    bench.settle();
    assert_eq!(allowed_sources(&bench, "vm"), None);

    restrict_in_default_subnet(&mut bench);
    assert_eq!(allowed_sources(&bench, "vm").unwrap(), "10.16.0.2");
}

#[rstest]
fn a_vip_passes_while_the_pod_may_use_it(#[values(false, true)] is_restricted: bool) {
    let mut bench = two_nodes();
    if is_restricted {
        restrict_in_default_subnet(&mut bench);
    }
    for (name, namespace, ip) in [("mine", "web", "10.16.0.9"), ("foreign", "other", "10.16.0.10")] {
        let spec = json!({ "subnet": "ovn-default", "namespace": namespace, "v4ip": ip });
        add(&mut bench, &cluster(Kind::Vip, name), spec);
    }

    start(&mut bench, "a", json!({ "aaps": "mine,foreign", "port_security": "true" }));
    assert_eq!(allowed_sources(&bench, "a").unwrap(), "10.16.0.2 10.16.0.9");

    annotate(&mut bench, &pod("a"), json!({ "aaps": null }));
    assert_eq!(allowed_sources(&bench, "a").unwrap(), "10.16.0.2");
}
