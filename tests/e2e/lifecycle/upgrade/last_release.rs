//! From the charts of earlier releases to this one, by way of an upgrade that Helm gives up on.

use e2e::databases::ko;
use lab::ovn::Ovn;

use super::*;

const BEFORE_LAST: &str = "ea14a21f";
/// The last release whose image had only the OVN of Debian's stable suite.
const WITH_STABLE_OVN: &str = "787f35fb";

fn install_release(cluster: &Cluster, release: &Release, commit: &str) -> Result<()> {
    let (lab, options) = (&cluster.lab, Options::default());
    import(cluster, &release.archive)?;
    install::label_members(lab, &options)?;
    let mut helm = install::helm_command(lab)?;
    // Its schema lacks the lab's newer values.
    helm.args(["install", RELEASE, "--skip-schema-validation", &format!("--set-string=image.tag={commit}")]);
    // A cluster that began with an earlier release has none, and gets them with the upgrade.
    helm.arg("--set=tls.nodeCertificates=false");
    capture(helm.arg(release.chart()).arg("--values").arg(install::values_file(lab, &options)?))?;
    install::apply_dns(lab)?;
    install::wait_ready(lab)
}

/// What k3s does when an upgrade outlasts its timeout.
fn fail_and_reinstall(cluster: &Cluster, kept: &Namespace<'_>, commit: &str) -> Result<()> {
    ensure!(helm(cluster, "upgrade", "--timeout=25s").is_err(), "the upgrade finished within its timeout");
    let log = helm(cluster, "uninstall", "--wait")?;
    ensure!(log.contains("the release had failed"), "{log}");
    ensure!(ovs_pods(cluster)?.len() >= 2, "Open vSwitch was stopped on more than the node being upgraded");
    helm(cluster, "install", "--set hooks.parallel=3 --wait --wait-for-jobs")?;
    let images = cluster.kubectl(&["-n", SYSTEM, "get", "pods", "--output=jsonpath={..spec..image}"])?;
    ensure!(!images.contains(commit), "the earlier release still runs: {images}");
    assert_closed(cluster)?;
    check_traffic(cluster, kept)
}

/// Helm does not wait for the nodes, so the operator does. The key that they once shared is then replaced.
fn upgrade_in_the_background(cluster: &Cluster) -> Result<()> {
    let before = ovs_pods(cluster)?;
    helm(cluster, "upgrade", "--set ovs.resources.requests.cpu=160m,hooks.wait=false")?;
    ensure!(ovs_pods(cluster)?["n3"] == before["n3"], "Helm waited for the nodes");
    weir(cluster, "upgrade")?;
    weir(cluster, "tls rotate")?;
    assert_closed(cluster)
}

fn no_switch_stops_for_an_image_that_one_node_lacks(cluster: &Cluster) -> Result<()> {
    const IMAGE: &str = "localhost/weir:partial";
    for node in &cluster.nodes()?[..2] {
        cluster.sh(node, &format!("ctr --namespace k8s.io images tag {} {IMAGE}", images::WEIR))?;
    }
    let before = ovs_pods(cluster)?;
    let container = json!({"name": "openvswitch", "image": IMAGE, "imagePullPolicy": "Never"});
    let patch = json!({"spec": {"template": {"spec": {"containers": [container]}}}}).to_string();
    cluster.kubectl(&["-n", SYSTEM, "patch", "daemonset/ovs-ovn", "-p", &patch])?;
    let error = refusal(cluster, "upgrade --timeout=10")?;
    ensure!(error.contains("node n3") && error.contains("ErrImageNeverPull"), "{error}");
    ensure!(ovs_pods(cluster)? == before, "a switch was stopped");
    cluster.kubectl(&["-n", SYSTEM, "rollout", "undo", "daemonset/ovs-ovn"]).map(drop)
}

fn nodes_go_first_for_a_patch_release(cluster: &Cluster) -> Result<()> {
    let ([year, month, _], _) = crate::ovn::versions(cluster)?;
    let plan = weir(cluster, &format!("upgrade --prepare={year}.{month:02}.99"))?;
    ensure!(plan.contains("the nodes are upgraded first"), "{plan}");

    let changes = "ovs.resources.requests.cpu=150m,central.resources.requests.cpu=90m";
    let started = |app| {
        anyhow::Ok(
            cluster
                .system_pods(app)?
                .iter()
                .map(|pod| pod["metadata"]["creationTimestamp"].to_string())
                .max(),
        )
    };
    let before = started("ovs")?;
    helm(cluster, "upgrade", &format!("--force-conflicts --set hooks.parallel=3,{changes}"))?;
    ensure!(
        before < started("ovs")? && started("ovs")? < started("ovn-central")?,
        "the databases went first"
    );
    assert_closed(cluster)
}

#[test]
fn through_a_failed_upgrade_to_node_certificates() -> Result<()> {
    upgrade_from(LAST)
}

#[test]
fn from_the_release_before() -> Result<()> {
    upgrade_from(BEFORE_LAST)
}

/// Weir and OVN change in one step, since that release has the OVN of Debian's stable suite.
#[test]
fn from_an_older_release_to_the_default_image() -> Result<()> {
    let release = earlier::release(&Cache::open()?, WITH_STABLE_OVN)?;
    crate::ovn::upgrade_to(&Ovn::fetch("")?, |cluster| install_release(cluster, &release, WITH_STABLE_OVN))
}

fn upgrade_from(commit: &str) -> Result<()> {
    let release = earlier::release(&Cache::open()?, commit)?;
    with_lab("last", bare_lab, |cluster| {
        cluster.kubectl(&["label", "node", "n2", EXTERNAL_GATEWAY])?;
        install_release(cluster, &release, commit)?;
        let kept = ManuallyDrop::new(Namespace::create(cluster, "kept")?);
        connect_vpc(cluster, &kept)?;
        start_workloads(&kept)?;
        ko(cluster, "nbctl ls-add by-hand")?;
        let before = snapshot::workloads(cluster)?;

        fail_and_reinstall(cluster, &kept, commit)?;
        survive(cluster, &kept, "background", || upgrade_in_the_background(cluster))?;
        no_switch_stops_for_an_image_that_one_node_lacks(cluster)?;
        nodes_go_first_for_a_patch_release(cluster)?;

        assert_kept(&before, &snapshot::workloads(cluster)?)?;
        ko(cluster, "nbctl get Logical_Switch by-hand name")?;
        check_traffic(cluster, &kept)
    })
}
