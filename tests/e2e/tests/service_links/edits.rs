//! Links under edits, with policies, DNS, each kind of proxy, and the tools.

use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use crds::service_link::INNER_ADDRESSES;
use e2e::cluster::{Cluster, SYSTEM};
use e2e::network::{two_pods, views};
use e2e::servers::eventually;
use e2e::settings::Values;
use e2e::sockets::Host;
use e2e::zone::Zone;
use e2e::{apply, cluster_test};
use lab::checks::example::ready_pod;
use lab::checks::probe;
use lab::checks::service_links::start_tenants;
use lab::kube_proxy::{self, Mode};
use serde_json::json;

use super::{ECHO, ECHO_TARGET, closed, create, echo, edit, edit_link, exported_at, host, says, with_class};

const POLICY: (&str, &str) = ("networking.k8s.io/v1", "NetworkPolicy");

/// `platform/echo` is shared, and `acme/echo` is exported.
struct Stage<'a> {
    cluster: &'a Cluster,
    platform: Host,
    acme: Host,
    shared: Vec<IpAddr>,
    exported: Vec<IpAddr>,
}

impl<'a> Stage<'a> {
    fn new(cluster: &'a Cluster) -> Result<Self> {
        edit_link(cluster, json!({ "sharedServices": ["default/kubernetes", "platform/echo"] }))?;
        says(cluster, "explain tnetclass apps", &["Service platform/echo does not exist"])?;
        let (platform, shared) = echo(cluster, "platform", "a", "n1")?;
        start_tenants(&cluster.lab)?;
        edit(cluster, "acme", "tnet/main", json!({ "exportedServices": ["web", "echo"] }))?;
        says(cluster, "explain tnet acme/main", &["Service acme/echo does not exist"])?;
        let (acme, exported) = echo(cluster, "acme", "a", "n1")?;
        let stage = Self { cluster, platform, acme, shared, exported };
        stage.expect(Some("platform/a"), Some("acme/a"))?;
        Ok(stage)
    }

    fn expect(&self, shared: Option<&str>, exported: Option<&str>) -> Result<()> {
        self.shared.iter().try_for_each(|ip| self.acme.expect((*ip, ECHO), shared))?;
        self.exported.iter().try_for_each(|ip| self.platform.expect((*ip, ECHO), exported))
    }

    fn lookup(&self, name: &str, words: &str) -> Result<()> {
        let lab = &self.cluster.lab;
        eventually(&format!("{name} to be {words}"), || {
            let answer = ready_pod(lab, "acme", "web")?
                .source()
                .shell(lab, &format!("nslookup {name} 2>&1 || true"))?;
            ensure!(answer.contains(words), "{answer}");
            Ok(())
        })
    }

    fn policies(&self) -> Result<()> {
        let dns = json!({
            "to": [{
                "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": SYSTEM } },
                "podSelector": { "matchLabels": { "k8s-app": "kube-dns" } },
            }],
            "ports": [{ "port": 53, "protocol": "UDP" }, { "port": 53 }],
        });
        let spec = json!({ "podSelector": {}, "policyTypes": ["Ingress", "Egress"], "egress": [dns] });
        create(self.cluster, POLICY, "acme", "only-dns", spec)?;
        self.expect(None, None)?;
        self.lookup("echo.acme.svc.cluster.local.", &self.exported[0].to_string())?;
        self.policy_of_a_chart()?;
        let blocks = |ips: &[IpAddr]| {
            Vec::from_iter(ips.iter().map(|ip| json!({ "ipBlock": { "cidr": format!("{ip}/{}", if ip.is_ipv4() { 32 } else { 128 }) } })))
        };
        let egress = json!([{ "to": blocks(&self.shared) }, { "to": [{ "podSelector": {} }] }]);
        let spec =
            json!({ "podSelector": {}, "ingress": [{ "from": blocks(&INNER_ADDRESSES) }], "egress": egress });
        create(self.cluster, POLICY, "acme", "link", spec)?;
        self.expect(Some("platform/a"), Some("acme/a"))?;
        host(self.cluster, "acme", "web")?.expect((self.exported[0], ECHO), None)?;
        self.cluster.kubectl(&["-n", "acme", "delete", "netpol", "--all"]).map(drop)
    }

    /// It names the platform's namespace and the ports of endpoints, as it would in the default network.
    fn policy_of_a_chart(&self) -> Result<()> {
        let cluster = self.cluster;
        let api = SocketAddr::new(probe::cluster_ips(&cluster.lab, "default", "kubernetes")?[0], 443);
        closed(&self.acme, &[api])?;

        let platform = json!([{ "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": "platform" } } }]);
        let egress =
            json!([{ "to": platform, "ports": [{ "port": ECHO_TARGET }] }, { "ports": [{ "port": 6443 }] }]);
        let spec = json!({ "podSelector": {}, "ingress": [{ "from": platform }], "egress": egress });
        create(cluster, POLICY, "acme", "chart", spec)?;
        self.expect(Some("platform/a"), None)?;
        self.acme.run(|| Ok(TcpStream::connect_timeout(&api, Duration::from_secs(5))?))?;
        says(
            cluster,
            "explain netpol acme/chart",
            &["no selector matches the clients in namespace platform"],
        )?;
        says(cluster, "trace acme/a svc/platform/echo --brief", &["acme/chart", "delivered"])?;

        cluster.kubectl(&["-n", "acme", "delete", "netpol", "chart"])?;
        self.expect(None, None)
    }

    /// nginx and Envoy keep one socket for DNS, whose flow has to follow the server's pod.
    fn dns(&self) -> Result<()> {
        let cluster = self.cluster;
        self.lookup("echo.platform.svc.cluster.local.", &self.shared[0].to_string())?;
        self.lookup("kube-ovn-controller.kube-system.svc.cluster.local.", "NXDOMAIN")?;
        self.lookup(&probe::cluster_ips(&cluster.lab, "globex", "web")?[0].to_string(), "NXDOMAIN")?;
        let socket = self.acme.run(|| Ok(UdpSocket::bind("[::]:0")?))?;
        socket.connect((probe::cluster_ips(&cluster.lab, SYSTEM, "kube-dns")?[0], 53))?;
        socket.set_read_timeout(Some(Duration::from_millis(500)))?;
        let expect_code = |code: u8| {
            eventually(&format!("the response code {code} for an outside name"), || {
                let mut answer = [0; 512];
                socket.send(b"id\x01\0\0\x01\0\0\0\0\0\0\x03www\x07example\x03com\0\0\x01\0\x01")?;
                socket.recv(&mut answer)?;
                ensure!(answer[3] & 15 == code, "got {}", answer[3] & 15);
                Ok(())
            })
        };
        expect_code(0)?;
        self.lookup("192-0-2-9.example.com.", "192.0.2.9")?;
        edit_link(cluster, json!({ "dns": { "outsideNames": false } }))?;
        expect_code(3)
    }

    fn own_addresses_are_refused(&self) -> Result<()> {
        edit(self.cluster, "default", "tnetclass/apps", json!({ "exclusiveCIDRs": true }))?;
        self.cluster.settle_flows()?;

        for ip in ready_pod(&self.cluster.lab, "acme", "a")?.addresses {
            eventually("the default VPC to refuse a tenant's address", || {
                let answer = format!("{:?}", self.platform.ask((ip, ECHO_TARGET)));
                ensure!(answer.contains("refused"), "{answer}");
                Ok(())
            })?;
        }
        self.expect(Some("platform/a"), Some("acme/a"))
    }

    /// A namespace that the class does not name tries the link's address, also through a NodePort of its own.
    fn strangers(&self) -> Result<()> {
        let cluster = self.cluster;
        let namespace = two_pods(cluster, "strangers")?;
        let mut targets = exported_at(cluster, "acme")?;
        let first = targets[0];
        let spec = json!({ "type": "NodePort", "ports": [{ "port": 80, "nodePort": 30077 }] });
        create(cluster, ("v1", "Service"), "strangers", "detour", spec)?;
        namespace.apply(&[json!({
            "apiVersion": "v1", "kind": "Endpoints", "metadata": { "name": "detour", "namespace": "strangers" },
            "subsets": [{ "addresses": [{ "ip": first.ip() }], "ports": [{ "port": first.port() }] }],
        })])?;
        let node_port =
            SocketAddr::new(probe::node_address(&cluster.lab, &cluster.master()?, first.is_ipv4()), 30077);
        eventually("the NodePort to serve its node", || {
            probe::fetch(&cluster.lab, &probe::Source::Node("n1".into()), &format!("http://{node_port}/"))
        })?;
        closed(&Host::lab(cluster, "out")?, &[node_port])?;
        targets.push(node_port);
        targets.extend(self.exported.iter().map(|ip| SocketAddr::new(*ip, ECHO)));
        views(&namespace)?.iter().try_for_each(|pod| closed(&Host::pod(cluster, pod)?, &targets))?;
        closed(&host(cluster, "globex", "web")?, &targets)?;
        says(
            cluster,
            "trace strangers/a svc/acme/echo --brief",
            &["dropped by the service link", "exportTo does not include"],
        )
    }

    /// Opens a connection from a client to a new Service of the server's pod.
    fn connect(&self, client: &Host, server: &Host, namespace: &str) -> Result<[TcpStream; 2]> {
        create(
            self.cluster,
            ("v1", "Service"),
            namespace,
            "held",
            json!({ "selector": { "app": "a" }, "ports": [{ "port": 9 }] }),
        )?;
        let listener = server.run(|| Ok(TcpListener::bind("[::]:9")?))?;
        let address = SocketAddr::new(probe::cluster_ips(&self.cluster.lab, namespace, "held")?[0], 9);
        let near = eventually("a connection", || {
            client.run(|| Ok(TcpStream::connect_timeout(&address, Duration::from_secs(2))?))
        })?;
        Ok([near, listener.accept()?.0])
    }
}

/// Sends more than the MTU in both directions.
fn exchange([near, far]: &[TcpStream; 2]) -> Result<()> {
    for (mut from, mut to) in [(near, far), (far, near)] {
        to.set_read_timeout(Some(Duration::from_secs(4)))?;
        from.write_all(&[1; 10_000])?;
        to.read_exact(&mut [0; 10_000])?;
    }
    Ok(())
}

#[apply(cluster_test)]
fn policies_and_dns_work_and_strangers_stay_out(cluster: &Cluster) -> Result<()> {
    // The zone finds the cluster's CoreDNS by its process name, so it outlives the tenants' servers.
    let _zone = Zone::start(cluster)?;
    with_class(cluster, || {
        let stage = Stage::new(cluster)?;
        stage.policies()?;
        stage.own_addresses_are_refused()?;
        stage.strangers()?;
        stage.dns()
    })
}

#[apply(cluster_test)]
fn connections_outlast_edits_and_restarts_and_end_with_their_grant(cluster: &Cluster) -> Result<()> {
    with_class(cluster, || {
        let stage = Stage::new(cluster)?;
        edit_link(cluster, json!({ "sharedServices": ["platform/echo", "platform/held"] }))?;
        edit(cluster, "acme", "tnet/main", json!({ "exportedServices": ["held", "echo"] }))?;
        let held = [
            stage.connect(&stage.acme, &stage.platform, "platform")?,
            stage.connect(&stage.platform, &stage.acme, "acme")?,
        ];
        for (client, ips, namespace) in
            [(&stage.acme, &stage.shared, "platform"), (&stage.platform, &stage.exported, "acme")]
        {
            let flows = ips.iter().map(|ip| client.stream((*ip, ECHO))).collect::<Result<Vec<_>>>()?;
            flows.iter().try_for_each(|flow| flow.expect(Some(&format!("{namespace}/a"))))?;
            echo(cluster, namespace, "b", "n2")?;
            // A packet between OVN's flush and the datapath's update pins a flow to its old backend again.
            let began = Instant::now();
            while began.elapsed() < Duration::from_secs(2) {
                flows.iter().for_each(|flow| drop(flow.ask()));
            }
            flows.iter().try_for_each(|flow| flow.expect(Some(&format!("{namespace}/b"))))?;
        }
        // Both ends are on the link's node, so one datapath does all translations.
        for (namespace, ips, answer) in
            [("acme", &stage.shared, "platform/b"), ("platform", &stage.exported, "acme/b")]
        {
            let client = host(cluster, namespace, "b")?;
            ips.iter().try_for_each(|ip| client.expect((*ip, ECHO), Some(answer)))?;
        }
        // A blue/green switch leaves the pods `a` without any Service.
        for namespace in ["acme", "platform"] {
            edit(cluster, namespace, "service/held", json!({ "selector": { "app": "b" } }))?;
        }
        cluster.kubectl(&["delete", "namespace", "globex"])?;
        cluster.kubectl(&["-n", SYSTEM, "delete", "pod", "-l", "app=kube-ovn-controller"])?;
        cluster.wait_system("kube-ovn-controller", 1)?;
        cluster.settle_flows()?;
        held.iter().try_for_each(exchange)?;

        edit_link(cluster, json!({ "sharedServices": ["platform/echo"] }))?;
        edit(cluster, "acme", "tnet/main", json!({ "exportedServices": ["echo"] }))?;
        cluster.kubectl(&["-n", "acme", "wait", "--for=delete", "service/held-exported"])?;
        cluster.settle_flows()?;
        ensure!(held.iter().all(|ends| exchange(ends).is_err()), "a connection outlasts its grant");
        stage.expect(Some("platform/b"), Some("acme/b"))?;
        let node = Host::lab(cluster, "n1")?;
        edit_link(cluster, json!({ "exportTo": { "namespaces": [] } }))?;
        stage.expect(Some("platform/b"), None)?;
        node.expect((stage.exported[0], ECHO), Some("acme/b"))?;
        edit_link(cluster, json!({ "exportTo": { "namespaces": ["platform"], "hostNetwork": false } }))?;
        stage.expect(Some("platform/b"), Some("acme/b"))?;
        node.expect((stage.exported[0], ECHO), None)?;
        for (client, ips, namespace) in
            [(&stage.acme, &stage.shared, "platform"), (&stage.platform, &stage.exported, "acme")]
        {
            cluster.kubectl(&["-n", namespace, "delete", "pod", "b"])?;
            eventually("a Service without endpoints to refuse connections", || {
                let answers = Vec::from_iter(ips.iter().map(|ip| format!("{:?}", client.ask((*ip, ECHO)))));
                ensure!(answers.iter().all(|answer| answer.contains("refused")), "{answers:?}");
                Ok(())
            })?;
        }
        Ok(())
    })
}

#[apply(cluster_test)]
fn the_tools_and_each_proxy_know_the_paths(cluster: &Cluster) -> Result<()> {
    let _values = Values::set(cluster, &["flows.enabled=true", "agent.kubeProxyReplacement=true"])?;
    with_class(cluster, || {
        let stage = Stage::new(cluster)?;
        for mode in [Mode::None, Mode::Nftables] {
            kube_proxy::set(&cluster.lab, mode)?;
            for node in cluster.nodes()? {
                let client = Host::lab(cluster, &node.name)?;
                stage.exported.iter().try_for_each(|ip| client.expect((*ip, ECHO), Some("acme/a")))?;
                // The node's nft is older than the one in Weir's image.
                cluster.sh(&node, "nft list ruleset")?;
            }
        }
        for (ends, words) in [
            ("acme/a svc/platform/echo", "delivered to Pod platform/a"),
            ("acme/a svc/platform/echo -6", "delivered to Pod platform/a"),
            ("acme/a svc/default/kubernetes", "leaves OVN through Node n2"),
            ("acme/a svc/platform/echo tcp 22", "no shared Service has"),
            ("platform/a svc/acme/echo", "delivered to Pod acme/a"),
            ("node//n1 svc/acme/echo", "delivered to Pod acme/a"),
        ] {
            says(cluster, &format!("trace {ends} --brief"), &[words, "service link on node n2"])?;
        }
        says(
            cluster,
            "trace acme/a svc/globex/web --brief",
            &["dropped", "not among its serviceLink.sharedServices"],
        )?;
        says(cluster, "explain tnet acme/main", &[": ok", "platform/echo", "acme/web", "on node n2"])?;
        says(cluster, "explain svc acme/echo", &["echo-exported", "platform, the host network"])?;
        edit(cluster, "acme", "svc/web", json!({ "type": "NodePort" }))?;
        says(cluster, "explain svc acme/web", &["Service acme/web: its NodePorts do not answer"])?;
        let flows = |scope: &str, words: &[&str]| {
            says(cluster, &format!("flows {scope} --no-follow --since 5m"), words)
        };
        flows("-n acme", &["Service platform/echo", "link to Vpc ovn-cluster (169.254.77.2) -> acme/a"])?;
        flows("-A", &["-> link to Vpc t-acme-main", "allowed  link to Vpc t-acme-main"])
    })
}
