//! What an upgrade must keep, and what an uninstall must restore.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::servers::eventually;
use lab::api;

/// Lines that describe a state.
pub(super) type Snapshot = BTreeSet<String>;

/// The UID of each node's `ovs-ovn` pod.
pub(super) fn ovs_pods(cluster: &Cluster) -> Result<BTreeMap<String, String>> {
    let text = |pod, pointer| api::text(pod, pointer).to_owned();
    let pods = cluster.system_pods("ovs")?;
    Ok(pods.iter().map(|pod| (text(pod, "/spec/nodeName"), text(pod, "/metadata/uid"))).collect())
}

/// The identity, addresses and containers of all pods on the pod network, and all IP objects.
pub(super) fn workloads(cluster: &Cluster) -> Result<Snapshot> {
    let pods = api::list(&cluster.lab, "/api/v1/pods?fieldSelector=spec.hostNetwork%3Dfalse")?;
    let pods = pods.iter().map(|pod| {
        let fields = ["/metadata/name", "/metadata/uid", "/status/containerStatuses/0/containerID"];
        format!("{:?} {}", fields.map(|field| api::text(pod, field)), pod["status"]["podIPs"])
    });
    let ips = api::list(&cluster.lab, "/apis/kubeovn.io/v1/ips")?;
    let fields = ["/metadata/name", "/metadata/uid", "/spec/ipAddress", "/spec/macAddress", "/spec/subnet"];
    Ok(pods.chain(ips.iter().map(|ip| format!("{:?}", fields.map(|field| api::text(ip, field))))).collect())
}

fn difference(before: &Snapshot, after: &Snapshot) -> String {
    let lost = before.difference(after).map(|line| format!("\n- {line}"));
    lost.chain(after.difference(before).map(|line| format!("\n+ {line}"))).collect()
}

pub(super) fn assert_kept(before: &Snapshot, after: &Snapshot) -> Result<()> {
    ensure!(before.is_subset(after), "{}", difference(before, after));
    Ok(())
}

/// Each node's links, addresses, routes, firewall, CNI files and OVS processes, and its Node's keys and conditions.
fn nodes(cluster: &Cluster) -> Result<Snapshot> {
    // The kubelet and kube-proxy own the KUBE- chains. The index of a NIC's peer changes when its node reboots.
    const STATE: &str = "ip -br link | sed 's/@if[0-9]*//' | awk '{print $1, $2}'; \
        ip -o address | awk '{print $2, $4}'; \
        for family in -4 -6; do ip $family route; ip $family rule; done; ipset list -name; \
        (iptables-save; ip6tables-save) | grep -E '^-A|^:.* - ' | grep -v KUBE-; \
        ls /etc/cni/net.d; ls /opt/cni/bin | grep kube-ovn; \
        find /run/openvswitch /run/ovn -mindepth 1 2>/dev/null; pgrep -l '^ov[ns]'; true";
    let mut lines = Snapshot::new();
    for node in cluster.nodes()? {
        let object = api::get(&cluster.lab, &format!("/api/v1/nodes/{}", node.name))?;
        let settled = object["metadata"]["annotations"].get("node.alpha.kubernetes.io/ttl").is_some();
        ensure!(settled, "kube-controller-manager has not annotated node {}", node.name);
        let maps =
            ["labels", "annotations"].into_iter().filter_map(|map| object["metadata"][map].as_object());
        // The test sets the role.
        let keys = maps.flat_map(|map| map.keys().cloned()).filter(|key| key != "kube-ovn/role");
        let conditions = object["status"]["conditions"].as_array().into_iter().flatten();
        let state = cluster.sh(&node, STATE)?;
        let all =
            keys.chain(conditions.map(|one| one["type"].to_string())).chain(state.lines().map(str::to_owned));
        lines.extend(all.map(|line| format!("{}: {line}", node.name)));
    }
    Ok(lines)
}

/// The nodes of a new cluster, once Kubernetes has set them up.
pub(super) fn settled_nodes(cluster: &Cluster) -> Result<Snapshot> {
    eventually("the nodes to settle", || nodes(cluster))
}

pub(super) fn assert_restored(cluster: &Cluster, pristine: &Snapshot) -> Result<()> {
    eventually("the nodes to be as before the installation", || {
        let now = nodes(cluster)?;
        ensure!(now == *pristine, "{}", difference(pristine, &now));
        Ok(())
    })?;
    assert_no_objects(cluster)
}

/// No workload, RBAC object or other built-in object of Weir is left.
pub(super) fn assert_no_objects(cluster: &Cluster) -> Result<()> {
    let kinds = "all,configmaps,serviceaccounts,leases,roles,rolebindings,clusterroles,clusterrolebindings";
    eventually("Weir's objects to be gone", || {
        let names = cluster.kubectl(&["-n", SYSTEM, "get", kinds, "--output=name"])?;
        let left: Vec<_> =
            names.lines().filter(|name| name.contains("ovn") || name.contains("/weir")).collect();
        ensure!(left.is_empty(), "{left:?}");
        Ok(())
    })
}
