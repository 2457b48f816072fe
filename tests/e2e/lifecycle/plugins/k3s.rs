//! The real k3s with its defaults: Flannel and a policy controller inside.

use anyhow::{Result, ensure};
use e2e::cluster::SYSTEM;
use e2e::lifecycle::with_lab;
use lab::k3s;

use super::shop::{EVERY_PATH, NEW, Shop};
use super::{datapath_values, expect_no_trace, expect_refusal, expect_switched, migrate};

/// The lab has no images for these.
const FLAGS: &str = "--disable=metrics-server,local-storage";

#[test]
fn its_policies_hold_throughout() -> Result<()> {
    with_lab(
        "k3s-flannel",
        |name| k3s::up(name, FLAGS),
        |cluster| {
            let lab = &cluster.lab;
            let shop = Shop::open(cluster, "10.42.")?;
            let options = format!("--timeout 120 {}", datapath_values(cluster));
            migrate(cluster, &options)?;
            shop.forget()?;

            migrate(cluster, &format!("--apply {options} --max-nodes 1"))?;
            expect_switched(cluster, "n2")?;
            shop.expect_answers(&EVERY_PATH)?;
            shop.expect_node_ports()?;
            migrate(cluster, &format!("--apply {options}"))?;

            expect_refusal(cluster, "--finish", &["--flannel-backend=none --disable-network-policy"])?;
            k3s::restart(lab, &lab.node("n1")?, "--flannel-backend=none --disable-network-policy")?;
            expect_refusal(cluster, "--finish", &["k3s still runs Flannel on n2"])?;
            k3s::restart(lab, &lab.node("n2")?, "")?;

            // The nodes now read other directories.
            let restart_servers = || {
                cluster.kubectl(&["-n", "shop", "rollout", "restart", "deployment/web"])?;
                cluster.kubectl(&["-n", "shop", "rollout", "status", "deployment/web", "--timeout=2m"])
            };
            restart_servers()?;
            migrate(cluster, "--finish --timeout 120")?;
            restart_servers()?;

            expect_no_trace(cluster, "flannel|cni0|cbr0|kube-router|KUBE-(POD-FW|NWPLCY|SRC|DST)")?;
            let daemon = cluster.kubectl(&[
                "-n",
                SYSTEM,
                "get",
                "daemonset/kube-ovn-cni",
                "--output=jsonpath={..hostPath}",
            ])?;
            ensure!(daemon.contains(r#""/etc/cni/net.d""#), "{daemon}");
            shop.expect_answers(&[(NEW, NEW)])?;
            shop.expect_host_ports()?;
            shop.account(true)
        },
    )
}
