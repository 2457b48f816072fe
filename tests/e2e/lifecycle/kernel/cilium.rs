//! The real Cilium chained after Weir, as in Cozystack. It serves Services and policies.

use anyhow::{Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::exposed::restart;
use e2e::lifecycle::with_lab;
use e2e::network::wait_seen_as;
use e2e::servers::{PORT, blocked, policy, reachable, service, start};
use e2e::workload::Namespace;
use lab::cache::Cache;
use lab::images::Binaries;
use lab::install::Options;
use lab::kernel::{self, Nodes};
use lab::kube_proxy::{self, Mode};
use lab::plan::Family;
use lab::progress::step;
use lab::state::Lab;
use lab::{api, cilium, demo};
use serde_json::json;

const VALUES: [&str; 3] = [
    "agent.cniConfName=10-kube-ovn.conflist",
    "controller.extraArgs={--enable-lb=false,--enable-np=false}",
    "ovn.alwaysRaft=true",
];

fn create(name: &str) -> Result<Lab> {
    let archive = cilium::archive(&Cache::open()?)?;
    kernel::add_images(&demo::control_plane(name, Family::Ipv4, None)?, &[archive])?;
    let options = Options { set: VALUES.map(String::from).into(), ..Options::default() };
    let lab = demo::prepare_on(Nodes::Guests, name, 2, Family::Ipv4, Binaries::Build, &options)?;
    // Its probes would keep the guests busy.
    api::kubectl(&lab, ["-n", SYSTEM, "scale", "deployment/coredns", "--replicas=0"])?;
    kube_proxy::set(&lab, Mode::None)?;
    step("install Cilium", || cilium::install(&lab))?;
    Ok(lab)
}

fn programs_are_attached(cluster: &Cluster) -> Result<()> {
    let attached = cluster.kubectl(&["-n", SYSTEM, "exec", "daemonset/cilium", "--", "bpftool", "net"])?;
    for link in ["ovn0", "genev_sys_6081"] {
        ensure!(attached.lines().any(|line| line.starts_with(link) && line.contains("cil_")), "{attached}");
    }
    Ok(())
}

#[test]
fn its_services_and_policies_survive_restarts_of_weir() -> Result<()> {
    with_lab("cilium", create, |cluster| {
        let namespace = Namespace::create(cluster, "chained")?;
        let pods = [("client", "n1"), ("other", "n1"), ("web", "n2")];
        let [client, other, web] = start(&namespace, pods.map(|(name, node)| (name, node, json!({}))))?;
        let vips = service(cluster, &namespace, "web", json!({}))?;
        reachable(cluster, &other.source(), &web.addresses, PORT)?;
        policy(
            &namespace,
            "web",
            json!({"ingress": [{"from": [{"podSelector": {"matchLabels": {"app": "client"}}}]}]}),
        )?;
        let check = || {
            blocked(cluster, &other.source(), &web.addresses, PORT)?;
            reachable(cluster, &client.source(), &vips, 80)?;
            wait_seen_as(cluster, &client.source(), true, &cluster.lab.node("n1")?)?;
            programs_are_attached(cluster)
        };
        step("a Service and a policy", check)?;

        let limits = ["ovn.kubernetes.io/ingress_rate=100", "ovn.kubernetes.io/egress_rate=100"];
        cluster.kubectl(&["-n", &namespace.name, "annotate", "pod", "web", limits[0], limits[1]])?;
        restart(cluster, "ovs")?;
        restart(cluster, "kube-ovn-cni")?;
        step("after bandwidth limits and restarts", check)?;

        let [late] = start(&namespace, [("web-late", "n2", json!({}))])?;
        reachable(cluster, &client.source(), &late.addresses, PORT)?;
        blocked(cluster, &other.source(), &late.addresses, PORT)
    })
}
