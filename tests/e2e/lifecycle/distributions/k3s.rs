//! The real k3s, with the flags that the manual names.

use anyhow::{Context, Result};
use e2e::cluster::Cluster;
use e2e::document;
use e2e::lifecycle::with_lab;
use e2e::servers::eventually;
use lab::plan::Net;

use super::{add_helm, read, readme_example, run};

fn documented_flags() -> Result<String> {
    let page = read("docs/start/install.md")?;
    let row =
        page.lines().find(|line| line.starts_with("| k3s |")).context("the manual has no row for k3s")?;
    Ok(row.split('`').nth(1).context("that row has no flags")?.to_owned())
}

/// Where the kernel lacks the module, the nodes reach the API server through Open vSwitch.
fn expect_to_survive_restarts(cluster: &Cluster) -> Result<()> {
    // The first leaves no daemon to help, and the second no time for the pod.
    for pods in ["-l 'app in (ovs,kube-ovn-cni)'", "-l app=ovs --grace-period=1"] {
        run(
            cluster,
            &format!(
                "kubectl -n kube-system delete pods {pods} --timeout=1m; weir status --wait --timeout=120"
            ),
            None,
        )?;
        eventually("both tenants to answer", || {
            let fetch = "kubectl -n infra exec deploy/client -- timeout 5 wget -qO- web.team-a web.team-b";
            run(cluster, fetch, Some("team-a\nteam-b\n"))
        })?;
    }
    Ok(())
}

#[test]
fn weir_installs_on_k3s() -> Result<()> {
    let flags = documented_flags()?;

    with_lab(
        "k3s",
        |name| lab::k3s::up(name, &flags),
        |cluster| {
            add_helm(&cluster.lab)?;
            run(
                cluster,
                "weir install",
                Some("...\n  podCIDR: 10.42.0.0/16\n  serviceCIDR: 10.43.0.0/16\n...\n"),
            )?;

            // The lab has no images for these.
            let remove = "kubectl delete apiservice v1beta1.metrics.k8s.io
            kubectl -n kube-system delete deployment metrics-server local-path-provisioner";
            run(cluster, remove, None)?;

            // The checks fetch kube-proxy's health page, which k3s serves only on loopback.
            for node in cluster.nodes()? {
                let address = cluster.lab.plan.primary(Net::Management, node.host());
                let serve =
                    format!("cd /tmp; echo ok >healthz; busybox httpd -p {address}:10256 >/dev/null 2>&1");
                cluster.sh(&node, &serve)?;
            }

            lab::checks::show::pass(&cluster.lab)?;
            document::run(cluster, &readme_example()?)?;
            // The API server dials the pod, as it does for a webhook.
            run(
                cluster,
                "kubectl get --raw /api/v1/namespaces/team-a/services/web:http/proxy/",
                Some("team-a\n"),
            )?;
            expect_to_survive_restarts(cluster)
        },
    )
}
