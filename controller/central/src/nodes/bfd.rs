//! Lets a router's gateway node report the state of the router's BFD sessions.
//!
//! OVN's RBAC admits only the chassis in a session's `chassis_name`, which ovn-northd leaves empty for a distributed
//! gateway port.

use anyhow::{Result, bail};
use ovsdb::{Endpoint, Event, Filter, Operation, Options, Replica, Session};

use crate::settings::{Database, Paths};

/// Every member runs this on its own copy. A write applies only to the row as it was read, so only the first counts.
pub(super) async fn assign(paths: &Paths) -> Result<()> {
    let mut options = Options::new(Endpoint::parse_list(&paths.socket(Database::Sb))?, Database::Sb.name())
        .table("BFD", ["logical_port", "chassis_name", "status"])
        .table("Chassis", ["name"])
        .table("Port_Binding", ["logical_port", "chassis"])
        .filter("Port_Binding", Filter::equals("type", "chassisredirect"));
    options.leader_only = false;
    let (session, mut events) = Session::connect(options);
    loop {
        match events.next().await {
            Some(Event::Replaced { replica, .. } | Event::Updated { replica, .. }) => {
                let operations = plan(&replica);
                if !operations.is_empty() {
                    session.submit(0, operations);
                }
            }
            Some(Event::Reply { result: Err(error), .. }) => bail!("{error}"),
            // A new session also accepts a rebuilt cluster.
            Some(Event::Disconnected { .. }) | None => bail!("the southbound database is not available"),
            Some(_) => {}
        }
    }
}

fn plan(replica: &Replica) -> Vec<Operation> {
    let gateways = replica.rows("Port_Binding").filter_map(|port| {
        let chassis = replica.row("Chassis", &port.get("chassis")?.set_uuids().next()?)?;
        Some((port.str("logical_port")?.strip_prefix("cr-")?, chassis.str("name")?))
    });
    let gateways: std::collections::BTreeMap<_, _> = gateways.collect();
    let updates = replica.rows("BFD").filter_map(|session| {
        let old = session.str("chassis_name").unwrap_or_default();
        let new = *gateways.get(session.str("logical_port")?).filter(|new| **new != old)?;
        let mut update = Operation::update("BFD")
            .by_uuid(session.uuid)
            .by("chassis_name", old)
            .column("chassis_name", new);
        // ovn-controller does not repeat a refused report. This restarts the session, and ovn-northd restores the status.
        if session.str("status") != Some("up") {
            update = update.column("status", "admin_down");
        }
        Some(update.build())
    });
    updates.collect()
}
