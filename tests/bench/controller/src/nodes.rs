//! A cluster of 1,000 nodes, and their sessions with the southbound database, directly and through relays.

use std::ops::Range;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use cni_bench::Times;
use futures::future::try_join_all;
use test_support::procfs;
use tokio::time::{sleep, timeout};

use crate::chassis::Chassis;
use crate::objects::{self, Pod};
use crate::observer::Mark;
use crate::ovn::add_chassis;
use crate::process::Running;
use crate::report::number as figure;
use crate::rig::{self, Program, Rig};
use crate::scenarios::APPS;
use crate::simulated::Simulated;
use crate::usage::{Components, Growth};

const NODES: usize = 1000;
/// The numbers of relays to compare.
const RELAYS: [usize; 3] = [0, 1, 4];
/// The pods that are timed one at a time.
const SINGLE_PODS: usize = 10;
/// The chassis that download the database at once, as after a reboot.
const DOWNLOADS: usize = 20;
const PATIENCE: Duration = Duration::from_secs(300);

/// Grows a cluster to 1,000 nodes, connects a simulated chassis for each, and prints the tables.
pub fn run(controller: &Program) -> Result<()> {
    runtime::process::raise_file_limit();
    rig::run(controller, APPS, false, async |rig| {
        rig.observer.watch_southbound(rig.ovn.southbound.endpoint());
        let chassis = Chassis::start(rig)?;
        let components = Components::of(rig, &chassis)?;
        chassis.bind((0..APPS).step_by(objects::NODES).map(|number| Pod::new(number, APPS)))?;
        add_nodes(rig, objects::NODES..100).await?;
        let mut growth = Growth::begin(&components, "100 nodes, 1,000 pods").await?;
        add_nodes(rig, 100..NODES).await?;
        growth.added(NODES - 100, "nodes").await?;
        growth.print();
        drop(chassis);

        println!(
            "| relays | a pod reaches all chassis, s | database CPU, ms a pod | busiest relay | relay MiB \
             | {DOWNLOADS} downloads, s | a pod reaches the database meanwhile, s |\n|---|---|---|---|---|---|---|"
        );
        for (round, relays) in RELAYS.into_iter().enumerate() {
            compare(rig, relays, APPS + round * (SINGLE_PODS + 1)).await?;
        }
        Ok(())
    })
    .map(drop)
}

pub(crate) async fn add_nodes(rig: &mut Rig, nodes: Range<usize>) -> Result<()> {
    add_chassis(&rig.ovn.southbound, nodes.clone())?;
    let sent = rig.post(nodes.clone().map(|node| vec![objects::node(node)])).await?;
    let port = |node| vec![Mark::Binding(crds::names::node_port(&objects::node_name(node)))];
    rig.wait(sent, nodes.map(port), true).await.map(drop)
}

/// Starts a relay, and waits until it has the database.
async fn start_relay(rig: &Rig, name: &str) -> Result<(Running, PathBuf)> {
    let source = &rig.ovn.southbound;
    let socket = source.directory().join(name).with_extension("sock");
    let mut command = source.root().command("usr/sbin/ovsdb-server", source.directory())?;
    command.arg(format!("--remote=punix:{}", socket.display()));
    command.arg(format!("relay:OVN_Southbound:unix:{}", source.socket().display()));
    let mut relay = Running::start(&mut command, &rig.lab.path("log/relays.log"))?;
    while !matches!(timeout(Duration::from_secs(5), Simulated::connect(&socket, name, true)).await, Ok(Ok(_)))
    {
        relay.check()?;
        sleep(Duration::from_millis(200)).await;
    }
    Ok((relay, socket))
}

/// Prints the row for a number of relays. It creates pods from the number `first`.
async fn compare(rig: &mut Rig, count: usize, first: usize) -> Result<()> {
    let (mut relays, mut sockets) = (Vec::new(), Vec::new());
    for number in 0..count {
        let (relay, socket) = start_relay(rig, &format!("relay-{count}-{number}")).await?;
        relays.push(relay);
        sockets.push(socket);
    }
    sockets.extend(relays.is_empty().then(|| rig.ovn.southbound.socket()));
    let connect = async |node: usize, download| {
        let name = objects::node_name(node);
        timeout(PATIENCE, Simulated::connect(&sockets[node % sockets.len()], &name, download)).await?
    };
    let mut sessions = Vec::new();
    for node in 0..NODES {
        sessions.push(connect(node, false).await?);
    }
    rig.settle().await?;

    let database = rig.ovn.southbound.pid().context("no southbound server runs")?;
    let pids: Vec<u32> = [database].into_iter().chain(relays.iter().map(Running::pid)).collect();
    let cpu = || pids.iter().map(|pid| procfs::thread_cpu_seconds(*pid)).collect::<Result<Vec<_>, _>>();
    let (before, mut times) = (cpu()?, Vec::new());
    for pod in (first..first + SINGLE_PODS).map(|number| Pod::new(number, APPS)) {
        let (began, port) = (Instant::now(), pod.port());
        rig.post([vec![pod.manifest()]]).await?;
        timeout(PATIENCE, try_join_all(sessions.iter_mut().map(|session| session.receive(&port)))).await??;
        times.push(began.elapsed());
        sleep(Duration::from_millis(500)).await;
    }
    let spent = cpu()?.into_iter().zip(before).map(|(now, then)| (now - then) * 1000.0 / SINGLE_PODS as f64);
    let spent: Vec<f64> = spent.collect();
    let spent = format!("{} | {}", figure(spent[0]), largest(&spent[1..]));
    let memory = relays.iter().map(|relay| anyhow::Ok(procfs::status(relay.pid(), "VmRSS")? as f64 / 1024.0));
    let memory = largest(&memory.collect::<Result<Vec<_>>>()?);

    let began = Instant::now();
    let downloads = async {
        try_join_all((0..DOWNLOADS).map(|node| connect(node, true))).await?;
        Ok(began.elapsed())
    };
    let meanwhile = async {
        let pod = Pod::new(first + SINGLE_PODS, APPS);
        let sent = rig.post([vec![pod.manifest()]]).await?;
        let spans = rig.wait(sent, [vec![Mark::Binding(pod.port())]].into_iter(), true).await?;
        anyhow::Ok(spans.iter().map(|(sent, done)| *done - *sent).sum())
    };
    let (downloads, meanwhile) = tokio::try_join!(downloads, meanwhile)?;
    let [median, downloads, meanwhile] =
        [Times::new(times).at(50), downloads, meanwhile].map(|time| figure(time.as_secs_f64()));
    println!("| {count} | {median} | {spent} | {memory} | {downloads} | {meanwhile} |");
    Ok(())
}

/// A cell with the largest value, if there is one.
fn largest(values: &[f64]) -> String {
    values.iter().copied().reduce(f64::max).map(figure).unwrap_or_default()
}
