//! What tenants' DNS servers answer, and what they keep from the cluster's.

use std::net::IpAddr;

use anyhow::{Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::manifest::Manifest;
use e2e::routed::{self, create, service_spec, start};
use e2e::servers::eventually;
use e2e::sockets::Host;
use e2e::{apply, cluster_test};
use hickory_proto::op::Query;
use hickory_proto::rr::{Name, RecordType};
use lab::checks::probe;
use lab::checks::service_links::start_tenants;
use serde_json::json;

use crate::service_links::dns::ask;
use crate::service_links::{self, host};

const MISSING: &str = "Non-Existent Domain {}";
const CACHE: &str = "169.254.25.10";

fn question(name: &str, kind: RecordType) -> Result<Query> {
    Ok(Query::query(Name::from_ascii(name)?, kind))
}

/// Checks the aliases of a tenant that has no outside names. `other` is a namespace that it must not see.
fn check_aliases(cluster: &Cluster, client: &Host, [own, other]: [&str; 2]) -> Result<()> {
    let server = probe::cluster_ips(&cluster.lab, SYSTEM, "kube-dns")?[0];
    let api = probe::cluster_ips(&cluster.lab, "default", "kubernetes")?[0];
    let kind = if api.is_ipv4() { RecordType::A } else { RecordType::AAAA };
    let name = |service: &str, namespace: &str| format!("{service}.{namespace}.svc.cluster.local.");
    let marker = format!("carried-out-of-{own}");

    create(cluster, "Service", other, "billing", service_spec("billing", 80))?;
    let hidden = [
        ("to-billing", name("billing", other)),
        ("to-missing", name("missing", other)),
        ("to-chain", name("to-missing", own)),
        ("to-outside", format!("{marker}.example.test")),
    ];
    for (alias, target) in hidden.iter().chain(&[("api", name("kubernetes", "default"))]) {
        create(cluster, "Service", own, alias, json!({ "type": "ExternalName", "externalName": target }))?;
    }

    for (query, words) in [
        (question(&name("api", own), kind)?, api.to_string()),
        (question(&name("kube-dns", SYSTEM), kind)?, server.to_string()),
        (Query::query(api.into(), RecordType::PTR), name("kubernetes", "default")),
    ] {
        eventually(&query.to_string(), || {
            let answer = ask(client, server, &query)?;
            ensure!(answer.contains(&words), "{answer}");
            Ok(())
        })?;
    }
    for (alias, _) in hidden {
        for kind in [RecordType::A, RecordType::AAAA, RecordType::SRV, RecordType::CNAME, RecordType::TXT] {
            let answer = ask(client, server, &question(&name(alias, own), kind)?)?;
            ensure!(answer == MISSING, "{alias} {kind}: {answer}");
        }
    }
    let chosen: IpAddr = "fd00::5:ec12:e7".parse()?;
    let answer = ask(client, server, &Query::query(chosen.into(), RecordType::PTR))?;
    ensure!(answer == MISSING, "{answer}");

    // The lab's CoreDNS has no upstream server, so it logs each name that it would forward.
    let log = cluster.kubectl(&["-n", SYSTEM, "logs", "deploy/coredns"])?;
    ensure!(!log.contains(&marker) && !log.contains("7.e.0.0.2.1.c.e"), "{log}");
    Ok(())
}

/// Checks that the tenant is served at a node-local cache's address, under a policy that names one address.
fn check_policies(cluster: &Cluster, client: &Host, namespace: &str) -> Result<()> {
    let server = probe::cluster_ips(&cluster.lab, SYSTEM, "kube-dns")?[0];
    if server.is_ipv6() {
        return Ok(());
    }
    let cache = json!({
        "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "node-local-dns", "namespace": SYSTEM },
        "data": { "Corefile": format!(".:53 {{\n  bind {CACHE}\n  forward . {server}\n}}\n") },
    });
    let _cache = Manifest::apply(cluster, &cache.to_string())?;
    let query = question("kubernetes.default.svc.cluster.local.", RecordType::A)?;

    for (allowed, is_served) in [(CACHE, true), ("203.0.113.1", false), (&server.to_string(), true)] {
        let rule = json!({
            "to": [{ "ipBlock": { "cidr": format!("{allowed}/32") } }], "ports": [{ "protocol": "UDP", "port": 53 }],
        });
        let spec = json!({ "podSelector": {}, "policyTypes": ["Egress"], "egress": [rule] });
        create(cluster, "NetworkPolicy", namespace, "dns", spec)?;
        cluster.settle_flows()?;
        eventually(&format!("a policy for {allowed} to apply"), || {
            let answer = ask(client, CACHE.parse()?, &query);
            ensure!(answer.is_ok() == is_served, "{answer:?}");
            Ok(())
        })?;
    }
    Ok(())
}

#[apply(cluster_test)]
fn a_routed_tenant_learns_only_its_own_names(cluster: &Cluster) -> Result<()> {
    routed::with_class(cluster, || {
        routed::edit(cluster, json!({ "natOutgoing": false }))?;
        start(cluster, [["team-a", "client", "n1"]])?;
        let client = host(cluster, "team-a", "client")?;

        check_aliases(cluster, &client, ["team-a", "team-b"])?;
        check_policies(cluster, &client, "team-a")
    })
}

#[apply(cluster_test)]
fn a_tenant_behind_a_link_learns_only_its_own_names(cluster: &Cluster) -> Result<()> {
    service_links::with_class(cluster, || {
        let closed = json!({ "spec": { "serviceLink": { "natOutgoing": false } } });
        e2e::load_balancer::patch(cluster, "default", "tnetclass/apps", &closed)?;
        start_tenants(&cluster.lab)?;
        let client = host(cluster, "acme", "web")?;

        check_aliases(cluster, &client, ["acme", "globex"])?;
        check_policies(cluster, &client, "acme")
    })
}
