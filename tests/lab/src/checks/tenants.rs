//! What both examples of tenants have in common: two namespaces, each with the application `web`.

use anyhow::{Result, ensure};

use super::example::{self, CONVERGENCE, ready_pod};
use super::{Check, Outcome, ask_all, probe};
use crate::api;
use crate::run::capture_with_input;
use crate::state::Lab;

/// Applies an example in each tenant's namespace.
pub(super) fn apply(lab: &Lab, file: &str, tenants: [&str; 2]) -> Result<()> {
    let manifest = example::read(file, lab.plan.family)?;
    for tenant in tenants {
        capture_with_input(
            api::kubectl_command(lab).args(["-n", tenant, "apply", "-f", "-"]),
            manifest.as_bytes(),
        )?;
    }
    Ok(())
}

/// The tenants reach the API and not each other, and the client in the namespace `platform` reaches both.
pub(super) fn check(lab: &Lab, tenants: [&str; 2], platform: &str) -> Result<Vec<Outcome>> {
    let client = &ready_pod(lab, platform, "client")?.source();
    let mut checks = Vec::new();
    for (tenant, other) in tenants.into_iter().zip(tenants.into_iter().rev()) {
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
