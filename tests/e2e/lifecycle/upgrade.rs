//! Upgrades, rollbacks and uninstalls of a three-node cluster.

mod former_defaults;
mod last_release;
mod snapshot;
mod tenants;
mod ways;

use std::mem::ManuallyDrop;
use std::net::IpAddr;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, PATIENCE, SYSTEM};
use e2e::databases::assert_closed;
use e2e::flow::Flow;
use e2e::lifecycle::with_lab;
use e2e::load::{start_pod, under_lossy_load};
use e2e::loss::{bring_back, wait_not_ready};
use e2e::network::{view, views, wait_condition};
use e2e::servers::{self, PORT, eventually};
use e2e::workload::Namespace;
use lab::cache::Cache;
use lab::checks::probe::Source;
use lab::earlier::{self, Release};
use lab::images::{self, Binaries};
use lab::install::{self, Options, RELEASE};
use lab::plan::{API_PORT, Family, HOST_CONTROL, JOIN_CIDR, Net, POD_CIDR, SERVICE_CIDR, socket};
use lab::progress::{say, step};
use lab::run::{capture, capture_with_input, command};
use lab::state::Lab;
use lab::vlan::Vlan;
use lab::{api, demo, node, workspace_folder};
use serde_json::{Value, json};

use self::snapshot::{assert_kept, assert_restored, ovs_pods};

/// The first release.
const FIRST: &str = "381d3c4";
/// The last release.
pub(crate) const LAST: &str = "438b8984";
pub(crate) const EXTERNAL_GATEWAY: &str = "ovn.kubernetes.io/external-gw=true";

pub(crate) fn bare_lab(name: &str) -> Result<Lab> {
    demo::prepare_bare(name, 3, Family::Dual, Binaries::Build)
}

/// Runs `weir` and returns its output, which is also printed.
pub(crate) fn weir(cluster: &Cluster, line: &str) -> Result<String> {
    let output = api::kubectl(&cluster.lab, ["ko"].into_iter().chain(line.split(' ')));
    output.inspect(|output| say(format!("$ weir {line}\n{output}")))
}

/// The error of a `weir` command that must fail.
fn refusal(cluster: &Cluster, line: &str) -> Result<String> {
    let error = weir(cluster, line).err().with_context(|| format!("`weir {line}` succeeded"))?;
    Ok(format!("{error:#}"))
}

/// Runs Helm and returns everything that it printed, which includes the hooks' logs.
pub(crate) fn helm(cluster: &Cluster, verb: &str, options: &str) -> Result<String> {
    let mut helm = install::helm_command(&cluster.lab)?;
    helm.args([verb, RELEASE]);
    if matches!(verb, "install" | "upgrade") {
        helm.arg(workspace_folder().join("deploy/chart"));
        helm.arg("--values").arg(install::values_file(&cluster.lab, &Options::default())?);
    }
    let output =
        step(&format!("helm {verb} {options}"), || lab::run::output(helm.args(options.split_whitespace())))?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    ensure!(output.status.success(), "helm {verb} failed: {text}");
    Ok(text)
}

/// Applies manifests as the documentation says, without forcing conflicts.
fn apply(cluster: &Cluster, manifests: &str) -> Result<()> {
    let mut kubectl = api::kubectl_command(&cluster.lab);
    capture_with_input(kubectl.args(["apply", "--server-side", "-f", "-"]), manifests.as_bytes()).map(drop)
}

/// Applies the present CRDs to a Helm release as the manual says, so that their new fields can be set before the upgrade.
/// That upgrade needs `--take-ownership`.
pub(crate) fn apply_new_crds(cluster: &Cluster) -> Result<()> {
    let definitions = cluster.kubectl(&["ko", "manifests", "--part", "crds"])?;
    let mut kubectl = api::kubectl_command(&cluster.lab);
    kubectl.args(["apply", "--server-side", "--force-conflicts", "--field-manager=helm", "-f", "-"]);
    capture_with_input(&mut kubectl, definitions.as_bytes()).map(drop)
}

/// The names of the changes of traffic that an upgrade would have to accept, separated by commas.
pub(crate) fn changes_to_accept(cluster: &Cluster) -> Result<String> {
    let Err(error) = weir(cluster, "upgrade --check") else { return Ok(String::new()) };
    let message = format!("{error:#}");
    let names = message.split_once("accept that with --allow ").and_then(|(_, rest)| rest.split(' ').next());
    names.map(str::to_owned).ok_or(error)
}

fn apply_current(cluster: &Cluster, flags: &[&str]) -> Result<()> {
    let extra = flags.iter().map(ToString::to_string).collect();
    apply(cluster, &install::manifests(&cluster.lab, &Options { extra, ..Options::default() })?)
}

pub(crate) fn import(cluster: &Cluster, archive: &Path) -> Result<()> {
    images::import_into_all(&cluster.lab, &[archive.to_owned()])
}

fn install_release(cluster: &Cluster, release: &Release) -> Result<()> {
    let (lab, plan) = (&cluster.lab, &cluster.lab.plan);
    import(cluster, &release.archive)?;
    let mut weir = command(&release.weir.to_string_lossy(), ["manifests", "--image", &release.image]);
    weir.args(["--ovn-db-ips", &plan.primary(Net::Management, cluster.master()?.host()).to_string()]);
    weir.args(["--api-server", &socket(plan.primary(Net::Management, HOST_CONTROL), API_PORT)]);
    weir.args(["--datapath", lab.datapath().name(), "--iface", &lab.tunnel_nic()]);
    for (flag, (v4, v6)) in
        [("--pod-cidr", POD_CIDR), ("--join-cidr", JOIN_CIDR), ("--svc-cidr", SERVICE_CIDR)]
    {
        weir.args([flag, &plan.family.join(v4, v6)]);
    }
    install::label_members(lab, &Options::default())?;
    apply(cluster, &capture(&mut weir)?)?;
    install::apply_dns(lab)?;
    install::wait_ready(lab)
}

fn custom(kind: &str, name: &str, spec: &Value) -> Value {
    json!({"apiVersion": "kubeovn.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec})
}

/// A Vlan of the provider network and its Subnet, both named after the VLAN.
fn vlan_objects(vlan: Vlan) -> [Value; 2] {
    let both = |text: &dyn Fn(bool) -> String| [true, false].map(text);
    let subnet = json!({
        "vlan": vlan.name(),
        "cidrBlock": both(&|v4| vlan.cidr(v4)).join(","),
        "gateway": both(&|v4| vlan.gateway(v4).to_string()).join(","),
        "excludeIps": both(&|v4| format!("{}..{}", vlan.gateway(v4), vlan.address(v4, 9))),
    });
    [
        custom("Vlan", vlan.name(), &json!({"id": vlan.id(), "provider": "phys"})),
        custom("Subnet", vlan.name(), &subnet),
    ]
}

/// Connects a VPC to VLAN 100. That is the only use of a provider network in the first release.
pub(crate) fn connect_vpc(cluster: &Cluster, namespace: &Namespace<'_>) -> Result<()> {
    const CIDR: &str = "10.199.0.0/24";
    namespace.apply(&[custom("ProviderNetwork", "phys", &json!({"defaultInterface": "eth2"}))])?;
    namespace.apply(&vlan_objects(Vlan::V100))?;
    namespace.apply(&[
        custom("Vpc", "tenant", &json!({"extraExternalSubnets": ["vlan100"]})),
        custom("Subnet", "tenant-pods", &json!({"vpc": "tenant", "cidrBlock": CIDR})),
    ])?;
    wait_condition(cluster, "subnets", "tenant-pods", "Ready", "True")?;
    eventually("a route to the VPC", || {
        let port = api::get(&cluster.lab, "/apis/kubeovn.io/v1/ovn-eips/tenant-vlan100")?;
        let via: IpAddr = api::text(&port, "/status/v4Ip").parse()?;
        Source::Vlan(Vlan::V100).shell(&cluster.lab, &format!("ip route replace {CIDR} via {via}")).map(drop)
    })
}

fn in_subnet(name: &str) -> Value {
    json!({"ovn.kubernetes.io/logical_switch": name})
}

/// Starts pods in both VPCs, a StatefulSet, and a Deployment that retains its address.
pub(crate) fn start_workloads(namespace: &Namespace<'_>) -> Result<()> {
    let workload = |kind: &str, name: &str, annotations: Value| {
        let mut spec = servers::server(namespace, name, "", &annotations)["spec"].take();
        spec["terminationGracePeriodSeconds"] = json!(1);
        let template =
            json!({"metadata": {"labels": {"app": name}, "annotations": annotations}, "spec": spec});
        json!({
            "apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name, "namespace": namespace.name},
            "spec": {"selector": {"matchLabels": {"app": name}}, "template": template},
        })
    };
    namespace.apply(&[
        workload("StatefulSet", "db", json!({})),
        workload("Deployment", "retained", json!({"ovn.kubernetes.io/ip_retain": "never"})),
        servers::server(namespace, "tenant", "n3", &in_subnet("tenant-pods")),
        servers::server(namespace, "over-1", "n1", &json!({})),
        servers::server(namespace, "over-3", "n3", &json!({})),
    ])?;
    namespace.wait_ready(5, PATIENCE).map(drop)
}

fn scale_retained(cluster: &Cluster, namespace: &Namespace<'_>, replicas: usize) -> Result<()> {
    let flag = format!("--replicas={replicas}");
    cluster.kubectl(&["-n", &namespace.name, "scale", "deployment/retained", &flag])?;
    namespace.wait_ready(4 + replicas, PATIENCE).map(drop)
}

/// Every pod answers a host on its VLAN or a pod on n1.
pub(crate) fn check_traffic(cluster: &Cluster, namespace: &Namespace<'_>) -> Result<()> {
    let pods = views(namespace)?;
    for pod in &pods {
        let client = match pod.name.as_str() {
            "tenant" => Source::Vlan(Vlan::V100),
            "under" => Source::Vlan(Vlan::V200),
            _ => view(&pods, "over-1")?.source(),
        };
        servers::reachable(cluster, &client, &pod.addresses, PORT)?;
    }
    Ok(())
}

/// Runs a change under load, prints the loss, and checks that all pods and addresses survive.
pub(crate) fn survive(
    cluster: &Cluster,
    kept: &Namespace<'_>,
    name: &str,
    change: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let (before, pods) = (snapshot::workloads(cluster)?, views(kept)?);
    let flow = Flow::start(cluster, view(&pods, "over-1")?, view(&pods, "over-3")?.address(true)?)?;
    under_lossy_load(cluster, name, ["n2", "n3"], |namespace| {
        change()?;
        let load = views(namespace)?;
        let service = lab::checks::probe::cluster_ips(&cluster.lab, name, "web")?;
        servers::reachable(cluster, &view(&load, "client")?.source(), &service, 80)
    })?;
    say(format!("{name}: {}", flow.end()?));
    assert_kept(&before, &snapshot::workloads(cluster)?)?;
    check_traffic(cluster, kept)
}

fn crds(cluster: &Cluster) -> Result<String> {
    cluster.kubectl(&["get", "crds", "--output=name"])
}

/// The databases went first, so a node may have been warned until its turn.
fn only_old_nodes_had_a_mismatch(cluster: &Cluster) -> Result<()> {
    const WARNING: &str = "ovn-controller 25.03.0 does not match ovn-northd 26.";
    crate::ovn::versions(cluster)?;

    let published = cluster.kubectl(&["-n", SYSTEM, "get", "configmap/ovn-databases", "--output=yaml"])?;
    ensure!(published.contains("ovn.kubernetes.io/northd-version"), "{published}");

    let events =
        cluster.kubectl(&["get", "events", "--no-headers", "--field-selector=reason=OvnVersionMismatch"])?;
    ensure!(events.lines().all(|event| event.contains(WARNING)), "{events}");
    Ok(())
}

#[test]
fn from_the_first_release_to_helm_and_uninstall() -> Result<()> {
    let release = earlier::release(&Cache::open()?, FIRST)?;
    with_lab("upgrade", bare_lab, |cluster| {
        // An uninstall must keep this label.
        cluster.kubectl(&["label", "node", "n2", EXTERNAL_GATEWAY])?;
        let pristine = snapshot::settled_nodes(cluster)?;
        install_release(cluster, &release)?;
        // Its pods cannot be deleted once the CNI plugin is gone.
        let kept = ManuallyDrop::new(Namespace::create(cluster, "kept")?);
        connect_vpc(cluster, &kept)?;
        start_workloads(&kept)?;
        check_traffic(cluster, &kept)?;
        let addresses = || anyhow::Ok(views(&kept)?.into_iter().map(|pod| pod.addresses).collect::<Vec<_>>());
        let first_addresses = addresses()?;
        scale_retained(cluster, &kept, 0)?;
        let backup = cluster.in_central(&["ovsdb-client", "backup", "unix:/run/ovn/ovnnb_db.sock"])?;
        ensure!(backup.contains("over-1.kept"), "the documented backup command lacks the pods' ports");

        survive(cluster, &kept, "upgrade", || {
            let old = ovs_pods(cluster)?;
            apply_current(cluster, &["--allow=database-tls"])?;
            eventually("the plan", || {
                let plan = weir(cluster, "upgrade --dry-run")?;
                ensure!(plan.matches("would restart").count() == 3, "{plan}");
                Ok(())
            })?;
            ensure!(ovs_pods(cluster)? == old, "a dry run restarted a pod");
            weir(cluster, "upgrade").map(drop)
        })?;
        let images = cluster.kubectl(&["-n", SYSTEM, "get", "pods", "--output=jsonpath={..spec..image}"])?;
        ensure!(!images.contains(FIRST), "the first release still runs: {images}");
        cluster.kubectl(&["-n", "kept", "delete", "pod", "db-0"])?;
        scale_retained(cluster, &kept, 1)?;
        ensure!(addresses()? == first_addresses, "retained addresses changed: {:?}", addresses()?);
        only_old_nodes_had_a_mismatch(cluster)?;

        kept.apply(&vlan_objects(Vlan::V200))?;
        wait_condition(cluster, "subnets", "vlan200", "Ready", "True")?;
        servers::start(&kept, [("under", "n2", in_subnet("vlan200"))])?;

        assert_closed(cluster)?;
        let upgraded = ovs_pods(cluster)?;
        weir(cluster, "upgrade")?;
        helm(cluster, "install", "--take-ownership --server-side=false --wait --wait-for-jobs")?;
        ensure!(
            ovs_pods(cluster)? == upgraded,
            "repeating the upgrade or adopting it restarted Open vSwitch"
        );
        assert_closed(cluster)?;

        let (definitions, before) =
            (crds(cluster)?, cluster.kubectl(&["get", "ips,subnets", "--output=name"])?);
        say(helm(cluster, "uninstall", "--wait")?);
        assert_restored(cluster, &pristine)?;
        ensure!(crds(cluster)? == definitions && definitions.contains("subnets.kubeovn.io"));
        ensure!(cluster.kubectl(&["get", "ips,subnets", "--output=name"])? == before);
        let kinds = "ips,subnets,vpcs,vlans,provider-networks,ovn-eips";
        let finalizers = cluster.kubectl(&["get", kinds, "--output=jsonpath={..finalizers}"])?;
        ensure!(finalizers.is_empty(), "finalizers remain: {finalizers}");
        cluster.sh(&cluster.master()?, "test -s /etc/origin/ovn/ovnnb_db.db").map(drop)
    })
}

/// A pod that cannot be scheduled stops the rollout at the first node, and a rollback repairs only that node.
fn fail_and_roll_back(cluster: &Cluster) -> Result<()> {
    let before = ovs_pods(cluster)?;
    helm(cluster, "upgrade", "--set hooks.upgrade=false,ovs.resources.requests.cpu=1000")?;
    ensure!(ovs_pods(cluster)? == before, "the hook ran although it is turned off");
    for _ in 0..2 {
        let error = refusal(cluster, "upgrade --timeout=10 --pause=0")?;
        ensure!(error.contains("node n1 has not recovered"), "{error}");
    }
    let log = helm(cluster, "rollback", "")?;
    let after = ovs_pods(cluster)?;
    ensure!(log.contains("the upgrade is complete"), "{log}");
    ensure!(after["n1"] != before["n1"] && after["n2"] == before["n2"] && after["n3"] == before["n3"]);
    Ok(())
}

fn upgrade_with_a_dead_node(cluster: &Cluster) -> Result<()> {
    let (dead, before) = (cluster.lab.node("n3")?, ovs_pods(cluster)?);
    node::stop(&cluster.lab, &dead, true)?;
    // It starts while the node still counts as ready.
    ensure!(!weir(cluster, "upgrade")?.contains("restarting"));
    wait_not_ready(cluster, &dead)?;
    let log =
        helm(cluster, "upgrade", "--set ovs.resources.requests.cpu=150m,agent.resources.requests.cpu=90m")?;
    ensure!(log.contains("on node n3, which is unreachable"), "{log}");
    bring_back(cluster, &dead)?;
    install::wait_ready(&cluster.lab)?;
    let after = ovs_pods(cluster)?;
    ensure!(before.iter().all(|(node, pod)| after[node] != *pod), "{before:?} {after:?}");
    Ok(())
}

/// A file that cannot be removed stops the uninstall while Open vSwitch still runs.
fn fail_to_clean_a_node(cluster: &Cluster) -> Result<()> {
    let (node, before) = (cluster.lab.node("n2")?, ovs_pods(cluster)?);
    cluster.sh(&node, "rm /opt/cni/bin/kube-ovn && mkdir /opt/cni/bin/kube-ovn")?;
    let error = refusal(cluster, "uninstall --yes")?;
    ensure!(
        error.contains("node n2: cleanup incomplete") && error.contains("/opt/cni/bin/kube-ovn"),
        "{error}"
    );
    ensure!(ovs_pods(cluster)? == before, "Open vSwitch was stopped");
    cluster.sh(&node, "rmdir /opt/cni/bin/kube-ovn").map(drop)
}

#[test]
fn failures_rollback_reinstall_and_purge() -> Result<()> {
    with_lab("rollback", bare_lab, |cluster| {
        let pristine = snapshot::settled_nodes(cluster)?;
        install::install(&cluster.lab, &Options::default())?;
        fail_and_roll_back(cluster)?;
        upgrade_with_a_dead_node(cluster)?;

        ensure!(refusal(cluster, "uninstall")?.contains("--yes"));
        ensure!(refusal(cluster, "-n default uninstall --yes")?.contains("runs in namespace kube-system"));
        cluster.kubectl(&["-n", SYSTEM, "delete", "deployment/coredns", "--cascade=foreground"])?;
        fail_to_clean_a_node(cluster)?;
        ensure!(weir(cluster, "uninstall --yes")?.contains("helm uninstall"));
        // Its hook finds nothing left to do.
        helm(cluster, "uninstall", "--wait")?;
        assert_restored(cluster, &pristine)?;

        cluster.kubectl(&["-n", SYSTEM, "delete", "secret/kube-ovn-tls"])?;
        apply_current(cluster, &[])?;
        install::apply_dns(&cluster.lab)?;
        install::wait_ready(&cluster.lab)?;
        let namespace = ManuallyDrop::new(Namespace::create(cluster, "again")?);
        let [client, web] =
            servers::start(&namespace, [("client", "n1", json!({})), ("web", "n2", json!({}))])?;
        servers::reachable(cluster, &client.source(), &web.addresses, PORT)?;
        start_pod(cluster, &namespace, "after", "n3")?;
        assert_closed(cluster)?;

        let dead = cluster.lab.node("n3")?;
        node::stop(&cluster.lab, &dead, true)?;
        let log = weir(cluster, "uninstall --yes --purge")?;
        ensure!(log.contains("node n3 is unreachable and was not cleaned"), "{log}");
        ensure!(!crds(cluster)?.contains("kubeovn.io"));
        let files =
            cluster.sh(&cluster.master()?, "find /etc/origin/ovn /etc/origin/openvswitch -mindepth 1")?;
        ensure!(files.is_empty(), "files remain: {files}");
        snapshot::assert_no_objects(cluster)
    })
}
