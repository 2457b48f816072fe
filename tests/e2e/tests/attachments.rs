//! Weir with other CNI plugins: under Multus, and before a chained one.

use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use crds::keys;
use e2e::cluster::Cluster;
use e2e::network::Made;
use e2e::servers::{PORT, eventually, reachable, start};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::checks::probe::PodView;
use lab::install::{self, Options};
use lab::{api, secondary};
use serde_json::{Value, json};

const SOCKET: &str = "/run/openvswitch/kube-ovn-daemon.sock";

fn definition(name: &str, mut config: Value) -> Value {
    config["cniVersion"] = "0.3.1".into();
    json!({
        "apiVersion": "k8s.cni.cncf.io/v1", "kind": "NetworkAttachmentDefinition",
        "metadata": {"name": name, "namespace": "attached"}, "spec": {"config": config.to_string()},
    })
}

/// The address that Multus reports for an interface, which must be the one of Weir's provider.
fn reported(cluster: &Cluster, pod: &PodView, interface: &str, provider: &str) -> Result<IpAddr> {
    let object = api::get(&cluster.lab, &format!("/api/v1/namespaces/attached/pods/{}", pod.name))?;
    let annotation = |key: &str| object["metadata"]["annotations"][key].as_str().unwrap_or_default();
    let status: Vec<Value> = serde_json::from_str(annotation(keys::NETWORK_STATUS))?;
    let entry = status.iter().find(|it| it["interface"] == interface).context("no such interface")?;
    let address = annotation(&keys::pod_key(provider, "ip_address"));
    ensure!(entry["ips"] == json!([address]), "{entry} instead of {address}");
    Ok(address.parse()?)
}

#[apply(cluster_test)]
fn multus_gives_pods_several_networks(cluster: &Cluster) -> Result<()> {
    let _multus = secondary::enable(&cluster.lab)?;
    let mut made = Made::new(cluster);
    made.subnet("attached-ovn", json!({"cidrBlock": "10.215.0.0/24", "provider": "blue.attached.ovn"}))?;
    made.object(
        "Subnet",
        "subnets",
        "attached-lan",
        json!({"cidrBlock": "10.215.1.0/24", "provider": "lan.attached"}),
    )?;
    let namespace = Namespace::create(cluster, "attached")?;
    let of_weir = |provider| json!({"type": "kube-ovn", "server_socket": SOCKET, "provider": provider});
    namespace.apply(&[
        definition("blue", of_weir("blue.attached.ovn")),
        definition("lan", json!({"type": "macvlan", "master": "eth2", "ipam": of_weir("lan.attached")})),
    ])?;
    let [twice, replaced] = start(
        &namespace,
        [
            ("twice", "n1", json!({keys::NETWORKS: "blue@net1,blue@net2,lan@net3"})),
            ("replaced", "n2", json!({keys::DEFAULT_NETWORK: "attached/blue", keys::NETWORKS: "lan@net1"})),
        ],
    )?;
    ensure!(replaced.addresses == [reported(cluster, &replaced, "eth0", "blue.attached.ovn")?]);
    for (interface, provider) in
        [("net1", "blue.attached.ovn.net1"), ("net2", "blue.attached.ovn.net2"), ("net3", "lan.attached")]
    {
        reachable(cluster, &replaced.source(), &[reported(cluster, &twice, interface, provider)?], PORT)?;
    }

    let second = reported(cluster, &twice, "net2", "blue.attached.ovn.net2")?.to_string();
    let trace = cluster.kubectl(&["ko", "trace", "attached/replaced", "attached/twice@net2", "--brief"])?;
    ensure!(trace.starts_with(&format!("delivered to Pod attached/twice ({second}")), "{trace}");
    let explained = cluster.kubectl(&["ko", "explain", "pod", "attached/twice@net2"])?;
    ensure!(explained.contains(&second) && !explained.contains("net1"), "{explained}");
    replaced.source().shell(
        &cluster.lab,
        &format!("ping {} >/dev/null 2>&1 &", reported(cluster, &twice, "net3", "lan.attached")?),
    )?;
    let captured = cluster.kubectl(&["ko", "tcpdump", "attached/twice@lan", "-c", "1", "icmp"])?;
    ensure!(captured.contains("10.215.1."), "{captured}");

    namespace.delete_pods(false)?;
    eventually("the addresses to be released", || {
        let left = cluster.kubectl(&["get", "ips", "--output=name"])?;
        ensure!(!left.contains(".attached"), "{left}");
        Ok(())
    })
}

#[apply(cluster_test)]
fn a_chained_plugin_survives_an_upgrade(cluster: &Cluster) -> Result<()> {
    secondary::install_plugins(&cluster.lab, &["tuning"])?;
    let check = |name: &str| {
        let namespace = Namespace::create(cluster, name)?;
        let [pod] = start(&namespace, [("tuned", "n2", json!({}))])?;
        let length = pod.source().shell(&cluster.lab, "cat /sys/class/net/eth0/tx_queue_len")?;
        ensure!(length.trim() == "123", "the plugin did not run: {length}");
        Ok(())
    };
    let chained = || {
        let set = vec!["agent.cniChain.plugins[0].type=tuning,agent.cniChain.plugins[0].txQLen=123".into()];
        install::install(&cluster.lab, &Options { set, ..Options::default() })?;
        check("chained")?;
        let chart = lab::workspace_folder().join("deploy/chart");
        let upgrade =
            ["upgrade", install::RELEASE, &chart.to_string_lossy(), "--reuse-values", "--set=logLevel=warn"];
        install::helm(&cluster.lab, upgrade)?;
        install::wait_ready(&cluster.lab)?;
        check("upgraded")
    };
    chained().and(install::install(&cluster.lab, &Options::default()))
}
