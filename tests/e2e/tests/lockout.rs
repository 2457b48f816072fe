//! Settings that would cut the nodes off from the API server.

use std::net::{IpAddr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::databases::ko;
use e2e::load_balancer::expect_warning;
use e2e::manifest::Manifest;
use e2e::network::Made;
use e2e::servers::{self, eventually, expect_refusal};
use e2e::sockets::{Conversation, Host};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::plan::{API_PORT, HOST_CONTROL, HOST_OUTSIDE, Net};
use lab::progress::say;
use lab::run::{check, command};
use lab::state::Node;
use nix::sys::signal::Signal;
use serde_json::json;

/// A load balancer for the API on the lab's outside host, and a subnet around it.
const BALANCER: &str = "203.0.113.9";
const AROUND: &str = "203.0.113.0/24";
const PROXY_PORT: u16 = 16_443;

fn subnet(cidr: &str) -> String {
    json!({ "apiVersion": crds::API_VERSION, "kind": "Subnet", "metadata": { "name": "typo" }, "spec": { "cidrBlock": cidr } }).to_string()
}

/// CIDRs of both families, each with words of its refusal.
fn typos(cluster: &Cluster) -> Vec<(String, String)> {
    let plan = &cluster.lab.plan;
    let mut typos = vec![("127.0.0.0/8".into(), "loopback".into())];
    for (index, ip) in plan.addresses(Net::Management, 0).into_iter().enumerate() {
        let api = format!("{}, the API server", plan.primary(Net::Management, HOST_CONTROL));
        let words = if index == 0 { api } else { "the default gateway of node".into() };
        typos.push((format!("{ip}/{}", if ip.is_ipv4() { 29 } else { 125 }), words));
    }
    if cluster.lab.tunnel_net() == Net::Underlay {
        typos.push((plan.prefixes(Net::Underlay, 0).remove(0), "a tunnel address of node".into()));
    }
    typos
}

#[apply(cluster_test)]
fn known_addresses_are_refused(cluster: &Cluster) -> Result<()> {
    for (cidr, words) in typos(cluster) {
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(&file, subnet(&cidr))?;
        let plan =
            ko(cluster, &format!("plan -f {}", file.path().display())).unwrap_or_else(|it| format!("{it:#}"));
        ensure!(plan.contains(&words), "{cidr}: {plan}");
        let _subnet = lab::api::unchecked(|| Manifest::apply(cluster, &subnet(&cidr)))?;
        eventually("the subnet's condition", || {
            let conditions =
                cluster.kubectl(&["get", "subnet/typo", "-o", "jsonpath={.status.conditions}"])?;
            ensure!(conditions.contains(&words), "{cidr}: {conditions}");
            Ok(())
        })?;
        for node in cluster.nodes()? {
            let routes = cluster.sh(&node, "ip route show dev ovn0; ip -6 route show dev ovn0")?;
            ensure!(!routes.contains(&cidr), "{routes}");
        }
    }
    Ok(())
}

#[apply(cluster_test)]
fn the_webhook_refuses_known_addresses(cluster: &Cluster) -> Result<()> {
    for (cidr, words) in typos(cluster) {
        expect_refusal(&words, || Manifest::apply(cluster, &subnet(&cidr)))?;
    }
    Ok(())
}

/// Relays connections until the test's process ends.
fn relay(host: &Host, listen: IpAddr, upstream: SocketAddr) -> Result<()> {
    fn copy(mut from: &TcpStream, mut to: &TcpStream) {
        drop(std::io::copy(&mut from, &mut to));
        drop(to.shutdown(Shutdown::Both));
    }
    host.run(|| {
        let listener = TcpListener::bind((listen, PROXY_PORT))?;
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                std::thread::spawn(move || {
                    let Ok(server) = TcpStream::connect(upstream) else { return };
                    std::thread::scope(|scope| {
                        scope.spawn(|| copy(&client, &server));
                        copy(&server, &client);
                    });
                });
            }
        });
        Ok(())
    })
}

/// The daemons reach the API by a name that leads to a proxy on their node, and from there to [`BALANCER`].
struct Proxied<'a> {
    cluster: &'a Cluster,
    /// The node that is watched. It reaches the balancer through `eth2`, and drops what arrives on `br-cut`.
    node: Node,
}

impl<'a> Proxied<'a> {
    fn start(cluster: &'a Cluster) -> Result<Self> {
        let proxied = Self { cluster, node: cluster.lab.node("n2")? };
        proxied.configure("add", "-I")?;
        let api = cluster.lab.plan.primary(Net::Management, HOST_CONTROL);
        relay(&Host::lab(cluster, "out")?, BALANCER.parse()?, (api, API_PORT).into())?;
        for node in cluster.nodes()? {
            relay(
                &Host::lab(cluster, &node.member())?,
                [127, 0, 0, 1].into(),
                SocketAddr::new(BALANCER.parse()?, PROXY_PORT),
            )?;
        }
        let variables = json!([
            { "name": "KUBERNETES_SERVICE_HOST", "value": "kubernetes" },
            { "name": "KUBERNETES_SERVICE_PORT", "value": PROXY_PORT.to_string() },
        ]);
        let pod = json!({
            "hostAliases": [{ "ip": "127.0.0.1", "hostnames": ["kubernetes"] }],
            "containers": [{ "name": "cni-server", "env": variables }],
        });
        proxied.roll_out(&[
            "patch",
            "-p",
            &json!({ "spec": { "template": { "spec": pod } } }).to_string(),
        ])?;
        Ok(proxied)
    }

    fn configure(&self, route: &str, rule: &str) -> Result<()> {
        let plan = &self.cluster.lab.plan;
        check(&mut command(
            "ip",
            ["-n", &plan.netns("out"), "route", route, "local", BALANCER, "dev", "lo"],
        ))?;
        let outside = plan.primary(Net::Physical, HOST_OUTSIDE);
        self.sh(&format!("iptables -t raw {rule} PREROUTING -i br-cut -j DROP; ip route {route} 203.0.112.0/23 via {outside}")).map(drop)
    }

    fn roll_out(&self, change: &[&str]) -> Result<()> {
        for words in [change, &["rollout", "status", "--timeout=2m"]] {
            self.cluster.kubectl(&[&["-n", SYSTEM], words, &["daemonset/kube-ovn-cni"]].concat())?;
        }
        Ok(())
    }

    fn sh(&self, script: &str) -> Result<String> {
        self.cluster.sh(&self.node, script)
    }

    fn daemon(&self) -> Result<u32> {
        self.cluster.process(&self.node, "kube-ovn-daemon")?.context("the daemon is not running")
    }

    fn expect_route(&self, ip: &str, link: &str) -> Result<()> {
        eventually(&format!("{ip} to be routed through {link}"), || {
            self.sh(&format!("ip route get {ip} | grep 'dev {link} '")).map(drop)
        })
    }

    /// Waits until a change has cut the node off, and then until the node reports that it has undone it.
    fn recovers(&self, link: &str, kill: bool, (object, report): (&str, &str)) -> Result<()> {
        self.expect_route(BALANCER, link)?;
        let cut = Instant::now();
        if kill {
            self.sh(&format!("kill -KILL {}", self.daemon()?))?;
        }
        self.expect_route(BALANCER, "eth2")?;
        expect_warning(self.cluster, "default", object, report)?;
        say(format!(
            "cut off through {link}, daemon killed: {kill}; reported as undone after {:.1?}",
            cut.elapsed()
        ));
        self.expect_route(BALANCER, "eth2")
    }
}

impl Drop for Proxied<'_> {
    fn drop(&mut self) {
        drop(self.sh("rm -f /run/kube-ovn/paused"));
        if let Err(error) = self.roll_out(&["rollout", "undo"]).and(self.configure("delete", "-D")) {
            eprintln!("failed to restore the path to the API: {error:#}");
        }
    }
}

#[apply(cluster_test)]
fn nodes_recover_from_changes_that_cut_a_hidden_path(cluster: &Cluster) -> Result<()> {
    let proxied = Proxied::start(cluster)?;
    let annotations = cluster.kubectl(&["get", "node/n2", "-o", "jsonpath={.metadata.annotations}"])?;
    ensure!(annotations.contains(&format!(":{API_PORT}")), "the kubelet's server is missing: {annotations}");
    for (cidr, kill) in [("203.0.113.0/25", false), ("203.0.113.0/26", true)] {
        let _subnet = Manifest::apply(cluster, &subnet(cidr))?;
        proxied.recovers("ovn0", kill, ("n2", &format!("the route to {cidr} cut this node off")))?;
    }
    {
        // The kubelet would delay a second restart of the same container.
        cluster.kubectl(&["-n", SYSTEM, "delete", "pods", "-l", "app=kube-ovn-cni"])?;
        cluster.wait_system("kube-ovn-cni", 2)?;
        let mut made = Made::new(cluster);
        let spec = json!({ "defaultInterface": "eth2", "excludeNodes": ["n1"] });
        made.object("ProviderNetwork", "provider-networks", "cut", spec)?;
        proxied.recovers("br-cut", true, ("cut", "moving interface eth2 into a bridge cut this node off"))?;
    }

    // The name moves to the balancer, and also into a subnet that is in force.
    let existing = Manifest::apply(cluster, &subnet("203.0.112.0/24"))?;
    proxied.expect_route("203.0.112.7", "ovn0")?;
    proxied.sh(&format!(
        "printf '%s kubernetes\\n' {BALANCER} 203.0.112.7 >/proc/{}/root/etc/hosts",
        proxied.daemon()?
    ))?;
    proxied.expect_route("203.0.112.7", "eth2")?;
    proxied.expect_route("203.0.112.8", "ovn0")?;
    expect_warning(cluster, "default", "n2", "Subnet typo contains 203.0.112.7, the API server")?;
    drop(existing);
    let _subnet = lab::api::unchecked(|| Manifest::apply(cluster, &subnet(AROUND)))?;
    expect_warning(cluster, "default", "typo", &format!("{BALANCER}, the API server"))?;
    an_outage_undoes_nothing(&proxied)
}

/// Pausing the daemon's repairs makes it add the route only once the API server is stopped.
fn an_outage_undoes_nothing(proxied: &Proxied<'_>) -> Result<()> {
    let cluster = proxied.cluster;
    let namespace = Namespace::create(cluster, "lockout")?;
    let [pod] = servers::start(&namespace, [("web", "n1", json!({}))])?;
    let node = Host::lab(cluster, &proxied.node.member())?;
    let mut open = Conversation::open(&node, &Host::pod(cluster, &pod)?, (pod.addresses[0], 7000))?;
    proxied.sh("touch /run/kube-ovn/paused")?;
    let mut made = Made::new(cluster);
    made.subnet("harmless", json!({ "cidrBlock": "10.27.0.0/24" }))?;
    expect_warning(cluster, "default", "n2", "/run/kube-ovn/paused")?;
    ensure!(proxied.sh("ip route show 10.27.0.0/24")?.trim().is_empty(), "a paused daemon has added a route");

    let api = lab::control::record(&cluster.lab, "kube-apiserver").context("no API server")?;
    api.signal(Signal::SIGSTOP);
    let mut during = || {
        proxied.sh("rm /run/kube-ovn/paused")?;
        for _ in 0..100 {
            open.say()?;
            std::thread::sleep(Duration::from_millis(200));
        }
        proxied.expect_route("10.27.0.2", "ovn0")
    };
    let result = during();
    api.signal(Signal::SIGCONT);
    result.and(namespace.delete_pods(true))
}
