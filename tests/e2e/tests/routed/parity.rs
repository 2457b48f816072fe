//! The same connections, lookups and policies in the default network and in a routed tenant's.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::routed::{create, edit, pod_spec, service_spec, start, with_class};
use e2e::servers::eventually;
use e2e::sockets::Host;
use e2e::workload::Namespace;
use e2e::zone::Zone;
use e2e::{apply, cluster_test};
use hickory_proto::op::Query;
use hickory_proto::rr::{Name, RecordType};
use lab::checks::example::ready_pod;
use lab::checks::probe;
use lab::checks::routed::CLIENTS;
use lab::progress::at_once;
use serde_json::{Value, json};

use super::PORT;
use crate::service_links::dns::ask;
use crate::service_links::host;

const TENANT: &str = "team-a";
const PLAIN: &str = "plain";

/// Below `svc.cluster.local`.
const NAMES: &str = "web.team-a WEB.Team-A _tcp._tcp.web.team-a members.team-a member-0.members.team-a \
    _tcp._tcp.members.team-a to-own.team-a to-shared.team-a to-outside.team-a missing.team-a team-a \
    kubernetes.default _https._tcp.kubernetes.default shared.infra _udp._udp.shared.infra missing.shared.infra";

/// The pods `first`, whose first lookup must succeed, and `web`, with Services of every kind.
fn install(cluster: &Cluster, namespace: &str) -> Result<()> {
    let mut first =
        pod_spec("n1", "nslookup -retry=1 -type=a kubernetes.default.svc.cluster.local.; exec sleep 3600");
    first["restartPolicy"] = "Never".into();
    first["hostname"] = "member-0".into();
    first["subdomain"] = "members".into();
    create(cluster, "Pod", namespace, "first", first)?;
    start(cluster, [[namespace, "web", "n2"]])?;

    let mut headless = service_spec("first", PORT);
    headless["clusterIP"] = "None".into();
    let alias = |target: &str| json!({ "type": "ExternalName", "externalName": target });
    for (name, spec) in [
        ("web", service_spec("web", PORT)),
        ("empty", service_spec("none", PORT)),
        ("members", headless),
        ("to-own", alias(&format!("web.{namespace}.svc.cluster.local"))),
        ("to-shared", alias("shared.infra.svc.cluster.local")),
        ("to-outside", alias("192-0-2-9.example.com")),
        ("to-other", alias("web.plain.svc.cluster.local")),
    ] {
        create(cluster, "Service", namespace, name, spec)?;
    }
    host(cluster, namespace, "web")?.serving(&[PORT]).map(drop)
}

/// What became of one connection, in words that do not depend on the addresses.
fn outcome(client: &Host, to: SocketAddr) -> String {
    let stream = client.run(|| Ok(TcpStream::connect_timeout(&to, Duration::from_secs(2))));
    match stream.unwrap() {
        Err(error) => error.kind().to_string(),
        Ok(_) if to.port() != PORT => "open".into(),
        Ok(stream) => {
            let own = stream.local_addr().unwrap().ip().to_string();
            let answers = [client.ask(to), client.stream((to.ip(), PORT)).and_then(|udp| udp.ask())];
            format!(
                "open; TCP and UDP keep their source: {:?}",
                answers.map(|it| it.ok().map(|it| it.ends_with(&own)))
            )
        }
    }
}

fn connections(cluster: &Cluster, namespace: &str) -> Result<BTreeMap<String, String>> {
    let lab = &cluster.lab;
    let first = &host(cluster, namespace, "first")?;
    let web = &host(cluster, namespace, "web")?;
    let ingress = &host(cluster, CLIENTS, "client")?;
    let scraper = &host(cluster, CLIENTS, "shared")?;
    let [other_node, own_node] = [&Host::lab(cluster, "n1")?, &Host::lab(cluster, "n2")?];
    let pod = ready_pod(lab, namespace, "web")?.addresses;
    let service = probe::cluster_ips(lab, namespace, "web")?;

    let paths = [
        ("pod", first, &pod, PORT),
        ("service", first, &service, PORT),
        ("itself", web, &service, PORT),
        ("wrong-port", first, &service, 1),
        ("empty", first, &probe::cluster_ips(lab, namespace, "empty")?, PORT),
        ("api", first, &probe::cluster_ips(lab, "default", "kubernetes")?, 443),
        ("dns", first, &probe::cluster_ips(lab, SYSTEM, "kube-dns")?, 53),
        ("shared", first, &probe::cluster_ips(lab, CLIENTS, "shared")?, PORT),
        ("outside", first, &lab::outside::addresses(lab), PORT),
        ("ingress", ingress, &service, PORT),
        ("scraper", scraper, &pod, PORT),
        ("own-node", own_node, &pod, PORT),
        ("other-node", other_node, &service, PORT),
    ];
    let mut attempts = Vec::<Box<dyn FnOnce() -> Result<(String, String)> + Send>>::new();
    for (name, client, addresses, port) in paths {
        for ip in addresses.iter().copied() {
            attempts.push(Box::new(move || {
                Ok((format!("{name} v4={}", ip.is_ipv4()), outcome(client, (ip, port).into())))
            }));
        }
    }
    Ok(at_once(attempts)?.into_iter().collect())
}

/// Policies for all pods of a namespace, each with the paths that stay open.
fn policies(cluster: &Cluster) -> Result<Vec<(Value, &'static str)>> {
    let peer = |namespace: &str, labels: Value| {
        let namespaces = json!({ "matchLabels": { "kubernetes.io/metadata.name": namespace } });
        json!([{ "namespaceSelector": namespaces, "podSelector": { "matchLabels": labels } }])
    };
    let slice = lab::api::get(
        &cluster.lab,
        "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes",
    )?;
    let api: IpAddr = lab::api::text(&slice, "/endpoints/0/addresses/0").parse()?;
    let api = format!("{api}/{}", if api.is_ipv4() { 32 } else { 128 });

    let to_api =
        json!({ "to": [{ "ipBlock": { "cidr": api } }], "ports": [{ "port": slice["ports"][0]["port"] }] });
    let to_dns = json!({ "to": peer(SYSTEM, json!({ "k8s-app": "kube-dns" })), "ports": [{ "port": 53 }] });
    let platform = peer(CLIENTS, json!({ "app": "shared" }));
    let own = json!([{ "podSelector": {} }]);
    Ok(vec![
        (json!({ "ingress": [], "egress": [] }), "itself own-node"),
        (
            json!({ "ingress": [{ "from": platform }], "egress": [to_api, to_dns] }),
            "api dns itself own-node scraper",
        ),
        (
            json!({ "ingress": [{ "from": own }], "egress": [{ "to": own }, { "to": platform }] }),
            "itself own-node pod service shared",
        ),
        (json!({ "ingress": [{}], "egress": [{}] }), ALL),
    ])
}

const ALL: &str = "api dns ingress itself other-node outside own-node pod scraper service shared";

fn expect_same_connections(cluster: &Cluster, open: &str) -> Result<()> {
    eventually("both networks to agree", || {
        let expected = connections(cluster, PLAIN)?;
        let found = connections(cluster, TENANT)?;
        for (path, outcome) in &found {
            ensure!(*outcome == expected[path], "{path}: {outcome} instead of {}", expected[path]);
            let is_open = open.split(' ').any(|name| path.starts_with(&format!("{name} ")));
            ensure!(outcome.starts_with("open") == is_open, "{path}: {outcome} in both networks");
        }
        Ok(())
    })
}

fn expect_same_answers(cluster: &Cluster) -> Result<()> {
    let lab = &cluster.lab;
    let tenant = host(cluster, TENANT, "first")?;
    let plain = host(cluster, PLAIN, "first")?;
    let server = probe::cluster_ips(lab, SYSTEM, "kube-dns")?[0];

    let services = NAMES.split_whitespace().map(|name| format!("{name}.svc.cluster.local."));
    let others =
        ["10-176-0-9.team-a.pod.cluster.local.", "dns-version.cluster.local.", "192-0-2-9.example.com."];
    let mut queries = Vec::new();
    for name in services.chain(others.map(String::from)) {
        let name = Name::from_ascii(name)?;
        let kinds = [RecordType::A, RecordType::AAAA, RecordType::SRV, RecordType::CNAME, RecordType::TXT];
        queries.extend(kinds.map(|kind| Query::query(name.clone(), kind)));
    }
    let addresses = [
        probe::cluster_ips(lab, TENANT, "web")?,
        probe::cluster_ips(lab, CLIENTS, "shared")?,
        ready_pod(lab, TENANT, "first")?.addresses,
    ];
    queries.extend(addresses.concat().into_iter().map(|ip| Query::query(ip.into(), RecordType::PTR)));
    for query in &queries {
        let [expected, answer] = [ask(&plain, server, query)?, ask(&tenant, server, query)?];
        ensure!(answer == expected, "{query}: {answer} instead of {expected}");
    }

    let foreign = probe::cluster_ips(lab, PLAIN, "web")?[0];
    let kind = if foreign.is_ipv4() { RecordType::A } else { RecordType::AAAA };
    for query in [
        Query::query(Name::from_ascii("web.plain.svc.cluster.local.")?, kind),
        Query::query(Name::from_ascii("to-other.team-a.svc.cluster.local.")?, kind),
        Query::query(foreign.into(), RecordType::PTR),
    ] {
        let [shown, hidden] = [ask(&plain, server, &query)?, ask(&tenant, server, &query)?];
        ensure!(
            shown.contains("web.plain") && hidden == "Non-Existent Domain {}",
            "{query}: {shown} and {hidden}"
        );
    }
    Ok(())
}

#[apply(cluster_test)]
fn a_tenant_differs_from_the_default_network_only_by_its_isolation(cluster: &Cluster) -> Result<()> {
    let _zone = Zone::start(cluster)?;
    with_class(cluster, || {
        let _plain = Namespace::create(cluster, PLAIN)?;
        [TENANT, PLAIN].into_iter().try_for_each(|namespace| install(cluster, namespace))?;
        start(cluster, [[CLIENTS, "shared", "n1"]])?;
        host(cluster, CLIENTS, "shared")?.serving(&[PORT])?;
        Host::lab(cluster, "out")?.serving(&[PORT])?;
        edit(cluster, json!({ "privateCIDRs": lab::outside::addresses(&cluster.lab) }))?;
        create(cluster, "Service", CLIENTS, "shared", service_spec("shared", PORT))?;
        edit(cluster, json!({ "sharedServices": ["default/kubernetes", "infra/shared"] }))?;

        expect_same_connections(cluster, ALL)?;
        eventually("both servers to agree", || expect_same_answers(cluster))?;

        for (mut policy, open) in policies(cluster)? {
            policy["podSelector"] = json!({});
            policy["policyTypes"] = json!(["Ingress", "Egress"]);
            for namespace in [TENANT, PLAIN] {
                create(cluster, "NetworkPolicy", namespace, "all", policy.clone())?;
            }
            cluster.settle_flows()?;
            expect_same_connections(cluster, open).with_context(|| policy.to_string())?;
        }

        // The last policies allow everything, and still do not connect the two.
        for [from, to] in [[TENANT, PLAIN], [PLAIN, TENANT]] {
            let addresses: Vec<_> = ready_pod(&cluster.lab, to, "web")?
                .addresses
                .into_iter()
                .map(|ip| (ip, PORT).into())
                .collect();
            super::closed(&host(cluster, from, "first")?, &addresses)?;
        }
        Ok(())
    })
}
