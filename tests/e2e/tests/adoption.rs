//! Taking over a cluster as Kube-OVN 1.12 leaves it changes no flows, writes to no pods and interrupts no
//! traffic.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use e2e::audit;
use e2e::cluster::{Cluster, PATIENCE};
use e2e::flow::Flow;
use e2e::network::{Made, shell_pod, view, views};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::progress::{Look, say, wait_for};
use lab::state::Node;
use ovsdb::Operation;
use serde_json::json;

/// The finalizer of versions before 1.13, which Kube-OVN's own next version replaces.
const OLD_FINALIZER: &str = "kube-ovn-controller";
/// `external_ids` keys that only Weir writes (docs/operations/upgrade.md).
const MARKS: [(&str, &str, &[&str]); 5] = [
    ("NB_Global", "external_ids", &["weir-epoch"]),
    ("NB_Global", "options", &["northd-backoff-interval-ms"]),
    ("Logical_Switch_Port", "external_ids", &["provider", "vip"]),
    ("Logical_Router_Static_Route", "external_ids", &["weir-route"]),
    ("DHCP_Options", "external_ids", &["weir-owner"]),
];

/// A node's flows and groups, without learned flows and row-derived cookies.
fn flows(cluster: &Cluster, on: &Node) -> Result<Vec<String>> {
    let southbound = cluster.southbound()?;
    let learned = ["MAC_Binding", "FDB"].into_iter().filter_map(|table| southbound.replica.table(table));
    let learned: BTreeSet<String> = learned
        .flat_map(|table| table.rows())
        .map(|row| row.uuid.simple().to_string()[..8].trim_start_matches('0').to_owned())
        .collect();
    let dump = |what: &str| {
        cluster.in_switch(on, &["ovs-ofctl", "-OOpenFlow15", "--no-stats", "--no-names", what, "br-int"])
    };
    let text = format!("{}\n{}", dump("dump-flows")?, dump("dump-groups")?);
    let mut lines = Vec::new();
    for line in text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with("OFPST_")) {
        let parts: Vec<&str> = line.split(", ").collect();
        let cookie = parts.iter().find_map(|part| part.strip_prefix("cookie=0x"));
        if cookie.is_some_and(|cookie| learned.contains(cookie)) {
            continue;
        }
        let kept: Vec<&str> = parts.into_iter().filter(|part| !part.starts_with("cookie=")).collect();
        lines.push(kept.join(", "));
    }
    lines.sort();
    Ok(lines)
}

/// All nodes' flows, once they are stable.
fn settled(cluster: &Cluster, nodes: &[Node]) -> Result<Vec<Vec<String>>> {
    let mut last = Vec::new();
    wait_for("the flows to stabilize", PATIENCE, || {
        cluster.settle_flows()?;
        let now = nodes.iter().map(|node| flows(cluster, node)).collect::<Result<Vec<_>>>()?;
        let still = now == last;
        let counts: Vec<usize> = now.iter().map(Vec::len).collect();
        last = now;
        Ok(if still { Look::Ready(()) } else { Look::NotYet(format!("{counts:?} flows")) })
    })?;
    Ok(last)
}

/// Removes what only Weir writes.
fn leave_as_kube_ovn_does(cluster: &Cluster, subnets: &[&str]) -> Result<usize> {
    let northbound = cluster.northbound()?;
    let mut operations = Vec::new();
    for (table, column, keys) in MARKS {
        for row in northbound.replica.table(table).into_iter().flat_map(|table| table.rows()) {
            let has = keys.iter().filter(|key| row.map_get(column, key).is_some()).copied();
            let gone: Vec<&str> = has.collect();
            if !gone.is_empty() {
                let mutation = Operation::mutate(table).by_uuid(row.uuid);
                operations.push(mutation.delete_map_keys(column, gone).build());
            }
        }
    }
    let changed = operations.len();
    northbound.transact(operations)?;
    for name in subnets {
        let patch = json!({ "metadata": { "finalizers": [OLD_FINALIZER] } }).to_string();
        cluster.kubectl(&["patch", "subnet", name, "--type=merge", "-p", &patch])?;
    }
    Ok(changed)
}

#[apply(cluster_test)]
fn taking_over_from_kube_ovn_changes_no_flows(cluster: &Cluster) -> Result<()> {
    let nodes = cluster.nodes()?;
    // An earlier test may have moved the controller, whose address is in the flows of its own Service.
    cluster.scale_controller(0)?;
    cluster.scale_controller(1)?;
    let mut made = Made::new(cluster);
    let family = &cluster.lab.plan.family;
    made.vpc(
        "taken",
        json!({ "staticRoutes": [{ "policy": "policyDst", "cidr": family.join("10.99.0.0/16", "fd00:99::/64").split(',').next(),
            "nextHopIP": family.join("10.142.0.254", "fd00:10:142::fe").split(',').next() }],
            "policyRoutes": [{ "priority": 200, "match": "ip && tcp.dst == 7", "action": "drop" }] }),
    )?;
    let central = json!({ "cidrBlock": family.join("10.141.0.0/24", "fd00:10:141::/112"), "gatewayType": "centralized",
        "gatewayNode": nodes[1].name, "natOutgoing": true, "enableDHCP": true });
    made.subnet("taken-central", central)?;
    let custom = json!({ "cidrBlock": family.join("10.142.0.0/24", "fd00:10:142::/112"), "vpc": "taken" });
    made.subnet("taken-custom", custom)?;
    let addresses = family.join("10.141.0.64/28", "fd00:10:141::40/124");
    let ips: Vec<&str> = addresses.split(',').collect();
    let pool = json!({ "subnet": "taken-central", "ips": ips, "enableAddressSet": true });
    made.object("IPPool", "ippools", "taken-pool", pool)?;
    made.object(
        "Vip",
        "vips",
        "taken-vip",
        json!({ "subnet": "taken-central", "type": "kube_host_vm_vip" }),
    )?;
    let namespace = Namespace::create(cluster, "taken")?;
    let mut pods = Vec::new();
    for (at, node) in nodes.iter().take(2).enumerate() {
        for subnet in ["", "taken-central", "taken-custom"] {
            let mut asks = json!({});
            if !subnet.is_empty() {
                asks["ovn.kubernetes.io/logical_switch"] = subnet.into();
            }
            if at == 0 && subnet == "taken-central" {
                asks["ovn.kubernetes.io/ip_pool"] = "taken-pool".into();
            }
            let name = format!("p{at}-{}", if subnet.is_empty() { "default" } else { &subnet[6..] });
            pods.push(shell_pod(&namespace, &name, &node.name, &asks));
        }
    }
    namespace.apply(&pods)?;
    namespace.wait_ready(pods.len(), PATIENCE)?;
    let annotations = |pods: &[serde_json::Value]| -> Vec<String> {
        pods.iter().map(|pod| pod["metadata"]["annotations"].to_string()).collect()
    };
    let seen = annotations(&namespace.pods()?);

    cluster.scale_controller(0)?;
    let changed = leave_as_kube_ovn_does(cluster, &["taken-central", "taken-custom"])?;
    let before = settled(cluster, &nodes)?;
    ensure!(before.iter().all(|flows| flows.len() > 500), "nodes have their flows");
    let all = views(&namespace)?;
    let to = view(&all, "p1-default")?.addresses.first().copied().context("no address")?;
    let flow = Flow::start(cluster, view(&all, "p0-default")?, to)?;
    let mark = audit::mark(&cluster.lab)?;
    cluster.scale_controller(1)?;
    wait_for("the take-over", PATIENCE, || {
        let plan = cluster.kubectl(&["ko", "plan"])?;
        Ok(if plan.starts_with("nothing to change") { Look::Ready(()) } else { Look::NotYet(plan) })
    })?;
    let after = settled(cluster, &nodes)?;
    let lost = flow.end()?;
    for ((before, after), node) in before.iter().zip(&after).zip(&nodes) {
        let only = |a: &[String], b: &[String]| {
            a.iter().filter(|line| !b.contains(line)).take(10).cloned().collect::<Vec<_>>().join("\n")
        };
        ensure!(
            before == after,
            "{}: flows removed:\n{}\nflows added:\n{}",
            node.name,
            only(before, after),
            only(after, before)
        );
    }
    let writes = audit::weir_writes_since(&cluster.lab, &mark)?;
    let forbidden = ["pods/ ", "pods/status ", "nodes/ ", "namespaces/ ", "ips/ "];
    let writes: Vec<_> =
        writes.iter().filter(|write| forbidden.iter().any(|begin| write.target.starts_with(begin))).collect();
    ensure!(writes.is_empty(), "unexpected API writes: {writes:#?}");
    ensure!(annotations(&namespace.pods()?) == seen, "annotations of pods changed");
    // The old finalizer would block their deletion.
    for name in ["taken-central", "taken-custom"] {
        let finalizers =
            cluster.kubectl(&["get", "subnet", name, "-o", "jsonpath={.metadata.finalizers}"])?;
        ensure!(finalizers.trim() == r#"["kubeovn.io/kube-ovn-controller"]"#, "{name}: {finalizers}");
    }
    say(format!(
        "takeover: {changed} rows had Weir's external_ids, {} flows unchanged, {} API writes, {lost:?}",
        before.iter().map(Vec::len).sum::<usize>(),
        writes.len(),
    ));
    // Check that the comparison can fail: deleting a pod changes its node's flows.
    namespace.delete_pods(true)?;
    let fewer = settled(cluster, &nodes)?;
    ensure!(
        fewer.iter().zip(&after).all(|(fewer, before)| fewer != before),
        "deleting a pod changed no flows"
    );
    drop(made);
    cluster.settle_flows()?;
    Ok(())
}
