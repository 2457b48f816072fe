//! Checks `examples/services.yaml`: OVN serves a ClusterIP in a custom VPC, which has no path to kube-proxy.

use anyhow::{Context, Result, ensure};

use super::example::{CONVERGENCE, ready_pod};
use super::show::label;
use super::{Check, Outcome, ask_all, probe};
use crate::plan::socket;
use crate::state::Lab;

const NAMESPACE: &str = "example-services";
const LOAD_BALANCER: &str = "vpc-example-vpc-tcp-load";

pub(super) fn check(lab: &Lab) -> Result<Vec<Outcome>> {
    ready_pod(lab, NAMESPACE, "web")?;
    let client = &ready_pod(lab, NAMESPACE, "client")?.source();
    let addresses = probe::cluster_ips(lab, NAMESPACE, "web")?;
    let mut checks = Vec::new();
    for v4 in lab.plan.family.select(true, false) {
        let address = addresses.iter().find(|address| address.is_ipv4() == v4);
        let vip = socket(*address.with_context(|| format!("no {} ClusterIP", label(v4)))?, 80);
        let check = Check::new(format!("{} pod to ClusterIP in a custom VPC: HTTP", label(v4)), move || {
            let get = ["ovn-nbctl", "--no-leader-only", "get", "Load_Balancer", LOAD_BALANCER, "vips"];
            let vips = probe::in_workload(lab, "ovn-central", None, &get)?;
            ensure!(vips.contains(&format!("\"{vip}\"=")), "{LOAD_BALANCER} lacks {vip}: {vips}");
            Ok(format!("{}; {vip} in {LOAD_BALANCER}", probe::fetch_blob_at(lab, client, &vip)?))
        });
        checks.push(check.within(CONVERGENCE));
    }
    Ok(ask_all(&checks))
}
