//! Checks `examples/routed/`: two labelled namespaces are isolated, reach the API, and are reached by their clients.

use std::time::Duration;

use anyhow::Result;

use super::example::ready_pod;
use super::{Outcome, tenants};
use crate::api;
use crate::progress::{Look, wait_for};
use crate::state::Lab;

/// The administrator's part of the example.
pub const ADMINISTRATOR: &str = "routed/administrator.yaml";
/// Its tenants' namespaces.
pub const TENANTS: [&str; 2] = ["team-a", "team-b"];
/// The namespace of their clients.
pub const CLIENTS: &str = "infra";

/// Starts the application in both namespaces.
pub fn start_tenants(lab: &Lab) -> Result<()> {
    tenants::apply(lab, "routed/app.yaml", TENANTS)?;
    TENANTS.into_iter().try_for_each(|tenant| ready_pod(lab, tenant, "web").map(drop))
}

/// Starts the tenants and checks them.
pub fn check(lab: &Lab) -> Result<Vec<Outcome>> {
    start_tenants(lab)?;
    tenants::check(lab, TENANTS, CLIENTS)
}

/// Waits until nothing is left of what the controller has generated for routed classes.
pub fn wait_removed(lab: &Lab) -> Result<()> {
    wait_for("the objects of routed classes to go", Duration::from_secs(90), || {
        let names =
            api::kubectl(lab, ["get", "subnets,ippools,ips,deployments,services,pods", "-A", "-o", "name"])?;
        let left = names.lines().find(|name| name.contains("weir-routed"));
        Ok(left.map_or(Look::Ready(()), |name| Look::NotYet(name.into())))
    })
}
