//! Features in combination, and edited under traffic. All but `services` need a dual-stack lab.

mod guide;
mod pairs;
mod rules;
mod services;
mod tenants;
mod vlan;

use std::net::IpAddr;

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::databases::ko;
use e2e::manifest::Manifest;
use e2e::servers::{self, eventually};
use e2e::sockets::Host;
use e2e::workload::Namespace;
use lab::checks::probe::{PodView, Source};
use serde_json::{Value, json};

/// The ports on which every pod answers.
const PORTS: [u16; 4] = [8000, 8001, 8002, 8003];
const PORT: u16 = PORTS[0];

struct Pod {
    view: PodView,
    host: Host,
}

impl Pod {
    fn new(cluster: &Cluster, view: PodView) -> Self {
        Self { host: Host::pod(cluster, &view).unwrap().serving(&PORTS).unwrap(), view }
    }

    fn ip(&self, v4: bool) -> IpAddr {
        self.view.address(v4).unwrap()
    }

    fn path(&self) -> String {
        format!("{}/{}", self.view.namespace, self.view.name)
    }

    fn trace(&self, cluster: &Cluster, packet: &str) -> Result<Value> {
        Ok(serde_json::from_str(&ko(cluster, &format!("trace {} {packet} --brief -o json", self.path()))?)?)
    }
}

/// Starts pods, given by name, node and subnet.
fn start<const N: usize>(
    cluster: &Cluster,
    namespace: &Namespace<'_>,
    pods: [(&str, &str, &str); N],
) -> Result<[Pod; N]> {
    let pods = pods.map(|(name, node, subnet)| (name, node, json!({ crds::keys::LOGICAL_SWITCH: subnet })));
    Ok(servers::start(namespace, pods)?.map(|view| Pod::new(cluster, view)))
}

fn kubectl(cluster: &Cluster, line: &str) -> Result<String> {
    cluster.kubectl(&line.split(' ').collect::<Vec<_>>())
}

fn patch(cluster: &Cluster, object: &str, spec: Value) -> Result<()> {
    let patch = json!({ "spec": spec }).to_string();
    cluster.kubectl(&["patch", "-n", "kube-system", object, "--type=merge", "-p", &patch]).map(drop)
}

fn create<'a>(cluster: &'a Cluster, kind: &str, name: &str, spec: Value) -> Result<Manifest<'a>> {
    let metadata = json!({ "name": name, "namespace": "kube-system" });
    let object = json!({ "apiVersion": crds::API_VERSION, "kind": kind, "metadata": metadata, "spec": spec });
    Manifest::apply(cluster, &object.to_string())
}

/// Waits until `kubectl get` prints a text for a JSONPath.
fn shows(cluster: &Cluster, objects: &str, path: &str, expected: &str) -> Result<()> {
    eventually(&format!("{objects} to show {expected:?}"), || {
        let text = kubectl(cluster, &format!("get {objects} -o jsonpath={{{path}}}"))?;
        ensure!(text.contains(expected), "{path} is {text:?}");
        Ok(())
    })
}

fn has_event(cluster: &Cluster, object: &str, message: &str) -> Result<()> {
    shows(
        cluster,
        &format!("events -A --field-selector=involvedObject.name={object}"),
        ".items[*].message",
        message,
    )
}

/// A kubectl command that runs on drop.
struct Undo<'a>(&'a Cluster, &'static str);

impl Drop for Undo<'_> {
    fn drop(&mut self) {
        if let Err(error) = kubectl(self.0, self.1) {
            eprintln!("{error:#}");
        }
    }
}

/// Secondary networks, and external gateways on these nodes.
fn gateways<'a>(cluster: &'a Cluster, nodes: &str) -> Result<impl Sized + use<'a>> {
    kubectl(cluster, &format!("label nodes {nodes} ovn.kubernetes.io/external-gw=true"))?;
    Ok((
        Undo(cluster, "label nodes --all ovn.kubernetes.io/external-gw-"),
        lab::secondary::enable(&cluster.lab)?,
    ))
}

fn uplink(cluster: &Cluster) -> Result<impl Sized> {
    let gateways = gateways(cluster, "n2")?;
    // An earlier test's router may have had the same EIPs, and OVN announces only those of IPv4.
    Source::Gateway.shell(&cluster.lab, "ip -6 neighbor flush all")?;
    Ok((Manifest::apply(cluster, include_str!("uplink.yaml"))?.ready()?, gateways))
}

/// The spec of a Subnet on VLAN 100.
fn lan(u2o: bool) -> Value {
    json!({
        "vlan": "lan", "cidrBlock": "192.0.2.0/24,2001:db8:100::/64", "u2oInterconnection": u2o,
        "excludeIps": ["192.0.2.1..192.0.2.9", "2001:db8:100::1..2001:db8:100::9"],
    })
}

/// An address of the external network, whose last group has the same digits in both families.
fn external(v4: bool, host: u8) -> IpAddr {
    if v4 { format!("198.51.100.{host}") } else { format!("2001:db8:200::{host}") }.parse().unwrap()
}
