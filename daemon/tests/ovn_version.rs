//! A version mismatch between a real ovn-controller and ovn-northd.

use cni::api::CniResponse;
use daemon::ovs::plan;
use serde_json::json;

use crate::support::ovn::{Ovn, start_controller};
use crate::support::process::{TestNode, call, until};
use crate::support::{new_namespace, request, routed_pod};

const OPTION: &str = "options:northd_internal_version";

/// Publishes the version as weir-central does.
fn publish(machine: &TestNode, version: &str) {
    let annotations = json!({"ovn.kubernetes.io/northd-version": version});
    let metadata = json!({"name": "ovn-databases", "namespace": "kube-system", "annotations": annotations});
    machine.api.put("configmaps", json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mismatch_is_reported_on_the_node_and_to_add() {
    let machine = TestNode::bare().await;
    let pin = [("ovn-match-northd-version".to_owned(), "true".to_owned())].into();
    machine.ovs.apply(|view| plan::set_root_external_ids(view, &pin)).await.unwrap();
    let mut ovn = Ovn::start(&machine).await;
    let (pod, namespace) = (routed_pod(1), new_namespace());
    ovn.add_pod(&pod).await;
    let (early, early_namespace) = (routed_pod(2), new_namespace());
    ovn.add_pod(&early).await;
    ovn.nbctl(&["--wait=sb", "sync"]);
    let own = ovn.sbctl(&["get", "SB_Global", ".", OPTION]).trim().trim_matches('"').to_owned();
    publish(&machine, &own);
    let _daemon = machine.start_daemon_with(&["--prepare-ports=false"]);
    machine.wait_ready().await;
    let messages = |reason: &str| -> Vec<String> {
        let events = machine.api.events().into_iter().filter(|event| event["reason"] == reason);
        events.map(|event| event["message"].as_str().unwrap().to_owned()).collect()
    };

    // The real ovn-northd would overwrite these versions. An older one that OVN supports freezes nothing.
    ovn.stop_northd();
    let older = "24.03.0-20.33.0-72.6";
    ovn.sbctl(&["set", "SB_Global", ".", &format!("{OPTION}=\"{older}\"")]);
    publish(&machine, older);
    machine.route_pod(&early);
    machine.add(&request(&early, &early_namespace, 2)).await;

    let newer = "99.09.1-21.0.0-90.1";
    ovn.sbctl(&["set", "SB_Global", ".", &format!("{OPTION}=\"{newer}\"")]);
    publish(&machine, newer);
    until(&machine, "the event", async || !messages("OvnVersionMismatch").is_empty()).await;
    let expected =
        format!("ovn-controller {} does not match ovn-northd 99.09.1", own.split('-').next().unwrap());
    let events = messages("OvnVersionMismatch");
    assert!(
        events.iter().all(|text| text.contains(&expected) && text.contains("weir upgrade")),
        "{events:?}"
    );

    machine.route_pod(&pod);
    let add = request(&pod, &namespace, 1);
    let (code, body) = call(&machine.file("cni.sock"), "POST", "/api/v1/add", &json!(add)).await.unwrap();
    let answer: CniResponse = serde_json::from_slice(&body).unwrap();
    assert!(code == 500 && answer.error.contains(&expected), "{answer:?}");
    until(&machine, "the pod's event", async || !messages("PodNetworkConfigureFailed").is_empty()).await;
    let failed = &messages("PodNetworkConfigureFailed")[0];
    assert!(failed.contains(&expected) && failed.contains("weir upgrade"), "{failed}");
    assert!(machine.get("/readyz").await.contains("200 OK"), "a rollout must not wait for this");

    // A matching ovn-controller replaces the old one.
    ovn.controller = None;
    ovn.sbctl(&["set", "SB_Global", ".", &format!("{OPTION}=\"{own}\"")]);
    publish(&machine, &own);
    ovn.controller = Some(start_controller(&machine));
    until(&machine, "the all-clear", async || !messages("OvnVersionMismatchResolved").is_empty()).await;
    machine.wait_ready().await;
    machine.add(&add).await;
}
