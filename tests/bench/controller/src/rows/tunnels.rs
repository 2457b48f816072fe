//! What a node's tunnels add to the time of a new port.

use std::time::Instant;

use anyhow::Result;

use super::{Figures, median};
use crate::chassis::Chassis;
use crate::objects::{self, Pod};
use crate::ovn::add_chassis;
use crate::rig::{self, Program};
use crate::usage::Components;

const RUNNING: usize = 100;
const TIMED: usize = 9;

pub(super) fn run(controller: &Program, figures: &mut Figures) -> Result<()> {
    rig::run(controller, 1, false, async |rig| {
        rig.create_pods(1..RUNNING + TIMED).await?;
        let chassis = Chassis::start(rig)?;
        chassis.bind((0..RUNNING).map(|number| Pod::new(number, 1)))?;
        let components = Components::of(rig, &chassis)?;
        let options = ovsdb::Options::new(vec![rig.ovn.southbound.endpoint()], "OVN_Southbound");
        let deletions = (1..objects::NODES)
            .map(|node| ovsdb::Operation::delete("Chassis").by("name", objects::node_name(node)).build());
        ovsdb::Session::connect(options).0.transact(deletions.collect()).await?;
        figures.add("A new port on a node without tunnels, ms", plug(&chassis, &components).await?);

        rig.post((objects::NODES..1000).map(|node| vec![objects::node(node)])).await?;
        rig.settle().await?;
        add_chassis(&rig.ovn.southbound, 1..1000)?;
        figures.add("A new port with 999 tunnels, ms", plug(&chassis, &components).await?);
        chassis.vsctl("set Open_vSwitch . external_ids:ovn-enable-flow-based-tunnels=true")?;
        figures.add("A new port with `flowBasedTunnels`, ms", plug(&chassis, &components).await?);
        Ok(())
    })
    .map(drop)
}

/// The median time until OVN has installed a port's flows, in milliseconds.
async fn plug(chassis: &Chassis, components: &Components) -> Result<f64> {
    let mut times = Vec::new();
    for pod in (RUNNING..RUNNING + TIMED).map(|number| Pod::new(number, 1)) {
        components.rest().await?;
        let began = Instant::now();
        chassis.bind([pod].into_iter())?;
        chassis.vsctl(&format!("wait-until Interface {} external_ids:ovn-installed=true", pod.name()))?;
        times.push(began.elapsed().as_secs_f64() * 1000.0);
        chassis.vsctl(&format!("del-port {}", pod.name()))?;
    }
    Ok(median(times))
}
