//! The chart's admission policy, as seen by a user who may do anything within one namespace.

use anyhow::{Result, bail, ensure};
use e2e::cluster::Cluster;
use e2e::servers::eventually;
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::api;
use lab::run::capture_with_input;
use serde_json::{Value, json};

const TENANT: &str = "--as=tenant --dry-run=server";

fn object(version: &str, kind: &str, name: &str, mut fields: Value) -> Value {
    fields["apiVersion"] = version.into();
    fields["kind"] = kind.into();
    fields["metadata"]["name"] = name.into();
    fields
}

fn annotated(key: &str, value: &str) -> Value {
    json!({"metadata": {"annotations": {key: value}}})
}

fn refused(result: Result<String>, subject: &str) -> Result<()> {
    let Err(error) = result else { bail!("{subject} was admitted") };
    let error = format!("{error:#}");
    let message = error.split_once("denied request:").unwrap_or_default().1;
    ensure!(message.contains(subject) && message.contains("in a restricted namespace"), "{error}");
    Ok(())
}

#[apply(cluster_test)]
fn a_restricted_namespace_cannot_redirect_traffic(cluster: &Cluster) -> Result<()> {
    let namespace = Namespace::create(cluster, "admission")?;
    let run = |line: &str, input: &str| {
        let mut kubectl = api::kubectl_command(&cluster.lab);
        capture_with_input(kubectl.args(["-n", "admission"]).args(line.split_whitespace()), input.as_bytes())
    };
    let create = |user: &str, object: &Value| {
        run(&format!("create {user} --validate=false -f -"), &object.to_string())
    };
    let patch = |user: &str, target: &str, patch: &Value| {
        run(&format!("patch {user} {target} --type=merge -p {patch}"), "")
    };
    let label = |value: &str| {
        run(&format!("label --overwrite namespace admission ovn.kubernetes.io/isolation={value}"), "")
    };
    let pod = |name: &str, key: &str| {
        let mut pod = namespace.pod(name, "nowhere");
        pod["metadata"]["annotations"] = json!({key: "true"});
        pod
    };
    let (bgp, mirror) = (crds::keys::BGP, "net.admission.ovn.kubernetes.io/mirror");
    run("create rolebinding tenant --clusterrole=cluster-admin --user=tenant", "")?;
    eventually("an unlabelled namespace to admit anything", || create("--as=tenant", &pod("old", bgp)))?;
    // From 1.34 on, Pod Security would refuse a probe's host before the policy does.
    for setting in ["enforce=baseline", "enforce-version=v1.29"] {
        run(&format!("label namespace admission pod-security.kubernetes.io/{setting}"), "")?;
    }
    label("restricted")?;
    eventually("the policy to apply", || refused(create(TENANT, &pod("new", bgp)), bgp))?;

    // A tenant cannot create these or change their content, but can edit the rest of an administrator's.
    let service = json!({"spec": {
        "type": "LoadBalancer", "selector": {"app": "web"}, "ports": [{"port": 80}], "externalIPs": ["203.0.113.1"],
    }});
    let slice = |ip: &str| json!({"addressType": "IPv4", "endpoints": [{"addresses": [ip]}]});
    let subsets = |ip: &str| json!({"subsets": [{"addresses": [{"ip": ip}]}]});
    let attachment = "NetworkAttachmentDefinition";
    for (version, kind, name, fields, change, subject) in [
        ("v1", "Service", "web", service, json!({"spec": {"externalIPs": ["203.0.113.2"]}}), "externalIPs"),
        ("v1", "Endpoints", "manual", subsets("203.0.113.1"), subsets("203.0.113.2"), "Endpoints"),
        (
            "discovery.k8s.io/v1",
            "EndpointSlice",
            "manual",
            slice("203.0.113.1"),
            slice("203.0.113.2"),
            "Slices",
        ),
        ("k8s.cni.cncf.io/v1", attachment, "net", json!({}), json!({"spec": {"config": "{}"}}), attachment),
    ] {
        let (object, target) = (object(version, kind, name, fields), format!("{kind}/{name}"));
        refused(create(TENANT, &object), subject)?;
        create("", &object)?;
        refused(patch(TENANT, &target, &change), subject)?;
        patch(TENANT, &target, &annotated("note", "kept"))?;
    }
    let attached = json!({"metadata": {"labels": {"kubernetes.io/service-name": "web"}}});
    refused(patch(TENANT, "endpointslice/manual", &attached), "Slices")?;
    let status = json!({"status": {"loadBalancer": {"ingress": [{"ip": "203.0.113.3"}]}}});
    refused(patch(TENANT, "service/web --subresource=status", &status), "status")?;
    patch("", "service/web --subresource=status", &status)?;
    patch(TENANT, "service/web --subresource=status", &annotated("note", "kept"))?;
    patch(TENANT, "service/web", &json!({"spec": {"externalIPs": null}}))?;
    run(&format!("create service clusterip plain --tcp=80 {TENANT}"), "")?;
    eventually("Kubernetes' controllers to write endpoints", || {
        ensure!(
            !run("get endpointslices -l kubernetes.io/service-name=web -o name", "")?.is_empty(),
            "no slice"
        );
        run("get endpoints web", "")
    })?;

    for (target, key) in [
        ("service/web", bgp),
        ("service/web", crds::keys::SERVICE_SUBNET),
        ("pod/old", bgp),
        ("pod/old", crds::keys::MIRROR),
        ("pod/old", crds::keys::NETWORKS),
        ("pod/old", crds::keys::DEFAULT_NETWORK),
        ("pod/old --subresource=status", mirror),
    ] {
        refused(patch(TENANT, target, &annotated(key, "local")), key)?;
    }
    let mut binding = object("v1", "Binding", "old", annotated(mirror, "true"));
    binding["target"] = json!({"name": "n1"});
    refused(create(TENANT, &binding), mirror)?;
    binding["metadata"]["annotations"].take();
    create(TENANT, &binding)?;
    refused(create("", &pod("new", mirror)), mirror)?;
    patch(TENANT, "pod/old", &annotated("note", "kept"))?;
    patch(TENANT, "pod/old", &json!({"metadata": {"annotations": {bgp: null}}}))?;
    create(TENANT, &pod("new", crds::keys::NETWORKS))?;
    patch(TENANT, "pod/old", &annotated(crds::keys::DEFAULT_NETWORK, "admission/net"))?;
    let mut static_pod = pod("static", "kubernetes.io/config.mirror");
    static_pod["spec"]["nodeName"] = "n1".into();
    create(TENANT, &static_pod)?;

    let mut probed = pod("probed", "note");
    probed["spec"]["containers"][0]["lifecycle"] = json!({"preStop": {"httpGet": {"port": 80}}});
    create(TENANT, &probed)?;
    probed["spec"]["containers"][0]["lifecycle"]["preStop"]["httpGet"]["host"] = "203.0.113.1".into();
    refused(create(TENANT, &probed), "cannot set host")?;

    label("privileged")?;
    eventually("the policy to end", || create(TENANT, &pod("new", bgp)))?;
    label("misspelt")?;
    eventually("any other value to restrict", || refused(create(TENANT, &pod("new", bgp)), bgp))
}
