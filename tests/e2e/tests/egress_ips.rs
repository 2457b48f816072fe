//! EgressIPs on one lab. `lifecycle/egress.rs` has the failures of nodes.

use std::net::IpAddr;

use anyhow::{Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::databases::ko;
use e2e::egress::{PAYMENTS, edit, ensure_only, example, expect_seen, expect_status, move_to, start_sender};
use e2e::load_balancer::expect_warning;
use e2e::manifest::Manifest;
use e2e::servers::{PORT, blocked, reachable, service, shell, start};
use e2e::sockets::{Conversation, Host};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test, routed};
use lab::checks::probe::Source;
use lab::plan::Net;
use lab::{api, outside};
use serde_json::json;

const READY: &str = "ReconcileSuccess";
const ECHO: u16 = 7070;

fn of_node(cluster: &Cluster, name: &str) -> Result<Vec<IpAddr>> {
    Ok(cluster.lab.plan.addresses(Net::Management, cluster.lab.node(name)?.host()))
}

fn expect_output(cluster: &Cluster, line: &str, words: &str) -> Result<()> {
    let output = ko(cluster, line)?;
    ensure!(output.contains(words), "`{line}` printed {output}");
    Ok(())
}

#[apply(cluster_test)]
fn selected_pods_leave_with_the_address(cluster: &Cluster) -> Result<()> {
    let _example = example(cluster)?;
    let namespace = Namespace::create(cluster, PAYMENTS)?;
    let pods = start(&namespace, [("a", "n1", json!({})), ("b", "n2", json!({}))])?;
    let addresses = expect_status(cluster, READY)?;
    expect_seen(cluster, &pods, &addresses)?;

    let trace = format!("trace payments/a {} tcp 80 --brief", outside::addresses(&cluster.lab)[0]);
    expect_output(cluster, &trace, &format!("by EgressIP payments: SNAT to {}", addresses[0]))?;
    expect_output(
        cluster,
        "explain pod payments/a",
        &format!("payments: to the outside as {}", addresses[0]),
    )?;

    cluster.kubectl(&["delete", "egress-ip", PAYMENTS])?;
    expect_seen(cluster, &pods[..1], &of_node(cluster, "n1")?)
}

#[apply(cluster_test)]
fn no_packet_has_another_source_through_churn_edits_and_restarts(cluster: &Cluster) -> Result<()> {
    let _example = example(cluster)?;
    let _namespace = Namespace::create(cluster, PAYMENTS)?;
    let server = outside::addresses(&cluster.lab);
    let host = Host::lab(cluster, "out")?;

    ensure_only(cluster, || {
        let pods = [start_sender(cluster, "a", "n1", 0.01)?, start_sender(cluster, "b", "n2", 0.01)?];
        let first = move_to(cluster, "n2")?;
        expect_seen(cluster, &pods, &first)?;
        let mut conversation = Conversation::open(&Host::pod(cluster, &pods[0])?, &host, (server[0], 7071))?;

        for (round, destinations) in
            [json!(server), json!(["0.0.0.0/0", "::/0"]), json!(null)].iter().enumerate()
        {
            edit(cluster, json!({ "destinationCIDRs": destinations }))?;
            start_sender(cluster, "new", ["n1", "n2"][round % 2], 0.01)?;
            cluster.kubectl(&["-n", PAYMENTS, "delete", "pod", "new"])?;
        }

        let invalid =
            json!({ "destinationCIDRs": ["bank"], "podSelector": { "matchLabels": { "no": "pod" } } });
        api::unchecked(|| edit(cluster, invalid))?;
        expect_status(cluster, "is not a CIDR")?;
        cluster.kubectl(&[
            "-n",
            SYSTEM,
            "delete",
            "pods",
            "-l",
            "app in (kube-ovn-controller,kube-ovn-cni)",
        ])?;
        cluster.wait_system("kube-ovn-controller", 1)?;
        cluster.wait_system("kube-ovn-cni", 2)?;
        edit(cluster, json!({ "destinationCIDRs": null, "podSelector": null }))?;
        conversation.say()?;

        let taken = cluster.lab.plan.v4(Net::Management, 234);
        Source::Outside.shell(&cluster.lab, &format!("ip address add {taken}/32 dev lo"))?;
        let refused =
            edit(cluster, json!({ "egressIPs": [taken] })).and_then(|()| expect_status(cluster, "in use by"));
        Source::Outside.shell(&cluster.lab, &format!("ip address delete {taken}/32 dev lo"))?;
        ensure!(refused? == first, "the EgressIP lost its addresses");
        conversation.say()?;

        let free = cluster.lab.plan.v4(Net::Management, 235);
        edit(cluster, json!({ "egressIPs": [free] }))?;
        let second = expect_status(cluster, &format!(r#"["{free}""#))?;
        expect_seen(cluster, &pods, &second)?;
        // Its FIN has no conntrack entry now.
        drop(conversation);

        cluster.in_switch(&cluster.lab.node("n2")?, &["ovs-vsctl", "del-port", "ovn0"])?;
        expect_seen(cluster, &pods, &second)?;

        edit(cluster, json!({ "nodeSelector": { "matchLabels": { "kubernetes.io/hostname": "none" } } }))?;
        expect_status(cluster, "NoEligibleNode")?;
        blocked(cluster, &pods[1].source(), &server, 80)?;
        expect_output(
            cluster,
            &format!("trace payments/a {} --brief", server[0]),
            "dropped by EgressIP payments",
        )?;
        expect_output(cluster, "explain egressip payments", "traffic to the outside is dropped")?;

        move_to(cluster, "n1")?;
        expect_seen(cluster, &pods, &second)?;
        ko(cluster, "verify")?;
        Ok([first, second].concat())
    })
}

#[apply(cluster_test)]
fn open_udp_flows_follow_and_inbound_connections_work(cluster: &Cluster) -> Result<()> {
    let namespace = Namespace::create(cluster, PAYMENTS)?;
    let pods = start(&namespace, [("web", "n1", json!({})), ("near", "n2", json!({}))])?;
    let server = outside::addresses(&cluster.lab);
    let _host = Host::lab(cluster, "out")?.serving(&[ECHO])?;

    let near = Host::pod(cluster, &pods[1])?;
    let flows = server.iter().map(|ip| near.stream((*ip, ECHO))).collect::<Result<Vec<_>>>()?;
    let expect_flows = |addresses: &[IpAddr]| {
        flows.iter().zip(addresses).try_for_each(|(flow, ip)| flow.expect(Some(&format!("out {ip}"))))
    };
    expect_flows(&of_node(cluster, "n2")?)?;

    let _example = example(cluster)?;
    let addresses = move_to(cluster, "n2")?;
    expect_flows(&addresses)?;
    blocked(cluster, &Source::Outside, &addresses, 10250)?;

    let ports = json!([{ "port": 80, "targetPort": PORT, "nodePort": 30777 }]);
    let spec = json!({ "type": "NodePort", "externalTrafficPolicy": "Local", "ports": ports });
    reachable(cluster, &pods[1].source(), &service(cluster, &namespace, "web", spec)?, 80)?;
    reachable(cluster, &Source::Outside, &of_node(cluster, "n1")?, 30777)?;
    shell(cluster, &pods[0], &format!("ping -c 2 -w 10 -s 3000 {}", server[0]))?;

    let bank = cluster.lab.plan.v4(Net::Management, 233);
    let narrower = json!({
        "apiVersion": crds::API_VERSION, "kind": "EgressIP", "metadata": { "name": "bank" },
        "spec": { "pool": "example-egress", "egressIPs": [bank], "namespaceSelector": {}, "destinationCIDRs": [server[0]] },
    });
    let narrower = Manifest::apply(cluster, &narrower.to_string())?;
    expect_flows(&[bank.into(), addresses[1]])?;
    drop(narrower);
    expect_flows(&addresses)?;

    edit(cluster, json!({ "podSelector": { "matchLabels": { "app": "web" } } }))?;
    expect_flows(&of_node(cluster, "n2")?)
}

#[apply(cluster_test)]
fn only_its_own_tenant_can_use_an_address(cluster: &Cluster) -> Result<()> {
    let _example = example(cluster)?;
    edit(
        cluster,
        json!({ "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": "team-a" } } }),
    )?;
    let addresses = move_to(cluster, "n2")?;
    let node = of_node(cluster, "n1")?;

    routed::with_class(cluster, || {
        routed::edit(cluster, json!({ "privateCIDRs": outside::addresses(&cluster.lab) }))?;
        let pods = routed::start(cluster, [["team-a", "app", "n1"], ["team-b", "app", "n1"]])?;
        expect_seen(cluster, &pods[..1], &addresses)?;
        ensure_only(cluster, || {
            let forged = pods[0].addresses[0];
            let server = outside::addresses(&cluster.lab)[0];
            let script =
                format!("ip address add {forged}/32 dev lo; ! ping -c 3 -i 0.2 -W 1 -I {forged} {server}");
            shell(cluster, &pods[1], &script)?;
            expect_seen(cluster, &pods[1..], &node).map(|()| node.clone())
        })?;

        let hop = api::get(&cluster.lab, "/apis/kubeovn.io/v1/vips/weir-egress-payments-hop")?;
        let namespace = Namespace::create(cluster, "neighbor")?;
        let neighbor =
            start(&namespace, [("app", "n1", json!({ crds::keys::NORTH_GATEWAY: hop["status"]["v4ip"] }))])?;
        expect_warning(cluster, "neighbor", "app", "belongs to an EgressIP")?;
        expect_seen(cluster, &neighbor, &node)
    })
}
