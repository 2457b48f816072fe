//! Two labs share Services, set up as the manual says.

use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::databases::ko;
use e2e::lifecycle::with_lab;
use e2e::load_balancer::{expect_warning, gap, patch};
use e2e::servers::{self, PORT, eventually, service, start};
use e2e::settings::upgrade;
use e2e::sockets::Host;
use e2e::workload::Namespace;
use lab::checks::example;
use lab::checks::probe::{self, PodView, url};
use lab::images::Binaries;
use lab::install::Options;
use lab::plan::{Family, HOST_CONTROL, HOST_NODES, Net};
use lab::progress::{say, step};
use lab::{api, control, demo, software};
use serde_json::json;

use super::{expect_status, join_networks, server};

const SHOP: &str = "shop";
const WEB: &str = "web.shop.svc.clusterset.local";
const AGENT: &str = "weir-global-services";

fn kubectl(cluster: &Cluster, line: &str) -> Result<String> {
    cluster.kubectl(&line.split(' ').collect::<Vec<_>>())
}

fn connect(east: &Cluster, west: &Cluster) -> Result<()> {
    join_networks(east, west)?;
    let text = example::read("interconnection.yaml", Family::Dual)?
        .replace("192.0.2.11", &server(east)?.to_string())
        .replace("n2,n3", "n1")
        .replace("ic-tls: \"true", "ic-tls: \"false");
    api::apply(&east.lab, &text)?;
    api::apply(&west.lab, &text.replace("east", "west").replace("231", "232"))?;

    for (cluster, has_server) in [(east, true), (west, false)] {
        api::apply(&cluster.lab, &software::multi_cluster_definitions(&cluster.lab.cache)?)?;
        let values = [
            &format!("interconnection.server.enabled={has_server}"),
            "interconnection.server.tls=false",
            "interconnection.globalServices.enabled=true",
            "interconnection.globalServices.peerTimeoutSeconds=20",
        ];
        upgrade(cluster, &values)?;
    }
    expect_status(east, "connected to west; prefixes routed: 2")?;

    let peers = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "weir-peers", "namespace": SYSTEM },
        "stringData": { "east": kubeconfig(east)?, "west": kubeconfig(west)?, "north": "{" },
    });
    for (cluster, peer) in [(east, west), (west, east)] {
        route_to_api_server(cluster, peer, east)?;
        api::apply(&cluster.lab, &peers.to_string())?;
    }
    expect_warning(east, SYSTEM, "weir-peers", "the peer north: its kubeconfig is invalid")
}

/// Leads a cluster's node to its peer's API server, through the labs' router and the peer's node.
fn route_to_api_server(cluster: &Cluster, peer: &Cluster, east: &Cluster) -> Result<()> {
    let api_server = peer.lab.plan.v4(Net::Management, HOST_CONTROL).to_string();
    let router = cluster.lab.plan.v4(Net::Underlay, super::ROUTER);
    cluster.sh(&cluster.lab.node("n1")?, &format!("ip route add {api_server} via {router}"))?;

    let [outer, inner] = [Net::Underlay, Net::Management].map(|net| peer.lab.plan.v4(net, HOST_NODES + 1));
    lab::run::run(
        "ip",
        ["-n", &east.lab.plan.netns("net"), "route", "add", &api_server, "via", &outer.to_string()],
    )?;

    let back = format!("ip route add {}/24 via {inner}", cluster.lab.plan.v4(Net::Underlay, 0));
    probe::Source::Control.shell(&peer.lab, &back).map(drop)
}

fn kubeconfig(cluster: &Cluster) -> Result<String> {
    let read = |template: &str| {
        cluster.kubectl(&[
            "-n",
            SYSTEM,
            "get",
            "secret/weir-peer-token",
            &format!("-o=go-template={template}"),
        ])
    };
    let token = eventually("the token", || read("{{.data.token | base64decode}}"))?;
    let server = json!({ "server": cluster.lab.plan.api_url(), "certificate-authority-data": read(r#"{{index .data "ca.crt"}}"#)? });

    let kubeconfig = json!({
        "clusters": [{ "name": "peer", "cluster": server }],
        "users": [{ "name": "peer", "user": { "token": token } }],
        "contexts": [{ "name": "peer", "context": { "cluster": "peer", "user": "peer" } }],
        "current-context": "peer",
    });
    Ok(kubeconfig.to_string())
}

fn configure_dns(cluster: &Cluster) -> Result<()> {
    const IMAGE: &str = "localhost/coredns:multicluster";
    software::import_image(&cluster.lab, IMAGE, &software::coredns(&cluster.lab.cache)?)?;
    kubectl(cluster, "create clusterrole coredns-imports --verb=list,watch --resource=serviceimports")?;
    kubectl(
        cluster,
        "create clusterrolebinding coredns-imports --clusterrole=coredns-imports --serviceaccount=kube-system:coredns",
    )?;

    let corefile = kubectl(cluster, "-n kube-system get configmap/coredns -o=jsonpath={.data.Corefile}")?
        .replace("cluster.local", "cluster.local clusterset.local")
        .replace("pods insecure", "multicluster clusterset.local\npods insecure");
    patch(cluster, SYSTEM, "configmap/coredns", &json!({ "data": { "Corefile": corefile } }))?;
    kubectl(cluster, &format!("-n kube-system set image deployment/coredns coredns={IMAGE}"))?;
    kubectl(cluster, "-n kube-system rollout status deployment/coredns --timeout=2m").map(drop)
}

fn export(cluster: &Cluster, name: &str) -> Result<()> {
    let metadata = json!({ "name": name, "namespace": SHOP });
    let export = json!({ "apiVersion": "multicluster.x-k8s.io/v1beta1", "kind": "ServiceExport", "metadata": metadata });
    api::apply(&cluster.lab, &export.to_string())
}

fn expect_output(cluster: &Cluster, line: &str, words: &str) -> Result<()> {
    eventually(&format!("`{line}` to print {words:?}"), || {
        let output = ko(cluster, line)?;
        ensure!(output.contains(words), "{output}");
        Ok(())
    })
}

/// Waits until 20 requests in a row succeed, and exactly these pods answer them.
fn expect_answers(cluster: &Cluster, client: &PodView, url: &str, pods: &[&str]) -> Result<()> {
    eventually(&format!("{pods:?} to answer {url}"), || {
        let script = format!("for i in $(seq 20); do timeout 3 wget -qO- {url} || exit 1; done");
        let answers = client.source().shell(&cluster.lab, &script)?;
        let answers: BTreeSet<_> = answers.lines().collect();
        ensure!(answers.iter().eq(pods), "{answers:?} answer");
        Ok(())
    })
}

struct Shop<'a> {
    east: &'a Cluster,
    west: &'a Cluster,
    /// In `east`.
    client: PodView,
}

impl Shop<'_> {
    fn expect_backends(&self, pods: &[&str]) -> Result<()> {
        expect_answers(self.east, &self.client, WEB, pods)?;
        let ips = probe::cluster_ips(&self.east.lab, SHOP, "web-clusterset")?;
        ips.iter().try_for_each(|ip| expect_answers(self.east, &self.client, &url(*ip, 80, "/"), pods))
    }

    fn headless(&self, there: &Namespace<'_>) -> Result<()> {
        let mut member = servers::server(there, "db-0", "n1", &json!({ crds::keys::LOGICAL_SWITCH: "west" }));
        member["spec"]["hostname"] = "db-0".into();
        member["spec"]["subdomain"] = "db".into();
        there.apply(&[member])?;
        export(self.west, "db")?;
        expect_output(self.west, "explain serviceexport shop/db", "Service shop/db does not exist")?;

        let mut spec = e2e::routed::service_spec("db", PORT);
        spec["clusterIP"] = "None".into();
        e2e::routed::create(self.west, "Service", SHOP, "db", spec)?;
        expect_output(self.east, "explain serviceimport shop/db", "west: 2 ready")?;
        for name in ["db", "db-0.west.db"] {
            expect_answers(
                self.east,
                &self.client,
                &format!("{name}.shop.svc.clusterset.local:{PORT}"),
                &["db-0"],
            )?;
        }

        let address = example::ready_pod(&self.west.lab, SHOP, "db")?.addresses[0];
        eventually("a reverse lookup", || {
            let script = format!("nslookup {address} | grep db-0.db-clusterset.shop.svc.cluster.local");
            self.client.source().shell(&self.east.lab, &script)
        })?;

        kubectl(self.west, "-n shop delete service db")?;
        e2e::routed::create(self.west, "Service", SHOP, "db", e2e::routed::service_spec("db", PORT))?;
        eventually("the import to get addresses", || {
            let ips =
                kubectl(self.east, "-n shop get serviceimport db -o=jsonpath={.spec.ipFamilies}{.spec.ips}")?;
            ensure!(ips.starts_with(r#"["IPv4","IPv6"]["10."#), "{ips}");
            Ok(())
        })?;
        expect_answers(self.east, &self.client, &format!("db-clusterset:{PORT}"), &["db-0"])
    }

    fn a_peer_cannot_claim_local_addresses(&self) -> Result<()> {
        let slice = json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
            "metadata": { "name": "claim", "namespace": SHOP, "labels": { "kubernetes.io/service-name": "web" } },
            "ports": [{ "name": "", "port": PORT }], "endpoints": [{ "addresses": [self.client.addresses[0]] }],
        });
        api::apply(&self.west.lab, &slice.to_string())?;
        expect_output(self.east, "explain serviceimport shop/web", "is not routed to west")?;
        self.expect_backends(&["web-east", "web-west"])?;
        kubectl(self.west, "-n shop delete endpointslice claim").map(drop)
    }

    fn local_endpoints_are_preferred_while_they_exist(&self) -> Result<()> {
        let prefer = |value| {
            patch(self.east, SHOP, "service/web", &json!({ "spec": { "trafficDistribution": value } }))
        };
        prefer(Some("PreferClose"))?;
        self.expect_backends(&["web-east"])?;

        let client = Host::pod(self.east, &self.client)?;
        let ip = probe::cluster_ips(&self.east.lab, SHOP, "web-clusterset")?[0];
        kubectl(self.east, "-n shop label pod web-east app-")?;
        say(format!(
            "the local backend left: no new connection for {:.1?}",
            gap(&client, ip, Instant::now())?
        ));
        self.expect_backends(&["web-west"])?;
        for words in ["leaves for the zone west", "ServiceImport shop/web"] {
            expect_output(self.east, &format!("trace shop/client {WEB} --brief"), words)?;
        }

        kubectl(self.east, "-n shop label pod web-east app=web")?;
        prefer(None)?;
        self.expect_backends(&["web-east", "web-west"])
    }

    /// A hung API server still accepts connections.
    fn a_lost_peer_is_withdrawn(&self) -> Result<()> {
        let pid = control::record(&self.west.lab, "kube-apiserver").context("no API server")?.pid.to_string();
        lab::run::run("kill", ["-STOP", &pid])?;
        let outcome = self.carry_on_alone();
        lab::run::run("kill", ["-CONT", &pid])?;
        outcome?;
        self.expect_backends(&["web-east", "web-west"])
    }

    fn carry_on_alone(&self) -> Result<()> {
        expect_warning(self.east, SYSTEM, "weir-peers", "the peer west: its API server gave no answer")?;
        kubectl(self.east, &format!("-n kube-system delete pods --selector=app={AGENT}"))?;
        self.east.wait_system(AGENT, 1)?;

        kubectl(
            self.east,
            "-n shop delete endpointslices -l multicluster.kubernetes.io/source-cluster=east",
        )?;
        expect_output(self.east, "explain serviceimport shop/web", "east: 2 ready")?;
        self.expect_backends(&["web-east", "web-west"])?;

        expect_output(self.east, "explain serviceimport shop/db", "the endpoints of west are withdrawn")?;
        self.expect_backends(&["web-east"])
    }

    fn imports_end_with_their_exports(&self) -> Result<()> {
        patch(self.west, SHOP, "service/web", &json!({ "spec": { "sessionAffinity": "ClientIP" } }))?;
        expect_output(self.west, "explain serviceexport shop/web", "that of east is older")?;

        kubectl(self.west, "label namespace shop ovn.kubernetes.io/isolation=restricted")?;
        expect_output(self.west, "explain serviceexport shop/web", "namespace shop is restricted")?;
        self.expect_backends(&["web-east"])?;

        kubectl(self.east, "-n shop delete serviceexport web")?;
        let list = format!(
            "get serviceimports,services,endpointslices -A -o=name -l app.kubernetes.io/managed-by={AGENT}"
        );
        eventually("the imports to go", || {
            let left = kubectl(self.east, &list)? + &kubectl(self.west, &list)?;
            ensure!(left.trim().is_empty(), "{left}");
            Ok(())
        })
    }
}

fn share(east: &Cluster, west: &Cluster) -> Result<()> {
    step("connect the clusters", || connect(east, west))?;
    configure_dns(east)?;

    let here = Namespace::create(east, SHOP)?;
    let there = Namespace::create(west, SHOP)?;
    let subnet = |name| json!({ crds::keys::LOGICAL_SWITCH: name });
    let [client, _] = start(&here, [("client", "n1", subnet("east")), ("web-east", "n1", subnet("east"))])?;
    let [remote] = start(&there, [("web-west", "n1", subnet("west"))])?;
    for (cluster, namespace) in [(east, &here), (west, &there)] {
        service(cluster, namespace, "web", json!({}))?;
        export(cluster, "web")?;
    }
    expect_output(west, "explain serviceimport shop/web", "east: 2 ready")?;

    let shop = Shop { east, west, client };
    shop.expect_backends(&["web-east", "web-west"])?;
    expect_answers(west, &remote, "web-clusterset", &["web-east", "web-west"])?;
    step("a headless Service", || shop.headless(&there))?;
    step("a peer's false endpoint", || shop.a_peer_cannot_claim_local_addresses())?;
    step("local endpoints first", || shop.local_endpoints_are_preferred_while_they_exist())?;
    step("a lost API server", || shop.a_lost_peer_is_withdrawn())?;
    step("conflicts and removal", || shop.imports_end_with_their_exports())
}

#[test]
fn two_clusters_share_services() -> Result<()> {
    let create = |name: &str| demo::prepare(name, 1, Family::Dual, Binaries::Build, &Options::default());
    with_lab("east", create, |east| with_lab("west", create, |west| share(east, west)))
}
