//! The ways out of a VPC that `examples/tenants/` does not show. The external network is the untagged one on
//! eth2, with the outside host as its gateway.

use std::net::IpAddr;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::network::{Made, wait_condition};
use e2e::servers::{self, PORT, eventually, reachable};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::checks::probe::{self, PodView, Source};
use lab::plan::{HOST_OUTSIDE, Net};
use lab::progress::say;
use lab::{api, secondary};
use serde_json::{Value, json};

pub(crate) fn addresses(cluster: &Cluster, host: u8) -> Vec<IpAddr> {
    cluster.lab.plan.addresses(Net::Physical, host)
}

fn list(cluster: &Cluster, host: u8) -> String {
    addresses(cluster, host).iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

/// The spec of the external Subnet. Dynamic addresses start after host 99.
pub(crate) fn external(cluster: &Cluster, provider: &str) -> Value {
    let taken = addresses(cluster, 1).into_iter().zip(addresses(cluster, 99));
    json!({
        "cidrBlock": cluster.lab.plan.prefixes(Net::Physical, 0).join(","),
        "gateway": list(cluster, HOST_OUTSIDE),
        "excludeIps": taken.map(|(first, last)| format!("{first}..{last}")).collect::<Vec<_>>(),
        "provider": provider,
    })
}

/// Sets one field per family to the addresses of a host.
pub(crate) fn with_host(cluster: &Cluster, mut spec: Value, [v4, v6]: [&str; 2], host: u8) -> Value {
    for ip in addresses(cluster, host) {
        spec[if ip.is_ipv4() { v4 } else { v6 }] = json!(ip);
    }
    spec
}

pub(crate) fn attachment(namespace: &Namespace<'_>, config: &Value) -> Result<()> {
    namespace.apply(&[json!({
        "apiVersion": "k8s.cni.cncf.io/v1", "kind": "NetworkAttachmentDefinition",
        "metadata": { "name": "wan", "namespace": namespace.name }, "spec": { "config": config.to_string() },
    })])
}

pub(crate) fn expect_source(cluster: &Cluster, pod: &PodView, host: u8) -> Result<()> {
    for (to, expected) in addresses(cluster, HOST_OUTSIDE).into_iter().zip(addresses(cluster, host)) {
        eventually(&format!("{} to leave from {expected}", pod.name), || {
            let seen = probe::outside(&cluster.lab, &pod.source(), to)?;
            ensure!(seen == expected, "it is seen as {seen}");
            Ok(())
        })?;
    }
    Ok(())
}

const SOCKET: &str = "/run/openvswitch/kube-ovn-daemon.sock";

#[apply(cluster_test)]
fn pods_of_the_default_vpc_get_external_addresses(cluster: &Cluster) -> Result<()> {
    let _attachments = secondary::enable(&cluster.lab)?;
    let mut made = Made::new(cluster);
    let namespace = Namespace::create(cluster, "nat")?;
    made.object("ProviderNetwork", "provider-networks", "nat", json!({ "defaultInterface": "eth2" }))?;
    made.object("Vlan", "vlans", "nat", json!({ "id": 0, "provider": "nat" }))?;
    let mut subnet = external(cluster, "wan.nat.ovn");
    subnet["vlan"] = json!("nat");
    made.subnet("external", subnet)?;
    attachment(
        &namespace,
        &json!({ "cniVersion": "1.0.0", "type": "kube-ovn", "server_socket": SOCKET, "provider": "wan.nat.ovn" }),
    )?;
    let mut check = || {
        let data =
            json!({ "enable-external-gw": "true", "external-gw-nodes": "n1", "external-gw-nic": "eth1" });
        let metadata = json!({ "name": "ovn-external-gw-config", "namespace": SYSTEM });
        api::apply(
            &cluster.lab,
            &json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data })
                .to_string(),
        )?;
        let [floating, shared, distributed, forwarded, routed] = servers::start(
            &namespace,
            [
                ("floating", "n2", json!({ "ovn.kubernetes.io/eip": list(cluster, 50) })),
                ("shared", "n2", json!({ "ovn.kubernetes.io/snat": list(cluster, 51) })),
                ("distributed", "n2", json!({})),
                ("forwarded", "n2", json!({})),
                ("routed", "n2", json!({})),
            ],
        )?;
        for (name, host) in [("nat-fip", 120), ("nat-dnat", 121)] {
            made.object("OvnEip", "ovn-eips", name, with_host(cluster, json!({}), ["v4Ip", "v6Ip"], host))?;
        }
        made.object(
            "OvnFip",
            "ovn-fips",
            "nat",
            json!({ "ovnEip": "nat-fip", "ipName": "distributed.nat", "type": "distributed" }),
        )?;
        let dnat = json!({ "ovnEip": "nat-dnat", "ipName": "forwarded.nat", "externalPort": "8000", "internalPort": "8080" });
        made.object("OvnDnatRule", "ovn-dnat-rules", "nat", dnat)?;
        namespace.apply(&[json!({
            "apiVersion": "kubeovn.io/v1", "kind": "VpcEgressGateway", "metadata": { "name": "out", "namespace": "nat" },
            "spec": {
                "externalSubnet": "external", "externalIPs": [list(cluster, 122)], "trafficPolicy": "Local",
                "policies": [{ "snat": true, "ipBlocks": routed.addresses }],
            },
        })])?;
        for (pod, host) in [(&floating, 50), (&shared, 51), (&distributed, 120), (&routed, 122)] {
            expect_source(cluster, pod, host)?;
            reachable(cluster, &pod.source(), &forwarded.addresses, PORT)?;
        }
        for (host, port) in [(50, PORT), (120, PORT), (121, 8000)] {
            reachable(cluster, &Source::Outside, &addresses(cluster, host), port)?;
        }
        let events =
            cluster.kubectl(&["get", "events", "-A", "--field-selector=reason=ExternalGatewayFailed"])?;
        ensure!(!events.contains("eth1"), "the ProviderNetwork makes external-gw-nic unnecessary: {events}");
        Ok(())
    };
    let checked = check();
    cluster.kubectl(&["-n", SYSTEM, "delete", "configmap", "ovn-external-gw-config"])?;
    eventually("the ConfigMap's labels to be taken back", || {
        let left =
            cluster.kubectl(&["get", "nodes", "-l", "ovn.kubernetes.io/external-gw=true", "-o", "name"])?;
        ensure!(left.is_empty(), "{left}");
        Ok(())
    })?;
    cluster.kubectl(&["label", "nodes", "--all", "ovn.kubernetes.io/external-gw-"])?;
    checked
}

#[apply(cluster_test)]
fn a_nat_gateway_on_macvlan_limits_bandwidth_and_fails_over(cluster: &Cluster) -> Result<()> {
    let (lab, family) = (&cluster.lab, cluster.lab.plan.family);
    let _attachments = secondary::enable(lab)?;
    let mut made = Made::new(cluster);
    let namespace = Namespace::create(cluster, "standby")?;
    attachment(
        &namespace,
        &json!({ "cniVersion": "1.0.0", "type": "macvlan", "master": "eth2", "ipam": {} }),
    )?;
    made.subnet("standby-wan", external(cluster, "wan.standby"))?;
    made.vpc("standby", json!({}))?;
    let block = family.join("10.222.0.0/24", "fd00:10:222::/64");
    made.subnet("standby-net", json!({ "vpc": "standby", "cidrBlock": block }))?;
    let gateway = json!({
        "vpc": "standby", "subnet": "standby-net", "externalSubnets": ["standby-wan"], "namespace": "standby",
        "replicas": 2, "internalSubnets": ["standby-net"], "noDefaultEIP": true,
    });
    let [client] = servers::start(
        &namespace,
        [("client", "n1", json!({ "ovn.kubernetes.io/logical_switch": "standby-net" }))],
    )?;
    made.object("VpcNatGateway", "vpc-nat-gateways", "standby", gateway)?;
    let limit = json!({ "name": "in", "direction": "ingress", "rateMax": "2" });
    made.object(
        "QoSPolicy",
        "qos-policies",
        "standby",
        json!({ "bindingType": "EIP", "bandwidthLimitRules": [limit] }),
    )?;
    let eip = json!({ "natGwDp": "standby", "externalSubnet": "standby-wan" });
    made.object("IptablesEIP", "iptables-eips", "standby", with_host(cluster, eip, ["v4ip", "v6ip"], 130))?;
    made.object(
        "IptablesSnatRule",
        "iptables-snat-rules",
        "standby",
        json!({ "eip": "standby", "internalCIDR": block }),
    )?;
    wait_condition(cluster, "iptables-snat-rules", "standby", "Ready", "True")?;
    expect_source(cluster, &client, 130)?;

    let holders = || -> Result<Vec<String>> {
        let pods = probe::pods(lab, "standby", "vpc-nat-gw-standby")?;
        ensure!(pods.len() == 2 && pods.iter().all(|pod| pod.ready), "two replicas are not ready");
        let eip = addresses(cluster, 130)[0];
        let has = |pod: &PodView| {
            pod.source()
                .shell(lab, "ip address show net1")
                .is_ok_and(|text| text.contains(&format!(" {eip}/")))
        };
        Ok(pods.into_iter().filter(has).map(|pod| pod.name).collect())
    };
    let active = eventually("two replicas", holders)?;
    ensure!(active.len() == 1, "{active:?} have the EIP");
    cluster.kubectl(&["-n", "standby", "delete", "pod", &active[0], "--wait=false"])?;
    let started = Instant::now();
    expect_source(cluster, &client, 130)?;
    say(format!("the standby served after {:.1?}", started.elapsed()));

    cluster.kubectl(&[
        "patch",
        "eip",
        "standby",
        "--type=merge",
        "-p",
        r#"{"spec": {"qosPolicy": "standby"}}"#,
    ])?;
    let url = probe::url(addresses(cluster, HOST_OUTSIDE)[0], 80, "/blob?20000000");
    eventually("the limit to apply", || {
        let script = format!(
            "curl -s --globoff --noproxy '*' -m 3 -o /dev/null -w '%{{size_download}}' '{url}' || true"
        );
        let bytes: u64 = servers::shell(cluster, &client, &script)?.parse().context("curl's count")?;
        // Three seconds at 250 kB/s, and a burst of one more.
        ensure!((100_000..1_200_000).contains(&bytes), "{bytes} bytes arrived");
        Ok(())
    })
}
