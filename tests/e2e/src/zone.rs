//! The zone `example.com` on the lab's outside host, behind the cluster's CoreDNS.
//!
//! `www` has another address in every 25th answer. A name whose first label is an address with dashes, such as
//! `10-0-0-1.cdn.example.com`, has that address, and `alias.NAME` is an alias of NAME. `rotating` has another address
//! in every answer, `many.cdn` has 120 addresses, and names below `dead` get no answer. All TTLs are one second.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use hickory_proto::op::{Message, Query};
use hickory_proto::rr::rdata::CNAME;
use hickory_proto::rr::{Name, RData, Record, RecordType};
use lab::api;
use lab::checks::probe;
use lab::run::{check, command};
use serde_json::json;

use crate::cluster::{Cluster, SYSTEM};
use crate::network::outside_address;
use crate::servers::eventually;
use crate::sockets::Host;

/// The port of the zone's server.
pub const PORT: u16 = 5353;
/// The outside host answers for the management addresses from this one on.
const FIRST: u8 = 128;
const ANSWERS_PER_ADDRESS: usize = 25;

/// The zone, which is served until it is dropped.
pub struct Zone<'a> {
    cluster: &'a Cluster,
    corefile: String,
    /// The outside host's own address.
    pub server: Ipv4Addr,
    /// The cluster's DNS Service.
    pub dns: SocketAddr,
}

impl<'a> Zone<'a> {
    /// Starts the server and reloads CoreDNS with a `forward` to it.
    pub fn start(cluster: &'a Cluster) -> Result<Self> {
        let server: Ipv4Addr = outside_address(cluster, true)?.to_string().parse()?;
        let corefile = cluster.kubectl(&[
            "-n",
            SYSTEM,
            "get",
            "configmap/coredns",
            "-o",
            "jsonpath={.data.Corefile}",
        ])?;
        let dns = (probe::cluster_ips(&cluster.lab, SYSTEM, "kube-dns")?[0], 53).into();
        let zone = Self { cluster, corefile, server, dns };
        let socket = Host::lab(cluster, "out")?.run(|| Ok(UdpSocket::bind((server, PORT))?))?;
        let outside = outside_address(cluster, false).ok();
        std::thread::spawn(move || serve(&socket, server, outside));
        let many = Vec::from_iter(
            (FIRST..FIRST + 120).map(|host| format!("{} many.cdn.example.com", address(server, host))),
        );
        let hosts = format!("hosts /dev/null {{\n{}\nttl 1\nfallthrough\n}}", many.join("\n"));
        zone.configure(
            "replace",
            &format!("{}\nexample.com {{\n{hosts}\n  forward . {server}:{PORT} {{\n    prefer_udp\n    max_fails 0\n  }}\n}}\n", zone.corefile),
        )?;
        Ok(zone)
    }

    /// An address of the outside host that `www` never has.
    pub fn spare(&self, number: u8) -> IpAddr {
        address(self.server, 254 - number).into()
    }

    fn configure(&self, route: &str, corefile: &str) -> Result<()> {
        let (cluster, range) = (self.cluster, format!("{}/25", address(self.server, FIRST)));
        let netns = cluster.lab.plan.netns("out");
        check(&mut command("ip", ["-n", &netns, "route", route, "local", &range, "dev", "lo"]))?;
        let patch = json!({ "data": { "Corefile": corefile } }).to_string();
        cluster.kubectl(&["-n", SYSTEM, "patch", "configmap/coredns", "--type=merge", "-p", &patch])?;
        // A change of the pod makes the kubelet update its volume.
        let mark = if route == "delete" { "zone-" } else { "zone=example.com" };
        cluster.kubectl(&[
            "-n",
            SYSTEM,
            "annotate",
            "pods",
            "-l",
            "k8s-app=kube-dns",
            "--overwrite",
            mark,
        ])?;
        let node = cluster.lab.node(api::text(&cluster_dns(cluster)?, "/items/0/spec/nodeName"))?;
        let pid = cluster.process(&node, "coredns")?.context("CoreDNS is not running")?;
        eventually("CoreDNS to get its configuration", || {
            let seen = cluster.sh(&node, &format!("cat /proc/{pid}/root/etc/coredns/Corefile"))?;
            ensure!(seen.trim() == corefile.trim(), "{seen}");
            cluster.sh(&node, &format!("kill -USR1 {pid}")).map(drop)
        })
    }
}

impl Drop for Zone<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.configure("delete", &self.corefile) {
            eprintln!("failed to restore CoreDNS: {error:#}");
        }
    }
}

fn cluster_dns(cluster: &Cluster) -> Result<serde_json::Value> {
    Ok(serde_json::from_str(&cluster.kubectl(&[
        "-n",
        SYSTEM,
        "get",
        "pods",
        "-l",
        "k8s-app=kube-dns",
        "-o",
        "json",
    ])?)?)
}

fn address(server: Ipv4Addr, host: u8) -> Ipv4Addr {
    let [a, b, c, _] = server.octets();
    [a, b, c, host].into()
}

/// `six` has the address `ipv6`.
fn serve(socket: &UdpSocket, server: Ipv4Addr, ipv6: Option<IpAddr>) -> Result<()> {
    let mut buffer = [0; 1500];
    let numbered = |number: usize| IpAddr::from(address(server, FIRST + (number % 100) as u8));
    for count in 0.. {
        let (length, client) = socket.recv_from(&mut buffer)?;
        let mut message = Message::from_vec(&buffer[..length])?.into_response();
        message.metadata.recursion_available = true;
        let question = message.queries.first().context("no question")?.clone();
        let mut name = question.name;
        if name.to_ascii().starts_with("alias.") {
            message.add_answer(Record::from_rdata(name.clone(), 1, RData::CNAME(CNAME(name.base_name()))));
            name = name.base_name();
        }
        let text = name.to_lowercase().to_ascii();
        let addresses = match text.split('.').next().unwrap_or_default() {
            _ if text.contains(".dead.") => continue,
            "www" => vec![numbered(count / ANSWERS_PER_ADDRESS)],
            "rotating" => vec![numbered(count)],
            "six" => Vec::from_iter(ipv6),
            label => Vec::from_iter(label.replace('-', ".").parse().ok()),
        };
        let records =
            addresses.into_iter().map(RData::from).filter(|data| data.record_type() == question.query_type);
        message.add_answers(records.map(|data| Record::from_rdata(name.clone(), 1, data)));
        socket.send_to(&message.to_vec()?, client)?;
    }
    Ok(())
}

/// The name in `domain` that has this address.
pub fn name_of(ip: IpAddr, domain: &str) -> String {
    format!("{}.{domain}", ip.to_string().replace('.', "-"))
}

/// Looks up a name's IPv4 address once, from the current thread's network namespace.
pub fn look_up(server: SocketAddr, name: &str) -> Result<IpAddr> {
    Resolver::new(server)?.look_up(name)
}

/// A resolver that keeps its socket.
pub struct Resolver(UdpSocket);

impl Resolver {
    /// In the current thread's network namespace.
    pub fn new(server: SocketAddr) -> Result<Self> {
        let socket = UdpSocket::bind(if server.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" })?;
        socket.set_read_timeout(Some(Duration::from_secs(5)))?;
        socket.connect(server)?;
        Ok(Self(socket))
    }

    /// Sends a query for a name's IPv4 addresses, and returns its ID.
    pub fn send(&self, name: &str) -> Result<u16> {
        let mut query = Message::query();
        query.add_query(Query::query(Name::from_ascii(name)?, RecordType::A));
        self.0.send(&query.to_vec()?)?;
        Ok(query.metadata.id)
    }

    /// Sends that query once, and returns the first address.
    pub fn look_up(&self, name: &str) -> Result<IpAddr> {
        let id = self.send(name)?;
        let mut buffer = [0; 1500];
        loop {
            let length = self.0.recv(&mut buffer).with_context(|| format!("no answer for {name}"))?;
            let answer = Message::from_vec(&buffer[..length])?;
            if answer.metadata.id == id {
                return answer
                    .answers
                    .iter()
                    .find_map(|record| record.data.ip_addr())
                    .with_context(|| format!("{name} has no address"));
            }
        }
    }
}
