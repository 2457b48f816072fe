//! A lab whose two nodes run k3s, built from its Go module.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;

use crate::api_client::OTHER_URL;
use crate::cache::{Cache, Key};
use crate::plan::{API_PORT, Net};
use crate::progress::{Look, step, wait_for};
use crate::run::{check, command};
use crate::state::{Lab, Node};
use crate::{api, flannel, go_source, host, images, life, node, source_folder};

const MODULE: &str = "github.com/k3s-io/k3s@v1.35.1-0.20260211145931-c5b158798933";
const VERSION: &str = "v1.35.1+k3s1";
/// The names under which k3s asks for the lab's images.
const PAUSE: &str = "docker.io/rancher/mirrored-pause:3.6";
const COREDNS: &str = "docker.io/rancher/mirrored-coredns-coredns:1.14.1";
/// In a node's folder, the arguments of k3s.
const ARGUMENTS: &str = "etc/arguments";
const SERVER_FOLDER: &str = "/var/lib/rancher/k3s/server";

fn programs(cache: &Cache) -> Result<PathBuf> {
    let script = source_folder().join("k3s/build.sh");
    let key = Key::default().text("module", MODULE).file("script", &script)?.finish();

    cache.get("k3s", &key, |draft| {
        let source = go_source::download(cache, MODULE)?;
        let mut build = command("bash", [script.as_path(), &source]);
        step("build k3s (a quarter of an hour, once per machine)", || check(build.arg(VERSION).arg(draft)))
    })
}

/// Starts a server with these flags on n1, and an agent on n2. The lab's kubeconfig then leads to that server.
pub fn up(name: &str, flags: &str) -> Result<Lab> {
    let programs = programs(&Cache::open()?)?;
    let lab = host::lab(name)?;
    let server = host::add(&lab, "k3s/service.sh", None)?;
    let agent = host::add(&lab, "k3s/service.sh", None)?;

    let start = |node: &Node, arguments: String| {
        host::add_programs(&lab, node, &[&programs.join("k3s"), &programs.join("containerd-shim-runc-v2")])?;
        if !flags.contains("--flannel-backend=none") {
            add_cni_plugins(&lab, node)?;
        }
        fs::write(lab.node_dir(node).join(ARGUMENTS), arguments)?;
        node::start(&lab, node)?;
        step(&format!("k3s on {}", node.name), || import_images(&lab, node))
    };
    start(&server, format!("server {flags}"))?;

    let url = format!("https://{}:{API_PORT}", lab.plan.primary(Net::Management, server.host()));
    let token = read(&lab, &server, &format!("{SERVER_FOLDER}/node-token"))?;
    start(&agent, format!("agent --server {url} --token {token}"))?;

    use_server(&lab, &server, &url)?;
    [server, agent].iter().try_for_each(|node| life::wait_registered(&lab, node))?;
    Ok(lab)
}

/// Restarts k3s on a node with further flags, as its service would. The pods keep running.
pub fn restart(lab: &Lab, node: &Node, flags: &str) -> Result<()> {
    let file = lab.node_dir(node).join(ARGUMENTS);
    fs::write(&file, format!("{} {flags}", fs::read_to_string(&file)?))?;

    let stop = "pid=$(cat /run/k3s.pid); kill $pid; while [ -e /proc/$pid ]; do sleep 0.2; done";
    node::exec(lab, node, ["sh", "-ec", stop])?;
    wait_for("k3s's kubelet", Duration::from_secs(180), || {
        api::get_text(lab, &format!("/api/v1/nodes/{}/proxy/healthz", node.name)).map(|_| Look::Ready(()))
    })
}

/// The plugins in k3s's own archive.
fn add_cni_plugins(lab: &Lab, node: &Node) -> Result<()> {
    let mut plugins = flannel::standard_plugins(&lab.cache)?;
    plugins.push(flannel::plugin(&lab.cache)?);
    plugins.iter().try_for_each(|plugin| host::add_programs(lab, node, &[plugin]))
}

fn read(lab: &Lab, node: &Node, path: &str) -> Result<String> {
    node::exec(lab, node, ["cat", path])
}

fn import_images(lab: &Lab, node: &Node) -> Result<()> {
    let ctr = ["ctr", "--address=/run/k3s/containerd/containerd.sock", "--namespace=k8s.io", "images"];
    wait_for("k3s's containerd", Duration::from_secs(180), || {
        node::exec(lab, node, [&ctr[..], &["list"]].concat()).map(Look::Ready)
    })?;

    for archive in host::archives(lab)? {
        host::feed(lab, node, &[&ctr[..], &["import", "-"]].concat(), &archive)?;
    }
    for (own, wanted) in [(node::PAUSE_IMAGE, PAUSE), (&images::coredns_name(), COREDNS)] {
        node::exec(lab, node, [&ctr[..], &["tag", own, wanted]].concat())?;
    }
    Ok(())
}

fn use_server(lab: &Lab, server: &Node, url: &str) -> Result<()> {
    for (own, of_k3s) in
        [("ca.crt", "server-ca.crt"), ("admin.crt", "client-admin.crt"), ("admin.key", "client-admin.key")]
    {
        fs::write(lab.path("pki").join(own), read(lab, server, &format!("{SERVER_FOLDER}/tls/{of_k3s}"))?)?;
    }

    let kubeconfig = read(lab, server, "/etc/rancher/k3s/k3s.yaml")?;
    fs::write(lab.kubeconfig(), kubeconfig.replace(&format!("https://127.0.0.1:{API_PORT}"), url))?;
    Ok(fs::write(lab.path(OTHER_URL), url)?)
}
