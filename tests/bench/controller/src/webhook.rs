//! The time that the admission webhook adds to a request.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cni_bench::Times;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::json;

use crate::objects::{Manifest, Pod};
use crate::report::number as figure;
use crate::rig::{self, Program, Rig};

const SUBNETS: usize = 1000;
/// Of each kind, with and without the webhook.
const REQUESTS: usize = 2000;

/// All are in the default VPC, so that a new one could overlap any.
fn subnet(name: &str, number: usize) -> Manifest {
    let spec = json!({ "cidrBlock": format!("10.{}.{}.0/24", 128 + number / 256, number % 256) });
    let object = json!({ "apiVersion": crds::API_VERSION, "kind": "Subnet", "metadata": { "name": name }, "spec": spec });
    (format!("/apis/{}/subnets", crds::API_VERSION), object)
}

fn pod_with_address() -> Manifest {
    let (path, mut pod) = Pod::new(2, 1).manifest();
    pod["metadata"]["annotations"] =
        json!({ crds::keys::LOGICAL_SWITCH: "s-7", crds::keys::IP_ADDRESS: "10.128.7.7" });
    (path, pod)
}

async fn dry_run(rig: &Rig, (path, body): &Manifest) -> Result<()> {
    rig.api.write("POST", &format!("{path}?dryRun=All"), body.to_string()).await
}

/// The median and the 99th percentile in milliseconds, for each manifest.
async fn measure(rig: &Rig, manifests: &[(&str, Manifest)]) -> Result<Vec<String>> {
    let mut cells = Vec::new();
    for (_, manifest) in manifests {
        let mut times = Vec::new();
        for _ in 0..REQUESTS {
            let began = Instant::now();
            dry_run(rig, manifest).await?;
            times.push(began.elapsed());
        }
        let times = Times::new(times);
        cells.push([50, 99].map(|rank| figure(times.at(rank).as_secs_f64() * 1000.0)).join(" | "));
    }
    Ok(cells)
}

/// Creates the subnets, times requests before and after the webhook registers itself, and prints a table.
pub fn run(command: Vec<String>) -> Result<()> {
    let command = [vec!["env".into(), "WEIR_WEBHOOK_PORT=10662".into()], command].concat();
    rig::run(&Program { command, null: false }, 1, false, async |rig| {
        // On a cluster, northd would not compete with the API server for a core.
        kill(Pid::from_raw(rig.ovn.northd.pid().try_into()?), Signal::SIGSTOP)?;
        rig.post((0..SUBNETS).map(|number| vec![subnet(&format!("s-{number}"), number)])).await?;
        rig.wait_idle().await?;
        let manifests = [
            ("Subnet", subnet("new", SUBNETS)),
            ("Pod", Pod::new(2, 1).manifest()),
            ("Pod with a static IP", pod_with_address()),
        ];
        let without = measure(rig, &manifests).await?;

        // The controller waits for the owner of its configurations.
        let role = json!({ "metadata": { "name": "weir-webhook" } });
        rig.post([vec![("/apis/rbac.authorization.k8s.io/v1/clusterroles".into(), role)]]).await?;
        let (began, overlapping) = (Instant::now(), subnet("new", SUBNETS - 1));
        while dry_run(rig, &overlapping).await.is_ok() {
            ensure!(began.elapsed() < Duration::from_secs(60), "the webhook refuses nothing");
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        rig.wait_idle().await?;
        let with = measure(rig, &manifests).await?;
        ensure!(dry_run(rig, &overlapping).await.is_err(), "the webhook has stopped");

        println!(
            "| new object | without: median, ms | p99 | with: median, ms | p99 |\n|---|---|---|---|---|"
        );
        for (((name, _), without), with) in manifests.iter().zip(without).zip(with) {
            println!("| {name} | {without} | {with} |");
        }
        Ok(())
    })
    .map(drop)
}
