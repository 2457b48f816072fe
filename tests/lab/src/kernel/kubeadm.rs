//! A guest with systemd, networkd, AppArmor and runc, which joins the lab with kubeadm.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::json;

use crate::node_init::INSIDE;
use crate::plan::{API_PORT, HOST_CONTROL, HOST_OUTSIDE, Net, SERVICE_CIDR};
use crate::programs::CONDA_KUBERNETES;
use crate::progress::{Look, step, wait_for};
use crate::run::{capture, check};
use crate::state::{Lab, Node, write_json};
use crate::{api, conda, control, node};

/// Holds the name of that guest.
const MARKER: &str = "run/kubeadm-node";
const API_VERSION: &str = "kubeadm.k8s.io/v1beta4";

fn program(lab: &Lab) -> Result<PathBuf> {
    let package = format!("kubernetes-node={CONDA_KUBERNETES}");
    let folder = conda::install(&lab.cache, "conda-kubeadm", &[&package], &["kubeadm"], |_| Ok(()));
    Ok(folder.context("kubeadm needs micromamba")?.join("kubeadm"))
}

fn kubeadm(lab: &Lab, arguments: &[&str]) -> Result<Command> {
    let mut kubeadm = Command::new(program(lab)?);
    kubeadm.args(arguments).arg("--kubeconfig").arg(lab.kubeconfig());
    // It resolves that file's paths against the current directory.
    kubeadm.current_dir(lab.path("pki"));
    Ok(kubeadm)
}

pub(super) fn manages(lab: &Lab, node: &Node) -> bool {
    fs::read_to_string(lab.path(MARKER)).is_ok_and(|name| name == node.name)
}

/// Prepares a control plane for `kubeadm join` on the guest `name`, which must not exist yet.
pub fn expect(lab: &Lab, name: &str) -> Result<()> {
    if lab.path(MARKER).exists() {
        return Ok(());
    }
    control::restart_api_server(lab, &["--enable-bootstrap-token-auth"])?;
    let init = json!({
        "apiVersion": API_VERSION, "kind": "InitConfiguration",
        "localAPIEndpoint": {"advertiseAddress": lab.plan.primary(Net::Management, HOST_CONTROL), "bindPort": API_PORT},
        "nodeRegistration": {"name": "control", "criSocket": "unix:///run/containerd/containerd.sock"},
    });
    let cluster = json!({
        "apiVersion": API_VERSION, "kind": "ClusterConfiguration", "kubernetesVersion": CONDA_KUBERNETES,
        "networking": {"serviceSubnet": lab.plan.family.join(SERVICE_CIDR.0, SERVICE_CIDR.1)},
    });
    // Less periodic work, and more patience.
    let kubelet = json!({
        "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", "resolvConf": "/etc/resolv.conf",
        "localStorageCapacityIsolation": false, "runtimeRequestTimeout": "10m",
    });
    let file = lab.path("run/kubeadm.yaml");
    fs::write(&file, format!("{init}\n---\n{cluster}\n---\n{kubelet}\n"))?;
    check(kubeadm(lab, &["init", "phase", "upload-config", "all"])?.arg("--config").arg(&file))?;
    check(kubeadm(lab, &["init", "phase", "bootstrap-token"])?.arg("--config").arg(&file))?;
    Ok(fs::write(lab.path(MARKER), name)?)
}

/// Adapts the guest's files. `containerd` is the configuration of an ordinary node.
pub(super) fn configure(lab: &Lab, node: &Node, containerd: &str) -> Result<()> {
    let etc = lab.node_dir(node).join("etc");
    fs::write(etc.join("init.sh"), include_str!("../../kernel/systemd.sh"))?;
    fs::write(
        etc.join("containerd.toml"),
        containerd.replace("SystemdCgroup = false", "SystemdCgroup = true"),
    )?;
    fs::copy(program(lab)?, etc.join("kubeadm"))?;
    for net in Net::ALL {
        let nic = format!("eth{}", net.number());
        let mut text = format!("[Match]\nName={nic}\n[Network]\n");
        text.extend(lab.plan.prefixes(net, node.host()).iter().map(|prefix| format!("Address={prefix}\n")));
        if net == Net::Management {
            text.extend(
                lab.plan.addresses(net, HOST_OUTSIDE).iter().map(|gateway| format!("Gateway={gateway}\n")),
            );
        }
        fs::write(etc.join(format!("10-{nic}.network")), text)?;
    }
    Ok(())
}

/// Waits for the guest to boot, and joins it unless it has a Node.
pub(super) fn join(lab: &Lab, node: &Node) -> Result<()> {
    if api::get(lab, &format!("/api/v1/nodes/{}", node.name)).is_ok() {
        return Ok(());
    }
    let line = capture(&mut kubeadm(lab, &["token", "create", "--print-join-command"])?)?;
    let after = |word: &str| line.split_whitespace().skip_while(|found| *found != word).nth(1);
    let etc = lab.node_dir(node).join("etc");
    let settings = json!({
        "apiVersion": API_VERSION, "kind": "JoinConfiguration",
        "discovery": {"bootstrapToken": {
            "apiServerEndpoint": after("join"), "token": after("--token"), "caCertHashes": [after("--discovery-token-ca-cert-hash")],
        }},
        "nodeRegistration": {
            // It needs the kernel's configuration file, which is not on the disk.
            "ignorePreflightErrors": ["SystemVerification"],
            "kubeletExtraArgs": [
                {"name": "node-ip", "value": fs::read_to_string(etc.join("node-ip"))?},
                {"name": "housekeeping-interval", "value": "60s"},
            ],
        },
    });
    write_json(&etc.join("join.json"), &settings)?;
    wait_for(&format!("systemd on {}", node.name), Duration::from_secs(90), || {
        node::exec(lab, node, ["systemctl", "is-active", "containerd"]).map(Look::Ready)
    })?;
    let option = format!("--config={INSIDE}/etc/join.json");
    step("kubeadm join", || node::exec(lab, node, ["kubeadm", "join", &option]).map(drop))
}
