//! The admission webhook, and where the pods of an underlay subnet run with and without it.

use anyhow::{Result, bail, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::load_balancer::expect_warning;
use e2e::manifest::Manifest;
use e2e::servers::eventually;
use e2e::settings::Values;
use e2e::{apply, cluster_test};
use lab::api;
use lab::checks::example;
use lab::checks::probe;
use lab::run::capture_with_input;
use serde_json::{Value, json};

const NAMESPACE: &str = "example-underlay";
const CONFIGURATIONS: &str = "validatingwebhookconfigurations,mutatingwebhookconfigurations";

fn try_out(cluster: &Cluster, verb: &str, manifest: &str) -> Result<String> {
    let mut kubectl = api::kubectl_command(&cluster.lab);
    capture_with_input(kubectl.args([verb, "--dry-run=server", "-f", "-"]), manifest.as_bytes())
}

/// The webhook's message.
fn refusal(cluster: &Cluster, verb: &str, manifest: &str) -> Result<String> {
    let Err(error) = try_out(cluster, verb, manifest) else { bail!("{verb} is allowed for {manifest}") };
    match format!("{error:#}").split_once("denied the request: ") {
        Some((_, message)) => Ok(message.trim().into()),
        None => Err(error),
    }
}

fn pod(name: &str, annotations: Value, mut spec: Value) -> String {
    spec["containers"] = json!([{"name": "main", "image": e2e::workload::PAUSE}]);
    let metadata = json!({"name": name, "namespace": NAMESPACE, "annotations": annotations});
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}).to_string()
}

#[apply(cluster_test)]
fn it_refuses_new_problems_places_pods_and_fails_open(cluster: &Cluster) -> Result<()> {
    let (lab, family) = (&cluster.lab, cluster.lab.plan.family);
    let overlapping = example::read("refused.yaml", family)?;
    let disabled = Values::set(cluster, &["webhook.enabled=false"])?;
    eventually("the configurations to go", || {
        let left = cluster.kubectl(&["get", CONFIGURATIONS, "-o", "name"])?;
        ensure!(left.is_empty(), "{left}");
        Ok(())
    })?;
    let stored = Manifest::apply(cluster, &overlapping.replace("example-refused", "stored"))?;
    let only_n1 = "defaultInterface: eth2\n  excludeNodes: [n2]";
    let underlay = example::read("underlay.yaml", family)?.replace("defaultInterface: eth2", only_n1);
    let _underlay = Manifest::apply(cluster, &underlay.replace("replicas: 1", "replicas: 0"))?.ready()?;
    api::apply(lab, &pod("stray", json!({}), json!({"nodeSelector": {"kubernetes.io/hostname": "n2"}})))?;
    expect_warning(cluster, NAMESPACE, "stray", "ProviderNetwork example")?;

    drop(disabled);
    let message = eventually("the webhook to refuse", || refusal(cluster, "apply", &overlapping))?;
    let conditions =
        cluster.kubectl(&["get", "subnet", "stored", "-o", "jsonpath={.status.conditions[*].message}"])?;
    ensure!(
        conditions.contains(&message.replace("example-refused", "stored")),
        "{message:?} is not in {conditions:?}"
    );
    cluster.kubectl(&[
        "patch",
        "subnet",
        "stored",
        "--type=merge",
        "-p",
        r#"{"spec":{"natOutgoing":true}}"#,
    ])?;
    drop(stored);

    cluster.kubectl(&["-n", NAMESPACE, "scale", "deployment/web", "--replicas=4"])?;
    let web = eventually("all pods to run", || {
        let pods = probe::pods(lab, NAMESPACE, "web")?;
        ensure!(pods.iter().filter(|pod| pod.ready && pod.node == "n1").count() == 4, "{pods:?}");
        Ok(pods[0].address(true)?.to_string())
    })?;
    let with_address = |address: &str| pod("new", json!({crds::keys::IP_ADDRESS: address}), json!({}));
    let subnet =
        json!({"apiVersion": "kubeovn.io/v1", "kind": "Subnet", "metadata": {"name": NAMESPACE}}).to_string();
    let template =
        json!({"spec": {"template": {"metadata": {"annotations": {crds::keys::IP_ADDRESS: "192.0.2.999"}}}}});
    let deployment = cluster.kubectl(&[
        "-n",
        NAMESPACE,
        "patch",
        "deployment/web",
        "--dry-run=client",
        "-o",
        "json",
        "-p",
        &template.to_string(),
    ])?;
    let bad = [
        ("create", with_address(&web), web.as_str()),
        ("create", with_address("10.1.2.3"), "10.1.2.3"),
        ("replace", deployment, "192.0.2.999"),
    ];
    // Manifests are deleted in any order.
    try_out(cluster, "delete", &subnet)?;
    cluster.scale_controller(0)?;
    cluster.scale_controller(1)?;
    eventually("the webhook to be back", || refusal(cluster, "apply", &overlapping))?;
    for (verb, manifest, words) in &bad {
        let message = refusal(cluster, verb, manifest)?;
        ensure!(message.contains(words), "{verb} {manifest}: {message}");
    }
    try_out(cluster, "create", &with_address("192.0.2.77"))?;
    // Each of its objects needs the one before it.
    example::apply(lab, "addresses.yaml").and(example::delete(lab, "addresses.yaml"))?;
    let as_controller =
        ["--as=system:serviceaccount:kube-system:ovn", "--dry-run=server", "-p", &template.to_string()];
    cluster.kubectl(&[&["-n", NAMESPACE, "patch", "deployment/web"], &as_controller[..]].concat())?;

    cluster.scale_controller(0)?;
    cluster.kubectl(&["get", "validatingwebhookconfiguration", "weir-webhook"])?;
    try_out(cluster, "apply", &overlapping)?;
    bad.iter()
        .filter(|it| it.0 != "replace")
        .try_for_each(|(verb, manifest, _)| try_out(cluster, verb, manifest).map(drop))?;

    cluster.scale_controller(1)?;
    expect_status(cluster, "ok", "the API server reaches")
}

fn expect_status(cluster: &Cluster, mark: &str, words: &str) -> Result<()> {
    eventually("the webhook's line in the status", || {
        let status = cluster.kubectl(&["ko", "status"])?;
        ensure!(status.lines().any(|line| line.trim().starts_with(mark) && line.contains(words)), "{status}");
        Ok(())
    })
}

/// Closes the webhook's port on all nodes until it is dropped.
struct ClosedPort<'a>(&'a Cluster);

impl ClosedPort<'_> {
    fn iptables(&self, action: &str) -> Result<()> {
        let command = format!("iptables -t raw {action} PREROUTING -p tcp --dport 10662 -j DROP");
        self.0.nodes()?.iter().try_for_each(|node| self.0.sh(node, &command).map(drop))
    }
}

impl Drop for ClosedPort<'_> {
    fn drop(&mut self) {
        let _ = self.iptables("-D");
    }
}

fn registered(cluster: &Cluster, field: &str) -> Result<String> {
    cluster.kubectl(&["get", CONFIGURATIONS, "-o", &format!("jsonpath={{..webhooks[*].{field}}}")])
}

#[apply(cluster_test)]
fn it_finds_a_route_and_is_registered_only_while_one_works(cluster: &Cluster) -> Result<()> {
    let overlapping = example::read("refused.yaml", cluster.lab.plan.family)?;
    expect_status(cluster, "ok", "the API server reaches")?;
    ensure!(registered(cluster, "clientConfig.service")?.is_empty(), "the direct route is not used");

    let closed = ClosedPort(cluster);
    closed.iptables("-I")?;
    expect_status(cluster, "FAILED", "open that port")?;
    eventually("only the probe to be registered", || {
        let names = registered(cluster, "name")?;
        ensure!(names.trim() == "probe.weir.kubeovn.io", "{names}");
        Ok(())
    })?;
    drop(closed);
    expect_status(cluster, "ok", "the API server reaches")?;
    eventually("the webhook to refuse", || refusal(cluster, "apply", &overlapping))?;

    let via_service = Values::set(cluster, &["controller.extraArgs={--webhook-route=service}"])?;
    expect_status(cluster, "ok", "through a Service")?;
    eventually("the webhook to refuse", || refusal(cluster, "apply", &overlapping))?;
    let urls = registered(cluster, "clientConfig.url")?;
    ensure!(urls.is_empty(), "{urls}");

    // A new leader replaces its predecessor's endpoint.
    cluster.scale_controller(0)?;
    let former = r#"[{"op": "replace", "path": "/subsets/0/ports/0/port", "value": 1}]"#;
    cluster.kubectl(&["-n", SYSTEM, "patch", "endpoints/weir-webhook", "--type=json", "-p", former])?;
    cluster.scale_controller(1)?;
    expect_status(cluster, "ok", "through a Service")?;
    eventually("the webhook to refuse", || refusal(cluster, "apply", &overlapping))?;

    drop(via_service);
    eventually("the Service to go", || {
        let left = cluster.kubectl(&["-n", SYSTEM, "get", "services,endpoints", "-o", "name"])?;
        ensure!(!left.contains("weir-webhook"), "{left}");
        Ok(())
    })
}
