//! Installs stand-ins for Kube-OVN in the shapes of its three installers, on the state that its controller
//! stored.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use e2e::cluster::{Cluster, SYSTEM};
use lab::api::{self, text};
use lab::checks::probe;
use lab::run::{capture, capture_with_input, command};
use lab::state::Lab;
use lab::{images, install, node, workspace_folder};
use serde_json::{Value, json};

pub(super) const IMAGE: &str = "localhost/kube-ovn-stand-in:v1.16.2";
const SCRIPTS: [&str; 5] =
    ["start-db.sh", "start-ovs.sh", "start-controller.sh", "install-cni.sh", "start-cniserver.sh"];
pub(crate) const RELEASE: &str = "kube-ovn";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Installer {
    Script,
    ChartV1,
    ChartV2,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape {
    pub(crate) installer: Installer,
    pub(crate) members: usize,
    pub(crate) tls: bool,
}

/// A file of the stored state, with its Service moved into the lab's Service CIDR.
pub(crate) fn stored(file: &str) -> Result<String> {
    let path = workspace_folder().join("controller/tests/stored/kube-ovn-1.16.2").join(file);
    Ok(fs::read_to_string(path)?.replace("10.100.0.1", "10.96.100.1"))
}

/// `platform` is an entry of `platforms/fixtures.yaml`, or null.
pub(crate) fn install(cluster: &Cluster, shape: Shape, platform: &Value, scratch: &Path) -> Result<()> {
    let (lab, nodes) = (&cluster.lab, cluster.nodes()?);
    for node in &nodes {
        let mut ctr = command("ctr", ["--namespace", "k8s.io", "--address"]);
        capture(ctr.arg(node::wait_containerd(lab, node)?).args(["images", "tag", images::WEIR, IMAGE]))?;
    }
    deploy(cluster, shape, platform, scratch)
}

/// The same, for nodes that have [`IMAGE`].
pub(super) fn deploy(cluster: &Cluster, shape: Shape, platform: &Value, scratch: &Path) -> Result<()> {
    let lab = &cluster.lab;
    let nodes = cluster.nodes()?;
    let mut members = Vec::new();
    for node in &nodes[..shape.members] {
        cluster.kubectl(&[
            "label",
            "node",
            &node.name,
            platform["nodeLabel"].as_str().unwrap_or("kube-ovn/role=master"),
        ])?;
        members.push(probe::node_address(lab, node, true).to_string());
    }
    if shape.tls {
        create_certificates(cluster, scratch)?;
    }
    let script = include_str!("stand-in.sh").replace("@DATAPATH@", lab.datapath().name());
    let files = json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": {"name": "stand-in", "namespace": SYSTEM},
        "data": {"stand-in.sh": script, "northbound.json": stored("northbound.json")?},
    });
    api::apply(lab, &files.to_string())?;

    let (definitions, objects) = (definitions()?, objects(lab, shape, platform, &members)?);
    if shape.installer == Installer::Script {
        kubectl_with(cluster, &["apply"], &[definitions, objects].concat())?;
    } else {
        let chart = scratch.join("chart");
        write_chart(&chart, shape.installer, &definitions, &objects)?;
        // The charts are often installed into the default namespace, while their objects go to kube-system.
        let mut helm = install::helm_command(lab)?;
        helm.args(["install", RELEASE, "--namespace", "default"]).arg(&chart);
        // Chart v1 as Helm 3 writes it, and chart v2 as Helm 4 does.
        capture(helm.arg(format!("--server-side={}", shape.installer == Installer::ChartV2)))?;
    }
    cluster.kubectl(&["wait", "--for=condition=Established", "customresourcedefinitions", "--all"])?;
    load_state(cluster)?;
    install::WORKLOADS.iter().try_for_each(|(kind, name)| install::wait_rollout(lab, kind, name))
}

/// Certificates from `ovs-pki`, as install.sh makes them.
fn create_certificates(cluster: &Cluster, scratch: &Path) -> Result<()> {
    let script = "ovs-pki -d /tmp/pki -l /tmp/log init && ovs-pki -d /tmp/pki -l /tmp/log req ovn && ovs-pki -d /tmp/pki -l /tmp/log -b sign ovn";
    let overrides = json!({"spec": {"hostNetwork": true, "nodeName": cluster.master()?.name}}).to_string();
    cluster.kubectl(&["-n", SYSTEM, "wait", "--for=create", "serviceaccount/default", "--timeout=120s"])?;
    let image = format!("--image={IMAGE}");
    cluster.kubectl(&[
        "-n",
        SYSTEM,
        "run",
        "pki",
        &image,
        "--overrides",
        &overrides,
        "--",
        "sleep",
        "600",
    ])?;
    cluster.kubectl(&["-n", SYSTEM, "wait", "--for=condition=Ready", "pod/pki", "--timeout=120s"])?;
    api::exec(&cluster.lab, SYSTEM, "pki", &["sh", "-c", script])?;
    let mut create = api::kubectl_command(&cluster.lab);
    create.args(["-n", SYSTEM, "create", "secret", "generic", "kube-ovn-tls"]);
    for (key, file) in
        [("cacert", "/tmp/pki/switchca/cacert.pem"), ("cert", "ovn-cert.pem"), ("key", "ovn-privkey.pem")]
    {
        fs::write(scratch.join(key), api::exec(&cluster.lab, SYSTEM, "pki", &["cat", file])?)?;
        create.arg("--from-file").arg(scratch.join(key));
    }
    capture(&mut create)?;
    cluster.kubectl(&["-n", SYSTEM, "delete", "pod", "pki", "--now", "--wait=false"]).map(drop)
}

/// Weir's CRDs without the status field that only Weir writes, and without the rules of a whole spec, which refuse
/// a `bfdPort`.
fn definitions() -> Result<Vec<Value>> {
    let definition = |(_, yaml): (_, String)| {
        let mut definition: Value = serde_saphyr::from_str(&yaml)?;
        let status = "/spec/versions/0/schema/openAPIV3Schema/properties/status/properties";
        if let Some(Value::Object(fields)) = definition.pointer_mut(status) {
            fields.remove("acceptedSpec");
        }
        let spec = "/spec/versions/0/schema/openAPIV3Schema/properties/spec";
        if let Some(Value::Object(schema)) = definition.pointer_mut(spec) {
            schema.remove("x-kubernetes-validations");
        }
        Ok(definition)
    };
    crds::yaml::all()?.into_iter().map(definition).collect()
}

fn objects(lab: &Lab, shape: Shape, platform: &Value, members: &[String]) -> Result<Vec<Value>> {
    let enforcement = if shape.installer == Installer::ChartV2 { r#"="standard""# } else { "=standard" };
    let edits = platform["edits"].as_array().into_iter().flatten();
    let yaml = edits
        .fold(include_str!("kube-ovn.yaml").to_owned(), |yaml, pair| {
            yaml.replace(text(pair, "/0"), text(pair, "/1"))
        })
        .replace("=standard", enforcement)
        .replace("--iface=eth1", &format!("--iface={}", lab.tunnel_nic()))
        .replace("@MEMBERS@", &members.join(","))
        .replace("@REPLICAS@", &members.len().to_string())
        .replace("@SSL@", &shape.tls.to_string());
    let mut objects: Vec<Value> = serde_saphyr::from_str(&yaml)?;
    for object in &mut objects {
        if !["Cluster", "Validating"].iter().any(|prefix| text(object, "/kind").starts_with(prefix)) {
            object["metadata"]["namespace"] = SYSTEM.into();
        }
        if let Some(spec) = object.pointer_mut("/spec/template/spec") {
            complete_pod(spec);
        }
        if shape.installer == Installer::ChartV2 {
            select_as_chart_v2(object);
        }
    }
    objects.extend(platform["workloads"].as_array().into_iter().flatten().cloned());
    Ok(objects)
}

fn complete_pod(spec: &mut Value) {
    let push = |list: &mut Value, item| match list {
        Value::Array(list) => list.push(item),
        _ => *list = json!([item]),
    };
    spec["hostNetwork"] = true.into();
    spec["terminationGracePeriodSeconds"] = 3.into();
    push(
        &mut spec["volumes"],
        json!({"name": "stand-in", "configMap": {"name": "stand-in", "defaultMode": 0o755}}),
    );
    for key in ["initContainers", "containers"] {
        for container in spec.get_mut(key).and_then(Value::as_array_mut).into_iter().flatten() {
            container["image"] = IMAGE.into();
            let words = container.to_string();
            push(&mut container["volumeMounts"], json!({"name": "stand-in", "mountPath": "/stand-in"}));
            for script in SCRIPTS.iter().filter(|script| words.contains(**script)) {
                let mount = json!({"name": "stand-in", "subPath": "stand-in.sh", "mountPath": format!("/kube-ovn/{script}")});
                push(&mut container["volumeMounts"], mount);
            }
        }
    }
}

/// Chart v2 selects by the recommended labels, and keeps `app` on the pods.
fn select_as_chart_v2(object: &mut Value) {
    let pointer = if object["kind"] == "Service" { "/spec/selector" } else { "/spec/selector/matchLabels" };
    let Some(Value::Object(selector)) = object.pointer_mut(pointer) else { return };
    let app = selector.remove("app").unwrap();
    let name = if app == "ovs" { json!("kube-ovn-ovs") } else { app };
    let labels = [
        ("app.kubernetes.io/name".to_owned(), name),
        ("app.kubernetes.io/part-of".to_owned(), json!("kube-ovn")),
    ];
    selector.extend(labels.clone());
    if let Some(Value::Object(pod_labels)) = object.pointer_mut("/spec/template/metadata/labels") {
        pod_labels.extend(labels);
    }
}

/// Chart v1 has the CRDs among its templates, so uninstalling it deletes them.
fn write_chart(chart: &Path, installer: Installer, definitions: &[Value], objects: &[Value]) -> Result<()> {
    let folder = if installer == Installer::ChartV1 { "templates" } else { "crds" };
    for (file, objects) in
        [(format!("{folder}/crds.yaml"), definitions), ("templates/all.yaml".into(), objects)]
    {
        let documents: Vec<_> = objects.iter().map(serde_saphyr::to_string).collect::<Result<_, _>>()?;
        fs::create_dir_all(chart.join(&file).parent().context("no folder")?)?;
        fs::write(chart.join(file), documents.join("---\n"))?;
    }
    Ok(fs::write(chart.join("Chart.yaml"), "{apiVersion: v2, name: kube-ovn, version: 1.16.2}")?)
}

/// Creates the stored objects. Their nodes have no kubelets, so their pods stay pending.
fn load_state(cluster: &Cluster) -> Result<()> {
    let mut objects: Vec<Value> = serde_json::from_str(&stored("objects.json")?)?;
    objects.retain(|object| match text(object, "/kind") {
        "Namespace" => object["metadata"]["name"] == "bench",
        _ => object["metadata"]["name"] != "kubernetes",
    });
    for object in &mut objects {
        object["metadata"]
            .as_object_mut()
            .unwrap()
            .retain(|key, _| !["uid", "creationTimestamp"].contains(&key.as_str()));
        if object["kind"] == "Node" {
            // Keeps DaemonSets away.
            object["metadata"]["labels"]["kubernetes.io/os"] = "none".into();
        } else if object["kind"] == "Pod" {
            object["spec"]["tolerations"] = json!([{"operator": "Exists"}]);
        }
    }
    objects.sort_by_key(|object| object["kind"] != "Namespace");
    let account = json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default", "namespace": "bench"}});
    objects.insert(1, account);
    // Stock OVN runs no session on a bfdPort.
    let route = json!({"cidr": "0.0.0.0/0", "nextHopIP": "10.0.0.2", "bfdId": "5d0f6f0e-3c1b-4a52-9c57-0d7c3b1e8a11"});
    let spec = json!({"bfdPort": {"enabled": true, "ip": "10.255.255.255"}, "staticRoutes": [route]});
    objects.push(
        json!({"apiVersion": "kubeovn.io/v1", "kind": "Vpc", "metadata": {"name": "probed"}, "spec": spec}),
    );
    let spec = json!({"localASN": 65001, "peerASN": 65002, "neighbours": ["192.0.2.1"]});
    objects.push(
        json!({"apiVersion": "kubeovn.io/v1", "kind": "BgpConf", "metadata": {"name": "peer"}, "spec": spec}),
    );

    let (mut owned, owners): (Vec<_>, Vec<_>) =
        objects.iter().cloned().partition(|object| object["metadata"]["ownerReferences"].is_array());
    let created = kubectl_with(cluster, &["apply", "--server-side", "--output=json"], &owners)?;
    let created: Value = serde_json::from_str(&created)?;
    for owner in owned.iter_mut().map(|object| &mut object["metadata"]["ownerReferences"][0]) {
        let is_it = |new: &&Value| new["kind"] == owner["kind"] && new["metadata"]["name"] == owner["name"];
        owner["uid"] =
            created["items"].as_array().unwrap().iter().find(is_it).unwrap()["metadata"]["uid"].clone();
    }
    kubectl_with(cluster, &["apply", "--server-side"], &owned)?;

    let has_status = |object: &Value| {
        crds::KINDS.iter().any(|info| object["kind"] == info.kind && info.has_status_subresource)
    };
    objects.retain(has_status);
    for object in &mut objects {
        object["metadata"] = json!({"name": object["metadata"]["name"]});
    }
    kubectl_with(cluster, &["apply", "--server-side", "--subresource=status"], &objects).map(drop)
}

fn kubectl_with(cluster: &Cluster, arguments: &[&str], objects: &[Value]) -> Result<String> {
    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
    let mut kubectl = api::kubectl_command(&cluster.lab);
    capture_with_input(kubectl.args(arguments).arg("--filename=-"), list.to_string().as_bytes())
}
