//! Many tenants: northd's pass, and the flows of a gateway node.

use std::ops::Range;
use std::time::Duration;

use anyhow::Result;
use serde_json::json;
use test_support::procfs;
use tokio::time::sleep;

use super::{Contender, Figures, median};
use crate::chassis::Chassis;
use crate::objects::{self, Manifest, custom};
use crate::observer::Mark;
use crate::rig::{self, Rig};
use crate::tenants;
use crate::usage::Components;

const TENANTS: usize = 5000;
/// ovn-controller announces a router's addresses five times within this time.
const ANNOUNCEMENTS: Duration = Duration::from_secs(16);

pub(super) fn isolated(contenders: &[Contender], figures: &mut Figures) -> Result<()> {
    rig::run(&contenders[0].program, 1, false, async |rig| {
        rig.ovn.stop_northd();
        tenants::create(rig, 0..TENANTS, Mark::Routed).await?;
        for contender in contenders {
            contender.take_over(rig).await?;
            let mut passes = Vec::new();
            for _ in 0..3 {
                let before = idle_northd(rig).await?;
                rig.ovn.recompute()?;
                passes.push(idle_northd(rig).await? - before);
            }
            figures.add("5,000 tenants: a pass of northd, s", median(passes));
            figures.add(
                "5,000 tenants: northd's MiB",
                procfs::status(rig.ovn.northd.pid(), "VmRSS")? as f64 / 1024.0,
            );
        }
        Ok(())
    })
    .map(drop)
}

/// Waits until northd is idle, and returns its CPU seconds.
pub(super) async fn idle_northd(rig: &Rig) -> Result<f64> {
    loop {
        let before = procfs::thread_cpu_seconds(rig.ovn.northd.pid())?;
        sleep(Duration::from_millis(500)).await;
        if procfs::thread_cpu_seconds(rig.ovn.northd.pid())? - before < 0.01 {
            return Ok(before);
        }
    }
}

/// Creates the Subnet `wan`, with these nodes as its gateways.
pub(super) async fn add_external_network(rig: &Rig, gateways: Range<usize>) -> Result<()> {
    let label = json!({ "metadata": { "labels": { crds::keys::EXTERNAL_GW_LABEL: "true" } } });
    for node in gateways {
        rig.api
            .write("PATCH", &format!("/api/v1/nodes/{}", objects::node_name(node)), label.to_string())
            .await?;
    }

    let objects = vec![
        custom("ProviderNetwork", "wire", &json!({ "defaultInterface": "eth1" })),
        custom("Vlan", "flat", &json!({ "id": 0, "provider": "wire" })),
        custom("Subnet", "wan", &json!({ "cidrBlock": "172.18.0.0/16", "vlan": "flat" })),
    ];
    rig.post([objects]).await.map(drop)
}

fn with_external_access(tenant: usize) -> Vec<Manifest> {
    let name = format!("tenant-{tenant}");
    let mut manifests = tenants::manifests(tenant);
    manifests[0] = custom("Vpc", &name, &json!({ "extraExternalSubnets": ["wan"] }));
    let rule = json!({ "ovnEip": format!("{name}-wan"), "vpcSubnet": format!("subnet-{tenant}") });
    manifests.push(custom("OvnSnatRule", &name, &rule));
    manifests
}

/// What routers have learned outlasts a controller, so each contender has a cluster of its own.
pub(super) fn external(contenders: &[Contender], figures: &mut Figures) -> Result<()> {
    for contender in contenders {
        rig::run(&contender.program, 1, false, async |rig| {
            add_external_network(rig, 0..1).await?;
            let chassis = Chassis::start_of(rig, contender)?;
            chassis.vsctl(
                "add-br br-wire -- set Bridge br-wire datapath_type=netdev \
                 -- set Open_vSwitch . external_ids:ovn-bridge-mappings=wire:br-wire",
            )?;
            for numbers in [0..100, 100..300] {
                let count = numbers.end;
                rig.post(numbers.map(with_external_access)).await?;
                rig.settle().await?;
                sleep(ANNOUNCEMENTS).await;
                Components::of(rig, &chassis)?.rest().await?;
                figures.add(
                    &format!("{count} tenants with external access: the gateway node's flows"),
                    chassis.flows()?,
                );
            }
            Ok(())
        })?;
    }
    Ok(())
}
