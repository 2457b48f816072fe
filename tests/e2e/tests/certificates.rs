//! What a node's own credentials allow.

use anyhow::{Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::{apply, cluster_test};
use lab::api;

fn refused_at_once(result: Result<String>, reason: &str) -> Result<()> {
    ensure!(
        result.as_ref().is_err_and(|error| format!("{error:#}").contains(reason)),
        "{reason}: {result:?}"
    );
    Ok(())
}

#[apply(cluster_test)]
fn a_node_changes_only_what_is_its_own(cluster: &Cluster) -> Result<()> {
    let node = cluster.lab.node("n2")?;
    e2e::databases::assert_closed(cluster)?;
    let sbctl = |line: &str| {
        let client = r#"cd /run/ovn; ovn-sbctl --timeout=30 --no-leader-only -p chassis.pem -c chassis.pem -C chassis-ca.pem \
            --db="$(ovs-vsctl get open . external_ids:ovn-remote | tr -d '"')""#;
        cluster.in_switch(&node, &["sh", "-c", &format!("{client} {line}")])
    };
    let chassis = |host: &str| sbctl(&format!("--bare --columns=name find Chassis hostname={host}"));
    let mark = |host| sbctl(&format!("set Chassis_Private {} external_ids:test=1", chassis(host)?.trim()));
    mark("n2")?;
    sbctl(&format!("remove Chassis_Private {} external_ids test", chassis("n2")?.trim()))?;
    refused_at_once(mark("n1"), "permission error")?;
    refused_at_once(sbctl("create Address_Set name=test"), "permission error")?;

    let daemons = cluster.system_pods("kube-ovn-cni")?;
    let daemon = |node: &str| {
        daemons
            .iter()
            .find(|pod| pod["spec"]["nodeName"] == node)
            .map_or("", |pod| api::text(pod, "/metadata/name"))
    };
    let token = api::exec(
        &cluster.lab,
        SYSTEM,
        daemon("n2"),
        &["cat", "/run/secrets/kubernetes.io/serviceaccount/token"],
    )?;
    let as_daemon = |line: &str| {
        let (server, authority) = (cluster.lab.plan.api_url(), cluster.lab.path("pki/ca.crt"));
        let line = format!(
            "--kubeconfig=/dev/null --server={server} --certificate-authority={} --token={token} -n {SYSTEM} {line} --dry-run=server",
            authority.display()
        );
        api::kubectl(&cluster.lab, line.split_whitespace())
    };
    as_daemon("annotate node n2 test=1")?;
    as_daemon(&format!("annotate pod {} test=1", daemon("n2")))?;
    refused_at_once(as_daemon("annotate node n1 test=1"), "only its own")?;
    refused_at_once(as_daemon(&format!("annotate pod {} test=1", daemon("n1"))), "only its own")?;
    refused_at_once(as_daemon(&format!("label --overwrite pod {} app=ovn-central", daemon("n2"))), "labels")?;
    refused_at_once(as_daemon("label node n2 kube-ovn/role=master"), "may not change its label")
}
