//! The ways in which a pod's lookups reach DNS, and the answers that they get.

use std::net::{IpAddr, SocketAddr, UdpSocket};

use anyhow::{Context, Result, ensure};
use e2e::cluster::Cluster;
use e2e::load_balancer::expect_warning;
use e2e::manifest::Manifest;
use e2e::servers::eventually;
use e2e::settings::Values;
use e2e::sockets::{Conversation, Host};
use e2e::zone::{Resolver, Zone, look_up, name_of};
use e2e::{apply, cluster_test};
use lab::checks::example::ready_pod;
use lab::run::{capture, check, command};
use nix::sys::socket::{setsockopt, sockopt};

use super::{ALLOWED, NAMESPACE, PORT, add_name, connect, earlier_policy, fetch, with_example};

#[apply(cluster_test)]
fn every_path_to_dns_keeps_working(cluster: &Cluster) -> Result<()> {
    lab::packages::ensure_programs(&[("dig", "bind9-dnsutils")])?;
    with_example(cluster, |zone, client| {
        client.run(|| fetch(zone, "alias.www.example.com")).context("an alias")?;
        client.run(|| fetch(zone, &name_of(zone.spare(1), "CDN.Example.COM"))).context("upper case")?;
        client.run(|| beside_a_dead_zone(zone)).context("beside a dead zone")?;
        let servers = lab::checks::probe::cluster_ips(&cluster.lab, "kube-system", "kube-dns")?;
        client.run(|| with_dig(&servers, zone))?;
        older_connection(cluster, zone, client).context("a connection from before the rule")?;
        in_a_mesh(zone, client).context("in a mesh")?;
        add_name(cluster, "kubernetes.default.svc.cluster.local")?;
        expect_warning(cluster, "default", NAMESPACE, "resolves to a ClusterIP")
    })
}

fn beside_a_dead_zone(zone: &Zone<'_>) -> Result<()> {
    let resolver = Resolver::new(zone.dns)?;
    for number in 0..70 {
        resolver.send(&format!("n{number}.dead.{ALLOWED}"))?;
    }
    fetch(zone, &name_of(zone.spare(2), ALLOWED)).map(drop)
}

/// Both transports and families, with answers that differ from the node's, and with one that needs several packets.
fn with_dig(servers: &[IpAddr], zone: &Zone<'_>) -> Result<()> {
    let dig = |server: IpAddr, label: &str, option: &str, count: usize| {
        let words = [&format!("@{server}"), &format!("{label}.{ALLOWED}"), option, "+short", "+tries=1"];
        let answer = capture(&mut command("dig", words))?;
        ensure!(answer.lines().count() == count, "dig {words:?}: {answer}");
        answer
            .lines()
            .try_for_each(|ip| connect(ip.parse()?).map(drop))
            .with_context(|| format!("dig {words:?}"))
    };
    dig(zone.dns.ip(), "six", "AAAA", 1)?;
    for server in servers {
        dig(*server, "rotating", "+notcp", 1)?;
        dig(*server, "rotating", "+tcp", 1)?;
    }
    dig(zone.dns.ip(), "many", "+tcp", 120)?;
    dig(zone.dns.ip(), "many", "+bufsize=4096", 120)
}

fn older_connection(cluster: &Cluster, zone: &Zone<'_>, client: &Host) -> Result<()> {
    let ip = zone.server.into();
    let by_address = earlier_policy(cluster, "Accept", ip)?;
    let mut open = Conversation::open(client, &Host::lab(cluster, "out")?, (ip, PORT + 1))?;
    add_name(cluster, &name_of(ip, "example.com"))?;
    drop(by_address);
    cluster.settle_flows()?;
    open.say()
}

/// Passes queries on. `edit` gets each answer.
fn forward(listener: UdpSocket, upstream: UdpSocket, server: SocketAddr, edit: fn(&mut [u8])) {
    std::thread::spawn(move || -> Result<()> {
        let mut buffer = [0; 1500];
        loop {
            let (length, client) = listener.recv_from(&mut buffer)?;
            let id = [buffer[0], buffer[1]];
            upstream.send_to(&buffer[..length], server)?;
            let mut length = upstream.recv(&mut buffer)?;
            while buffer[..2] != id {
                length = upstream.recv(&mut buffer)?;
            }
            edit(&mut buffer[..length]);
            listener.send_to(&buffer[..length], client)?;
        }
    });
}

/// The redirection and the conntrack zone of Istio's ambient mode.
fn in_a_mesh(zone: &Zone<'_>, client: &Host) -> Result<()> {
    const RULES: &str = "
        iptables -t nat -A OUTPUT ! -o lo -p udp -m mark ! --mark 0x539 --dport 53 -j REDIRECT --to-ports 15053
        iptables -t raw -A OUTPUT -p udp -m mark --mark 0x539 --dport 53 -j CT --zone 1
        iptables -t raw -A PREROUTING -p udp -m mark ! --mark 0x539 --sport 53 -j CT --zone 1";
    client.run(|| {
        check(&mut command("sh", ["-ec", RULES]))?;
        let upstream = UdpSocket::bind("0.0.0.0:0")?;
        setsockopt(&upstream, sockopt::Mark, &0x539)?;
        forward(UdpSocket::bind("127.0.0.1:15053")?, upstream, zone.dns, |_| {});
        fetch(zone, &name_of(zone.spare(4), ALLOWED)).context("a new address")?;
        let ip = look_up(zone.dns, &name_of(zone.spare(3), "example.com"))?;
        ensure!(connect(ip).is_err(), "an unlisted name is allowed");
        look_up(zone.dns, &name_of(ip, ALLOWED))?;
        // The datapath has cached a drop for this one, so it may need a retransmission.
        client.ask((ip, PORT)).map(drop).context("an address that was denied")
    })
}

#[apply(cluster_test)]
fn only_what_the_node_confirms_is_allowed(cluster: &Cluster) -> Result<()> {
    const ONLY_PODS: &str = "
        {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: only-pods, namespace: kube-system},
         spec: {podSelector: {matchLabels: {k8s-app: kube-dns}}, ingress: [{from: [{namespaceSelector: {}}]}]}}";
    with_example(cluster, |zone, client| {
        let pod = ready_pod(&cluster.lab, NAMESPACE, "client")?.name;
        let outside = Host::lab(cluster, "out")?;
        let through_cache = |cache: IpAddr, ip, edit| {
            let _policy = earlier_policy(cluster, "Accept", cache)?;
            let [listener, upstream] =
                [53, 0].map(|port| outside.run(|| Ok(UdpSocket::bind((cache, port))?)));
            forward(listener?, upstream?, (zone.server, e2e::zone::PORT).into(), edit);
            client.run(|| Ok(connect(look_up((cache, 53).into(), &name_of(ip, ALLOWED))?)))
        };
        through_cache(zone.spare(1), zone.spare(2), |_| {})?.context("through a cache")?;
        let forged = through_cache(zone.spare(3), zone.spare(4), |answer| answer[answer.len() - 1] -= 1)?;
        ensure!(forged.is_err(), "a forged address is allowed");
        expect_warning(cluster, NAMESPACE, &pod, "but the cluster's DNS does not")?;

        let name = name_of(zone.spare(6), ALLOWED);
        let policy = Manifest::apply(cluster, &format!("---{ONLY_PODS}"))?;
        cluster.settle_flows()?;
        let mut unanswered = 0;
        eventually("the pod's event", || {
            unanswered += usize::from(client.run(|| look_up(zone.dns, &name)).is_err());
            let warnings = e2e::load_balancer::warnings(cluster, NAMESPACE, &pod)?;
            ensure!(warnings.contains("must admit the nodes"), "{warnings}");
            Ok(())
        })?;
        ensure!(unanswered == 0, "{unanswered} lookups failed");
        drop(policy);
        eventually("the name to work again", || client.run(|| fetch(zone, &name))).map(drop)
    })
}

#[apply(cluster_test)]
fn the_first_lookup_of_a_new_pod_counts_for_the_minimum_ttl(cluster: &Cluster) -> Result<()> {
    let _values = Values::set(cluster, &["agent.domainMinTTL=7200"])?;
    with_example(cluster, |zone, _| {
        let name = name_of(zone.spare(1), ALLOWED);
        let kubectl = |line: &str| {
            cluster.kubectl(&Vec::from_iter(["-n", NAMESPACE].into_iter().chain(line.split(' '))))
        };
        kubectl(&format!(
            "run once --image=busybox:1.37 --restart=Never --command -- nc -w 3 {name} {PORT}"
        ))?;
        kubectl("wait pod/once --for=jsonpath={.status.phase}=Succeeded --timeout=45s")?;
        let ttls = kubectl("get dnsnameresolvers -o jsonpath={..ttlSeconds}")?;
        ensure!(ttls.trim().split(' ').all(|ttl| ttl == "7260"), "{ttls}");
        Ok(())
    })
}
