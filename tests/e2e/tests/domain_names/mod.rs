//! `examples/domain-names.yaml`, with a zone whose addresses keep changing.

mod clients;
mod resolvers;

use std::collections::BTreeSet;
use std::net::{IpAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, PATIENCE, SYSTEM};
use e2e::databases::ko;
use e2e::manifest::Manifest;
use e2e::network::Made;
use e2e::servers::{self, eventually};
use e2e::sockets::{Conversation, Host};
use e2e::workload::Namespace;
use e2e::zone::{self, Resolver, Zone, look_up, name_of};
use e2e::{apply, cluster_test};
use lab::checks::example::{self, ready_pod};
use lab::progress::{Look, wait_for};
use serde_json::json;

const NAMESPACE: &str = "example-domains";
const ALLOWED: &str = "cdn.example.com";
const PORT: u16 = 7443;

/// It gives up before the first retransmission.
fn connect(ip: IpAddr) -> Result<TcpStream> {
    TcpStream::connect_timeout(&(ip, PORT).into(), Duration::from_millis(900))
        .with_context(|| format!("connecting to {ip}"))
}

fn fetch(zone: &Zone<'_>, name: &str) -> Result<IpAddr> {
    let ip = look_up(zone.dns, name)?;
    connect(ip).map(|_| ip)
}

/// Like [`fetch`], but allows the one retransmission that the manual allows after a denied connection.
fn fetch_after_denial(zone: &Zone<'_>, name: &str) -> Result<()> {
    let ip = look_up(zone.dns, name)?;
    let connection = TcpStream::connect_timeout(&(ip, PORT).into(), Duration::from_millis(1900));
    connection.map(drop).with_context(|| format!("connecting to {ip}"))
}

fn with_example(cluster: &Cluster, test: impl FnOnce(&Zone<'_>, &Host) -> Result<()>) -> Result<()> {
    let _example = Manifest::apply(cluster, &example::read("domain-names.yaml", cluster.lab.plan.family)?)?;
    cluster.kubectl(&[
        "wait",
        "--for=condition=Ready",
        "--timeout=90s",
        "clusternetworkpolicy/example-domains",
    ])?;
    let zone = Zone::start(cluster)?;
    Host::lab(cluster, "out")?.serving(&[PORT])?;
    let client = Host::pod(cluster, &ready_pod(&cluster.lab, NAMESPACE, "client")?)?;
    cluster.settle_flows()?;
    eventually("an allowed name to work", || client.run(|| fetch(&zone, &name_of(zone.spare(0), ALLOWED))))?;
    test(&zone, &client)
}

#[apply(cluster_test)]
fn the_first_connection_after_a_lookup_succeeds(cluster: &Cluster) -> Result<()> {
    with_example(cluster, |zone, client| {
        client.run(|| {
            let seen: BTreeSet<_> =
                (0..1000).map(|_| fetch(zone, "www.example.com")).collect::<Result<_>>()?;
            ensure!(seen.len() >= 40, "only {} addresses", seen.len());
            fetch(zone, &name_of(zone.spare(2), &format!("a.b.{ALLOWED}")))?;

            for domain in ["example.com", "notcdn.example.com", "cdn.example.com.example.com"] {
                let ip = look_up(zone.dns, &name_of(zone.spare(1), domain))?;
                ensure!(connect(ip).is_err(), "a name in {domain} is allowed");
            }
            fetch_after_denial(zone, &name_of(zone.spare(1), &format!("a.b.{ALLOWED}")))
        })
    })
}

#[apply(cluster_test)]
fn connections_outlive_the_ttl_and_lookups_the_daemon(cluster: &Cluster) -> Result<()> {
    with_example(cluster, |zone, client| {
        let other = name_of(zone.spare(3), "example.com");
        let outside = Host::lab(cluster, "out")?;
        let resolver = client.run(|| Resolver::new(zone.dns))?;
        let ip = resolver.look_up(&name_of(zone.spare(2), ALLOWED))?;
        let mut open = Conversation::open(client, &outside, (ip, PORT + 1))?;
        let unused = resolver.look_up(&name_of(zone.spare(6), ALLOWED))?;

        in_a_custom_vpc(cluster, zone)?;
        another_server_allows_nothing(cluster, zone, client)?;

        cluster.kubectl(&["-n", SYSTEM, "delete", "pods", "-l", "app=kube-ovn-cni", "--wait=false"])?;
        let mut unanswered = 0;
        std::thread::scope(|scope| {
            let restart = scope.spawn(|| cluster.wait_system("kube-ovn-cni", 2));
            while !restart.is_finished() {
                unanswered += usize::from(resolver.look_up(&other).is_err());
                std::thread::sleep(Duration::from_millis(10));
            }
            restart.join().unwrap()
        })?;
        // The query that the daemon holds when it stops is lost.
        ensure!(unanswered <= 1, "{unanswered} lookups failed during the restart");
        eventually("a new address to work", || client.run(|| fetch(zone, &name_of(zone.spare(4), ALLOWED))))?;

        wait_for("the address to expire", PATIENCE, || {
            let listed = cluster
                .kubectl(&["get", "dnsnameresolvers", "-o", "json"])?
                .contains(&format!("\"{unused}\""));
            Ok(if listed { Look::NotYet("it is listed".into()) } else { Look::Ready(()) })
        })?;
        client.expect((unused, PORT), None)?;
        resolver.look_up(&other)?;
        open.say()?;
        let pod = ready_pod(&cluster.lab, NAMESPACE, "client")?.name;
        for (ip, denied) in [(ip, false), (unused, true)] {
            let trace = ko(cluster, &format!("trace {NAMESPACE}/{pod} {ip} tcp {PORT} --brief"))?;
            ensure!(trace.to_lowercase().contains("dropped") == denied, "{trace}");
        }

        add_name(cluster, "other.example.com")?;
        open.say().context("after a name was added")?;
        let _deny = earlier_policy(cluster, "Deny", ip)?;
        ensure!(open.say().is_err(), "a Deny rule of a higher priority spares the open connection");
        Ok(())
    })
}

fn add_name(cluster: &Cluster, name: &str) -> Result<()> {
    let patch = json!([{ "op": "add", "path": "/spec/egress/1/to/0/domainNames/-", "value": name }]);
    cluster.kubectl(&[
        "patch",
        "clusternetworkpolicy",
        NAMESPACE,
        "--type=json",
        "-p",
        &patch.to_string(),
    ])?;
    cluster.settle_flows()
}

/// A policy for one address, which goes before the example's.
fn earlier_policy<'a>(cluster: &'a Cluster, action: &str, ip: IpAddr) -> Result<Manifest<'a>> {
    let rule = json!({"action": action, "to": [{"networks": [format!("{ip}/32")]}]});
    let subject = json!({"namespaces": {"matchLabels": {"kubernetes.io/metadata.name": NAMESPACE}}});
    let policy = json!({
        "apiVersion": "policy.networking.k8s.io/v1alpha2", "kind": "ClusterNetworkPolicy", "metadata": {"name": "earlier"},
        "spec": {"tier": "Admin", "priority": 19, "subject": subject, "egress": [rule]},
    });
    let manifest = Manifest::apply(cluster, &policy.to_string())?;
    cluster.settle_flows()?;
    Ok(manifest)
}

fn in_a_custom_vpc(cluster: &Cluster, zone: &Zone<'_>) -> Result<()> {
    let mut made = Made::new(cluster);
    made.vpc("domains", json!({}))?;
    let cidr = cluster.lab.plan.family.join("10.26.0.0/24", "fd00:26::/112");
    made.subnet("domains-pods", json!({"vpc": "domains", "cidrBlock": cidr}))?;
    let (namespace, subnet) =
        (Namespace::create(cluster, "domains-vpc")?, json!({crds::keys::LOGICAL_SWITCH: "domains-pods"}));
    let policy =
        example::read("domain-names.yaml", cluster.lab.plan.family)?.replace(NAMESPACE, "domains-vpc");
    let _policy = Manifest::apply(cluster, policy.split("\n---\n").nth(1).context("no policy")?)?;
    let [client, server] =
        servers::start(&namespace, [("client", "n1", subnet.clone()), ("server", "n2", subnet)])?;
    Host::pod(cluster, &server)?.serving(&[PORT])?;
    let (client, ip) = (Host::pod(cluster, &client)?, server.address(true)?);
    client.expect((ip, PORT), None)?;
    eventually("the name to work in the VPC", || client.run(|| fetch(zone, &name_of(ip, ALLOWED))))?;
    namespace.delete_pods(true)
}

fn another_server_allows_nothing(cluster: &Cluster, zone: &Zone<'_>, client: &Host) -> Result<()> {
    let _policy = earlier_policy(cluster, "Accept", zone.server.into())?;
    let name = name_of(zone.spare(5), ALLOWED);
    let ip = eventually("the other server's answer", || {
        client.run(|| look_up((zone.server, zone::PORT).into(), &name))
    })?;
    ensure!(client.ask((ip, PORT)).is_err(), "another server's answer has opened {ip}");
    Ok(())
}
