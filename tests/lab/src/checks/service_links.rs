//! Checks `examples/service-links/`: two tenants with one CIDR reach the API, and are reached from the default network.

use anyhow::Result;

use super::example::ready_pod;
use super::{Outcome, tenants};
use crate::api;
use crate::state::Lab;

/// The administrator's part of the example.
pub const ADMINISTRATOR: &str = "service-links/administrator.yaml";
/// Its tenants' namespaces.
pub const TENANTS: [&str; 2] = ["acme", "globex"];

/// Applies the tenants' part, and waits until it works.
pub fn start_tenants(lab: &Lab) -> Result<()> {
    tenants::apply(lab, "service-links/tenant.yaml", TENANTS)?;
    for tenant in TENANTS {
        api::kubectl(
            lab,
            ["-n", tenant, "wait", "--for=condition=ServicesLinked", "--timeout=2m", "tnet/main"],
        )?;
        ready_pod(lab, tenant, "web")?;
    }
    Ok(())
}

/// Starts the tenants and checks them.
pub fn check(lab: &Lab) -> Result<Vec<Outcome>> {
    start_tenants(lab)?;
    tenants::check(lab, TENANTS, "platform")
}
