//! Routed tenants, edits under open connections, the probe proxy, packets of any size, and meters.
//!
//! With `WEIR_E2E_LAB`, it uses that lab. `WEIR_CHECK` selects the checks whose names contain it.

use anyhow::{Result, ensure};
use e2e::cluster::{Cluster, PATIENCE, SYSTEM};
use e2e::lifecycle::with_lab;
use e2e::network::{Made, views};
use e2e::open_connections::{Kind, with_stage};
use e2e::servers::{PORT, server};
use e2e::workload::Namespace;
use lab::checks::probe;
use lab::progress::{say, step};
use rand::SeedableRng;
use rand::rngs::StdRng;
use serde_json::json;

fn open_connections(cluster: &Cluster) -> Result<()> {
    lab::policy_crds::install(&cluster.lab)?;
    with_stage(cluster, &Kind::ALL, |stage| {
        // Each path is closed once and opened once, while the rule's other port stays open.
        for index in [0, 1] {
            stage.edit(Default::default())?;
            stage.expect_rules()?;
            let lossy =
                stage.edit(stage.paths().filter(|path| path.port == path.kind.ports()[index]).collect())?;
            ensure!(lossy.is_empty(), "allowed datagrams were lost on {lossy:#?}");
            stage.expect_rules()?;
        }
        stage.expect_lossless_edits(&mut StdRng::seed_from_u64(1), 1)
    })
}

fn probe_proxy(cluster: &Cluster) -> Result<()> {
    let mut made = Made::new(cluster);
    made.vpc("probed-vpc", json!({}))?;
    made.subnet("probed", json!({ "vpc": "probed-vpc", "cidrBlock": "10.140.0.0/24,fd00:10:140::/64" }))?;

    let namespace = Namespace::create(cluster, "probed")?;
    let mut pod = server(&namespace, "web", "n2", &json!({ crds::keys::LOGICAL_SWITCH: "probed" }));
    pod["spec"]["containers"][0]["readinessProbe"] =
        json!({ "httpGet": { "port": PORT }, "timeoutSeconds": 10 });
    namespace.apply(&[pod])?;
    namespace.wait_ready(1, PATIENCE)?;

    // This is the very request of the probe, from another root process.
    let url = probe::url(views(&namespace)?[0].address(true)?, PORT, "/");
    let script = format!("curl -sg --noproxy '*' -m 10 -w '%{{http_code}}' {url} || true");
    let status = cluster.sh(&cluster.lab.node("n2")?, &script)?;
    ensure!(status.trim() == "000", "a process on the node got {status:?} through the probe proxy");
    Ok(())
}

#[test]
fn revoked_access_ends_and_allowed_traffic_survives() -> Result<()> {
    type Check = fn(&Cluster) -> Result<()>;
    let checks: [(&str, Check); 6] = [
        ("routed tenants", e2e::routed::each_grant_opens_only_its_own_paths),
        ("open connections", open_connections),
        ("the probe proxy", probe_proxy),
        ("packets of any size", e2e::full_size::every_path_carries_packets_of_any_size),
        ("meters under a ping flood", super::meters::a_ping_flood_obeys_a_routers_limit),
        ("many meters", super::meters::many_survive_a_restart),
    ];

    let selected = std::env::var("WEIR_CHECK").unwrap_or_default();
    let checks = Vec::from_iter(checks.into_iter().filter(|(name, _)| name.contains(&selected)));
    ensure!(!checks.is_empty(), "no check matches {selected:?}");

    let run = |cluster: &Cluster| {
        // The kubelet's probes would keep the guests busy.
        cluster.kubectl(&["-n", SYSTEM, "scale", "deployment/coredns", "--replicas=0"])?;

        // The lab takes minutes to start, so one failure does not end the others.
        let mut failed = Vec::new();
        for (name, check) in checks {
            if let Err(error) = step(name, || check(cluster)) {
                say(format!("{error:#}"));
                failed.push(name);
            }
        }
        ensure!(failed.is_empty(), "failed: {failed:?}");
        Ok(())
    };
    match std::env::var_os("WEIR_E2E_LAB") {
        Some(_) => run(&Cluster::open()?),
        None => with_lab(super::LAB, super::create, run),
    }
}
