//! A stored rule is enforced, or refused when it is applied.

use anyhow::{Result, bail, ensure};
use e2e::cluster::Cluster;
use e2e::manifest::Manifest;
use e2e::servers::{PORT, blocked, eventually, reachable, start};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use serde_json::{Value, json};

#[apply(cluster_test)]
fn a_cluster_wide_denial_is_enforced(cluster: &Cluster) -> Result<()> {
    let namespace = Namespace::create(cluster, "mandatory")?;
    let [web, other, client] = start(
        &namespace,
        [("web", "n1", json!({})), ("other", "n1", json!({})), ("client", "n2", json!({}))],
    )?;
    reachable(cluster, &client.source(), &web.addresses, PORT)?;

    let in_namespace = json!({"matchLabels": {"kubernetes.io/metadata.name": namespace.name}});
    let subject =
        json!({"pods": {"namespaceSelector": in_namespace, "podSelector": {"matchLabels": {"app": "web"}}}});
    let denial = json!({
        "apiVersion": "policy.networking.k8s.io/v1alpha2", "kind": "ClusterNetworkPolicy", "metadata": {"name": "mandatory"},
        "spec": {"tier": "Admin", "priority": 7, "subject": subject, "ingress": [{"action": "Deny", "from": [{"namespaces": {}}]}]},
    });
    let _denial = Manifest::apply(cluster, &denial.to_string())?;
    cluster.settle_flows()?;

    blocked(cluster, &client.source(), &web.addresses, PORT)?;
    reachable(cluster, &client.source(), &other.addresses, PORT)
}

/// Replaces the rules of a Vpc's spec.
fn patch_schema(cluster: &Cluster, rules: &Value) -> Result<()> {
    let path = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/x-kubernetes-validations";
    let patch = json!([{"op": "replace", "path": path, "value": rules}]).to_string();
    let manager = "--field-manager=helm";
    cluster.kubectl(&["patch", "crd/vpcs.kubeovn.io", manager, "--type=json", "-p", &patch]).map(drop)
}

/// Stores a Vpc under a schema without the rules of its spec, as an earlier release had.
fn store_as_before<'a>(cluster: &'a Cluster, vpc: &Value) -> Result<Manifest<'a>> {
    let path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/vpcs.kubeovn.io";
    let definition = lab::api::get(&cluster.lab, path)?;
    let spec = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];

    patch_schema(cluster, &json!([]))?;
    let stored = eventually("the Vpc to be stored", || {
        lab::api::unchecked(|| Manifest::apply(cluster, &vpc.to_string()))
    });
    patch_schema(cluster, &spec["x-kubernetes-validations"])?;
    stored
}

#[apply(cluster_test)]
fn stored_fields_without_effect_stay_and_new_ones_are_refused(cluster: &Cluster) -> Result<()> {
    let spec = json!({"namespace": ["a"], "bfdPort": {"enabled": true, "ip": "10.255.255.255"}});
    let vpc = json!({"apiVersion": crds::API_VERSION, "kind": "Vpc", "metadata": {"name": "earlier"}, "spec": spec});
    let _vpc = store_as_before(cluster, &vpc)?;
    let edit = |spec: Value| {
        let patch = json!({ "spec": spec }).to_string();
        cluster.kubectl(&["patch", "vpc/earlier", "--type=merge", "--dry-run=server", "-p", &patch])
    };

    eventually("a second unknown field to be refused", || {
        let Err(error) = edit(json!({"staticRoute": []})) else { bail!("it is accepted") };
        ensure!(format!("{error:#}").contains("has an unknown field"), "{error:#}");
        Ok(())
    })?;
    edit(json!({"namespaces": ["a"]}))?;
    edit(json!({"namespace": null, "bfdPort": null})).map(drop)
}
