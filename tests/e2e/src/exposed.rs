//! Servers behind LoadBalancer addresses on the nodes' network, with clients of every kind, on either datapath.

use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use lab::checks::probe::{Source, url};
use lab::plan::Net;
use lab::progress::{Look, scaled, wait_for};
use lab::state::Node;
use serde_json::{Value, json};

use crate::cluster::{Cluster, PATIENCE, SYSTEM};
use crate::load_balancer::{addresses, patch};
use crate::manifest::Manifest;
use crate::servers::{PORT, eventually, server};
use crate::sockets::Host;
use crate::workload::Namespace;

/// The name of the namespace, of the pool and of its Subnet.
pub const NAME: &str = "exposed";
/// The last byte of the pool's first address.
pub const FIRST: u8 = 100;
/// The port of the servers' and the Services' TCP echo.
pub const ECHO: u16 = 9000;

/// A namespace and a `layer2` pool, deleted on drop.
pub struct Exposed<'a> {
    /// The cluster.
    pub cluster: &'a Cluster,
    /// The namespace.
    pub namespace: Namespace<'a>,
    _pool: Manifest<'a>,
}

/// An object of kubeovn.io.
pub fn object(kind: &str, name: &str, spec: Value) -> Value {
    json!({"apiVersion": crds::API_VERSION, "kind": kind, "metadata": {"name": name}, "spec": spec})
}

/// The `ips` of a pool on the nodes' network.
pub fn ranges(cluster: &Cluster, first: u8, last: u8) -> Vec<String> {
    let [first, last] = [first, last].map(|host| cluster.lab.plan.addresses(Net::Management, host));
    first.iter().zip(last).map(|(first, last)| format!("{first}..{last}")).collect()
}

/// Replaces all pods of one of Weir's components.
pub fn restart(cluster: &Cluster, app: &str) -> Result<()> {
    let count = cluster.system_pods(app)?.len();
    cluster.kubectl(&["-n", SYSTEM, "delete", "pods", &format!("--selector=app={app}")])?;
    cluster.wait_system(app, count).map(drop)
}

impl<'a> Exposed<'a> {
    /// Creates them, and the Subnet `centralized` with the gateway n1.
    pub fn create(cluster: &'a Cluster) -> Result<Self> {
        let plan = &cluster.lab.plan;
        let network = plan.prefixes(Net::Management, 0).join(",");
        let pool = json!({"subnet": NAME, "ips": ranges(cluster, FIRST, FIRST + 19), "loadBalancer": {"modes": ["layer2"]}});
        let centralized = json!({
            "cidrBlock": plan.family.join("10.227.0.0/24", "fd00:10:227::/64"),
            "gatewayType": "centralized", "gatewayNode": "n1", "natOutgoing": true,
        });
        let items = [
            object("Subnet", NAME, json!({"provider": "exposed.kube-system", "cidrBlock": network})),
            object("IPPool", NAME, pool),
            object("Subnet", "centralized", centralized),
        ];
        let pool = Manifest::apply(
            cluster,
            &json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string(),
        )?;
        Ok(Self { cluster, namespace: Namespace::create(cluster, NAME)?, _pool: pool })
    }

    /// Starts [`server`]s that also echo, given by name, node and Subnet. The Subnet `host` stands for `hostNetwork`.
    pub fn start(&self, servers: &[(&str, &str, &str)]) -> Result<()> {
        for (name, node, subnet) in servers {
            let annotations =
                if *subnet == "host" { json!({}) } else { json!({crds::keys::LOGICAL_SWITCH: subnet}) };
            let mut pod = server(&self.namespace, name, node, &annotations);
            pod["spec"]["hostNetwork"] = (*subnet == "host").into();
            let script = &mut pod["spec"]["containers"][0]["command"][2];
            *script = format!("nc -ll -p {ECHO} -e cat &\n{}", script.as_str().unwrap_or_default()).into();
            self.namespace.apply(&[pod])?;
        }
        self.namespace.wait_ready(self.namespace.pods()?.len(), PATIENCE).map(drop)
    }

    /// Creates a Service for the app with which its name begins.
    pub fn create_service(&self, name: &str, policy: &str, annotations: &Value) -> Result<()> {
        self.namespace.apply(&[json!({
            "apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "namespace": NAME, "annotations": annotations},
            "spec": {
                "type": "LoadBalancer", "ipFamilyPolicy": "PreferDualStack", "externalTrafficPolicy": policy,
                "selector": {"app": name.split('-').next()},
                "ports": [{"name": "http", "port": 80, "targetPort": PORT}, {"name": "echo", "port": ECHO}],
            },
        })])
    }

    /// Creates one, and waits for its addresses.
    pub fn service(&self, name: &str, policy: &str) -> Result<Vec<IpAddr>> {
        self.create_service(name, policy, &json!({}))?;
        addresses(self.cluster, NAME, name)
    }

    /// Merges fields into the spec of `KIND/NAME`.
    pub fn edit(&self, object: &str, spec: Value) -> Result<()> {
        patch(self.cluster, NAME, object, &json!({ "spec": spec }))
    }

    /// The addresses of both nodes, and the NodePort of a Service's HTTP.
    pub fn node_port(&self, service: &str) -> Result<(Vec<IpAddr>, u16)> {
        let port = self.cluster.kubectl(&[
            "-n",
            NAME,
            "get",
            "service",
            service,
            "-o=jsonpath={.spec.ports[0].nodePort}",
        ])?;
        let nodes = self.cluster.nodes()?;
        let ips = nodes.iter().flat_map(|node| self.cluster.lab.plan.addresses(Net::Management, node.host()));
        Ok((ips.collect(), port.parse()?))
    }

    /// Gives each app the Services `APP-cluster` and `APP-local`. Waits until a host on the link, one behind a router,
    /// both nodes and the `pods` get a page from all their addresses.
    pub fn every_client_reaches(&self, apps: &[&str], pods: &[&str]) -> Result<()> {
        let mut targets = Vec::new();
        for app in apps {
            for policy in ["Cluster", "Local"] {
                let name = format!("{app}-{}", policy.to_lowercase());
                targets.extend(
                    self.service(&name, policy)?
                        .into_iter()
                        .map(|ip| format!("{name}={}", url(ip, 80, "/blob"))),
                );
            }
        }
        let hosts = [
            Source::Outside,
            Source::Vlan(lab::vlan::Vlan::V200),
            Source::Node("n1".into()),
            Source::Node("n2".into()),
        ];
        let clients = hosts.into_iter().chain(pods.iter().map(|pod| Source::Pod(NAME.into(), (*pod).into())));
        let mut failing = Vec::from_iter(clients.map(|client| (client, targets.join(" "))));
        wait_for("every client to reach every address", Duration::from_secs(25), || {
            for (client, targets) in &mut failing {
                let fetch = "timeout 6 busybox wget -Y off -q -O /dev/null ${target#*=} 2>/dev/null || printf '%s ' $target";
                *targets = client.shell(
                    &self.cluster.lab,
                    &format!("set -f; for target in {targets}; do ({fetch}) & done; wait"),
                )?;
            }
            failing.retain(|(_, targets)| !targets.is_empty());
            Ok(if failing.is_empty() { Look::Ready(()) } else { Look::NotYet(format!("{failing:?}")) })
        })
    }

    /// The node to which the outside host sends a new connection.
    pub fn answering(&self, ip: IpAddr) -> Result<Node> {
        Echo::open(self.cluster, ip)?;
        let neighbor = Source::Outside.shell(&self.cluster.lab, &format!("ip neighbor show {ip}"))?;
        for node in self.cluster.nodes()? {
            if neighbor.contains(self.cluster.sh(&node, "cat /sys/class/net/eth0/address")?.trim()) {
                return Ok(node);
            }
        }
        anyhow::bail!("no node has the MAC in {neighbor:?}")
    }

    /// Waits until the controller lists exactly these nodes for a Service.
    pub fn expect_order(&self, service: &str, nodes: &[&str]) -> Result<()> {
        let uid =
            self.cluster.kubectl(&["-n", NAME, "get", "service", service, "-o=jsonpath={.metadata.uid}"])?;
        eventually(&format!("{nodes:?} to announce {service}"), || {
            let vip = lab::api::get(&self.cluster.lab, &format!("/apis/kubeovn.io/v1/vips/service-{uid}"))?;
            let listed = &vip["metadata"]["annotations"][crds::keys::LAYER2_NODES];
            ensure!(*listed == nodes.join(","), "{listed}");
            Ok(())
        })
    }
}

/// A long-lived connection from the outside host to an echo server.
pub struct Echo {
    stream: TcpStream,
    to: SocketAddr,
}

impl Echo {
    /// Waits until it can connect.
    pub fn open(cluster: &Cluster, ip: IpAddr) -> Result<Self> {
        let outside = Host::lab(cluster, "out")?;
        let to = SocketAddr::new(ip, ECHO);
        let stream = eventually(&format!("a connection to {to}"), || {
            outside.run(|| Ok(TcpStream::connect_timeout(&to, Duration::from_secs(2))?))
        })?;
        stream.set_read_timeout(Some(scaled(Duration::from_secs(20))))?;
        let echo = Self { stream, to };
        echo.check()?;
        Ok(echo)
    }

    /// Sends a line and waits for it.
    pub fn check(&self) -> Result<()> {
        let mut stream = &self.stream;
        let echoed = stream.write_all(b"?\n").and_then(|()| stream.read_exact(&mut [0; 2]));
        echoed.with_context(|| format!("the connection to {} broke", self.to))
    }

    /// Keeps the connections busy during a change, and for three seconds after it.
    pub fn survive(all: &[Self], what: &str, change: impl FnOnce() -> Result<()> + Send) -> Result<()> {
        lab::progress::step(what, || {
            std::thread::scope(|scope| {
                let change = scope.spawn(|| change().map(|()| std::thread::sleep(Duration::from_secs(3))));
                while !change.is_finished() {
                    all.iter().try_for_each(Self::check)?;
                    std::thread::sleep(Duration::from_millis(200));
                }
                change.join().ok().context("the change panicked")?
            })
        })
    }
}
