//! Installs Weir on a lab as a user would, with node labels and the Helm chart, and adds CoreDNS.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::cache::Cache;
use crate::datapath::Datapath;
use crate::kube_proxy::{self, Mode};
use crate::plan::{API_PORT, HOST_CONTROL, JOIN_CIDR, Net, POD_CIDR, SERVICE_CIDR, SERVICE_DNS};
use crate::progress::{Look, quiet_step, say, wait_for};
use crate::run::{LAZY_GO_COLLECTOR, capture, command};
use crate::state::{Lab, Node, read_json, write_json};
use crate::{api, cache, images, kernel, life, programs, source_folder, workspace_folder};

/// Weir's workloads by kind and name: OVN and OVS first, then the controller and the daemon.
pub const WORKLOADS: [(&str, &str); 4] = [
    ("deployment", "ovn-central"),
    ("daemonset", "ovs-ovn"),
    ("deployment", "kube-ovn-controller"),
    ("daemonset", "kube-ovn-cni"),
];

/// The name of the Helm release.
pub const RELEASE: &str = "weir";
const SYSTEM: &str = "kube-system";
/// The file that records [`Options::tenant_checks`].
const TENANT_CHECKS: &str = "run/tenant-checks";
const MASTER_LABEL: &str = "kube-ovn/role";

/// Settings that differ from the chart's defaults.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Options {
    /// Run the databases on this many nodes, starting with the first; 0 means 1
    #[arg(long, default_value_t = 1)]
    pub members: u8,
    /// Run the databases on these nodes instead
    #[arg(long, value_name = "NODE,...", value_delimiter = ',', conflicts_with = "members")]
    pub member_nodes: Vec<String>,
    /// Passed to Helm's --set; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,
    /// Install into this namespace instead of kube-system
    #[arg(long)]
    pub namespace: Option<String>,
    /// How the nodes run kube-proxy; with none, Weir replaces it
    #[arg(long, value_enum, default_value_t)]
    pub kube_proxy: Mode,
    /// Let the lab's checks include the examples with tenants, which take longest
    #[arg(long)]
    pub tenant_checks: bool,
    /// Install with `weir manifests` and these options instead of Helm
    #[arg(last = true)]
    pub extra: Vec<String>,
}

impl Options {
    pub(crate) fn has_speaker(&self) -> bool {
        self.set.iter().any(|value| value.contains("speaker.enabled=true"))
    }

    fn namespace(&self) -> &str {
        self.namespace.as_deref().unwrap_or(SYSTEM)
    }

    /// The nodes that run the databases.
    fn nodes(&self, lab: &Lab) -> Result<Vec<Node>> {
        if !self.member_nodes.is_empty() {
            return self.member_nodes.iter().map(|name| lab.node(name)).collect();
        }
        if let Some(central) = kernel::central(lab) {
            ensure!(self.members <= 1, "a lab with guests has one database member");
            return Ok(vec![central]);
        }
        let (mut nodes, wanted) = (lab.nodes()?, usize::from(self.members.max(1)));
        ensure!(
            nodes.len() >= wanted,
            "{wanted} database members need as many nodes; the lab has {}",
            nodes.len()
        );
        nodes.truncate(wanted);
        Ok(nodes)
    }
}

pub(crate) fn has_tenant_checks(lab: &Lab) -> bool {
    fs::read_to_string(lab.path(TENANT_CHECKS)).is_ok_and(|text| text == "true")
}

/// The namespace that Weir is installed in.
pub fn namespace(lab: &Lab) -> String {
    fs::read_to_string(lab.path("run/namespace")).unwrap_or_else(|_| SYSTEM.to_owned())
}

/// Records where a test installs Weir, for [`wait_ready`], the checks and `kubectl ko`.
pub fn set_namespace(lab: &Lab, namespace: &str) -> Result<()> {
    Ok(fs::write(lab.path("run/namespace"), namespace)?)
}

/// The chart values for this lab, without [`Options::set`].
pub fn values(lab: &Lab, options: &Options) -> Result<Value> {
    let plan = &lab.plan;
    let members: Vec<_> =
        options.nodes(lab)?.iter().map(|node| plan.primary(Net::Management, node.host())).collect();
    let mut values = json!({
        "apiServer": {"host": plan.primary(Net::Management, HOST_CONTROL), "port": API_PORT},
        "ovn": {"members": members},
        "hooks": {"wait": true},
        "agent": {"kubeProxyReplacement": options.kube_proxy == Mode::None},
        "networking": {
            "podCIDR": plan.family.join(POD_CIDR.0, POD_CIDR.1),
            "joinCIDR": plan.family.join(JOIN_CIDR.0, JOIN_CIDR.1),
            "serviceCIDR": plan.family.join(SERVICE_CIDR.0, SERVICE_CIDR.1),
        },
    });
    if lab.datapath() == Datapath::Userspace {
        values["networking"]["datapath"] = lab.datapath().name().into();
        values["networking"]["tunnelInterface"] = lab.tunnel_nic().into();
    }
    if kernel::is_used(lab) {
        kernel::adapt_values(&mut values);
    }
    Ok(values)
}

/// Writes [`values`] to a file in the lab's folder.
pub fn values_file(lab: &Lab, options: &Options) -> Result<PathBuf> {
    let file = lab.path("run/values.json");
    write_json(&file, &values(lab, options)?)?;
    Ok(file)
}

/// A Helm command with administrator credentials, in Weir's namespace.
pub fn helm_command(lab: &Lab) -> Result<Command> {
    let mut helm = Command::new(programs::helm(&Cache::open()?)?);
    helm.env("KUBECONFIG", lab.kubeconfig()).env("KUBECACHEDIR", lab.path("run/kubectl-cache"));
    helm.env("HELM_NAMESPACE", namespace(lab)).envs(LAZY_GO_COLLECTOR);
    Ok(helm)
}

/// Runs Helm and returns its output.
pub fn helm<'a>(lab: &Lab, args: impl IntoIterator<Item = &'a str>) -> Result<String> {
    capture(helm_command(lab)?.args(args))
}

/// The manifests as `weir manifests` renders them for this lab.
pub fn manifests(lab: &Lab, options: &Options) -> Result<String> {
    ensure!(options.set.is_empty(), "--set is for Helm; give `weir manifests` a --values file instead");
    let mut weir =
        command(&images::program_folder().join("weir").to_string_lossy(), ["-n", options.namespace()]);
    weir.args(["manifests", "--values"]).arg(values_file(lab, options)?).args(&options.extra);
    capture(&mut weir).context("cannot render the manifests")
}

/// Labels the nodes that run the databases, and unlabels all others.
pub fn label_members(lab: &Lab, options: &Options) -> Result<()> {
    let members = options.nodes(lab)?;
    for node in api::list(lab, "/api/v1/nodes")? {
        let name = api::text(&node, "/metadata/name");
        let wanted = members.iter().any(|member| member.name == name);
        if wanted != (node["metadata"]["labels"][MASTER_LABEL] == "master") {
            let label = format!("{MASTER_LABEL}{}", if wanted { "=master" } else { "-" });
            api::kubectl(lab, ["label", "node", name, &label, "--overwrite"])?;
        }
    }
    Ok(())
}

/// Applies CoreDNS.
pub fn apply_dns(lab: &Lab) -> Result<()> {
    api::apply(lab, &coredns(lab)?)
}

/// Applies what does not need Weir's image: the CRDs and CoreDNS.
pub fn apply_definitions(lab: &Lab, options: &Options) -> Result<()> {
    let mut options = options.clone();
    options.extra.extend(["--part".to_owned(), "crds".to_owned()]);
    let definitions = manifests(lab, &options)?;
    quiet_step("definitions applied", || {
        api::apply(lab, &definitions)?;
        apply_dns(lab)
    })
}

/// Installs Weir and CoreDNS, or brings an installed one up to date, and waits
/// until the cluster is usable.
pub fn install(lab: &Lab, options: &Options) -> Result<()> {
    apply(lab, options)?;
    wait_ready(lab)
}

/// Like [`install`], without waiting.
pub fn apply(lab: &Lab, options: &Options) -> Result<()> {
    ensure!(
        !options.has_speaker() || programs::gobgp_if_used(&lab.cache)?.is_some(),
        "the lab's image has no GoBGP; run `lab demo` with the same options to add it"
    );
    install_plugin(lab)?;
    kube_proxy::set(lab, options.kube_proxy)?;
    set_namespace(lab, options.namespace())?;
    fs::write(lab.path(TENANT_CHECKS), options.tenant_checks.to_string())?;
    quiet_step("Weir applied", || {
        label_members(lab, options)?;
        if options.extra.is_empty() {
            upgrade_release(lab, options)?;
        } else {
            let namespace =
                json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": options.namespace()}});
            api::apply(lab, &namespace.to_string())?;
            api::apply(lab, &manifests(lab, options)?)?;
        }
        apply_dns(lab)?;
        refresh(lab)
    })
}

fn upgrade_release(lab: &Lab, options: &Options) -> Result<()> {
    let mut helm = helm_command(lab)?;
    helm.args(["upgrade", "--install", RELEASE]).arg(workspace_folder().join("deploy/chart"));
    // Tests patch the workloads, and may have applied them without Helm.
    helm.args(["--create-namespace", "--force-conflicts", "--take-ownership", "--timeout=10m"]);
    // Helm reads every stored revision several times.
    helm.arg("--history-max=2");
    // The API server validates each object anyway.
    helm.arg("--disable-openapi-validation");
    helm.arg("--values").arg(values_file(lab, options)?);
    capture(helm.args(options.set.iter().map(|value| format!("--set={value}")))).map(drop)
}

/// Puts `weir` into the lab's `bin`, also by the name that makes it kubectl's plugin `ko`.
pub(crate) fn install_plugin(lab: &Lab) -> Result<()> {
    let target = lab.path("bin/kubectl-ko");
    // A running executable cannot be overwritten, but can be removed.
    cache::remove(&target)?;
    let weir = images::program_folder().join("weir");
    fs::copy(&weir, &target).with_context(|| format!("cannot copy {}", weir.display()))?;
    cache::remove(&lab.path("bin/weir"))?;
    Ok(fs::hard_link(&target, lab.path("bin/weir"))?)
}

/// Hashes of the installed programs and image.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Installed {
    programs: String,
    images: Vec<PathBuf>,
}

impl Installed {
    fn file(lab: &Lab) -> PathBuf {
        lab.path("run/installed.json")
    }

    fn now(lab: &Lab) -> Result<Self> {
        Ok(Self { programs: images::programs_key()?, images: images::Wanted::of(lab)?.archives })
    }
}

/// Records the current programs as installed, without changing the image hash (see [`crate::swap`]).
pub(crate) fn note_programs(lab: &Lab) -> Result<()> {
    write_json(&Installed::file(lab), &Installed::now(lab)?)
}

/// Replaces pods that run an older image of the same name.
fn refresh(lab: &Lab) -> Result<()> {
    // On the first installation there is nothing to replace.
    if !Installed::file(lab).exists() {
        return Ok(());
    }
    let (before, now): (Installed, _) = (read_json(&Installed::file(lab))?, Installed::now(lab)?);
    if before == now {
        return Ok(());
    }
    say("the image is new: restarting Weir's pods");
    let namespace = namespace(lab);
    let workloads = ["deployment/ovn-central", "deployment/kube-ovn-controller", "daemonset/kube-ovn-cni"];
    api::kubectl(lab, ["-n", &namespace, "rollout", "restart"].into_iter().chain(workloads))?;
    // Restart OVS only if something other than Weir's programs changed.
    if before.programs == now.programs {
        api::kubectl(lab, ["-n", &namespace, "delete", "pods", "--selector=app=ovs"])?;
    }
    Ok(())
}

/// The DNS manifests with this lab's addresses.
fn coredns(lab: &Lab) -> Result<String> {
    let file = source_folder().join("manifests/coredns.yaml");
    let text = fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))?;
    let addresses = lab.plan.family.select(SERVICE_DNS.0, SERVICE_DNS.1);
    let quoted: Vec<_> = addresses.iter().map(|address| format!("\"{address}\"")).collect();
    let first = quoted.first().cloned().unwrap_or_default();
    Ok(text.replace("@DNS_ADDRESSES@", &quoted.join(", ")).replace("@DNS_ADDRESS@", &first))
}

/// Waits until Weir is rolled out, nodes are Ready and DNS works.
pub fn wait_ready(lab: &Lab) -> Result<()> {
    quiet_step("Weir's pods ready", || {
        WORKLOADS.iter().try_for_each(|(kind, name)| wait_rollout(lab, kind, name))
    })?;
    note_programs(lab)?;
    quiet_step("nodes Ready", || life::wait_nodes_ready(lab, Duration::from_secs(90)))?;
    quiet_step("CoreDNS Ready", || wait_rollout(lab, "deployment", "coredns"))
}

/// Waits until CoreDNS or a workload of Weir runs its newest template everywhere.
pub fn wait_rollout(lab: &Lab, kind: &str, name: &str) -> Result<()> {
    let namespace = if name == "coredns" { SYSTEM.to_owned() } else { namespace(lab) };
    let path = format!("/apis/apps/v1/namespaces/{namespace}/{kind}s/{name}");
    wait_for(&format!("{kind} {name}"), Duration::from_secs(180), || {
        let object = api::get(lab, &path)?;
        let number = |pointer: &str| object.pointer(pointer).and_then(Value::as_i64).unwrap_or(0);
        let seen = number("/status/observedGeneration") >= number("/metadata/generation");
        let (wanted, updated, ready) = if kind == "daemonset" {
            let status = ["desiredNumberScheduled", "updatedNumberScheduled", "numberReady"];
            let [wanted, updated, ready] = status.map(|field| number(&format!("/status/{field}")));
            // A DaemonSet wants no pods until it has seen a node.
            (wanted.max(1), updated, ready)
        } else {
            (number("/spec/replicas"), number("/status/updatedReplicas"), number("/status/readyReplicas"))
        };
        if seen && updated >= wanted && ready >= wanted && number("/status/replicas") <= wanted {
            return Ok(Look::Ready(()));
        }
        let unwell = life::unwell_pods(lab)?.into_iter().filter(|pod| pod.contains(name));
        Ok(Look::NotYet(format!("{ready} of {wanted} ready; {}", unwell.collect::<Vec<_>>().join("; "))))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::show::manifest;

    #[test]
    fn manifests_name_the_images_that_nodes_have() {
        let text = |file: &str, placeholder: &str| manifest(file, placeholder, "value").unwrap();
        assert!(text("coredns.yaml", "@DNS_ADDRESS@").contains(&images::coredns_name()));
        for (file, placeholder) in [("show.yaml", "@BACKEND_NODE@"), ("guest.yaml", "@NAME@")] {
            let text = text(file, placeholder);
            // Only the comment at the head may still name the placeholder.
            let body = text.split_once('\n').unwrap().1;
            assert!(
                body.contains(images::BUSYBOX) && body.contains("value") && !body.contains('@'),
                "{file}"
            );
        }
    }
}
