//! `examples/tenants/`: two VPCs with the same CIDR, one behind OVN NAT and one behind a NAT gateway.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::flow::Flow;
use e2e::network::{outside_address, reaches, seen_as, wait_condition};
use e2e::servers::{self, blocked, eventually};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test, databases, loss};
use lab::checks::example::ready_pod;
use lab::checks::probe::{self, PodView, Source, url};
use lab::plan::Net;
use lab::progress::{at_once, say};
use lab::vlan::Vlan;
use lab::{api, netns, secondary};
use serde_json::{Value, json};

const GATEWAY: &str = "vpc-nat-gw-blue";

struct Example<'a> {
    cluster: &'a Cluster,
    folder: String,
}

/// An address of the external network, whose last group has the same digits in both families.
fn external(v4: bool, host: u8) -> IpAddr {
    if v4 { format!("192.0.2.{host}") } else { format!("2001:db8:100::{host}") }.parse().unwrap()
}

fn vip(v4: bool) -> IpAddr {
    if v4 { "10.221.0.1" } else { "fd00:10:221::1" }.parse().unwrap()
}

#[apply(cluster_test)]
fn two_tenants_with_one_cidr(cluster: &Cluster) -> Result<()> {
    let _attachments = secondary::enable(&cluster.lab)?;
    // Long before the node is cut off, since a new controller must first see it answer a probe.
    loss::controller_elsewhere(cluster, &cluster.nodes()?[1])?;
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/tenants").to_owned();
    let example = Example { cluster, folder };
    let checked = example.apply().and_then(|()| {
        example.every_node_answers_arp()?;
        at_once(vec![Box::new(|| example.traffic(true)), Box::new(|| example.traffic(false))])?;
        example.helpers_keep_tenants_apart()?;
        example.tools()?;
        example.health_checks()?;
        example.gateway_repairs_itself()?;
        example.egress_fails_over()
    });
    checked.and(example.delete())
}

impl Example<'_> {
    fn apply(&self) -> Result<()> {
        self.cluster.kubectl(&[
            "label",
            "nodes",
            "--all",
            "--overwrite",
            "ovn.kubernetes.io/external-gw=true",
        ])?;
        self.cluster.kubectl(&["apply", "-f", &self.folder])?;
        let kinds = "sg,slr,rlr,vpc-dns,ofip,osnat,odnat,vpc-nat-gw,eip,fip,snat,dnat,qos,veg";
        let waited = self.cluster.kubectl(&[
            "-n",
            "gateways",
            "wait",
            "--for=condition=Ready",
            "--timeout=3m",
            "--all",
            kinds,
        ]);
        waited.map(drop).with_context(|| self.cluster.kubectl(&["get", "pods", "-A"]).unwrap_or_default())
    }

    /// Deletes all objects at once, networks first.
    fn delete(&self) -> Result<()> {
        self.cluster.kubectl(&["delete", "--ignore-not-found", "--timeout=3m", "-f", &self.folder])?;
        self.cluster.kubectl(&["label", "nodes", "--all", "ovn.kubernetes.io/external-gw-"])?;
        eventually("the generated objects and rows to go", || {
            let left = self.cluster.kubectl(&[
                "get",
                "ips,vips,oeip,slr,deployments,statefulsets",
                "-A",
                "-o",
                "name",
            ])?;
            ensure!(
                !["vpc-dns", "slr-", "/red", ".red", "blue"].iter().any(|word| left.contains(word)),
                "{left}"
            );
            let rows = self.cluster.in_central(&[
                "ovsdb-client",
                "dump",
                "unix:/run/ovn/ovnnb_db.sock",
                "OVN_Northbound",
            ])?;
            ensure!(
                !["10.220.0.", "10.221.0.", "ovn.sg.", "VEG."].iter().any(|word| rows.contains(word)),
                "{rows}"
            );
            Ok(())
        })
    }

    fn pod(&self, tenant: &str, app: &str) -> Result<PodView> {
        ready_pod(&self.cluster.lab, tenant, app)
    }

    /// Waits until a page starts with `expected`.
    fn expect(&self, from: &Source, to: IpAddr, port: u16, path: &str, expected: &str) -> Result<()> {
        eventually(&format!("{from:?} to get {expected:?} from {}", url(to, port, path)), || {
            let page = probe::fetch(&self.cluster.lab, from, &url(to, port, path))?;
            ensure!(
                page.replace(['[', ']'], "").trim_start_matches("::ffff:").starts_with(expected),
                "got {page:?}"
            );
            Ok(())
        })
    }

    fn expect_source(&self, pod: &PodView, v4: bool, hosts: &[u8]) -> Result<()> {
        eventually(&format!("{}/{} to leave from {hosts:?}", pod.namespace, pod.name), || {
            let seen = seen_as(self.cluster, &pod.source(), v4)?;
            ensure!(hosts.iter().any(|host| external(v4, *host) == seen), "it is seen as {seen}");
            Ok(())
        })
    }

    /// The egress gateway has a replica on each node, and only one of the nodes is the gateway of `red`.
    fn every_node_answers_arp(&self) -> Result<()> {
        let host = e2e::sockets::Host::lab(self.cluster, "vlan100")?;
        [120, 121].map(|number| external(true, number)).iter().try_for_each(|ip| {
            let script = format!(
                "ip neighbor flush {ip}; ping -c 1 -W 1 {ip}; ip neighbor show {ip} | grep REACHABLE"
            );
            eventually(&format!("{ip} to answer ARP"), || {
                host.run(|| lab::run::check(&mut lab::run::command("sh", ["-c", &script])))
            })
        })
    }

    fn traffic(&self, v4: bool) -> Result<()> {
        // The outside host has only the lab's families; the host on VLAN 200 has both.
        let Ok(client) = outside_address(self.cluster, v4) else { return Ok(()) };
        for (tenant, other, shared, floating, balanced) in
            [("red", "blue", 100, 101, 102), ("blue", "red", 110, 111, 110)]
        {
            let (web, db) = (self.pod(tenant, "web")?, self.pod(tenant, "db")?);
            let (of_web, of_db) = (format!("{tenant} web-"), format!("{tenant} db-"));
            self.expect(&db.source(), vip(v4), 80, "/", &of_web)?;
            self.expect(&web.source(), db.address(v4)?, 9090, "/", &of_db)?;
            self.expect_source(&web, v4, &[shared])?;
            self.expect_source(&db, v4, &[floating])?;
            for (host, port, page) in [(balanced, 80, &of_web), (floating, 8080, &of_db)] {
                // From outside, with the client's address, and in a hairpin.
                self.expect(
                    &Source::Outside,
                    external(v4, host),
                    port,
                    "/cgi-bin/client",
                    &client.to_string(),
                )?;
                for from in [Source::Outside, web.source(), db.source()] {
                    self.expect(&from, external(v4, host), port, "/", page)?;
                }
            }
            blocked(self.cluster, &Source::Outside, &[external(v4, floating)], 9090)?;
            let private = self.pod(other, "db")?.address(v4)?;
            ensure!(!reaches(self.cluster, &web.source(), private)?, "{tenant} reaches {private} of {other}");
            blocked(self.cluster, &web.source(), &[private], 8080)?;
            eventually(&format!("{tenant} to resolve names"), || {
                let page =
                    probe::fetch(&self.cluster.lab, &db.source(), &format!("http://slr-{tenant}-web:8080/"))?;
                ensure!(page.starts_with(&of_web), "got {page:?}");
                Ok(())
            })?;
        }
        self.expect(&Source::Outside, external(v4, 100), 8000, "/", "red db-")
    }

    fn helpers_keep_tenants_apart(&self) -> Result<()> {
        let (lab, client) = (&self.cluster.lab, self.pod("red", "db")?.source());
        let api = probe::cluster_ips(lab, "default", "kubernetes")?[0].to_string();
        for name in ["slr-blue-web.blue.svc.cluster.local.", &api] {
            let answer = client.shell(lab, &format!("nslookup {name} 2>&1 || true"))?;
            ensure!(answer.contains("NXDOMAIN"), "red looks up {name}: {answer}");
        }
        let servers =
            api::list(lab, &format!("/api/v1/namespaces/{SYSTEM}/pods?labelSelector=k8s-app%3Dvpc-dns-red"))?;
        let server = probe::pod_view(servers.first().context("no DNS pod")?);
        let settings = "cd /proc/sys/net; cat ipv4/ip_forward ipv6/conf/all/forwarding";
        let forwarding = servers::shell(self.cluster, &server, settings)?;
        ensure!(forwarding.split_whitespace().eq(["0", "0"]), "the DNS pod forwards: {forwarding}");
        let capabilities = self
            .pod("gateways", "vpc-egress-gateway")?
            .source()
            .shell(lab, "grep CapBnd /proc/self/status")?;
        ensure!(
            capabilities.trim().ends_with("0000000000003000"),
            "more than NET_ADMIN and NET_RAW: {capabilities}"
        );
        Ok(())
    }

    fn expect_trace(
        &self,
        from: &PodView,
        packet: &str,
        verdict: &str,
        (kind, name): (&str, &str),
    ) -> Result<()> {
        let line = format!("trace {}/{} {packet} --brief -o json", from.namespace, from.name);
        let report: Value = serde_json::from_str(&databases::ko(self.cluster, &line)?)?;
        let mut hops = report["hops"].as_array().into_iter().flatten();
        ensure!(
            report["verdict"] == verdict && hops.any(|hop| hop["kind"] == kind && hop["name"] == name),
            "{line}: {report}"
        );
        Ok(())
    }

    fn tools(&self) -> Result<()> {
        let ko = |line: &str| databases::ko(self.cluster, line);
        let outside = outside_address(self.cluster, self.cluster.lab.plan.family.v4())?;
        for (tenant, packet, verdict, kind, name) in [
            ("red", "10.221.0.1 tcp 80", "delivered", "SwitchLBRule", "red-web"),
            ("blue", "10.221.0.1 tcp 80", "delivered", "SwitchLBRule", "blue-web"),
            ("red", "192.0.2.102 tcp 80", "delivered", "RouterLBRule", "red-web"),
            ("red", "192.0.2.101 tcp 8080", "delivered", "OvnFip", "red-db"),
            ("red", "192.0.2.100 tcp 8000", "delivered", "OvnDnatRule", "red-db"),
            ("red", &format!("{outside} tcp 80"), "delivered", "OvnSnatRule", "red"),
            ("blue", &format!("{outside} tcp 80"), "delivered", "IptablesSnatRule", "blue"),
        ] {
            self.expect_trace(&self.pod(tenant, "web")?, packet, verdict, (kind, name))?;
        }
        self.expect_trace(
            &self.pod(SYSTEM, GATEWAY)?,
            "10.220.0.200 tcp 9090",
            "dropped",
            ("SecurityGroup", "blue"),
        )?;
        for (object, word) in [
            ("ovn-fips red-db", "dnat_and_snat"),
            ("security-groups red", "ovn.sg.red"),
            ("vpc-nat-gateways blue", GATEWAY),
        ] {
            let text = ko(&format!("explain {object} --verbose"))?;
            ensure!(text.contains(word), "explain {object}: {text}");
        }
        ko("verify").map(drop)
    }

    /// A backend that stays Ready but no longer listens is taken out.
    fn health_checks(&self) -> Result<()> {
        let (broken, client) = (self.pod("red", "web")?, self.pod("red", "db")?);
        broken.source().shell(
            &self.cluster.lab,
            "kill $(ps -o pid,args | awk '$2 == \"httpd\" && $NF == 8080 {print $1}')",
        )?;
        eventually("only the other backend to answer", || {
            let script = format!(
                "for n in $(seq 20); do timeout 5 wget -q -O - {} || exit; done",
                url(vip(true), 80, "/")
            );
            let pages = client.source().shell(&self.cluster.lab, &script)?;
            ensure!(
                pages.lines().collect::<BTreeSet<_>>().len() == 1 && !pages.contains(&broken.name),
                "{pages}"
            );
            Ok(())
        })
    }

    fn gateway_repairs_itself(&self) -> Result<()> {
        let (lab, web) = (&self.cluster.lab, Source::Vlan(Vlan::V100));
        let gateway = self.pod(SYSTEM, GATEWAY)?;
        let timed = |what: &str, host: u8, port: u16, fault: &dyn Fn() -> Result<String>| {
            fault()?;
            let started = Instant::now();
            eventually(what, || {
                web.shell(
                    lab,
                    &format!("curl -fsS --noproxy '*' -m 0.3 {}", url(external(true, host), port, "/")),
                )
            })?;
            say(format!("{what}: {:.1?} (target 5 s)", started.elapsed()));
            anyhow::Ok(())
        };
        let in_gateway = |script: &str| servers::shell(self.cluster, &gateway, script);
        timed("rules deleted by hand are back", 111, 8080, &|| in_gateway("nft flush ruleset"))?;
        timed("a restarted container restores its rules", 111, 8080, &|| {
            // Stopped first, so that only the next container can repair them.
            let node = lab.node(&gateway.node)?;
            let pids = self.cluster.sh(&node, "pidof weir-gateway")?;
            let own = in_gateway("readlink /proc/thread-self/ns/net")?;
            let is_own = |pid: &&str| {
                self.cluster.sh(&node, &format!("readlink /proc/{pid}/ns/net")).is_ok_and(|net| net == own)
            };
            let pid = pids.split_whitespace().find(is_own).context("no agent in the gateway pod")?;
            self.cluster.sh(&node, &format!("kill -STOP {pid}"))?;
            in_gateway("nft flush ruleset; ip address del 192.0.2.111/32 dev net1")?;
            self.cluster.sh(&node, &format!("kill -KILL {pid}"))
        })?;
        timed("a changed rule takes effect", 110, 81, &|| {
            let patch = json!({ "spec": { "externalPort": "81" } }).to_string();
            self.cluster.kubectl(&["patch", "dnat", "blue-web", "--type=merge", "-p", &patch])
        })?;
        // The new pod has another MAC. The host sends nothing, so it learns that only from an announcement.
        let mac =
            json!({ "tenants-external.kube-system.ovn.kubernetes.io/mac_address": "02:00:00:00:01:11" });
        let patch = json!({ "spec": { "annotations": mac } }).to_string();
        self.cluster.kubectl(&["patch", "vpc-nat-gw", "blue", "--type=merge", "-p", &patch])?;
        eventually("the new gateway pod to announce its EIPs", || {
            let neighbor = web.shell(lab, "ip neighbor show 192.0.2.111")?;
            ensure!(neighbor.contains("02:00:00:00:01:11"), "the host has {neighbor}");
            Ok(())
        })?;
        wait_condition(self.cluster, "vpc-nat-gateways", "blue", "Ready", "True")?;
        self.expect(&web, external(true, 111), 8080, "/", "blue db-")
    }

    fn egress_fails_over(&self) -> Result<()> {
        let (cluster, lab) = (self.cluster, &self.cluster.lab);
        let admitted = json!({ "spec": { "namespaces": ["red", "tenant-client"] } }).to_string();
        cluster.kubectl(&["patch", "vpc", "red", "--type=merge", "-p", &admitted])?;
        let namespace = Namespace::create(cluster, "tenant-client")?;
        let [master, other] = [0, 1].map(|index| cluster.nodes().map(|nodes| nodes[index].clone()));
        let (master, other) = (master?, other?);
        // The last bits of these addresses choose the replica on the other node.
        let annotations = json!({
            "ovn.kubernetes.io/logical_switch": "red-net", "ovn.kubernetes.io/ip_address": "10.220.0.84,fd00:10:220::54",
        });
        let [client] = servers::start(&namespace, [("client", &master.name, annotations)])?;
        cluster.kubectl(&["-n", &namespace.name, "label", "pod", "client", "egress=gateway"])?;
        for v4 in lab.plan.family.select(true, false) {
            self.expect_source(&client, v4, &[120, 121])?;
        }
        self.expect_trace(&client, "192.0.2.2 tcp 80", "delivered", ("VpcEgressGateway", "gateways/egress"))?;
        let replicas = |count: usize| {
            eventually(&format!("{count} replicas in use"), || {
                let gateway =
                    api::get(lab, "/apis/kubeovn.io/v1/namespaces/gateways/vpc-egress-gateways/egress")?;
                ensure!(gateway["status"]["replicas"] == count, "{}", gateway["status"]);
                Ok(())
            })
        };
        let measure = |what: &str, fault: &dyn Fn() -> Result<()>| {
            replicas(2)?;
            let hosts =
                [Vlan::V100, Vlan::V200].into_iter().flat_map(|vlan| [vlan.host(true), vlan.gateway(true)]);
            let flows = hosts.map(|host| Flow::start(cluster, &client, host)).collect::<Result<Vec<_>>>()?;
            fault()?;
            (0..4).try_for_each(|_| self.expect_source(&client, lab.plan.family.v4(), &[120, 121]))?;
            let losses = flows.into_iter().map(Flow::end).collect::<Result<Vec<_>>>()?;
            let gap = losses.iter().map(|loss| loss.outage).max().unwrap_or_default();
            say(format!("{what}: egress stopped for {gap:.2?} (target 3 s)"));
            anyhow::Ok(())
        };
        measure("a replica is deleted", &|| {
            let selector = format!("--field-selector=spec.nodeName={}", other.name);
            cluster
                .kubectl(&[
                    "-n",
                    "gateways",
                    "delete",
                    "pods",
                    "--selector=app=vpc-egress-gateway",
                    &selector,
                ])
                .map(drop)
        })?;
        let cut = measure("a replica's node is cut off", &|| {
            netns::cut(&lab.plan, &other.member(), &Net::ALL)?;
            replicas(1)?;
            loss::ensure_ready(cluster, &other)
        });
        netns::heal(&lab.plan, &other.member(), &Net::ALL)?;
        cut.and_then(|()| replicas(2))
    }
}
