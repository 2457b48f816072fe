//! `--check`: runs the preflight checks once, without a daemon.

use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::{open_host, preflight, watch_scope};
use crate::base::flags::Flags;
use crate::host::hostnet::HostNet;
use crate::kube::{Cluster, client, spawn_watches};
use crate::ovs::Ovs;
use crate::telemetry::metrics::Metrics;

/// How long to wait for an answer.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Prints what would keep pods from working.
///
/// # Errors
/// If a finding is fatal or the checks cannot run.
pub async fn check(flags: &Flags) -> anyhow::Result<()> {
    let node = flags.node_name();
    let host = open_host().await?;
    let ovs = Ovs::connect(flags.ovs_endpoints()?);

    // Most checks work without an API server.
    let kube = client(&flags.kubeconfig, Arc::new(Metrics::new(&node))).await;
    if let Err(error) = &kube {
        tracing::warn!(error = format!("{error:#}"), "skipping checks that need the API server");
    }
    let cluster = Arc::new(Cluster::default());
    let cancel = CancellationToken::new();
    let _watches =
        kube.as_ref().ok().map(|kube| spawn_watches(kube, watch_scope(flags, &node), &cluster, &cancel));
    let mut subnets = cluster.subnets.subscribe();
    let _ = tokio::time::timeout(TIMEOUT, subnets.wait_for(|subnets| subnets.synced)).await;

    let tunnel = ovs_tunnel(&ovs, &host).await;
    let wants_ipv6 = preflight::wants_ipv6(flags, &cluster);
    let mut facts =
        preflight::gather(&flags.cni_conf_dir, &ovs, &host, kube.as_ref().ok(), tunnel, wants_ipv6).await;
    facts.forbidden = cluster.forbidden();
    let findings = preflight::check(facts, flags);
    cancel.cancel();

    let mut out = std::io::stdout().lock();
    for finding in &findings {
        writeln!(out, "{finding}")?;
    }
    let fatal = findings.iter().filter(|finding| finding.severity == preflight::Severity::Fatal).count();
    writeln!(out, "{} findings, {fatal} of them fatal", findings.len())?;
    anyhow::ensure!(fatal == 0, "{fatal} fatal findings");
    Ok(())
}

/// The tunnel's link as OVS has it configured.
async fn ovs_tunnel(ovs: &Ovs, host: &HostNet) -> Option<(String, std::net::IpAddr)> {
    tokio::time::timeout(TIMEOUT, ovs.connected()).await.ok()?;
    let view = ovs.view();
    let text =
        view.root_external_id("ovn-encap-ip-default").or_else(|| view.root_external_id("ovn-encap-ip"))?;
    let ip: std::net::IpAddr = text.split(',').next()?.parse().ok()?;
    let addresses = host.netlink.addresses(None).await.ok()?;
    let index = addresses.iter().find(|address| address.net.addr() == ip)?.index;
    let links = host.netlink.links().await.ok()?;
    links.into_iter().find(|link| link.index == index).map(|link| (link.name, ip))
}
