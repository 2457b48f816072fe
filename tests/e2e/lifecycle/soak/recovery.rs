//! What must hold again after every fault.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::databases::ko;
use e2e::load_balancer;
use e2e::sockets::Host;
use lab::checks::probe;
use lab::plan::Net;
use lab::progress::{Look, wait_for};
use lab::{api, install, outside};
use serde_json::Value;

use super::catalog::{self, Feature, Path, Target};
use super::{changes, servers};

/// The kubelet waits up to five minutes before it restarts a container that failed while its node was cut off.
const LIMIT: Duration = Duration::from_secs(360);
/// Each look takes CPU time from the recovering cluster.
const PAUSE: Duration = Duration::from_secs(2);

pub(super) fn wait(cluster: &Cluster, features: &[Feature]) -> Result<()> {
    wait_working(cluster, features)?;

    cluster.settle_flows()?;
    ko(cluster, "verify")?;
    ko(cluster, "verify --northd")?;
    expect_unique_addresses(cluster)
}

/// Waits for the features' objects and paths. It runs no `weir` command, so it also suits an earlier release.
pub(super) fn wait_working(cluster: &Cluster, features: &[Feature]) -> Result<()> {
    install::wait_ready(&cluster.lab)?;
    wait_for("every feature to work", LIMIT, || {
        std::thread::sleep(PAUSE);
        let problems = problems(cluster, features)?;
        Ok(if problems.is_empty() { Look::Ready(()) } else { Look::NotYet(problems.join("\n")) })
    })
}

/// Whether the objects of a feature exist. One that is being deleted may or may not have an effect.
struct Presence<'a> {
    feature: &'a Feature,
    stored: &'a BTreeMap<String, Value>,
}

impl Presence<'_> {
    fn objects(&self) -> impl Iterator<Item = Option<&Value>> {
        self.feature.objects.iter().map(|object| self.stored.get(&catalog::name(object)))
    }

    fn is_complete(&self) -> bool {
        self.objects().all(|object| object.is_some_and(|it| it["metadata"]["deletionTimestamp"].is_null()))
    }

    fn lacks(&self, kind: &str) -> bool {
        self.objects().flatten().all(|object| object["kind"] != kind)
    }

    /// `None` if either result is right.
    fn is_open(&self, path: &Path) -> Option<bool> {
        if self.is_complete() {
            return Some(path.closed_by.is_none());
        }
        let kind = path.closed_by.as_ref().or(path.opened_by.as_ref())?;
        self.lacks(kind).then_some(path.closed_by.is_some())
    }
}

fn problems(cluster: &Cluster, features: &[Feature]) -> Result<Vec<String>> {
    let stored = changes::stored(cluster, features)?;
    delete_pods_of_replaced_networks(cluster, &stored)?;
    let mut problems = Vec::new();
    let mut paths = Vec::new();
    for feature in features {
        let presence = Presence { feature, stored: &stored };
        if presence.is_complete() {
            problems.extend(presence.objects().flatten().filter_map(unready));
        } else if feature.permanent {
            problems.push(format!("{} has lost an object", feature.name));
        }
        paths.extend(feature.paths.iter().filter_map(|path| Some((path, presence.is_open(path)?))));
    }
    if !problems.is_empty() {
        return Ok(problems);
    }
    let mut hosts = servers::running();
    hosts.extend([Host::lab(cluster, "out")?, Host::lab(cluster, "vlan100")?]);
    let hosts = &hosts;
    std::thread::scope(|scope| {
        let checks = paths.into_iter().map(|(path, open)| {
            scope.spawn(move || {
                let error = check(cluster, hosts, path, open).err()?;
                Some(format!("{} to {:?}: {error:#}", path.from, path.to))
            })
        });
        Ok(Vec::from_iter(checks).into_iter().filter_map(|check| check.join().unwrap()).collect())
    })
}

/// Pods that outlive their TenantNetwork keep its successor waiting, whose condition asks for their deletion.
fn delete_pods_of_replaced_networks(cluster: &Cluster, stored: &BTreeMap<String, Value>) -> Result<()> {
    for network in stored.values().filter(|object| object["kind"] == "TenantNetwork") {
        let mut conditions = network["status"]["conditions"].as_array().into_iter().flatten();
        if conditions.any(|condition| condition["reason"] == "InUse") {
            let namespace = api::text(network, "/metadata/namespace");
            cluster.kubectl(&["delete", "pods", "--all", "--wait=false", "--namespace", namespace])?;
        }
    }
    Ok(())
}

fn unready(object: &Value) -> Option<String> {
    let status = &object["status"];
    let replicas = &object["spec"]["replicas"];
    let is_ready = match api::text(object, "/kind") {
        "Deployment" | "StatefulSet" => {
            ["replicas", "updatedReplicas", "readyReplicas"].iter().all(|field| status[field] == *replicas)
        }
        "ProviderNetwork" => status["ready"] == true,
        "Pod" => api::condition(object, "Ready") == "True",
        _ => api::condition(object, "Ready") != "False",
    };
    (!is_ready).then(|| format!("{} is not ready: {}", catalog::name(object), status["conditions"]))
}

fn check(cluster: &Cluster, hosts: &[Host], path: &Path, open: bool) -> Result<()> {
    let clients = Vec::from_iter(hosts.iter().filter(|host| host.name == path.from));
    let addresses = addresses(cluster, hosts, &path.to)?;
    ensure!(!clients.is_empty(), "the client is not running");
    ensure!(addresses.len() >= 2, "the target has the addresses {addresses:?}");
    for client in clients {
        for address in &addresses {
            let answer = client.ask((*address, path.port.unwrap_or(servers::PORT)));
            if open {
                ensure!(
                    answer.as_ref().is_ok_and(|it| it.starts_with(&path.answer)),
                    "{address}: {answer:?}"
                );
            } else {
                ensure!(answer.is_err(), "{address} should be closed: {answer:?}");
            }
        }
    }
    Ok(())
}

fn addresses(cluster: &Cluster, hosts: &[Host], target: &Target) -> Result<Vec<IpAddr>> {
    let lab = &cluster.lab;
    match target {
        Target::Pod(name) => {
            let replicas = hosts.iter().filter(|host| host.name == *name);
            replicas.flat_map(|host| [true, false].map(|v4| servers::address(host, v4))).collect()
        }
        Target::ClusterIp(service) => {
            let (namespace, name) = service.split_once('/').unwrap();
            probe::cluster_ips(lab, namespace, name)
        }
        Target::LoadBalancer(service) => {
            let (namespace, name) = service.split_once('/').unwrap();
            load_balancer::ingress(cluster, namespace, name)
        }
        Target::Addresses(addresses) => Ok(addresses.clone()),
        Target::Nodes => Ok(lab
            .nodes()?
            .iter()
            .flat_map(|node| lab.plan.addresses(Net::Management, node.host()))
            .collect()),
        Target::Out => Ok(outside::addresses(lab)),
    }
}

/// No two pods or other objects hold an address of a subnet, and neither do two ports of a switch.
fn expect_unique_addresses(cluster: &Cluster) -> Result<()> {
    let mut holders = BTreeMap::new();
    let mut hold = |network: String, words: &str, holder: &str| {
        for address in words.split([',', ' ', '"']).filter_map(|word| word.parse::<IpAddr>().ok()) {
            let other = holders.insert((network.clone(), address), holder.to_owned());
            ensure!(
                other.as_ref().is_none_or(|it| it == holder),
                "{holder} and {other:?} hold {address} in {network}"
            );
        }
        Ok(())
    };
    for (plural, subnet, fields) in [
        ("ips", "/spec/subnet", ["/spec/v4IpAddress", "/spec/v6IpAddress"]),
        ("vips", "/spec/subnet", ["/status/v4ip", "/status/v6ip"]),
        ("ovn-eips", "/spec/externalSubnet", ["/status/v4Ip", "/status/v6Ip"]),
        ("iptables-eips", "/spec/externalSubnet", ["/spec/v4ip", "/spec/v6ip"]),
    ] {
        for object in api::list(&cluster.lab, &format!("/apis/kubeovn.io/v1/{plural}"))? {
            let addresses = fields.map(|field| api::text(&object, field)).join(",");
            hold(format!("subnet {}", api::text(&object, subnet)), &addresses, &catalog::name(&object))?;
        }
    }
    for pod in api::list(&cluster.lab, "/api/v1/pods?fieldSelector=status.phase%3DRunning")? {
        let subnet = &pod["metadata"]["annotations"][crds::keys::LOGICAL_SWITCH];
        if pod["spec"]["hostNetwork"] != true && pod["metadata"]["deletionTimestamp"].is_null() {
            hold(
                format!("the pods of {subnet}"),
                &pod["status"]["podIPs"].to_string(),
                &catalog::name(&pod),
            )?;
        }
    }
    let northbound = ko(cluster, "nbctl show")?;
    let mut switch = "";
    let mut port = "";
    for line in northbound.lines().map(str::trim) {
        match line.split(' ').next() {
            Some("switch") => switch = line,
            Some("port") => port = line,
            Some("addresses:") => hold(switch.to_owned(), line, port)?,
            _ => {}
        }
    }
    Ok(())
}
