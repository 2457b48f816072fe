//! Enough tenants to share meters, and to crowd one external network. `WEIR_ROUTERS` sets their number.

use std::collections::BTreeMap;
use std::net::UdpSocket;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use crds::keys::{EXTERNAL_GW_LABEL, LOGICAL_SWITCH};
use crds::scale::SUBNETS_WITH_SHARED_METERS;
use e2e::cluster::{Cluster, PATIENCE};
use e2e::flood::Sender;
use e2e::network::{Made, wait_reaches};
use e2e::servers::{eventually, start};
use e2e::sockets::Host;
use e2e::workload::Namespace;
use e2e::{apply, cluster_test, settings};
use lab::api;
use lab::checks::probe::PodView;
use lab::progress::{Look, say, wait_for};
use serde_json::{Value, json};

const WAN: &str = "crowd-wan";
/// The upstream gateway is a macvlan link of the lab's outside host.
const GATEWAYS: [&str; 2] = ["172.29.0.1", "fd00:172:29::1"];
const MACS: [&str; 2] = ["02:00:00:00:aa:01", "02:00:00:00:aa:02"];

fn outside(cluster: &Cluster, script: &str) -> Result<String> {
    Host::lab(cluster, "out")?.run(|| lab::run::capture(&mut lab::run::command("sh", ["-ec", script])))
}

/// The tenants' objects, the gateway node's label and the upstream gateway.
struct Crowd<'a>(&'a Cluster);

impl<'a> Crowd<'a> {
    fn create(cluster: &'a Cluster, routers: usize) -> Result<Self> {
        let crowd = Self(cluster);
        cluster.kubectl(&["label", "node", "n2", &format!("{EXTERNAL_GW_LABEL}=true")])?;
        let [v4, v6] = GATEWAYS;
        let script = format!(
            "ip link add upstream link eth2 address {} up type macvlan
             sysctl -q net.ipv4.conf.eth2.arp_ignore=1
             ip address add {v4}/16 dev upstream; ip address add {v6}/64 dev upstream nodad",
            MACS[0]
        );
        outside(cluster, &script)?;
        let object = |kind: &str, name: String, spec: Value| {
            let metadata = json!({ "name": name, "labels": { "crowd": "" } });
            json!({ "apiVersion": crds::API_VERSION, "kind": kind, "metadata": metadata, "spec": spec })
        };
        let vpc = |number| object("Vpc", format!("crowd{number}"), json!({ "extraExternalSubnets": [WAN] }));
        let subnet = |number: usize| {
            let cidr = format!("10.77.{0}.0/24,fd00:77:{0}::/112", number / routers);
            let acl = json!({ "direction": "from-lport", "priority": 1, "match": "udp.dst == 9", "action": "reject" });
            let spec =
                json!({ "vpc": format!("crowd{}", number % routers), "cidrBlock": cidr, "acls": [acl] });
            object("Subnet", format!("crowd-pods{number}"), spec)
        };
        let items = Vec::from_iter((0..routers).map(vpc).chain((0..SUBNETS_WITH_SHARED_METERS).map(subnet)));
        api::apply(&cluster.lab, &json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string())?;
        Ok(crowd)
    }

    fn remove(&self) -> Result<()> {
        outside(self.0, "ip link delete upstream; sysctl -q net.ipv4.conf.eth2.arp_ignore=0")?;
        for plural in ["subnets", "vpcs"] {
            let path = format!("/apis/kubeovn.io/v1/{plural}?labelSelector=crowd");
            // A slow API server ends the request before it has deleted all.
            patiently("the deletion", || self.0.kubectl(&["delete", "--raw", &path]))?;
        }
        patiently("the tenants to go", || {
            let left = self.0.kubectl(&["get", "vpcs,ovn-eips", "--output=name"])?.matches("/crowd").count();
            ensure!(left == 0, "{left} objects are left");
            Ok(())
        })?;
        self.0.kubectl(&["label", "node", "n2", &format!("{EXTERNAL_GW_LABEL}-")]).map(drop)
    }
}

impl Drop for Crowd<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.remove() {
            eprintln!("failed to remove the tenants: {error:#}");
        }
    }
}

fn patiently<T>(what: &str, mut check: impl FnMut() -> Result<T>) -> Result<T> {
    wait_for(what, PATIENCE * 3, || {
        check().map(Look::Ready).inspect_err(|_| std::thread::sleep(Duration::from_secs(1)))
    })
}

#[apply(cluster_test)]
fn survive_a_neighbors_flood_and_the_upstream_gateways_failover(cluster: &Cluster) -> Result<()> {
    let routers = settings::number("WEIR_ROUTERS", 180)?;
    let mut made = Made::new(cluster);
    made.object("ProviderNetwork", "provider-networks", "crowd", json!({ "defaultInterface": "eth2" }))?;
    made.object("Vlan", "vlans", "crowd", json!({ "id": 0, "provider": "crowd" }))?;
    made.subnet(WAN, json!({ "cidrBlock": "172.29.0.0/16,fd00:172:29::/64", "vlan": "crowd" }))?;
    let _crowd = Crowd::create(cluster, routers)?;
    patiently("every router's address", || {
        let ready = cluster.kubectl(&["get", "ovn-eips", "--output=jsonpath={..status.ready}"])?;
        let count = ready.matches("true").count();
        ensure!(count == routers, "{count} are ready");
        Ok(())
    })?;
    let [first, second] = patiently("the meters to be shared", || sharing_subnets(cluster, routers))?;
    let namespace = Namespace::create(cluster, "crowd")?;
    let pod = |name, number| (name, "n2", json!({ LOGICAL_SWITCH: format!("crowd-pods{number}") }));
    let [quiet, noisy] = start(&namespace, [pod("quiet", first), pod("noisy", second)])?;
    let failover = fail_over(cluster, routers, &quiet, &format!("crowd{first}-{WAN}"));
    flood(cluster, &quiet, &noisy).inspect_err(|_| say(format!("the failover: {failover:?}"))).and(failover)
}

/// The numbers of two VPCs whose first subnets have one `Copp` row.
fn sharing_subnets(cluster: &Cluster, routers: usize) -> Result<[usize; 2]> {
    let rows = cluster.in_central(&[
        "ovn-nbctl",
        "-fcsv",
        "-dbare",
        "--columns=name,copp",
        "list",
        "Logical_Switch",
    ])?;
    let mut users = BTreeMap::<_, Vec<usize>>::new();
    for (number, copp) in rows.lines().filter_map(|line| line.strip_prefix("crowd-pods")?.split_once(',')) {
        users
            .entry(copp)
            .or_default()
            .extend(number.parse::<usize>().ok().filter(|number| *number < routers));
    }
    ensure!(!users.contains_key("") && users.len() <= 32, "{} rows, or a switch without one", users.len());
    users.values().find_map(|numbers| numbers.first_chunk().copied()).context("none is shared")
}

fn flood(cluster: &Cluster, quiet: &PodView, noisy: &PodView) -> Result<()> {
    let sender = |pod| Sender::new(&Host::pod(cluster, pod)?, "10.77.0.1:9".parse()?);
    let lost = sender(noisy)?.flood(&sender(quiet)?, Duration::from_secs(8));
    say(format!("the neighbor of a flood lost rejections after {lost:.1?}"));
    let meters = cluster
        .in_switch(&cluster.lab.node("n2")?, &["ovs-ofctl", "-OOpenFlow15", "meter-stats", "br-int"])?;
    let copies = meters.split("meter:30").filter(|meter| meter.find(' ') == Some(3));
    let dropping = copies
        .filter(|meter| meter.lines().nth(1).is_some_and(|band| !band.contains("packet_count:0 ")))
        .count();
    ensure!(dropping == 1, "{dropping} copies of the meter drop packets");
    ensure!(lost.iter().all(|time| time.as_secs() < 5), "the flood still harms its neighbor");
    Ok(())
}

/// `eip` is that of the pod's router.
fn fail_over(cluster: &Cluster, routers: usize, pod: &PodView, eip: &str) -> Result<()> {
    let all_know = |mac: &str| {
        let condition = format!("ip=\"{}\"", GATEWAYS[0]);
        let macs = cluster.in_central(&["ovn-sbctl", "--columns=mac", "find", "MAC_Binding", &condition])?;
        let count = macs.matches(mac).count();
        ensure!(count == routers, "{count} routers know {mac}");
        Ok(())
    };
    let upstream = Host::lab(cluster, "out")?;
    patiently("every router to know the gateway", || {
        let ips = cluster.kubectl(&["get", "ovn-eips", "--output=jsonpath={..status.v4Ip}"])?;
        let socket = upstream.run(|| Ok(UdpSocket::bind((GATEWAYS[0], 0))?))?;
        // The kernel keeps at most 1,024 neighbors.
        for batch in Vec::from_iter(ips.split_whitespace()).chunks(50) {
            outside(cluster, "ip neigh flush dev upstream")?;
            batch.iter().try_for_each(|ip| socket.send_to(b"?", (*ip, 9)).map(drop))?;
            std::thread::sleep(Duration::from_millis(100));
        }
        all_know(MACS[0])
    })?;
    // With fixed entries, the gateway sends no request from which the pod's router could learn.
    let eip = api::get(&cluster.lab, &format!("/apis/kubeovn.io/v1/ovn-eips/{eip}"))?;
    let mut routes = String::new();
    for (field, cidr) in [("/status/v4Ip", "10.77.0.0/24"), ("/status/v6Ip", "fd00:77::/112")] {
        let [ip, mac] = [field, "/status/macAddress"].map(|field| api::text(&eip, field));
        routes +=
            &format!("ip neigh replace {ip} lladdr {mac} dev upstream; ip route replace {cidr} via {ip}\n");
    }
    let ping = |gateway: &&str| wait_reaches(cluster, &pod.source(), gateway.parse()?);
    outside(cluster, &routes)?;
    GATEWAYS.iter().try_for_each(ping)?;

    outside(cluster, &format!("ip link set upstream address {}\n{routes}", MACS[1]))?;
    let began = Instant::now();
    eventually("every router to know the new MAC", || all_know(MACS[1]))?;
    GATEWAYS.iter().try_for_each(ping)?;
    say(format!("{routers} routers followed the upstream gateway's new MAC in {:.1?}", began.elapsed()));
    Ok(())
}
