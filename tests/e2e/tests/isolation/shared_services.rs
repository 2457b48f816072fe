//! What a tenant gets from the parts of Weir that all share: flow records, metrics, memory and physical networks.

use std::net::{IpAddr, SocketAddr, UdpSocket};

use anyhow::{Context, Result, ensure};
use crds::flows::{API, Batch, Flow};
use crds::keys;
use e2e::cluster::Cluster;
use e2e::manifest::Manifest;
use e2e::network::Made;
use e2e::servers::{self, eventually};
use e2e::settings::Values;
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::api;
use lab::run::capture_with_input;
use lab::vlan::Vlan;
use serde_json::{Value, json};

use super::{patch, warned};

/// Restricts a namespace, whose pods may use the default subnet while the result lives.
fn restrict<'a>(cluster: &'a Cluster, namespace: &Namespace<'_>) -> Result<Made<'a>> {
    let labels =
        json!({ keys::ISOLATION_LABEL: "restricted", "pod-security.kubernetes.io/enforce": "baseline" });
    patch(cluster, &format!("namespace/{}", namespace.name), &json!({ "metadata": { "labels": labels } }))?;

    let mut class = Made::new(cluster);
    let spec =
        json!({ "namespaceSelector": {}, "allowedCIDRs": ["10.200.0.0/16"], "allowDefaultNetwork": true });
    class.object("TenantNetworkClass", "tenant-network-classes", "in-default", spec)?;
    Ok(class)
}

fn labels(count: usize) -> Value {
    (0..count).map(|number| (format!("l{number:059}"), format!("{number:060}"))).collect()
}

#[apply(cluster_test)]
fn flow_records_are_limited_and_end_with_their_namespace(cluster: &Cluster) -> Result<()> {
    let _values = Values::set(cluster, &["flows.enabled=true"])?;
    let namespace = Namespace::create(cluster, "recorded")?;
    let [client, web] = servers::start(&namespace, [("client", "n1", json!({})), ("web", "n1", json!({}))])?;
    // The admission policy would refuse the client's labels later.
    for (pod, count) in [("client", 200), ("web", 15)] {
        let edit = json!({ "metadata": { "labels": labels(count) } }).to_string();
        cluster.kubectl(&["-n", "recorded", "patch", "pod", pod, "-p", &edit])?;
    }
    let _class = restrict(cluster, &namespace)?;
    let read = || api::get_text(&cluster.lab, &format!("{API}/namespaces/recorded/flows?from=-3600"));
    let socket = servers::inside(cluster, &client, || Ok(UdpSocket::bind((client.addresses[0], 0))?))?;
    let answer = eventually("a large answer", || {
        (2000..2500).try_for_each(|port| socket.send_to(b"?", (web.addresses[0], port)).map(drop))?;
        let answer = read()?;
        ensure!(answer.len() > 4_190_000, "{} bytes", answer.len());
        Ok(answer)
    })?;
    ensure!(answer.len() < 4_200_000, "the answer has {} bytes", answer.len());
    let batch: Batch<Flow> = serde_json::from_str(&answer)?;
    let flow = batch.items.iter().find(|flow| flow.destination.pod == "web").context("no record")?;
    ensure!(
        flow.truncated && flow.source.labels.is_empty() && flow.destination.labels.len() == 16,
        "{flow:?}"
    );
    ensure!(batch.warnings.iter().any(|text| text.contains("labels over")), "{:?}", batch.warnings);

    drop(socket);
    drop(namespace);
    let _successor = Namespace::create(cluster, "recorded")?;
    let inherited = serde_json::from_str::<Batch<Flow>>(&read()?)?.items.len();
    ensure!(inherited == 0, "the new namespace reads {inherited} records");
    Ok(())
}

#[apply(cluster_test)]
fn metrics_name_others_only_for_an_authorized_client(cluster: &Cluster) -> Result<()> {
    const ROLE: &str = "
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: scraper},
 rules: [{nonResourceURLs: [/metrics], verbs: [get]}]}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: scraper},
 roleRef: {kind: ClusterRole, name: scraper}, subjects: [{kind: ServiceAccount, name: default, namespace: secret}]}";
    let mut made = Made::new(cluster);
    let cidr = cluster.lab.plan.family.join("10.223.7.0/24", "fd00:223:7::/112");
    made.subnet("secret-net", json!({ "cidrBlock": cidr, "namespaces": ["secret"], "natOutgoing": true }))?;
    let victim = Namespace::create(cluster, "secret")?;
    servers::start(&victim, [("secret-1", "n1", json!({})), ("secret-2", "n2", json!({}))])?;
    let _values = Values::set(cluster, &["monitoring.enabled=true"])?;
    cluster.wait_system("kube-ovn-pinger", 2)?;
    cluster.wait_system("kube-ovn-monitor", 1)?;
    let _role = Manifest::apply(cluster, ROLE)?;
    let tenant = Namespace::create(cluster, "curious")?;
    let _class = restrict(cluster, &tenant)?;
    let authorized = cluster.kubectl(&["-n", "secret", "create", "token", "default"])?;
    let unauthorized = cluster.kubectl(&["-n", "curious", "create", "token", "default"])?;

    for (app, port) in [("controller", 10660), ("cni", 10665), ("monitor", 10661), ("pinger", 8080)] {
        let pod = cluster.system_pods(&format!("kube-ovn-{app}"))?.pop().context("no pod")?;
        let address = SocketAddr::new(api::text(&pod, "/status/podIP").parse()?, port);
        let scrape = |scheme: &str, token: &str| {
            let header = format!("Authorization: Bearer {}", token.trim());
            let url = format!("{scheme}://{address}/metrics");
            cluster.in_switch(&cluster.master()?, &["curl", "-fsSk", "--noproxy", "*", "-H", &header, &url])
        };
        for (scheme, token) in [("http", ""), ("https", "invalid"), ("https", &unauthorized)] {
            eventually(&format!("the {app} to hide names"), || {
                let text = scrape(scheme, token)?;
                let leak = text
                    .lines()
                    .find(|line| ["secret", "10.223.7.", "fd00:223"].iter().any(|it| line.contains(it)));
                ensure!(leak.is_none(), "{leak:?}");
                ensure!(
                    text.contains("\"hidden-") && text.trim_end().ends_with("# EOF"),
                    "series are missing"
                );
                Ok(())
            })?;
        }
        eventually(&format!("the {app} to show names"), || {
            ensure!(scrape("https", &authorized)?.contains("secret"), "no names");
            Ok(())
        })?;
    }
    Ok(())
}

#[apply(cluster_test)]
fn no_pod_takes_the_address_of_a_live_host(cluster: &Cluster) -> Result<()> {
    let family = cluster.lab.plan.family;
    let mut made = Made::new(cluster);
    made.object("ProviderNetwork", "provider-networks", "trunk", json!({ "defaultInterface": "eth2" }))?;
    made.object("Vlan", "vlans", "lan", json!({ "id": 100, "provider": "trunk" }))?;
    let cidr = family.join(&Vlan::V100.cidr(true), &Vlan::V100.cidr(false));
    made.subnet("lan", json!({ "vlan": "lan", "cidrBlock": cidr, "namespaces": ["squatter"] }))?;
    cluster.kubectl(&[
        "wait",
        "provider-networks/trunk",
        "--for=jsonpath={.status.ready}=true",
        "--timeout=60s",
    ])?;
    let namespace = Namespace::create(cluster, "squatter")?;
    let _class = restrict(cluster, &namespace)?;
    // The other family gets a free address.
    let requesting = |ip: IpAddr| {
        let [v4, v6] =
            [true, false].map(|v4| if v4 == ip.is_ipv4() { ip } else { Vlan::V100.address(v4, 77) });
        json!({ keys::IP_ADDRESS: family.join(&v4.to_string(), &v6.to_string()) })
    };
    for kind in ["plain", "vm"] {
        for (index, ip) in family.select(true, false).into_iter().map(|v4| Vlan::V100.host(v4)).enumerate() {
            let name = format!("{kind}-{index}");
            let mut pod = namespace.pod(&name, "n1");
            pod["metadata"]["annotations"] = requesting(ip);
            if kind == "vm" {
                pod["metadata"]["annotations"][keys::MIGRATION_JOB] = "invented".into();
                pod["metadata"]["ownerReferences"] = json!([{
                    "apiVersion": "kubevirt.io/v1", "kind": "VirtualMachineInstance", "name": name, "uid": name,
                }]);
            }
            namespace.apply(&[pod])?;
            warned(cluster, &namespace, &name, &format!("{ip} has already been used"))?;
        }
        ensure!(namespace.pods()?.iter().all(|pod| api::condition(pod, "Ready") != "True"));
        namespace.delete_pods(true)?;
    }
    servers::start(&namespace, [("honest", "n1", requesting(Vlan::V100.address(true, 78)))]).map(drop)
}

#[apply(cluster_test)]
fn oversized_objects_are_refused(cluster: &Cluster) -> Result<()> {
    let namespace = Namespace::create(cluster, "oversized")?;
    let pod = |metadata: Value, container: Value| {
        let mut pod = namespace.pod("new", "nowhere");
        json_patch::merge(&mut pod["metadata"], &metadata);
        json_patch::merge(&mut pod["spec"]["containers"][0], &container);
        pod
    };
    let create = |object: &Value| {
        let mut kubectl = api::kubectl_command(&cluster.lab);
        kubectl.args(["-n", "oversized", "create", "--dry-run=server", "-f", "-"]);
        capture_with_input(&mut kubectl, object.to_string().as_bytes())
    };
    namespace.apply(&[pod(json!({ "name": "old", "labels": labels(100) }), json!({}))])?;
    let _class = restrict(cluster, &namespace)?;
    let long = "x".repeat(17_000);
    let owners = |name: &str| json!([{ "apiVersion": "batch/v1", "kind": "Job", "name": name, "uid": "1" }]);
    let ports = Value::from_iter((1..1100).map(|port| json!({ "containerPort": port })));
    let probe = |value: &str| json!({ "livenessProbe": { "httpGet": { "port": 80, "httpHeaders": [{ "name": "a", "value": value }] } } });
    let generated = json!({ "name": "new", "annotations": { keys::APPLIED_HASH: "1" } });
    for (object, words) in [
        (pod(json!({ "labels": labels(65) }), json!({})), "at most 64 labels"),
        (pod(json!({ "annotations": { "a.kubernetes.io/b": long } }), json!({})), "16 KiB per object"),
        (pod(json!({ "ownerReferences": owners(&long) }), json!({})), "at most 4 KiB"),
        (pod(json!({}), json!({ "ports": ports })), "at most 1,024 ports"),
        (pod(json!({}), probe(&long)), "probes and hooks"),
        (json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": generated }), "only Weir"),
    ] {
        eventually(words, || {
            let error = format!("{:#}", create(&object).err().context("it is admitted")?);
            ensure!(error.contains(words), "{error}");
            Ok(())
        })?;
    }
    let metadata = json!({ "labels": labels(64), "annotations": { "example.com/a": long }, "ownerReferences": owners("a") });
    create(&pod(metadata, probe("")))?;
    for command in
        ["annotate pod old a=b", "create deployment web --image=none --replicas=0", "create configmap web"]
    {
        api::kubectl(&cluster.lab, ["-n", "oversized"].into_iter().chain(command.split(' ')))?;
    }
    Ok(())
}

#[apply(cluster_test)]
fn an_address_conflict_names_only_the_own_pods(cluster: &Cluster) -> Result<()> {
    let victim = Namespace::create(cluster, "holder")?;
    let tenant = Namespace::create(cluster, "asker")?;
    let _class = restrict(cluster, &tenant)?;
    let [foreign] = servers::start(&victim, [("foreign", "n1", json!({}))])?;
    let [own] = servers::start(&tenant, [("own", "n1", json!({}))])?;
    for (name, holder, words) in
        [("a", foreign, "by an object outside this namespace"), ("b", own, "by own.asker")]
    {
        let mut pod = tenant.pod(name, "n1");
        pod["metadata"]["annotations"] = json!({ keys::IP_ADDRESS: holder.addresses[0] });
        let refusal = tenant.apply(std::slice::from_ref(&pod)).err().map(|error| format!("{error:#}"));
        ensure!(refusal.as_ref().is_some_and(|message| message.contains(words)), "{refusal:?}");

        // The webhook does not refuse a pod that a controller creates.
        let owner =
            lab::api::get(&cluster.lab, "/api/v1/namespaces/asker/pods/own")?["metadata"]["uid"].take();
        pod["metadata"]["ownerReferences"] =
            json!([{ "apiVersion": "v1", "kind": "Pod", "name": "own", "uid": owner, "controller": true }]);
        tenant.apply(&[pod])?;
        warned(cluster, &tenant, name, words)?;
    }
    Ok(())
}
