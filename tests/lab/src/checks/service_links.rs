//! Checks `examples/service-links/`: two tenants with one CIDR reach the API, and are reached from the default network.

use anyhow::{Result, ensure};

use super::example::{self, CONVERGENCE, ready_pod};
use super::{Check, Outcome, ask_all, probe};
use crate::run::capture_with_input;
use crate::state::Lab;
use crate::{api, install};

/// The administrator's part of the example.
pub const ADMINISTRATOR: &str = "service-links/administrator.yaml";
/// Its tenants' namespaces.
pub const TENANTS: [&str; 2] = ["acme", "globex"];

/// Whether the chart value `tenantNetworks.enabled` is set.
pub(super) fn is_enabled(lab: &Lab) -> bool {
    api::get(lab, &format!("/api/v1/namespaces/{}/serviceaccounts/weir-tenant-dns", install::namespace(lab)))
        .is_ok()
}

/// Applies the tenants' part, and waits until it works.
pub fn start_tenants(lab: &Lab) -> Result<()> {
    let manifest = example::read("service-links/tenant.yaml", lab.plan.family)?;
    for tenant in TENANTS {
        capture_with_input(
            api::kubectl_command(lab).args(["-n", tenant, "apply", "-f", "-"]),
            manifest.as_bytes(),
        )?;
    }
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
    let client = &ready_pod(lab, "platform", "client")?.source();
    let mut checks = Vec::new();
    for (tenant, other) in TENANTS.into_iter().zip(TENANTS.into_iter().rev()) {
        checks.push(Check::new(format!("tenant {tenant} to kubernetes.default"), move || {
            let web = ready_pod(lab, tenant, "web")?;
            // The image has no TLS client, but the API server says so in plain text.
            let request = r"printf 'GET / HTTP/1.0\r\n\r\n' | nc -w 3 kubernetes.default 443 || true";
            let answer = web.source().shell(lab, request)?;
            ensure!(answer.contains("HTTPS server"), "got {answer:?}");
            Ok(format!("the API server answers {:?}", web.addresses))
        }));
        checks.push(Check::new(format!("default network to web.{tenant}: HTTP"), move || {
            let addresses = probe::cluster_ips(lab, tenant, "web")?;
            for address in &addresses {
                let page = probe::fetch(lab, client, &probe::url(*address, 80, "/"))?;
                ensure!(page.trim() == tenant, "{address} answers {page:?}");
            }
            Ok(format!("{tenant} answers at {addresses:?}"))
        }));
        checks.push(Check::new(format!("tenant {tenant} to web.{other} is refused"), move || {
            let web = ready_pod(lab, tenant, "web")?.source();
            for address in probe::cluster_ips(lab, other, "web")? {
                ensure!(probe::open_ports(lab, &web, address, &[80])?.is_empty(), "{address} answers");
            }
            let answer = web.shell(lab, &format!("nslookup web.{other}.svc.cluster.local. 2>&1 || true"))?;
            ensure!(answer.contains("NXDOMAIN"), "{answer}");
            Ok("no connection, and no such name".into())
        }));
    }
    Ok(ask_all(&Vec::from_iter(checks.into_iter().map(|check| check.within(CONVERGENCE)))))
}
