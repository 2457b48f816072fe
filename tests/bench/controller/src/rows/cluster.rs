//! A cluster with several subnets, policies and Services, whose pods are spread over the nodes.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use anyhow::{Context, Result};
use lab::api::text;
use serde_json::{Value, json};
use test_support::procfs;

use super::{Contender, Figures, median};
use crate::api::IPS;
use crate::chassis::Chassis;
use crate::nodes::add_nodes;
use crate::objects::{self, Manifest, Pod};
use crate::observer::Mark;
use crate::ovn::Northd;
use crate::rig::{self, Rig};
use crate::usage::Components;

const NODES: usize = 200;
const SUBNETS: usize = 10;
const APPS: usize = 600;
const PODS: usize = 6000;
const SERVICES: usize = 2000;
const SAMPLES: usize = 7;
/// The first Services, by how they choose a backend.
const KINDS: [&str; 3] = ["plain", "Local", "zone-aware"];
/// The nodes while pods churn, and the pods that are replaced each second.
const WATCHERS: usize = 1000;
const CHURN: u32 = 20;

/// The same in every run.
fn scatter(number: usize) -> usize {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(number) as usize
}

/// The rig creates the first pod of each app itself, in the default subnet.
fn node_of(number: usize) -> usize {
    if number < APPS { number % objects::NODES } else { scatter(number) % NODES }
}

fn pod(number: usize) -> Manifest {
    let (path, mut pod) = Pod::new(number, APPS).manifest();
    pod["spec"]["nodeName"] = objects::node_name(node_of(number)).into();
    let subnet = format!("subnet-{}", 1 + number % APPS % (SUBNETS - 1));
    pod["metadata"]["annotations"] = json!({ crds::keys::LOGICAL_SWITCH: subnet });
    (path, pod)
}

/// The pods' IPs by port.
struct Addresses(BTreeMap<String, String>);

impl Addresses {
    async fn read(rig: &Rig) -> Result<Self> {
        let entry = |ip: &Value| (text(ip, "/metadata/name").into(), text(ip, "/spec/v4IpAddress").into());
        Ok(Self(rig.api.list(IPS).await?.iter().map(entry).collect()))
    }

    /// A Service, and its EndpointSlice with this replica of its app.
    fn service(&self, number: usize, replica: usize) -> Vec<Manifest> {
        let pod = Pod::new(number % APPS + replica * APPS, APPS);
        let mut manifests = objects::numbered_service(number, pod, &self.0[&pod.port()]);
        let endpoint = &mut manifests[1].1["endpoints"][0];
        endpoint["nodeName"] = objects::node_name(node_of(pod.number)).into();
        match KINDS.get(number) {
            Some(&"zone-aware") => endpoint["hints"] = json!({ "forZones": [{ "name": "a" }] }),
            Some(&"Local") => manifests[0].1["spec"]["internalTrafficPolicy"] = "Local".into(),
            _ => {}
        }
        manifests
    }
}

pub(super) fn run(contenders: &[Contender], figures: &mut Figures) -> Result<()> {
    rig::run(&contenders[0].program, APPS, false, async |rig| {
        let addresses = grow(rig).await?;
        for (round, contender) in contenders.iter().enumerate() {
            contender.take_over(rig).await?;
            measure(rig, contender, &addresses, PODS + round * SAMPLES, figures).await?;
        }
        rig.ovn.stop_northd();
        rig.post((NODES..WATCHERS).map(|node| vec![objects::node(node)])).await?;
        let mut victims = Vec::from_iter(APPS..PODS);
        victims.sort_by_key(|number| scatter(number + PODS));
        let mut victims = victims.into_iter();
        let mut rates = Vec::new();
        // The baseline goes first, while the lists of addresses are shorter.
        for contender in contenders.iter().rev() {
            rig.start(&contender.program)?;
            rig.wait_idle().await?;
            rates.push(churn(rig, &mut victims).await?);
        }
        for rate in rates.into_iter().rev() {
            figures.add("Subnet updates to 1,000 nodes while pods churn, MB/s", rate);
        }
        Ok(())
    })
    .map(drop)
}

pub(super) fn compare_northds(contender: &Contender, figures: &mut Figures) -> Result<()> {
    rig::run(&contender.program, APPS, false, async |rig| {
        let addresses = grow(rig).await?;
        contender.take_over(rig).await?;
        measure(rig, contender, &addresses, PODS, figures).await?;

        rig.ovn.restart_northd(Northd::WithoutShortcuts)?;
        measure(rig, contender, &addresses, PODS + SAMPLES, figures).await
    })
    .map(drop)
}

async fn grow(rig: &mut Rig) -> Result<Addresses> {
    rig.observer.watch_southbound(rig.ovn.southbound.endpoint());
    add_nodes(rig, objects::NODES..NODES).await?;
    rig.ovn.stop_northd();
    let subnet = |number| {
        let spec = json!({ "cidrBlock": format!("10.{}.0.0/16", 16 + number), "natOutgoing": true });
        vec![objects::custom("Subnet", &format!("subnet-{number}"), &spec)]
    };
    rig.post((1..SUBNETS).map(subnet)).await?;
    let sent = rig.post((APPS..PODS).map(|number| vec![pod(number)])).await?;
    let marks = (APPS..PODS).map(|number| vec![Mark::IpObject(Pod::new(number, APPS).port())]);
    rig.wait(sent, marks, true).await?;
    rig.create_policies().await?;
    let addresses = Addresses::read(rig).await?;
    rig.post((0..SERVICES).map(|number| addresses.service(number, SAMPLES))).await?;
    Ok(addresses)
}

async fn measure(
    rig: &Rig,
    contender: &Contender,
    addresses: &Addresses,
    first_pod: usize,
    figures: &mut Figures,
) -> Result<()> {
    let chassis = Chassis::start_of(rig, contender)?;
    let local = Vec::from_iter((0..PODS).filter(|number| node_of(*number) == 0).map(|it| Pod::new(it, APPS)));
    chassis.bind(local.iter().copied())?;
    chassis.vsctl(&format!("wait-until Interface {} external_ids:ovn-installed=true", local[0].name()))?;
    let components = Components::of(rig, &chassis)?;
    components.rest().await?;
    let northd_ms = async |method, (path, body): Manifest| {
        let before = procfs::thread_cpu_seconds(rig.ovn.northd.pid())?;
        rig.api.write(method, &path, body.to_string()).await?;
        components.rest().await?;
        anyhow::Ok((procfs::thread_cpu_seconds(rig.ovn.northd.pid())? - before) * 1000.0)
    };
    let mut times = Vec::new();
    for number in first_pod..first_pod + SAMPLES {
        times.push(northd_ms("POST", pod(number)).await?);
    }
    figures.add("200 nodes: a node's flows", chassis.flows()?);
    figures.add("200 nodes: MiB of its ovn-controller and ovs-vswitchd", chassis.kib()? / 1024.0);
    figures.add("200 nodes: northd's ms for a pod", median(times));
    for (number, kind) in KINDS.into_iter().enumerate() {
        let mut times = Vec::new();
        for replica in 0..SAMPLES {
            let (collection, slice) = addresses.service(number, replica).pop().context("no EndpointSlice")?;
            times.push(
                northd_ms("PATCH", (format!("{collection}/{}", objects::app_name(number)), slice)).await?,
            );
        }
        figures.add(&format!("200 nodes: northd's ms for an endpoint of a {kind} Service"), median(times));
    }

    let mut times = Vec::new();
    for number in first_pod..first_pod + SAMPLES {
        let (path, mut policy) = objects::policy(number % APPS);
        policy["metadata"]["name"] = format!("extra-{number}").into();
        times.push(northd_ms("POST", (path, policy)).await?);
    }
    figures.add("200 nodes: northd's ms for a policy", median(times));
    Ok(())
}

/// Replaces pods, and returns the MB a second that all daemons would receive in their watches of Subnets.
async fn churn(rig: &Rig, victims: &mut impl Iterator<Item = usize>) -> Result<f64> {
    const TIME: Duration = Duration::from_secs(30);
    let replace = async {
        let mut ticks = tokio::time::interval(Duration::from_secs(1) / CHURN);
        for number in victims {
            ticks.tick().await;
            let at_once = json!({ "gracePeriodSeconds": 0 }).to_string();
            rig.api.write("DELETE", &Pod::new(number, APPS).path(), at_once).await?;
            rig.post([vec![pod(number + 2 * PODS)]]).await?;
        }
        anyhow::bail!("no pod is left to replace")
    };
    let bytes = tokio::select! {
        failure = replace => return failure,
        bytes = rig.api.watched_bytes("/apis/kubeovn.io/v1/subnets", TIME) => bytes?,
    };
    Ok((bytes * WATCHERS) as f64 / TIME.as_secs_f64() / 1e6)
}
