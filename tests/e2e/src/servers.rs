//! HTTP pods that the scheduler places, with Services and policies around them.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use lab::checks::probe::{self, PodView, Source};
use lab::progress::{Look, at_once, wait_for};
use serde_json::{Value, json};

use crate::cluster::{Cluster, PATIENCE};
use crate::network::{shell_pod, view, views};
use crate::workload::Namespace;

/// The servers' port, named `http`.
pub const PORT: u16 = 8080;

/// `/` is the pod's name, `/blob` 64 KiB, and `/cgi-bin/client` the client's address.
const SERVE: &str = r#"cd /www; mkdir cgi-bin; hostname >index.html
head -c 65536 /dev/urandom >blob; sha256sum <blob >sum
printf '#!/bin/sh\necho; echo $REMOTE_ADDR' >cgi-bin/client; chmod +x cgi-bin/client
exec httpd -f -p 8080"#;

/// Retries a check until it passes.
pub fn eventually<T>(what: &str, mut check: impl FnMut() -> Result<T>) -> Result<T> {
    wait_for(what, Duration::from_secs(45), || check().map(Look::Ready))
}

/// Repeats a request until it is refused with these words, since the webhook allows what it cannot check in time.
/// Returns the whole message.
pub fn expect_refusal<T>(words: &str, mut request: impl FnMut() -> Result<T>) -> Result<String> {
    eventually(&format!("a refusal that says {words:?}"), || {
        let message = format!("{:#}", request().err().context("the request was accepted")?);
        ensure!(message.contains(words), "{message}");
        Ok(message)
    })
}

/// The manifest of a server. The label `app` is the name up to its first dash.
pub fn server(namespace: &Namespace<'_>, name: &str, node: &str, annotations: &Value) -> Value {
    let mut pod = shell_pod(namespace, name, node, annotations);
    pod["metadata"]["labels"] = json!({ "app": name.split('-').next() });
    pod["spec"]["containers"][0]["command"] = json!(["sh", "-c", SERVE]);
    pod["spec"]["containers"][0]["ports"] = json!([{ "name": "http", "containerPort": PORT }]);
    pod
}

/// Starts servers, given by name, node and annotations, and waits until all pods of the
/// namespace are ready.
pub fn start<const N: usize>(
    namespace: &Namespace<'_>,
    servers: [(&str, &str, Value); N],
) -> Result<[PodView; N]> {
    let pods = servers.each_ref().map(|(name, node, annotations)| server(namespace, name, node, annotations));
    namespace.apply(&pods)?;
    namespace.wait_ready(namespace.pods()?.len(), PATIENCE)?;
    let all = views(namespace)?;
    let found: Vec<PodView> =
        servers.iter().map(|(name, ..)| view(&all, name).cloned()).collect::<Result<_>>()?;
    found.try_into().map_err(|_| anyhow!("a server is missing"))
}

/// Creates or updates the Service of an app on port 80, and returns its ClusterIPs.
pub fn service(
    cluster: &Cluster,
    namespace: &Namespace<'_>,
    app: &str,
    mut spec: Value,
) -> Result<Vec<IpAddr>> {
    spec["selector"] = json!({ "app": app });
    spec["ipFamilyPolicy"] = json!("PreferDualStack");
    if spec["ports"].is_null() {
        spec["ports"] = json!([{ "port": 80, "targetPort": "http" }]);
    }
    let metadata = json!({ "name": app, "namespace": namespace.name });
    namespace
        .apply(&[json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec })])?;
    probe::cluster_ips(&cluster.lab, &namespace.name, app)
}

/// Creates or updates the NetworkPolicy of an app.
pub fn policy(namespace: &Namespace<'_>, app: &str, mut spec: Value) -> Result<()> {
    spec["podSelector"] = json!({ "matchLabels": { "app": app } });
    let metadata = json!({ "name": app, "namespace": namespace.name });
    namespace.apply(&[json!({ "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata, "spec": spec })])
}

/// Waits until a body larger than the MTU arrives from each address.
pub fn reachable(cluster: &Cluster, from: &Source, to: &[IpAddr], port: u16) -> Result<()> {
    to.iter().try_for_each(|ip| {
        eventually(&format!("{from:?} to reach {ip} on port {port}"), || {
            probe::fetch_blob(&cluster.lab, from, *ip, port).map(drop)
        })
    })
}

/// Waits until no address accepts a connection.
pub fn blocked(cluster: &Cluster, from: &Source, to: &[IpAddr], port: u16) -> Result<()> {
    // Each attempt lasts until its timeout, so they run side by side.
    let attempts = to.iter().map(|ip| -> Box<dyn FnOnce() -> Result<()> + Send> {
        Box::new(move || {
            eventually(&format!("{from:?} to be blocked from {ip}"), || {
                ensure!(
                    probe::open_ports(&cluster.lab, from, *ip, &[port])?.is_empty(),
                    "port {port} is open"
                );
                Ok(())
            })
        })
    });
    at_once(attempts.collect()).map(drop)
}

/// Runs a function in a pod's network namespace. Sockets that it opens stay there.
pub fn inside<T: Send>(
    cluster: &Cluster,
    pod: &PodView,
    run: impl FnOnce() -> Result<T> + Send,
) -> Result<T> {
    crate::sockets::Host::pod(cluster, pod)?.run(run)
}

/// Runs a script with the machine's programs in a pod's network namespace.
pub fn shell(cluster: &Cluster, pod: &PodView, script: &str) -> Result<String> {
    inside(cluster, pod, || lab::run::capture(&mut lab::run::command("sh", ["-ec", script])))
}
