//! The checks and the values for installations shaped like those of the platforms that ship Kube-OVN.

use rstest::rstest;
use serde_json::{Value, json};

use super::installation::{CENTRAL, CONTROLLER, Installation};
use super::plan::Plan;
use super::{checks, dependents, rendered, tests, values};
use crate::util::object::{id, items, kind, pod_spec, text};

const PLATFORMS: &str = include_str!("../../../../tests/e2e/lifecycle/platforms/fixtures.yaml");

fn fixture(name: &str) -> Value {
    serde_saphyr::from_str::<Value>(PLATFORMS).unwrap()[name].take()
}

/// Without `running`, it has only what its manifests show.
fn installation(fixture: &Value, running: bool) -> Installation {
    let edits =
        Vec::from_iter(items(&fixture["edits"]).iter().map(|pair| (text(pair, "/0"), text(pair, "/1"))));
    let mut objects = tests::installation(&edits).objects;
    objects.retain(|object| running || !["Node", "Pod"].contains(&kind(object)));
    for object in &mut objects {
        if id(object) == CONTROLLER {
            object["spec"]["template"]["spec"]["containers"][0]["image"] =
                format!("kube-ovn:{}", text(fixture, "/version")).into();
            json_patch::merge(&mut object["metadata"], fixture.get("managed").unwrap_or(&json!({})));
        } else if let ("Node", Some((key, value))) =
            (kind(object), text(fixture, "/nodeLabel").split_once('='))
        {
            object["metadata"]["labels"] = json!({key: value});
        }
    }
    objects.extend([items(&fixture["workloads"]), items(&fixture["objects"])].concat());
    rendered::installation(objects, fixture["namespace"].as_str().unwrap_or("kube-system")).unwrap()
}

#[rstest]
fn each_platform_is_refused_only_for_what_would_break(
    #[values("harvester", "genestack", "kube-dc", "cozystack", "kubespray", "microk8s", "kubekey")]
    name: &str,
) {
    let fixture = fixture(name);
    let found = installation(&fixture, true);
    let values = values::derive(&found).unwrap();
    assert_eq!(checks::problems(&found, &values, &values), [""; 0]);
    let refused = checks::unsupported(&found).into_iter().chain(dependents::unsupported(&found, &values));
    assert_eq!(Value::from_iter(refused.map(|it| it.name)), fixture["refused"]);
    for (pointer, expected) in fixture["values"].as_object().unwrap() {
        assert_eq!(values.pointer(pointer), Some(expected), "{pointer}");
    }
    assert_eq!(values::derive(&installation(&fixture, false)).unwrap(), values);
    let plan = Plan::new(&found, values, "kube-system", "weir").unwrap();
    assert_eq!(
        pod_spec(plan.new_object(CENTRAL).unwrap())["nodeSelector"],
        pod_spec(&found.central)["nodeSelector"]
    );
}

#[test]
fn connected_pods_are_reported_until_their_namespace_is_listed() {
    let mut found = installation(&fixture("genestack"), true);
    for (namespace, pod, address) in [
        ("openstack", "octavia-0", "10.16.0.7"),
        ("kube-system", "kube-ovn-pinger-x", "10.16.0.8"),
        ("", "n1", "100.64.0.2"),
    ] {
        found.resources.push(
            json!({"kind": "IP", "spec": {"namespace": namespace, "podName": pod, "ipAddress": address}}),
        );
        found.database_peers.insert(address.parse().unwrap());
    }
    let reported = |values| {
        Vec::from_iter(dependents::unsupported(&found, &values).into_iter().flat_map(|it| it.objects))
    };
    let backup = "CronJob/kube-system/ovn-backup";
    assert_eq!(
        reported(json!({})),
        ["Deployment/openstack/neutron-server", "Pod/openstack/octavia-0", backup]
    );
    assert_eq!(reported(json!({"ovn": {"clientNamespaces": ["openstack"]}})), [backup]);
    assert!(dependents::warnings(&found).unwrap().ends_with("by DaemonSet/openstack/ovn-setup"));
}

#[test]
fn marks_outside_the_workloads_are_noticed() {
    let mut found = installation(&fixture("kubespray"), true);
    assert_eq!(values::warnings(&found), [""; 0]);

    found
        .objects
        .push(json!({"kind": "Node", "metadata": {"labels": {"juju-application": "kubernetes-worker"}}}));
    found.resources.push(json!({"kind": "Subnet", "spec": {"cidrBlock": "100.64.0.0/10"}}));
    let variable =
        json!({"name": "OVN_DB_IPS", "valueFrom": {"secretKeyRef": {"name": "master", "key": "ips"}}});
    found.all_workloads.push(json!({
        "kind": "Deployment", "metadata": {"name": "manager", "namespace": "dc"},
        "spec": {"template": {"spec": {"containers": [{"env": [variable]}]}}},
    }));

    let refused = checks::unsupported(&found).into_iter().chain(dependents::unsupported(&found, &json!({})));
    assert_eq!(Vec::from_iter(refused.map(|it| it.name)), ["managed", "database-clients"]);
    assert!(values::warnings(&found).concat().contains("100.64.0.0/10 overlaps 100.65.0.0/16"));
}
