//! A tenant's DNS beside the cluster's.

use std::collections::BTreeSet;
use std::net::{IpAddr, UdpSocket};
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::servers::eventually;
use e2e::sockets::Host;
use e2e::zone::Zone;
use e2e::{apply, cluster_test};
use hickory_proto::op::{Message, Query};
use hickory_proto::rr::{Name, RecordType};
use lab::checks::example::ready_pod;
use lab::checks::probe;
use lab::checks::service_links::start_tenants;
use serde_json::json;

use super::{create, echo, edit_link, host, with_class};

/// Below `svc.cluster.local`.
const NAMES: &str = "web.acme WEB.Acme _http._tcp.web.acme members.acme member-0.members.acme _http._tcp.members.acme \
    to-own.acme to-shared.acme to-outside.acme missing.acme acme \
    kubernetes.default _https._tcp.kubernetes.default echo.platform _udp._udp.echo.platform missing.echo.platform";

/// The response code and the records, without their order and lifetimes.
pub(crate) fn ask(client: &Host, server: IpAddr, query: &Query) -> Result<String> {
    let mut request = Message::query();
    request.metadata.recursion_desired = true;
    request.add_query(query.clone());

    let socket = client.run(|| Ok(UdpSocket::bind("[::]:0")?))?;
    socket.set_read_timeout(Some(Duration::from_secs(3)))?;
    socket.send_to(&request.to_vec()?, (server, 53))?;
    let mut bytes = [0; 4096];
    let length = socket.recv(&mut bytes)?;

    let response = Message::from_vec(&bytes[..length])?;
    let records = response.answers.iter().chain(&response.additionals);
    let records: BTreeSet<_> = records.map(|it| format!("{} {}", it.name, it.data).to_lowercase()).collect();
    Ok(format!("{} {records:?}", response.metadata.response_code))
}

fn create_services(cluster: &Cluster) -> Result<()> {
    let ports = json!([{ "name": "http", "port": 80 }]);
    let headless = json!({ "clusterIP": "None", "selector": { "app": "first" }, "ports": ports, "ipFamilyPolicy": "PreferDualStack" });
    create(cluster, ("v1", "Service"), "acme", "members", headless)?;

    for (name, target) in [
        ("to-own", "web.acme.svc.cluster.local"),
        ("to-shared", "echo.platform.svc.cluster.local"),
        ("to-outside", "192-0-2-9.example.com"),
    ] {
        create(
            cluster,
            ("v1", "Service"),
            "acme",
            name,
            json!({ "type": "ExternalName", "externalName": target }),
        )?;
    }
    Ok(())
}

fn queries(cluster: &Cluster) -> Result<Vec<Query>> {
    let services = NAMES.split_whitespace().map(|name| format!("{name}.svc.cluster.local."));
    let others =
        ["10-200-0-9.acme.pod.cluster.local.", "dns-version.cluster.local.", "192-0-2-9.example.com."];
    let mut queries = Vec::new();
    for name in services.chain(others.map(String::from)) {
        let name = Name::from_ascii(name)?;
        let kinds = [RecordType::A, RecordType::AAAA, RecordType::SRV, RecordType::CNAME, RecordType::TXT];
        queries.extend(kinds.map(|kind| Query::query(name.clone(), kind)));
    }

    for (namespace, name) in [("acme", "web"), ("platform", "echo"), ("default", "kubernetes")] {
        let addresses = probe::cluster_ips(&cluster.lab, namespace, name)?;
        queries.extend(addresses.into_iter().map(|ip| Query::query(ip.into(), RecordType::PTR)));
    }
    Ok(queries)
}

#[apply(cluster_test)]
fn answers_equal_those_of_the_cluster_from_the_first_pod_on(cluster: &Cluster) -> Result<()> {
    let _zone = Zone::start(cluster)?;
    with_class(cluster, || {
        let lab = &cluster.lab;
        let (platform, _) = echo(cluster, "platform", "a", "n1")?;
        edit_link(cluster, json!({ "sharedServices": ["default/kubernetes", "platform/echo"] }))?;
        create_services(cluster)?;

        let script = "nslookup -type=a kubernetes.default.svc.cluster.local. && exec sleep 3600";
        let first = json!({
            "hostname": "member-0", "subdomain": "members", "restartPolicy": "Never", "terminationGracePeriodSeconds": 0,
            "containers": [{ "name": "main", "image": "busybox:1.37", "command": ["sh", "-c", script] }],
        });
        create(cluster, ("v1", "Pod"), "acme", "first", first)?;
        start_tenants(lab)?;
        let tenant = host(cluster, "acme", "first")?;

        let server = probe::cluster_ips(lab, SYSTEM, "kube-dns")?[0];
        let queries = queries(cluster)?;
        eventually("both servers to agree", || {
            let mut differences = Vec::new();
            for query in &queries {
                let expected = ask(&platform, server, query)?;
                let answer = ask(&tenant, server, query)?;
                differences
                    .extend((answer != expected).then(|| format!("{query}: {answer} instead of {expected}")));
            }
            ensure!(differences.is_empty(), "{differences:#?}");
            Ok(())
        })?;

        // The cluster's DNS also has other tenants' names for this address.
        let own = ready_pod(lab, "acme", "first")?.addresses[0];
        let names = ask(&tenant, server, &Query::query(own.into(), RecordType::PTR))?;
        ensure!(names.contains("member-0.members.acme") && !names.contains("globex"), "{names}");
        Ok(())
    })
}
