//! Which clients reach a `layer2` address, when it moves, and which addresses a Service never gets.

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::exposed::{Echo, Exposed, FIRST, NAME, object, ranges, restart};
use e2e::load_balancer::{addresses, expect_client_address, expect_warning, ingress};
use e2e::manifest::Manifest;
use e2e::{apply, cluster_test, loss};
use lab::checks::example;
use lab::checks::probe::{self, Source};
use lab::plan::Net;
use lab::{capture, control};
use serde_json::json;

#[apply(cluster_test)]
fn every_client_reaches_every_kind_of_backend(cluster: &Cluster) -> Result<()> {
    let _underlay = Manifest::apply(cluster, &example::read("underlay.yaml", cluster.lab.plan.family)?)?;
    example::ready_pod(&cluster.lab, "example-underlay", "web")?;
    cluster.kubectl(&[
        "patch",
        "subnet/example-underlay",
        "--type=merge",
        "-p",
        r#"{"spec": {"namespaces": []}}"#,
    ])?;
    let stage = Exposed::create(cluster)?;
    stage.start(&[
        ("overlay", "n2", "ovn-default"),
        ("centralized", "n2", "centralized"),
        ("underlay", "n2", "example-underlay"),
        ("host", "n2", "host"),
        ("client", "n1", "ovn-default"),
    ])?;
    stage.every_client_reaches(
        &["overlay", "centralized", "underlay", "host"],
        &["client", "overlay", "centralized", "underlay"],
    )?;
    for service in ["overlay-local", "host-local"] {
        expect_client_address(cluster, &addresses(cluster, NAME, service)?)?;
    }
    // An underlay pod would send its reply to the physical gateway, past the node's translation.
    let url = probe::url(addresses(cluster, NAME, "underlay-local")?[0], 80, "/cgi-bin/client");
    let seen = probe::fetch(&cluster.lab, &Source::Outside, &url)?;
    let node = cluster.lab.plan.primary(Net::Management, cluster.lab.node("n2")?.host());
    ensure!(seen.contains(&node.to_string()), "the underlay pod sees {seen}");
    Ok(())
}

#[apply(cluster_test)]
fn an_address_moves_only_when_its_node_cannot_serve(cluster: &Cluster) -> Result<()> {
    let n2 = cluster.lab.node("n2")?;
    let stage = Exposed::create(cluster)?;
    stage.start(&[("web-2", "n2", "ovn-default")])?;
    let mut ips = Vec::new();
    for number in 0..6 {
        ips.extend(stage.service(&format!("web-{number}"), "Local")?);
    }
    let connect = || ips.iter().map(|ip| Echo::open(cluster, *ip)).collect::<Result<Vec<_>>>();
    let open = connect()?;
    Echo::survive(&open, "a second replica", || {
        stage.start(&[("web-1", "n1", "ovn-default")])?;
        stage.expect_order("web-0", &["n2", "n1"])
    })?;
    for (what, first, last) in
        [("a larger pool", FIRST - 5, FIRST + 19), ("a smaller pool", FIRST, FIRST + 5)]
    {
        Echo::survive(&open, what, || {
            stage.edit("ippool/exposed", json!({"ips": ranges(cluster, first, last)}))
        })?;
    }
    Echo::survive(&open, "edits of the Subnet, a Service and the Node", || {
        stage.edit("subnet/exposed", json!({"excludeIps": ranges(cluster, 1, 20)}))?;
        stage.edit("service/web-1", json!({"externalTrafficPolicy": "Cluster"}))?;
        ["cordon", "uncordon"].iter().try_for_each(|verb| cluster.kubectl(&[verb, "n2"]).map(drop))
    })?;
    Echo::survive(&open, "a new Service for the full pool while the controller is down", || {
        cluster.scale_controller(0)?;
        stage.create_service("web", "Cluster", &json!({}))?;
        cluster.scale_controller(1)?;
        expect_warning(cluster, NAME, "web", "exhausted")
    })?;
    for app in ["kube-ovn-cni", "ovn-central", "ovs"] {
        Echo::survive(&open, &format!("a restart of {app}"), || restart(cluster, app))?;
    }
    Echo::survive(&open, "a restart of the API server", || {
        control::stop_component(&cluster.lab, "kube-apiserver")?;
        control::start_component(&cluster.lab, "kube-apiserver")?;
        control::wait_ready(&cluster.lab)
    })?;
    loss::controller_elsewhere(cluster, &n2)?;
    stage.expect_order("web-0", &["n2", "n1"])?;

    let open = loss::while_cut(cluster, &n2, &[Net::Management], || {
        let open = connect()?;
        stage.expect_order("web-0", &["n1", "n2"])?;
        Ok(open)
    })?;
    Echo::survive(&open, "the return of the first node", || cluster.settle_flows())?;
    Echo::survive(&open, "a short loss of the standby", || {
        loss::while_cut(cluster, &n2, &[Net::Management], || {
            std::thread::sleep(std::time::Duration::from_secs(9));
            Ok(())
        })
    })?;
    stage.expect_order("web-0", &["n1", "n2"])?;
    for ip in &ips {
        ensure!(stage.answering(*ip)?.name == "n1", "{ip} has moved back");
    }
    Ok(())
}

#[apply(cluster_test)]
fn a_service_gets_no_address_of_another_host(cluster: &Cluster) -> Result<()> {
    let plan = &cluster.lab.plan;
    let stage = Exposed::create(cluster)?;
    stage.start(&[("web", "n2", "ovn-default")])?;
    // The outside host and the gateway have the first two.
    stage.edit("ippool/exposed", json!({"ips": ranges(cluster, 3, 8)}))?;
    let ips = stage.service("web", "Cluster")?;
    let taken = [3, 4].map(|host| plan.addresses(Net::Management, host)).concat();
    ensure!(ips.iter().all(|ip| !taken.contains(ip)), "the Service has {ips:?}");
    // The nodes' default route names the first host, so only the second is found by probing.
    let requests = [
        ("web-router", taken[0], "is the address of the API server, an OVN database or a gateway"),
        ("web-v4", taken[2], "is in use by the host with MAC"),
        ("web-v6", taken[3], "is in use by the host with MAC"),
    ];
    for (name, ip, reason) in requests {
        lab::api::unchecked(|| stage.create_service(name, "Cluster", &json!({"lbipam.cilium.io/ips": ip})))?;
        expect_warning(cluster, NAME, name, &format!("{ip} {reason}"))?;
        ensure!(ingress(cluster, NAME, name)?.is_empty(), "{name} has an address");
    }

    let pinned = plan.v4(Net::Management, 8);
    let gratuitous_reply = format!("arp[7] = 2 and ether broadcast and arp src host {pinned}");
    let captured =
        capture::on_port(&cluster.lab, &cluster.lab.node("n2")?, Net::Management, &gratuitous_reply, || {
            stage.create_service("web-pinned", "Cluster", &json!({"metallb.io/loadBalancerIPs": pinned}))?;
            Echo::survive(&[Echo::open(cluster, pinned.into())?], "the announcements", || Ok(()))
        })?;
    ensure!(captured.windows(4).any(|bytes| bytes == pinned.octets()), "no gratuitous ARP reply was sent");

    // Otherwise the tunnel addresses are the nodes' own.
    if cluster.lab.tunnel_net() != Net::Underlay {
        return Ok(());
    }
    let tunnel = |host| plan.v4(Net::Underlay, host);
    let subnet = json!({"provider": "tunnels.kube-system", "cidrBlock": format!("{}/29", tunnel(8))});
    let _subnet = Manifest::apply(cluster, &object("Subnet", "tunnels", subnet).to_string())?;
    let pool = json!({
        "subnet": "tunnels", "ips": [format!("{}..{}", tunnel(11), tunnel(13))], "loadBalancer": {"modes": ["bgp"], "autoAssign": false},
    });
    let _pool = Manifest::apply(cluster, &object("IPPool", "tunnels", pool).to_string())?;
    stage.create_service("web-tunnel", "Cluster", &json!({crds::keys::LOAD_BALANCER_POOL: "tunnels"}))?;
    let ips = addresses(cluster, NAME, "web-tunnel");
    cluster.kubectl(&["-n", NAME, "delete", "service", "web-tunnel"])?;
    ensure!(ips? == [tunnel(13)], "the Service has a tunnel address");
    Ok(())
}
