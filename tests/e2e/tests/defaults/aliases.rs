//! What the admission policies refuse a user with the role `edit`.

use anyhow::{Result, bail, ensure};
use e2e::cluster::Cluster;
use e2e::routed::{create, pod_spec, with_class};
use e2e::servers::eventually;
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::api;
use lab::run::capture_with_input;
use serde_json::{Value, json};

/// A user who may edit one namespace. Its writes are dry runs.
struct Editor<'a> {
    cluster: &'a Cluster,
    namespace: &'a str,
}

impl<'a> Editor<'a> {
    fn new(cluster: &'a Cluster, namespace: &'a str) -> Result<Self> {
        cluster.kubectl(&[
            "-n",
            namespace,
            "create",
            "rolebinding",
            "editor",
            "--clusterrole=edit",
            "--user=editor",
        ])?;
        Ok(Self { cluster, namespace })
    }

    fn apply(&self, kind: &str, name: &str, spec: &Value) -> Result<String> {
        let object = json!({ "apiVersion": "v1", "kind": kind, "metadata": { "name": name }, "spec": spec });
        let mut kubectl = api::kubectl_command(&self.cluster.lab);
        kubectl.args(["-n", self.namespace, "--as=editor", "--dry-run=server", "apply", "-f", "-"]);
        capture_with_input(&mut kubectl, object.to_string().as_bytes())
    }

    fn is_refused(&self, kind: &str, name: &str, spec: &Value, words: &str) -> Result<()> {
        let Err(error) = self.apply(kind, name, spec) else { bail!("{spec} was admitted") };
        ensure!(format!("{error:#}").contains(words), "{error:#}");
        Ok(())
    }
}

fn alias(target: &str) -> Value {
    json!({ "type": "ExternalName", "externalName": target })
}

#[apply(cluster_test)]
fn an_alias_leads_only_where_the_class_allows(cluster: &Cluster) -> Result<()> {
    with_class(cluster, || {
        let editor = Editor::new(cluster, "team-a")?;
        let foreign = alias("web.team-b.svc.cluster.local");
        eventually("a refusal", || editor.is_refused("Service", "new", &foreign, "externalNameDomains"))?;

        create(cluster, "Service", "team-a", "stored", foreign.clone())?;
        create(cluster, "Service", "team-a", "plain", json!({ "ports": [{ "port": 80 }] }))?;
        let domains = json!({ "spec": { "externalNameDomains": ["example.com"] } });
        e2e::load_balancer::patch(cluster, "default", "tnetclass/teams", &domains)?;
        eventually("the listed domain", || editor.apply("Service", "new", &alias("db.example.com")))?;

        cluster.scale_controller(0)?;
        let outcome = check_targets(&editor).and_then(|()| editor.apply("Service", "stored", &foreign));
        cluster.scale_controller(1).and(outcome.map(drop))
    })
}

fn check_targets(editor: &Editor<'_>) -> Result<()> {
    for target in ["web.team-a.svc.cluster.local.", "kubernetes.default.svc.cluster.local", "example.com"] {
        editor.apply("Service", "new", &alias(target))?;
    }

    for (name, target) in [
        ("new", "web.team-b.svc.cluster.local."),
        ("new", "web.other-team-a.svc.cluster.local"),
        ("new", "web.team-a.svc.cluster.local.evil.test"),
        ("new", "10-176-2-2.team-a.pod.cluster.local"),
        ("new", "10.176.2.2"),
        ("new", "badexample.com"),
        ("plain", "web.team-b.svc.cluster.local"),
        ("stored", "db.team-b.svc.cluster.local"),
    ] {
        editor.is_refused("Service", name, &alias(target), "externalNameDomains")?;
    }
    Ok(())
}

#[apply(cluster_test)]
fn only_an_administrator_adds_external_ips(cluster: &Cluster) -> Result<()> {
    let namespace = Namespace::create(cluster, "external-ips")?;
    let editor = Editor::new(cluster, &namespace.name)?;
    let spec = json!({ "ports": [{ "port": 80 }], "externalIPs": ["203.0.113.7"] });
    eventually("any alias to be admitted", || editor.apply("Service", "alias", &alias("example.com")))?;

    editor.is_refused("Service", "web", &spec, "externalIPs")?;
    create(cluster, "Service", &namespace.name, "web", spec.clone())?;
    editor.apply("Service", "web", &spec).map(drop)
}

#[apply(cluster_test)]
fn a_restricted_namespace_needs_pod_security(cluster: &Cluster) -> Result<()> {
    const ENFORCE: &str = "pod-security.kubernetes.io/enforce";
    let namespace = Namespace::create(cluster, "pod-security")?;
    let editor = Editor::new(cluster, &namespace.name)?;
    let label = |label: &str| cluster.kubectl(&["label", "--overwrite", "namespace", &namespace.name, label]);
    let pod = pod_spec("n1", "true");

    for wrong in ["ovn.kubernetes.io/isolation=restricted", &format!("{ENFORCE}=privileged")] {
        label(wrong)?;
        eventually("a refusal", || editor.is_refused("Pod", "new", &pod, &format!("{ENFORCE}=baseline")))?;
    }
    label(&format!("{ENFORCE}=baseline"))?;
    eventually("the pod to be admitted", || editor.apply("Pod", "new", &pod)).map(drop)
}
