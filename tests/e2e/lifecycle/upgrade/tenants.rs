//! An upgrade under tenants' traffic, of a cluster that has three members, a relay and no TLS.

use std::time::Duration;

use e2e::databases::{open_ports, stay_closed};
use e2e::sockets::{Conversation, Host};
use lab::checks::example;
use lab::checks::probe::PodView;

use super::*;

/// Each tenant's name, and the node of its gateway.
const TENANTS: [(&str, &str); 2] = [("blue", "n2"), ("green", "n3")];

fn create_lab(name: &str) -> Result<Lab> {
    let set = vec!["tls.enabled=false,ovn.relays=1,agent.probeProxy=true".into()];
    let lab =
        earlier::prepare(LAST, name, 3, Family::Dual, &Options { members: 3, set, ..Options::default() })?;
    lab::secondary::turn_on(&lab)?;
    api::apply(&lab, &example::read("tenants/0-network.yaml", lab.plan.family)?)?;
    Ok(lab)
}

/// A VPC that leaves by a NAT gateway, and a pod in it whose liveness is probed every second.
fn start_tenant(cluster: &Cluster, number: usize) -> Result<PodView> {
    let (name, node) = TENANTS[number];
    let cidr = format!("10.22{number}.0.0/24");
    let subnet = format!("{name}-net");
    let lan_ip = format!("10.22{number}.0.254");
    let gateway = json!({
        "vpc": name, "subnet": subnet, "lanIp": lan_ip, "externalSubnets": ["tenants-external"],
        "selector": [format!("kubernetes.io/hostname:{node}")],
    });

    let namespace = ManuallyDrop::new(Namespace::create(cluster, name)?);
    namespace.apply(&[
        custom(
            "Vpc",
            name,
            &json!({"namespaces": [name], "staticRoutes": [{"cidr": "0.0.0.0/0", "nextHopIP": lan_ip}]}),
        ),
        custom("Subnet", &subnet, &json!({"vpc": name, "cidrBlock": cidr})),
        custom("VpcNatGateway", name, &gateway),
        custom("IptablesEIP", name, &json!({"natGwDp": name, "externalSubnet": "tenants-external"})),
        custom("IptablesSnatRule", name, &json!({"eip": name, "internalCIDR": cidr})),
    ])?;
    wait_condition(cluster, "iptables-snat-rules", name, "Ready", "True")?;

    let mut pod = servers::server(&namespace, "app", node, &in_subnet(&subnet));
    let timeout = lab::progress::scaled(Duration::from_secs(1)).as_secs();
    pod["spec"]["containers"][0]["livenessProbe"] =
        json!({"httpGet": {"port": PORT}, "periodSeconds": 1, "timeoutSeconds": timeout});
    // The nodes share few CPUs, and a BestEffort pod gets none of them while Weir's pods start.
    pod["spec"]["containers"][0]["resources"] = json!({"requests": {"cpu": "200m"}});
    namespace.apply(&[pod])?;
    namespace.wait_ready(1, PATIENCE)?;
    Ok(views(&namespace)?.remove(0))
}

/// A field of each gateway's pod.
fn of_gateways(cluster: &Cluster, field: &str) -> Result<String> {
    let selector = format!("--selector={}=true", crds::keys::VPC_NAT_GW_LABEL);
    cluster.kubectl(&[
        "-n",
        SYSTEM,
        "get",
        "pods",
        &selector,
        &format!("--output=jsonpath={{.items[*].{field}}}"),
    ])
}

/// `upgrade` runs under a TCP connection and a stream of pings through each gateway.
fn disturbs_no_tenant(
    cluster: &Cluster,
    pods: &[PodView],
    upgrade: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let (outside, address) = (Host::lab(cluster, "vlan100")?, Vlan::V100.host(true));
    let gateways = of_gateways(cluster, "metadata.uid")?;

    let mut streams = Vec::new();
    for (port, pod) in (9000..).zip(pods) {
        let inside = Host::pod(cluster, pod)?;
        let connection = eventually("a way out", || Conversation::open(&inside, &outside, (address, port)))?;
        streams.push((connection, Flow::start(cluster, pod, address)?));
    }

    upgrade()?;

    for (mut connection, pings) in streams {
        connection.say()?;
        say(format!("through a NAT gateway: {}", pings.end()?));
    }
    ensure!(of_gateways(cluster, "metadata.uid")? == gateways, "a gateway's pod was replaced");

    for pod in pods {
        let restarts = "--output=jsonpath={.status.containerStatuses[0].restartCount}";
        let count = cluster.kubectl(&["-n", &pod.namespace, "get", "pod", &pod.name, restarts])?;
        let failures =
            cluster.kubectl(&["-n", &pod.namespace, "get", "events", "--field-selector=reason=Unhealthy"])?;
        say(format!("failed probes of {}: {failures}", pod.namespace));
        ensure!(count.trim() == "0", "the pod of {} has restarted {count} times", pod.namespace);
    }
    Ok(())
}

fn assert_gateways_run(cluster: &Cluster, image: &str) -> Result<()> {
    let images = of_gateways(cluster, "spec.containers[0].image")?;
    ensure!(images.split_whitespace().eq([image; 2]), "the gateways run {images}");
    Ok(())
}

fn upgrade_with_helm(cluster: &Cluster) -> Result<()> {
    let (_, tag) = images::WEIR.rsplit_once(':').context("the image has no tag")?;
    let members =
        install::values(&cluster.lab, &Options { members: 3, ..Options::default() })?["ovn"]["members"]
            .take();
    let accepted = changes_to_accept(cluster)?;
    ensure!(accepted == "database-tls", "{accepted}");

    let options = format!(
        "--reset-then-reuse-values --timeout=10m --set-json ovn.members={members} --set image.tag={tag},hooks.allow={{{accepted}}}"
    );
    stay_closed(cluster, || helm(cluster, "upgrade", &options).map(say))
}

/// The same programs under another name are an upgrade too.
fn upgrade_with_manifests(cluster: &Cluster, image: &str) -> Result<()> {
    for node in cluster.nodes()? {
        cluster.sh(&node, &format!("ctr --namespace k8s.io images tag {} {image}", images::WEIR))?;
    }

    let file = cluster.lab.path("run/manifests.yaml");
    let options = Options { members: 3, extra: vec![format!("--image={image}")], ..Options::default() };
    std::fs::write(&file, install::manifests(&cluster.lab, &options)?)?;
    weir(cluster, &format!("upgrade --pause=0 --filename {}", file.display())).map(drop)
}

#[test]
fn streams_and_probes_go_on_while_the_databases_move_to_tls() -> Result<()> {
    with_lab("tenants", create_lab, |cluster| {
        let pods = [start_tenant(cluster, 0)?, start_tenant(cluster, 1)?];
        ensure!(!open_ports(cluster)?.is_empty(), "the earlier release must begin with open databases");

        disturbs_no_tenant(cluster, &pods, || upgrade_with_helm(cluster))?;
        assert_gateways_run(cluster, images::WEIR)?;
        assert_closed(cluster)?;

        let namespace = ManuallyDrop::new(Namespace::create(cluster, "after")?);
        start_pod(cluster, &namespace, "new", "n3")?;
        let left = cluster.kubectl(&["-n", SYSTEM, "get", "daemonsets", "--output=name"])?;
        ensure!(!left.contains("weir-"), "{left}");
        Ok(())
    })
}

#[test]
fn streams_and_probes_go_on_in_an_upgrade_without_helm() -> Result<()> {
    const IMAGE: &str = "localhost/weir:next";
    let create = |name: &str| {
        let lab = bare_lab(name)?;
        install::install(&lab, &Options { members: 3, extra: vec!["--tls".into()], ..Options::default() })?;
        lab::secondary::turn_on(&lab)?;
        api::apply(&lab, &example::read("tenants/0-network.yaml", lab.plan.family)?)?;
        Ok(lab)
    };

    with_lab("tenants", create, |cluster| {
        let pods = [start_tenant(cluster, 0)?, start_tenant(cluster, 1)?];
        disturbs_no_tenant(cluster, &pods, || upgrade_with_manifests(cluster, IMAGE))?;
        assert_gateways_run(cluster, IMAGE)?;
        assert_closed(cluster)
    })
}
