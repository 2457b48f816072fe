//! Real programs on both sides of the links: kubectl, webhooks, Traefik and Prometheus. The lab has no images of them,
//! so they run in the network namespaces of pods.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command};

use anyhow::{Context, Result, ensure};
use e2e::cluster::Cluster;
use e2e::manifest::Manifest;
use e2e::servers::eventually;
use e2e::sockets::Host;
use e2e::{apply, cluster_test};
use lab::checks::probe;
use lab::checks::service_links::{TENANTS, start_tenants};
use lab::pki::{self, Authority, Subject};
use lab::run::{capture, capture_with_input, command};
use lab::{api, control, software};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::{create, edit, host, with_class};

const GATEWAY_API: &str = "gateway.networking.k8s.io/v1";

/// A program in a network namespace, killed on drop.
struct Program {
    child: Child,
    log: NamedTempFile,
}

impl Program {
    fn start(host: &Host, command: &mut Command) -> Result<Self> {
        let log = NamedTempFile::new()?;
        let output = File::create(&log)?;
        command.stdout(output.try_clone()?).stderr(output);
        Ok(Self { child: host.run(|| Ok(command.spawn()?))?, log })
    }

    fn output(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}

pub(crate) fn curl(from: &Host, arguments: &[&str]) -> Result<String> {
    from.run(|| capture(command("curl", ["-fsS", "--max-time", "3", "--noproxy", "*"]).args(arguments)))
}

/// Watches a tenant's ConfigMaps at the API's ClusterIP, with its service account.
fn watch(cluster: &Cluster, tenant: &str) -> Result<Program> {
    let lab = &cluster.lab;
    cluster.kubectl(&[
        "-n",
        tenant,
        "create",
        "rolebinding",
        "view",
        "--clusterrole=view",
        &format!("--serviceaccount={tenant}:default"),
    ])?;
    let token = cluster.kubectl(&["-n", tenant, "create", "token", "default"])?;
    let server =
        format!("https://{}", SocketAddr::new(probe::cluster_ips(lab, "default", "kubernetes")?[0], 443));
    let mut kubectl = api::kubectl_command(lab);
    kubectl.args([
        "--kubeconfig=/dev/null",
        "--server",
        &server,
        "--token",
        token.trim(),
        "--certificate-authority",
    ]);
    kubectl.arg(lab.path("pki/ca.crt")).args(["-n", tenant, "get", "configmaps", "--watch"]);
    Program::start(&host(cluster, tenant, "web")?, &mut kubectl)
}

/// The lab's API server runs outside the nodes and calls endpoints. While this lives, it behaves like kubeadm's: it
/// calls ClusterIPs, and its connections start on a node.
struct OnNode<'a> {
    cluster: &'a Cluster,
    control: Host,
    relayed: Vec<String>,
}

impl<'a> OnNode<'a> {
    fn new(cluster: &'a Cluster) -> Result<Self> {
        let this = Self { cluster, control: Host::lab(cluster, "cp")?, relayed: Vec::new() };
        control::restart_api_server(&cluster.lab, &["--enable-aggregator-routing=false"])?;
        Ok(this)
    }

    fn address(&self, verb: &str, ip: &str) -> Result<String> {
        self.control.run(|| capture(&mut command("ip", ["address", verb, ip, "dev", "lo"])))
    }

    fn relay(&mut self, address: SocketAddr) -> Result<()> {
        self.address("add", &address.ip().to_string())?;
        self.relayed.push(address.ip().to_string());
        let listener = self.control.run(|| Ok(TcpListener::bind(address)?))?;
        let node = Host::lab(self.cluster, "n1")?;
        let pass = move |near: TcpStream| {
            let far =
                node.run(|| Ok(TcpStream::connect_timeout(&address, std::time::Duration::from_secs(2))?))?;
            for (mut from, mut to) in [(near.try_clone()?, far.try_clone()?), (far, near)] {
                std::thread::spawn(move || {
                    std::io::copy(&mut from, &mut to).and_then(|_| to.shutdown(Shutdown::Write))
                });
            }
            anyhow::Ok(())
        };
        std::thread::spawn(move || listener.incoming().flatten().for_each(|near| _ = pass(near)));
        Ok(())
    }
}

impl Drop for OnNode<'_> {
    fn drop(&mut self) {
        let removed = self.relayed.iter().try_for_each(|ip| self.address("del", ip).map(drop));
        if let Err(error) = control::restart_api_server(&self.cluster.lab, &[]).and(removed) {
            eprintln!("failed to restore the API server: {error:#}");
        }
    }
}

/// Runs a webhook in the tenant's pod `web`. `prepare` runs once its Service exists.
pub(crate) fn webhook(
    cluster: &Cluster,
    tenant: &str,
    folder: &Path,
    prepare: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let lab = &cluster.lab;
    let name = format!("hook.{tenant}.svc");
    pki::certify(
        &lab.path("pki"),
        Authority::Cluster,
        folder,
        tenant,
        &Subject { name: &name, group: None, dns: &[&name], addresses: &[] },
    )?;
    let mut python = command("python3", ["-c", include_str!("webhook.py"), tenant]);
    let program = Program::start(&host(cluster, tenant, "web")?, python.current_dir(folder))?;
    let spec = json!({ "selector": { "app": "web" }, "ports": [{ "port": 443, "targetPort": 8443 }] });
    create(cluster, ("v1", "Service"), tenant, "hook", spec)?;
    prepare()?;
    let bundle = capture(command("base64", ["-w0"]).arg(lab.path("pki/ca.crt")))?;
    let configuration = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration", "metadata": { "name": tenant },
        "webhooks": [{
            "name": name, "admissionReviewVersions": ["v1"], "sideEffects": "None", "timeoutSeconds": 3,
            "clientConfig": { "service": { "namespace": tenant, "name": "hook" }, "caBundle": bundle },
            "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": tenant } },
            "rules": [{ "apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["secrets"] }],
        }],
    });
    let _configuration = Manifest::apply(cluster, &configuration.to_string())?;
    eventually("the tenant's webhook to refuse a Secret", || {
        let answer = cluster.kubectl(&["-n", tenant, "create", "secret", "generic", "s", "--dry-run=server"]);
        ensure!(
            format!("{answer:?}").contains(&format!("refused by {tenant}")),
            "{answer:?} {}",
            program.output()
        );
        Ok(())
    })
}

/// Routes by ClusterIP, which needs no change to a tenant's objects, and by the listed endpoints.
fn traefik(cluster: &Cluster, platform: &Host) -> Result<()> {
    let class = json!({
        "apiVersion": GATEWAY_API, "kind": "GatewayClass", "metadata": { "name": "traefik" },
        "spec": { "controllerName": "traefik.io/gateway-controller" },
    });
    eventually("the Gateway API to be served", || api::apply(&cluster.lab, &class.to_string()))?;
    let listener = json!({ "name": "web", "protocol": "HTTP", "port": 8000, "allowedRoutes": { "namespaces": { "from": "All" } } });
    create(
        cluster,
        (GATEWAY_API, "Gateway"),
        "platform",
        "web",
        json!({ "gatewayClassName": "traefik", "listeners": [listener] }),
    )?;
    for (service, by_cluster_ip) in [("web", true), ("web-exported", false)] {
        for tenant in TENANTS {
            let path = json!({ "path": "/", "pathType": "Prefix", "backend": { "service": { "name": service, "port": { "number": 80 } } } });
            let rules = json!({ "rules": [{ "host": format!("ingress.{tenant}.test"), "http": { "paths": [path] } }] });
            create(cluster, ("networking.k8s.io/v1", "Ingress"), tenant, "web", rules)?;
            let route = json!({
                "parentRefs": [{ "namespace": "platform", "name": "web" }], "hostnames": [format!("route.{tenant}.test")],
                "rules": [{ "backendRefs": [{ "name": service, "port": 80 }] }],
            });
            create(cluster, (GATEWAY_API, "HTTPRoute"), tenant, "web", route)?;
        }
        let mut traefik = Command::new(software::traefik(&cluster.lab.cache)?);
        traefik.env_clear().env("KUBECONFIG", cluster.lab.kubeconfig());
        traefik.args(["--entryPoints.web.address=:8000", "--global.checkNewVersion=false"]);
        traefik.args(
            ["Ingress", "Gateway"]
                .map(|it| format!("--providers.kubernetes{it}.nativeLBByDefault={by_cluster_ip}")),
        );
        let program = Program::start(platform, &mut traefik)?;
        for (tenant, kind) in TENANTS.into_iter().flat_map(|tenant| [(tenant, "ingress"), (tenant, "route")])
        {
            let header = format!("Host: {kind}.{tenant}.test");
            let fetch = || curl(platform, &["-H", &header, "http://127.0.0.1:8000/"]);
            eventually(&format!("{header} to reach {service}"), fetch).with_context(|| program.output())?;
            for _ in 0..8 {
                ensure!(fetch()?.trim() == tenant, "{header} leads to another tenant");
            }
        }
    }
    Ok(())
}

/// Each pod's own metric must arrive under that pod's name.
fn prometheus(cluster: &Cluster, platform: &Host, folder: &Path) -> Result<()> {
    let job = json!({
        "job_name": "tenants", "scrape_interval": "2s", "metrics_path": "/metrics.txt",
        "kubernetes_sd_configs": [{ "role": "endpoints", "kubeconfig_file": cluster.lab.kubeconfig() }],
        "relabel_configs": [
            { "source_labels": ["__meta_kubernetes_service_label_ovn_kubernetes_io_export_of"], "regex": "web", "action": "keep" },
            { "source_labels": ["__meta_kubernetes_endpoint_ready"], "regex": ".+", "action": "keep" },
            { "source_labels": ["__meta_kubernetes_namespace", "__meta_kubernetes_pod_name"], "separator": "/", "target_label": "pod" },
        ],
    });
    fs::write(folder.join("prometheus.yml"), json!({ "scrape_configs": [job] }).to_string())?;
    let mut prometheus = Command::new(software::prometheus(&cluster.lab.cache)?);
    prometheus.args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"]).current_dir(folder);
    let program = Program::start(platform, &mut prometheus)?;
    let scraped = eventually("Prometheus to scrape all four pods", || {
        let answer: Value =
            serde_json::from_str(&curl(platform, &["http://127.0.0.1:9090/api/v1/query?query=web_info"])?)?;
        let series = answer["data"]["result"].as_array().context("no result")?;
        ensure!(series.iter().all(|it| it["metric"]["pod"] == it["metric"]["served_by"]), "{answer}");
        ensure!(
            BTreeSet::from_iter(series.iter().map(|it| api::text(it, "/metric/pod"))).len() == 4,
            "{answer}"
        );

        let targets: Value =
            serde_json::from_str(&curl(platform, &["http://127.0.0.1:9090/api/v1/targets"])?)?;
        let targets = targets["data"]["activeTargets"].as_array().context("no targets")?;
        ensure!(targets.iter().all(|target| target["health"] == "up"), "{targets:?}");
        Ok(())
    });
    scraped.with_context(|| program.output())
}

#[apply(cluster_test)]
fn watches_webhooks_traefik_and_prometheus_work_for_both_tenants(cluster: &Cluster) -> Result<()> {
    let lab = &cluster.lab;
    let folder = tempfile::tempdir()?;
    let mut server = OnNode::new(cluster)?;
    with_class(cluster, || {
        start_tenants(lab)?;
        let watches = TENANTS.into_iter().map(|tenant| watch(cluster, tenant)).collect::<Result<Vec<_>>>()?;
        for tenant in TENANTS {
            webhook(cluster, tenant, folder.path(), || {
                edit(cluster, tenant, "tnet/main", json!({ "exportedServices": ["*"] }))?;
                server.relay((probe::cluster_ips(lab, tenant, "hook")?[0], 443).into())
            })?;
            cluster.kubectl(&["-n", tenant, "scale", "deployment/web", "--replicas=2"])?;
        }
        let platform = host(cluster, "platform", "client")?;
        let definitions = software::gateway_definitions(&lab.cache)?;
        api::apply(lab, &definitions)?;
        let routed = traefik(cluster, &platform);
        capture_with_input(api::kubectl_command(lab).args(["delete", "-f", "-"]), definitions.as_bytes())?;
        routed?;
        prometheus(cluster, &platform, folder.path())?;
        eventually("the EndpointSlices to list each pod", || {
            let selector = "--selector=kubernetes.io/service-name=web-exported";
            let names = cluster.kubectl(&[
                "get",
                "endpointslices",
                "-A",
                selector,
                "-o=jsonpath={..targetRef.name}",
            ])?;
            ensure!(names.split_whitespace().collect::<BTreeSet<_>>().len() == 4, "{names}");
            Ok(())
        })?;
        for (tenant, watch) in TENANTS.into_iter().zip(&watches) {
            cluster.kubectl(&["-n", tenant, "create", "configmap", "much-later"])?;
            eventually("the watch to report a new ConfigMap", || {
                ensure!(watch.output().contains("much-later"), "{}", watch.output());
                Ok(())
            })?;
        }
        Ok(())
    })
}
