//! Limits on what one tenant costs the others, and rules that outlast a failing list.

use std::net::{Ipv4Addr, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::databases::ko;
use e2e::flow::Flow;
use e2e::load::start_pod;
use e2e::network::Made;
use e2e::servers::{self, PORT, blocked, eventually, policy, reachable, service, start};
use e2e::sockets::{Conversation, Host};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::progress::say;
use lab::{api, install};
use serde_json::{Value, json};

use super::{patch, warned};

const CONTROLLER: &str = "kube-ovn-controller";
const RESOURCES: &str = "/spec/template/spec/containers/0/resources";

/// A rule that allows all but this many scattered IPv4 addresses.
fn block_list(count: u32, protocols: &[&str]) -> Value {
    let address = |index: u32| Ipv4Addr::from(index.wrapping_mul(2_654_435_761));
    let except: Vec<_> = (1..=count).map(|index| format!("{}/32", address(index))).collect();
    let ports = protocols
        .iter()
        .flat_map(|protocol| [443, PORT].map(|port| json!({ "protocol": protocol, "port": port })));
    json!({
        "from": [{ "ipBlock": { "cidr": "0.0.0.0/0", "except": except } }, { "ipBlock": { "cidr": "::/0" } }],
        "ports": ports.collect::<Vec<_>>(),
    })
}

fn set_resources(cluster: &Cluster, resources: &Value) -> Result<()> {
    let patch = json!([{ "op": "replace", "path": RESOURCES, "value": resources }]).to_string();
    cluster.kubectl(&["-n", SYSTEM, "patch", "deployment", CONTROLLER, "--type=json", "-p", &patch])?;
    install::wait_rollout(&cluster.lab, "deployment", CONTROLLER)?;
    cluster.wait_system(CONTROLLER, 1).map(drop)
}

#[apply(cluster_test)]
fn a_costly_policy_drops_no_packet_of_others_and_restarts_nothing(cluster: &Cluster) -> Result<()> {
    let deployment =
        api::get(&cluster.lab, &format!("/apis/apps/v1/namespaces/{SYSTEM}/deployments/{CONTROLLER}"))?;
    let usual = deployment.pointer(RESOURCES).context("no resources")?;
    let limited = json!({ "limits": { "memory": "256Mi" } });
    let checked = set_resources(cluster, &limited).and_then(|()| costly_policies(cluster));
    checked.and(set_resources(cluster, usual))
}

fn costly_policies(cluster: &Cluster) -> Result<()> {
    let (costly, other) = (Namespace::create(cluster, "costly")?, Namespace::create(cluster, "frugal")?);
    let [web, _] = start(&costly, [("web-a", "n2", json!({})), ("web-b", "n2", json!({}))])?;
    let [near, far] = start(&other, [("near", "n2", json!({})), ("far", "n1", json!({}))])?;
    let start_time = |prefix: &str| {
        let times = (0..5).map(|index| start_pod(cluster, &other, &format!("{prefix}-{index}"), "n2"));
        let mut times = times.collect::<Result<Vec<_>>>()?;
        times.sort();
        anyhow::Ok(times[2])
    };
    let (usual, restarts) = (start_time("usual")?, cluster.restarts()?);

    policy(&costly, "web", json!({ "ingress": [block_list(30_000, &["TCP", "UDP", "SCTP"])] }))?;
    let created = Instant::now();
    warned(cluster, &costly, "web", "--flow-budget")?;
    say(format!("a policy over the budget is refused after {:.2?} (target 1 s)", created.elapsed()));
    blocked(cluster, &near.source(), &web.addresses, PORT)?;
    let explained = ko(cluster, "explain netpol costly/web")?;
    ensure!(explained.lines().next().is_some_and(|line| line.contains("--flow-budget")), "{explained}");

    let flow = Flow::start(cluster, &near, far.addresses[0])?;
    policy(&costly, "web", json!({ "ingress": [block_list(29_000, &["TCP"])] }))?;
    let edited = Instant::now();
    reachable(cluster, &near.source(), &web.addresses, PORT)?;
    cluster.settle_flows()?;
    let installed = edited.elapsed();
    // The userspace datapath drops packets whenever a port is added, so the pings end first.
    let loss = flow.end()?;
    let beside = start_time("beside")?;
    say(format!(
        "a policy at the budget is installed in {installed:.2?}; {loss}; a pod starts beside it in {beside:.2?}, \
         and usually in {usual:.2?} (target: twice)"
    ));
    ensure!(loss.lost == 0, "{loss:?}");
    ensure!(cluster.restarts()? == restarts, "a container restarted");
    Ok(())
}

#[apply(cluster_test)]
fn a_flood_meets_its_meter_and_its_conntrack_limit(cluster: &Cluster) -> Result<()> {
    let (namespace, node) = (Namespace::create(cluster, "flood")?, cluster.lab.node("n2")?);
    let closed =
        service(cluster, &namespace, "none", json!({ "ports": [{ "port": 9, "protocol": "UDP" }] }))?;
    let [noisy, quiet, web] =
        start(&namespace, ["noisy", "quiet", "web"].map(|name| (name, "n2", json!({}))))?;
    let any = if closed[0].is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
    let socket = servers::inside(cluster, &noisy, || Ok(UdpSocket::bind(any)?))?;
    let dropped = || {
        let stats = cluster.in_switch(&node, &["ovs-ofctl", "-OOpenFlow15", "meter-stats", "br-int"])?;
        let counts =
            stats.lines().filter_map(|line| line.strip_prefix("0: packet_count:")?.split(' ').next());
        anyhow::Ok(counts.filter_map(|count| count.parse::<u64>().ok()).sum::<u64>())
    };
    let before = dropped()?;
    // ovn-controller rejects each of these packets.
    eventually("a meter to drop packets", || {
        let begun = Instant::now();
        while begun.elapsed() < Duration::from_millis(500) {
            let _ = socket.send_to(b"x", (closed[0], 9));
        }
        ensure!(dropped()? > before, "none was dropped");
        Ok(())
    })?;

    cluster.kubectl(&["-n", "flood", "annotate", "pod", "noisy", "ovn.kubernetes.io/conntrack_limit=20"])?;
    eventually("the pod to reach its limit", || {
        let limits = cluster.in_switch(&node, &["ovs-appctl", "dpctl/ct-get-limits"])?;
        ensure!(limits.contains("limit=20,"), "{limits}");
        (1..100).try_for_each(|port| socket.send_to(b"x", (web.addresses[0], port)).map(drop))?;
        ensure!(limits.contains("limit=20,count=20"), "{limits}");
        Ok(())
    })?;
    reachable(cluster, &quiet.source(), &web.addresses, PORT)?;
    cluster.kubectl(&["-n", "flood", "annotate", "pod", "noisy", "ovn.kubernetes.io/conntrack_limit-"])?;
    eventually("the limit to go", || {
        let limits = cluster.in_switch(&node, &["ovs-appctl", "dpctl/ct-get-limits"])?;
        ensure!(!limits.contains("limit=20,"), "{limits}");
        Ok(())
    })
}

/// On the kernel's datapath, the daemon enforces a limit of this size.
#[apply(cluster_test)]
fn a_large_conntrack_limit_follows_edits_and_outlasts_restarts(cluster: &Cluster) -> Result<()> {
    const ANSWERING: u16 = 7007;

    let namespace = Namespace::create(cluster, "large-limit")?;
    let [noisy, web] = start(&namespace, [("noisy", "n1", json!({})), ("web", "n2", json!({}))])?;
    let (client, server) = (Host::pod(cluster, &noisy)?, Host::pod(cluster, &web)?.serving(&[ANSWERING])?);
    let address = web.addresses[0];
    let mut conversation = Conversation::open(&client, &server, (address, ANSWERING + 1))?;

    let annotate = |change: &str| {
        let change = format!("ovn.kubernetes.io/conntrack_limit{change}");
        cluster.kubectl(&["-n", &namespace.name, "annotate", "--overwrite", "pod", "noisy", &change])
    };
    // About 3,000 connections.
    let flood = || {
        for _ in 0..150 {
            let socket = UdpSocket::bind(if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" })?;
            (1..=20).try_for_each(|port| socket.send_to(b"x", (address, port)).map(drop))?;
        }
        Ok(())
    };
    let expect = |has_room: bool| {
        eventually(&format!("new connections to succeed: {has_room}"), || {
            client.run(flood)?;
            let answer = client.ask((address, ANSWERING));
            ensure!(answer.is_ok() == has_room, "{answer:?}");
            Ok(())
        })
    };

    for (change, has_room) in [("=2000", false), ("=60000", true), ("=1500", false)] {
        annotate(change)?;
        expect(has_room)?;
        conversation.say()?;
    }
    for app in ["kube-ovn-cni", "ovs"] {
        e2e::exposed::restart(cluster, app)?;
        Host::lab(cluster, "n1")?.expect((address, ANSWERING), Some("web"))?;
        expect(false)?;
    }

    annotate("-")?;
    expect(true)
}

#[apply(cluster_test)]
fn a_forbidden_kind_stays_in_force(cluster: &Cluster) -> Result<()> {
    let mut made = Made::new(cluster);
    made.object("SecurityGroup", "security-groups", "unread", json!({ "allowSameGroupTraffic": true }))?;
    let namespace = Namespace::create(cluster, "unread")?;
    let member = || json!({ "ovn.kubernetes.io/security_groups": "unread" });
    let [web, peer] = start(&namespace, [("web", "n1", member()), ("peer", "n2", member())])?;

    let role = api::get(&cluster.lab, "/apis/rbac.authorization.k8s.io/v1/clusterroles/system:ovn")?;
    let mut rules = role["rules"].as_array().cloned().context("no rules")?;
    let others = crds::KINDS.iter().map(|kind| kind.plural).filter(|plural| *plural != "security-groups");
    let others: Vec<_> = others.flat_map(|plural| [plural.to_owned(), format!("{plural}/status")]).collect();
    rules
        .iter_mut()
        .filter(|rule| rule["resources"] == json!(["*"]))
        .for_each(|rule| rule["resources"] = json!(others));
    patch(cluster, "clusterrole/system:ovn", &json!({ "rules": rules }))?;
    let checked = (|| {
        cluster.kubectl(&["-n", SYSTEM, "delete", "pod", "-l", &format!("app={CONTROLLER}")])?;
        let [outsider] = start(&namespace, [("outsider", "n2", json!({}))])?;
        cluster.settle_flows()?;
        reachable(cluster, &peer.source(), &web.addresses, PORT)?;
        blocked(cluster, &outsider.source(), &web.addresses, PORT)?;
        let status = ko(cluster, "status")?;
        ensure!(status.contains("cannot list security-groups"), "{status}");
        cluster.kubectl(&["delete", "security-groups", "unread"]).map(drop)
    })();
    checked.and(patch(cluster, "clusterrole/system:ovn", &json!({ "rules": role["rules"] })))?;
    blocked(cluster, &peer.source(), &web.addresses, PORT)
}
