//! What a node's HostFirewalls do with a pod's packet for the node itself.

use anyhow::Result;
use crds::{HostFirewall, HostFirewallSpec, HostPort, HostRule, keys};
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::core::v1::{Pod, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;

use super::endpoint::Port;
use super::packet::{Packet, Protocol};
use super::{Hop, Report, Verdict};
use crate::cluster::{Cluster, MetaExt, PodExt};

/// Completes a report whose packet leaves OVN for `node`.
pub(super) fn check(cluster: &Cluster, report: &mut Report, packet: &Packet<'_>, node: &Port) -> Result<()> {
    let Protocol::Transport(protocol, port) = packet.protocol else { return Ok(()) };
    let join_address = node.address(keys::IP_ADDRESS, packet.to.is_ipv6());
    if !node.internal_ips.contains(&packet.to) && join_address != Some(packet.to) {
        return Ok(());
    }
    let labels = node.metadata.labels.clone().unwrap_or_default();
    let objects = cluster.list_served(&["host-firewalls.kubeovn.io".into()], &[])?;
    let mut firewalls: Vec<HostFirewall> = objects.iter().filter_map(|object| object.downcast()).collect();
    firewalls.retain(|firewall| !firewall.spec.audit && firewall.spec.selects(&labels));
    let Some(first) = firewalls.first() else { return Ok(()) };
    let specs = Vec::from_iter(firewalls.iter().map(|firewall| &firewall.spec));

    let sent = HostPort { protocol: protocol.into(), ..HostPort::default() };
    let has_port = |it: &HostPort| {
        it.protocol_number() == sent.protocol_number()
            && it.range().is_some_and(|range| range.contains(&port))
    };
    let allows = |rule: &HostRule| {
        (rule.from.is_empty() || rule.sources().flatten().any(|net| net.contains(&packet.from)))
            && (rule.ports.is_empty() || rule.ports.iter().any(has_port))
    };
    let allowed = HostFirewallSpec::rules(&specs).iter().any(allows)
        || matches!((protocol, port), ("udp", 68 | 546))
        || (protocol == "tcp"
            && HostFirewallSpec::leave_open(&specs, "Kubernetes")
            && is_api_server(cluster, node, port)?)
        || (!specs.iter().any(|spec| spec.node_ports)
            && is_forwarded(cluster, node, packet, protocol, port)?);

    let detail = if allowed { "the node's firewalls allow" } else { "no rule allows" };
    let detail = format!("{detail} {} from {}", packet.protocol, packet.from);
    report.hops.extend(firewalls.iter().map(|it| Hop::new("HostFirewall", it.metadata.name(), &detail)));
    if allowed {
        report.summary = format!("delivered to Node {} ({})", node.node, packet.to);
    } else {
        report.verdict = Verdict::Dropped;
        report.summary =
            format!("dropped by HostFirewall {} on Node {}: {detail}", first.metadata.name(), node.node);
    }
    Ok(())
}

/// Whether an API server on the node has the port, or the chart's `apiServer` opens it.
fn is_api_server(cluster: &Cluster, node: &Port, port: u16) -> Result<bool> {
    let is_own = |text: &String| text.parse().is_ok_and(|ip| node.internal_ips.contains(&ip));
    let slice: EndpointSlice = cluster.find("default", "kubernetes")?.unwrap_or_default();
    let listed = slice.ports.iter().flatten().any(|it| it.port == Some(port.into()))
        && slice.endpoints.iter().flat_map(|endpoint| &endpoint.addresses).any(is_own);

    let daemons: Option<DaemonSet> = cluster.find(cluster.namespace(), "kube-ovn-cni")?;
    let containers = daemons.and_then(|it| it.spec?.template.spec).unwrap_or_default().containers;
    let variable = |name: &str| {
        containers.iter().flat_map(|it| it.env.iter().flatten()).find(|it| it.name == name)?.value.as_ref()
    };
    let opens_here = |host: &String| port != 443 || is_own(host) || host.parse::<std::net::IpAddr>().is_err();
    let configured = variable("KUBERNETES_SERVICE_PORT") == Some(&port.to_string())
        && variable("KUBERNETES_SERVICE_HOST").is_some_and(opens_here);
    Ok(listed || configured)
}

/// Whether the port is a NodePort, a hostPort or that of an external IP.
fn is_forwarded(
    cluster: &Cluster,
    node: &Port,
    packet: &Packet<'_>,
    protocol: &str,
    port: u16,
) -> Result<bool> {
    if (30000..=32767).contains(&port) {
        return Ok(true);
    }
    let matches = |name: &Option<String>, number: Option<i32>| {
        number == Some(port.into()) && name.as_deref().unwrap_or("TCP").eq_ignore_ascii_case(protocol)
    };
    for spec in cluster.list_all::<Service>()?.into_iter().filter_map(|service| service.spec) {
        let external = spec.external_ips.iter().flatten().any(|ip| ip.parse() == Ok(packet.to));
        let mut ports = spec.ports.iter().flatten();
        if ports.any(|it| {
            matches(&it.protocol, it.node_port) || (external && matches(&it.protocol, Some(it.port)))
        }) {
            return Ok(true);
        }
    }
    let pods = cluster
        .list::<Pod>(&["--all-namespaces", &format!("--field-selector=spec.nodeName={}", node.node)])?;
    let containers = pods
        .iter()
        .filter(|pod| !pod.is_host_network())
        .flat_map(|pod| &pod.spec)
        .flat_map(|spec| &spec.containers);
    Ok(containers.flat_map(|it| it.ports.iter().flatten()).any(|it| matches(&it.protocol, it.host_port)))
}
