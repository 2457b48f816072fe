//! The time from a change in the API server until packets on a real chassis follow it.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cni_bench::Times;
use lab::api::text;
use serde_json::{Value, json};

use crate::chassis::{Chassis, Plugged};
use crate::objects::{self, NODES, Pod};
use crate::observer::Mark;
use crate::ovn::Northd;
use crate::probe::{first_connection, listen};
use crate::report::number as figure;
use crate::rig::{self, Program, Rig};
use crate::scenarios::APPS;
use crate::usage::{COLUMNS, Components, Growth, RULE};

/// The port of the Services' backends. The policies of the samples open the following ones.
const BACKEND_PORT: u16 = 8080;
/// How long connections must fail before a change, and how long they may fail after it.
const BEFORE: Duration = Duration::from_millis(50);
const AFTER: Duration = Duration::from_secs(120);

/// The size of the cluster.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct Size {
    /// The pods
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u16).range(2000..=30_000))]
    pods: u16,
    /// The Services
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u16).range(1..=30_000))]
    services: u16,
    /// The changes of each kind to time
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u16).range(1..=1000))]
    samples: u16,
}

/// A client, and two servers of the first app. All are on the real chassis.
struct Pods {
    client: Plugged,
    servers: [Plugged; 2],
}

/// Grows a cluster, times changes of policies and endpoints, and prints the tables.
pub fn run(controller: &Program, size: Size) -> Result<()> {
    rig::run(controller, APPS, false, async |rig| {
        let (count, services) = (usize::from(size.pods), usize::from(size.services));
        let chassis = Chassis::start(rig)?;
        let components = Components::of(rig, &chassis)?;
        let [client, first, second] = [NODES, 0, APPS].map(|number| Pod::new(number, APPS));
        let client = chassis.plug(rig, client).await?;
        let mut growth = Growth::begin(&components, "50 nodes, 1,000 pods").await?;

        rig.create_pods(APPS..count).await?;
        let pods =
            Pods { client, servers: [chassis.plug(rig, first).await?, chassis.plug(rig, second).await?] };
        let local = (0..count).step_by(NODES).filter(|number| ![NODES, 0, APPS].contains(number));
        chassis.bind(local.map(|number| Pod::new(number, APPS)))?;
        growth.added(count - APPS, "pods").await?;
        rig.create_policies().await?;
        growth.added(APPS, "policies").await?;

        create_services(rig, services).await?;
        growth.added(services, "Services").await?;

        let mut table = format!("| change | p50 s | p99 s | CPU ms each: {COLUMNS}\n|---|---|---|{RULE}\n");
        for (first, label) in [(0, ""), (size.samples, ", without the shortcuts")] {
            if first > 0 {
                rig.ovn.restart_northd(Northd::WithoutShortcuts)?;
            }
            let components = Components::of(rig, &chassis)?;
            components.rest().await?;

            let policy = async |number| open_port(rig, &pods, first + number).await;
            table += &time(&components, &format!("Policy created{label}"), size.samples, policy).await?;
            let endpoint = async |number| move_endpoint(rig, &pods, first + number).await;
            table += &time(&components, &format!("Endpoint changed{label}"), size.samples, endpoint).await?;
        }
        print!("{table}");
        growth.print();
        Ok(())
    })
    .map(drop)
}

/// Runs `change` on an idle cluster again and again, and returns a row of the table.
async fn time(
    components: &Components,
    what: &str,
    samples: u16,
    mut change: impl AsyncFnMut(u16) -> Result<Duration>,
) -> Result<String> {
    let (cpu, mut times) = (components.cpu()?, Vec::new());
    for number in 0..samples {
        times.push(change(number).await?);
        components.rest().await?;
    }
    let times = Times::new(times);
    let [p50, p99] = [50, 99].map(|percent| figure(times.at(percent).as_secs_f64()));
    let row = format!("| {what} | {p50} | {p99} |{}", components.cpu_cells(&cpu, times.len())?);
    lab::progress::say(&row);
    Ok(row + "\n")
}

/// Checks that connections do not reach the listener, sends a request, and returns how long it takes until they do.
async fn until_connected(
    rig: &Rig,
    (client, target, listener): (&Plugged, SocketAddr, TcpListener),
    (method, path, body): (&str, String, Value),
) -> Result<Duration> {
    let early = first_connection(client, target, listener.try_clone()?, BEFORE).await?;
    ensure!(early.is_none(), "connections to {target} arrive before the change");
    let (began, connected) = (Instant::now(), first_connection(client, target, listener, AFTER));
    rig.api.write(method, &path, body.to_string()).await?;
    Ok(connected.await?.with_context(|| format!("no connection to {target} arrived"))? - began)
}

/// Creates a policy that admits the client to one more port of the servers.
async fn open_port(rig: &Rig, Pods { client, servers }: &Pods, number: u16) -> Result<Duration> {
    let (server, port) = (&servers[0], BACKEND_PORT + number);
    let (path, mut policy) = objects::policy(server.pod.app);
    policy["metadata"]["name"] = format!("port-{port}").into();
    policy["spec"]["ingress"] = json!([{
        "from": [{
            "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": objects::namespace_of(client.pod.app) } },
            "podSelector": { "matchLabels": { "app": objects::app_name(client.pod.app) } },
        }],
        "ports": [{ "port": port }],
    }]);
    until_connected(rig, (client, (server.ip, port).into(), listen(server, port)?), ("POST", path, policy))
        .await
}

/// Replaces the endpoint of the first Service with the other server.
async fn move_endpoint(rig: &Rig, Pods { client, servers }: &Pods, number: u16) -> Result<Duration> {
    let server = &servers[usize::from(number + 1) % 2];
    let manifests = objects::numbered_service(0, server.pod, &server.ip.to_string());
    let (collection, slice) = manifests.into_iter().next_back().context("no EndpointSlice")?;
    let path = format!("{collection}/{}", objects::app_name(0));
    let vip = SocketAddr::new(objects::service_ip(0).parse()?, 80);
    until_connected(rig, (client, vip, listen(server, BACKEND_PORT)?), ("PATCH", path, slice)).await
}

/// Creates Services whose endpoint is the first pod of an app.
async fn create_services(rig: &mut Rig, count: usize) -> Result<()> {
    let objects = rig.api.list(crate::api::IPS).await?;
    let ips: BTreeMap<_, _> =
        objects.iter().map(|ip| (text(ip, "/metadata/name"), text(ip, "/spec/v4IpAddress"))).collect();
    let service = |number| {
        let pod = Pod::new(number % APPS, APPS);
        Some(objects::numbered_service(number, pod, ips.get(&*pod.port())?))
    };
    let sent =
        rig.post((0..count).map(service).collect::<Option<Vec<_>>>().context("a pod has no IP")?).await?;
    let vips = (0..count).map(|number| vec![Mark::Vip(format!("{}:80", objects::service_ip(number)))]);
    rig.wait(sent, vips, true).await.map(drop)
}
