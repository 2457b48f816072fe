//! Many tenants, each with a Vpc, a Subnet and a pod.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use cni_bench::Times;
use ovsdb::{Operation, Uuid, Value};
use serde_json::json;
use test_support::procfs::thread_cpu_seconds;

use crate::objects::{self, Manifest, Pod};
use crate::observer::Mark;
use crate::report::number as figure;
use crate::rig::{self, Program, Rig, Span};

/// How often one more tenant is timed at each size.
const SINGLE_TENANTS: usize = 5;

/// Creates tenants up to each number in `sizes`, then single ones, and prints a table.
pub fn run(controller: &Program, sizes: &[usize]) -> Result<()> {
    rig::run(controller, 1, false, async |rig| {
        rig.observer.watch_southbound(rig.ovn.southbound.endpoint());
        println!(
            "| tenants | per second | controller CPU, ms each | northd | one more, s | northd alone, s | ratio |\n\
             |---|---|---|---|---|---|---|"
        );
        let mut next = 0;
        for &size in sizes {
            let cells = grow(rig, next..size).await?;
            println!("| {} | {cells} |", figure(size as f64));
            next = size + SINGLE_TENANTS;
        }
        Ok(())
    })
    .map(drop)
}

/// Two cells: the tenants per second, and the controller's CPU time for each.
fn rate_and_cpu(spans: &[Span], cpu_seconds: f64) -> Result<String> {
    let count = spans.len() as f64;
    Ok([count / duration(spans)?.as_secs_f64(), cpu_seconds * 1000.0 / count].map(figure).join(" | "))
}

async fn grow(rig: &mut Rig, numbers: Range<usize>) -> Result<String> {
    let before = cpu(rig)?;
    let spans = create(rig, numbers.clone(), Mark::Binding).await?;
    rig.settle().await?;
    let [controller, northd] = cpu(rig)?;
    let northd = figure((northd - before[1]) * 1000.0 / spans.len() as f64);
    let single = one_at_a_time(rig, numbers.end..numbers.end + SINGLE_TENANTS).await?;
    Ok(format!("{} | {northd} | {single}", rate_and_cpu(&spans, controller - before[0])?))
}

/// Three cells: the median time of a tenant, that of northd alone, and their ratio.
async fn one_at_a_time(rig: &mut Rig, numbers: Range<usize>) -> Result<String> {
    let (mut whole, mut alone) = (Vec::new(), Vec::new());
    for number in numbers {
        whole.push(duration(&create(rig, number..number + 1, Mark::Binding).await?)?);
        rig.settle().await?;
        alone.push(duration(&write_rows(rig, number).await?)?);
        rig.settle().await?;
    }
    let [whole, alone] = [whole, alone].map(|times| Times::new(times).at(50).as_secs_f64());
    Ok([whole, alone, whole / alone].map(figure).join(" | "))
}

/// The CPU time of the controller and of northd.
fn cpu(rig: &Rig) -> Result<[f64; 2]> {
    let controller = rig.controller_pid().context("no controller runs")?;
    Ok([thread_cpu_seconds(controller)?, thread_cpu_seconds(rig.ovn.northd.pid())?])
}

fn duration(spans: &[Span]) -> Result<Duration> {
    let (first, last) = (spans.iter().map(|span| span.0).min(), spans.iter().map(|span| span.1).max());
    first.zip(last).map(|(first, last)| last - first).context("the sizes must increase")
}

fn pod(tenant: usize) -> Pod {
    Pod::new(tenant + 1, 1)
}

/// Its Vpc, Subnet and pod.
pub(crate) fn manifests(tenant: usize) -> Vec<Manifest> {
    let (vpc, subnet) = (format!("tenant-{tenant}"), format!("subnet-{tenant}"));
    let (path, mut pod) = pod(tenant).manifest();
    pod["metadata"]["annotations"] = json!({ crds::keys::LOGICAL_SWITCH: subnet });
    pod["spec"]["nodeName"] = objects::node_name(tenant % objects::NODES).into();
    vec![
        objects::custom("Vpc", &vpc, &json!({})),
        objects::custom("Subnet", &subnet, &json!({ "vpc": vpc, "cidrBlock": "10.30.0.0/24" })),
        (path, pod),
    ]
}

/// Creates tenants, and waits for a mark of each one's pod.
pub(crate) async fn create(
    rig: &mut Rig,
    numbers: Range<usize>,
    mark: fn(String) -> Mark,
) -> Result<Vec<Span>> {
    let sent = rig.post(numbers.clone().map(manifests)).await?;
    rig.wait(sent, numbers.map(|tenant| vec![mark(pod(tenant).port())]), true).await
}

/// Writes a router, a switch and a port in one transaction, and waits for the same.
async fn write_rows(rig: &mut Rig, number: usize) -> Result<Vec<Span>> {
    let name = |suffix: &str| format!("alone-{number}-{suffix}");
    let uuid = |suffix: &str| Uuid::new_v5(&Uuid::NAMESPACE_OID, name(suffix).as_bytes());
    let row = |table, suffix| Operation::insert(table).uuid(uuid(suffix)).column("name", name(suffix));
    let operations = [
        row("Logical_Router_Port", "gateway")
            .column("mac", "02:00:00:00:00:01")
            .column("networks", "10.30.0.1/24"),
        row("Logical_Router", "router").column("ports", Value::uuids([uuid("gateway")])),
        row("Logical_Switch_Port", "uplink")
            .column("type", "router")
            .column("addresses", "router")
            .column("options", Value::string_map([("router-port", name("gateway"))])),
        row("Logical_Switch_Port", "pod").column("addresses", "02:00:00:00:00:02 10.30.0.2"),
        row("Logical_Switch", "switch").column("ports", Value::uuids(["uplink", "pod"].map(uuid))),
    ];
    let sent = Instant::now();
    rig.observer.session.transact(operations.map(|insert| insert.build()).into()).await?;
    rig.wait(vec![sent], [vec![Mark::Binding(name("pod"))]].into_iter(), true).await
}
