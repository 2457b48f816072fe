//! vhost-user ports, on a lab whose second node runs Open vSwitch with DPDK.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::databases::ko;
use e2e::lifecycle::with_lab;
use e2e::load_balancer::expect_warning;
use e2e::network::reaches;
use e2e::servers::{self, eventually};
use e2e::workload::Namespace;
use lab::checks::example;
use lab::checks::probe::{self, PodView};
use lab::images::Binaries;
use lab::install::{self, Options};
use lab::plan::{Family, Net};
use lab::state::Lab;
use lab::{api, demo, secondary};
use serde_json::{Value, json};

const NAMESPACE: &str = "example-dpdk";
const TESTPMD: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 239, 0, 10));
const NODE: &str = "n2";

/// The node's tunnel NIC becomes a DPDK port, through the driver for packet sockets.
fn create(name: &str) -> Result<Lab> {
    let lab = demo::prepare_bare(name, 2, Family::Ipv4, Binaries::Build)?;
    lab::dpdk::import(&lab)?;
    api::kubectl(&lab, ["label", "--overwrite", "node", NODE, "ovn.kubernetes.io/ovs_dp_type=userspace"])?;
    let cluster = Cluster::of(lab)?;
    let node = cluster.lab.node(NODE)?;
    let address = cluster.lab.plan.v4(Net::Underlay, node.host());
    let files = format!(
        r#"ip address flush eth1; mkdir -p /opt/ovs-config; cd /opt/ovs-config
        printf '%s\n' '# No huge pages.' 'dpdk-extra="--legacy-mem --no-huge -m 768 --no-pci --no-shconf"' \
          'per-port-memory = true' 'pmd-sleep-max=500' 'pmd-cpu-mask=0x2' >config.cfg
        printf '%s\n' ENCAP_IP={address}/24 'DPDK_DEV="net_af_packet0,iface=eth1"' >ovs-dpdk-config"#
    );
    cluster.sh(&node, &files)?;
    let set =
        ["dpdk.enabled=true", "dpdk.hugepages=false", "dpdk.config=null", "dpdk.resources.requests.cpu=100m"];
    install::install(&cluster.lab, &Options { set: set.map(str::to_owned).into(), ..Options::default() })?;
    install::wait_rollout(&cluster.lab, "daemonset", "ovs-ovn-dpdk")?;
    secondary::turn_on(&cluster.lab)?;
    Ok(cluster.lab)
}

fn in_switch(cluster: &Cluster, script: &str) -> Result<String> {
    probe::in_workload(&cluster.lab, "ovs-dpdk", Some(NODE), &["sh", "-c", script])
}

fn expect_answer(cluster: &Cluster, client: &PodView, expected: bool) -> Result<()> {
    eventually(&format!("testpmd's answer to be {expected}"), || {
        ensure!(reaches(cluster, &client.source(), TESTPMD)? == expected, "it is not");
        Ok(())
    })
}

fn example(cluster: &Cluster) -> Result<Vec<Value>> {
    let text = example::read("dpdk.yaml", cluster.lab.plan.family)?;
    Ok(serde_saphyr::from_multiple(&text)?)
}

/// The example's pod under another name, with a dynamic address and a shell script.
fn other_pod(cluster: &Cluster, name: &str, script: &str) -> Result<Value> {
    let mut pod = example(cluster)?.pop().context("the example is empty")?;
    let annotations = json!({ "k8s.v1.cni.cncf.io/networks": format!("{NAMESPACE}/vhost") });
    pod["metadata"] = json!({ "name": name, "namespace": NAMESPACE, "annotations": annotations });
    pod["spec"]["containers"][0]["args"] = json!([script]);
    Ok(pod)
}

fn wait_pod(cluster: &Cluster, name: &str) -> Result<String> {
    cluster.kubectl(&["-n", NAMESPACE, "wait", "--for=condition=Ready", "--timeout=2m", "pod", name])
}

fn expect_no_leftovers(cluster: &Cluster) -> Result<()> {
    eventually("the ports and mounts to go", || {
        let ports = "ovs-vsctl --bare --columns=name find Interface type=dpdkvhostuserclient";
        let left = in_switch(cluster, &format!("{ports}; ls /run/openvswitch/vhost_sockets"))?;
        ensure!(left.trim().is_empty(), "{left}");
        Ok(())
    })
}

#[test]
fn testpmd_exchanges_packets_with_a_pod_on_an_ordinary_node() -> Result<()> {
    with_lab("dpdk", create, |cluster| {
        let clients = Namespace::create(cluster, "clients")?;
        let [client] = servers::start(&clients, [("client", "n1", json!({}))])?;
        example::apply(&cluster.lab, "dpdk.yaml")?;
        wait_pod(cluster, "testpmd")?;
        expect_answer(cluster, &client, true)?;

        let policy = json!({
            "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy",
            "metadata": { "name": "closed", "namespace": NAMESPACE }, "spec": { "podSelector": {} },
        });
        api::apply(&cluster.lab, &policy.to_string())?;
        expect_answer(cluster, &client, false)?;
        cluster.kubectl(&["-n", NAMESPACE, "delete", "networkpolicy", "closed"])?;
        expect_answer(cluster, &client, true)?;

        survives_restarts(cluster, &client)?;
        links_lead_nowhere(cluster)?;
        refusals(cluster)?;
        cluster.kubectl(&["-n", NAMESPACE, "delete", "pods", "--all"])?;
        expect_no_leftovers(cluster)
    })
}

fn survives_restarts(cluster: &Cluster, client: &PodView) -> Result<()> {
    let process = || in_switch(cluster, "pidof ovs-vswitchd");
    let crashed = process()?;
    in_switch(cluster, &format!("kill -KILL {crashed}"))?;
    eventually("another ovs-vswitchd", || (process()? != crashed).then_some(()).context("it is the same"))?;
    expect_answer(cluster, client, true)?;

    let switch = || anyhow::Ok(cluster.wait_system("ovs-dpdk", 1)?[0]["metadata"]["uid"].clone());
    let before = switch()?;
    ko(cluster, "reload")?;
    ensure!(switch()? != before, "`weir reload` has not replaced the pod of ovs-ovn-dpdk");
    expect_answer(cluster, client, true)?;
    let status = ko(cluster, "status --wait")?;
    ensure!(status.contains("ovs-ovn-dpdk"), "{status}");
    let restarts = "-o=jsonpath={.status.containerStatuses[0].restartCount}";
    ensure!(
        cluster.kubectl(&["-n", NAMESPACE, "get", "pod", "testpmd", restarts])? == "0",
        "testpmd restarted"
    );
    cluster.kubectl(&["-n", SYSTEM, "rollout", "status", "daemonset/kube-ovn-cni"]).map(drop)
}

/// A pod replaces its socket with a link to a file of the switch.
fn links_lead_nowhere(cluster: &Cluster) -> Result<()> {
    let pod = other_pod(cluster, "linker", "ln -s /etc/hostname /sockets/vhost.sock; exec sleep infinity")?;
    api::apply(&cluster.lab, &pod.to_string())?;
    wait_pod(cluster, "linker")?;
    let read = eventually("the link", || {
        let links = in_switch(cluster, "find /run/openvswitch/vhost_sockets -type l")?;
        ensure!(!links.trim().is_empty(), "there is none");
        in_switch(cluster, &format!("cat {} 2>&1 || true", links.trim()))
    })?;
    ensure!(read.contains("Too many levels of symbolic links"), "the switch read {read:?}");
    Ok(())
}

fn refusals(cluster: &Cluster) -> Result<()> {
    let mut misplaced = other_pod(cluster, "misplaced", "sleep infinity")?;
    misplaced["spec"]["nodeSelector"] = json!({ "kubernetes.io/hostname": "n1" });
    let mut bare = other_pod(cluster, "bare", "sleep infinity")?;
    bare["spec"]["volumes"][0]["name"] = "other".into();
    bare["spec"]["containers"][0]["volumeMounts"][0]["name"] = "other".into();
    for (pod, words) in [(misplaced, "runs without DPDK"), (bare, "no emptyDir volume sockets")] {
        api::apply(&cluster.lab, &pod.to_string())?;
        expect_warning(cluster, NAMESPACE, api::text(&pod, "/metadata/name"), words)?;
    }
    Ok(())
}

/// `make bench-dpdk`. On the first CPU, testpmd sends as fast as it can, on its vhost-user port or on the veth of its `eth0`.
/// The switch counts what it takes in, and drops it for its unknown destination, so that no receiver needs a CPU.
#[test]
#[ignore = "a benchmark"]
fn measure_packet_rates() -> Result<()> {
    const ROUNDS: usize = 5;
    const ROUND: Duration = Duration::from_secs(2);
    with_lab("dpdk", create, |cluster| {
        let mut objects = example(cluster)?;
        objects.pop();
        objects.iter().try_for_each(|object| api::apply(&cluster.lab, &object.to_string()))?;
        let vhost = "virtio_user0,path=/sockets/vhost.sock,server=1";
        println!("| port | packets of 64 bytes per second, median | lowest | highest |\n|---|---|---|---|");
        for (kind, device, logical_port) in [
            ("vhost-user", vhost, "sender.example-dpdk.vhost.example-dpdk.ovn"),
            ("veth", "net_af_packet0,iface=eth0", "sender.example-dpdk"),
        ] {
            let script = format!(
                "exec dpdk-testpmd --lcores='0@0,1@0' --no-huge -m 256 --no-pci --no-shconf --vdev={device} \
                 -- --forward-mode=txonly --total-num-mbufs=4096 --stats-period=60"
            );
            let mut pod = other_pod(cluster, "sender", &script)?;
            pod["spec"]["containers"][0]["resources"] = json!({});
            // The driver for packet sockets configures the interface.
            pod["spec"]["containers"][0]["securityContext"] =
                json!({ "capabilities": { "add": ["NET_ADMIN"] } });
            api::apply(&cluster.lab, &pod.to_string())?;
            wait_pod(cluster, "sender")?;
            let find = format!(
                "ovs-vsctl --bare --columns=ofport find Interface external_ids:iface-id={logical_port}"
            );
            let read = format!("date +%s.%N; ovs-ofctl dump-aggregate br-int table=0,in_port=$({find})");
            let sample = || -> Result<(f64, f64)> {
                let text = in_switch(cluster, &read)?;
                let time = text.lines().next().context("no time")?.parse()?;
                let packets = text.split_whitespace().find_map(|word| word.strip_prefix("packet_count="));
                Ok((time, packets.context("no count")?.parse()?))
            };
            eventually("the first packets", || (sample()?.1 > 1000.0).then_some(()).context("too few"))?;
            let mut rates = Vec::new();
            for _ in 0..ROUNDS {
                let (start, before) = sample()?;
                std::thread::sleep(ROUND);
                let (end, after) = sample()?;
                rates.push((after - before) / (end - start));
            }
            rates.sort_by(f64::total_cmp);
            println!("| {kind} | {:.0} | {:.0} | {:.0} |", rates[ROUNDS / 2], rates[0], rates[ROUNDS - 1]);
            cluster.kubectl(&["-n", NAMESPACE, "delete", "pod", "sender"])?;
        }
        Ok(())
    })
}
