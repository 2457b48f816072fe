//! `weir trace` and `weir ovn-trace`: follow one packet with OVN's and OVS's own tracers, and explain the
//! result in Kubernetes terms. What those cannot trace goes to the [`controller`].

mod controller;
mod egress_ip;
mod endpoint;
mod explain;
mod host_firewall;
mod logical;
mod nodes;
mod owners;
mod packet;
mod routed;
mod service_link;
mod spelling;
mod tenants;

use std::fmt::Write as _;
use std::net::IpAddr;
use std::process::ExitCode;

use anyhow::Result;
pub(crate) use crds::diagnostics::{Hop, Report, Verdict};

use crate::cluster::Cluster;
use crate::util::output::{Format, paint};
use endpoint::{Destination, Port};
use explain::Outcome;
use owners::Owners;
use packet::{Packet, Protocol, Request};
use service_link::Crossing;

/// What to trace.
#[derive(Clone, Debug, Default, clap::Args)]
#[command(after_help = "Examples:\n  \
    weir trace shop/web shop/db tcp 5432\n  \
    weir trace deploy/web svc/db -n shop\n  \
    weir trace shop/web example.com:443\n  \
    weir trace 203.0.113.7 svc/shop/web\n  \
    weir trace shop/web 192.0.2.7 icmp\n  \
    weir trace shop/web@net1 vm/shop/erp tcp 22\n  \
    weir trace node//n1 10.16.0.9 udp 53\n  \
    weir trace shop/web 10.16.0.1 arp request")]
pub(crate) struct Options {
    /// [NAMESPACE/]POD[@INTERFACE], deploy/[NAMESPACE/]NAME (also sts/ and ds/), vm/[NAMESPACE/]VM[@NETWORK],
    /// node//NODE, or an IP address, also outside the cluster
    pub(crate) source: String,
    /// Any of those, svc/[NAMESPACE/]SERVICE, or a domain name; it may end in :PORT for TCP
    pub(crate) destination: String,
    /// [MAC] icmp | tcp PORT | udp PORT | sctp PORT | arp request|reply [default: a Service's first port, or icmp]
    #[arg(value_name = "PACKET")]
    pub(crate) packet: Vec<String>,
    /// Use the IPv6 address of a dual-stack destination
    #[arg(short = '6', long)]
    pub(crate) ipv6: bool,
    /// Leave out the raw traces
    #[arg(long)]
    pub(crate) brief: bool,
    #[command(flatten)]
    pub(crate) format: Format,
}

/// Prints a trace. Without `on_nodes`, only the logical network is consulted.
pub(crate) fn run(cluster: &Cluster, options: &Options, on_nodes: bool) -> Result<ExitCode> {
    let mut report = trace(cluster, options, on_nodes)?;
    if options.brief {
        (report.ovn_trace, report.ofproto_trace) = Default::default();
    }
    options.format.print(&report, || text(&report))?;
    Ok(ExitCode::SUCCESS)
}

pub(crate) fn trace(cluster: &Cluster, options: &Options, on_nodes: bool) -> Result<Report> {
    let cluster = &cluster.remembering();
    let options = &spelling::normalize(options)?;
    let request = Request::parse(&options.packet)?;
    let is_administrator = cluster.is_administrator();
    if !is_administrator || options.source.parse::<IpAddr>().is_ok() {
        return controller::trace(cluster, options, &request, is_administrator);
    }

    let source = Port::named(cluster, &options.source)?;
    match Destination::find(cluster, &options.destination, &source, options.ipv6) {
        Ok(destination) => in_ovn(cluster, &source, destination, request, on_nodes),
        Err(_) if spelling::may_be_domain(&options.destination) => {
            controller::trace(cluster, options, &request, true)
        }
        Err(error) => Err(error),
    }
}

fn in_ovn(
    cluster: &Cluster,
    source: &Port,
    mut destination: Destination,
    request: Request,
    on_nodes: bool,
) -> Result<Report> {
    for port in [Some(source), destination.port.as_ref()].into_iter().flatten() {
        if let Some(problem) = nodes::without_network(cluster, port) {
            let hops = vec![Hop::new(port.kind, &port.name, "has no network")];
            return Ok(Report { verdict: Verdict::Dropped, summary: problem, hops, ..Report::default() });
        }
    }
    let mut protocol = request.protocol.or_else(|| destination.default_protocol()).unwrap_or(Protocol::Icmp);
    let mut hops = vec![Hop::new(source.kind, &source.name, source.place(destination.ip()?))];
    if source.kind == "Node" && destination.service_name().is_some() {
        hops.extend(service_link::translate_on_node(cluster, &mut destination, &mut protocol)?);
    }
    if let Some(hop) = destination.resolve_local_service(cluster, source, &mut protocol)? {
        hops.push(hop);
        if destination.address.is_none() {
            let summary = format!("rejected by Service {}: {}", hops[1].name, hops[1].detail);
            return Ok(Report { verdict: Verdict::Dropped, summary, hops, ..Report::default() });
        }
    }

    hops.extend(destination.import());

    let to = destination.ip()?;
    let peer = destination.port.as_ref().filter(|_| !matches!(protocol, Protocol::Arp(_)));
    let mac = request.mac.or_else(|| packet::neighbor_mac(source, peer?, to));
    let packet = Packet::new(cluster, source, to, protocol, mac)?;
    let wanted = destination.port.as_ref().filter(|port| port.kind == "Pod");
    if packet.from == packet.to {
        let summary = format!("delivered to {} {} itself", source.kind, source.name);
        let mut report = Report { verdict: Verdict::Delivered, summary, hops, ..Report::default() };
        if let Some(wanted) = wanted.filter(|port| port.logical != source.logical) {
            miss(&mut report, source, wanted);
        }
        return Ok(report);
    }
    if destination.service_name().is_none()
        && let Some(summary) = nodes::bypasses_ovn(cluster, &packet)
    {
        return Ok(Report { verdict: Verdict::Unknown, summary, hops, ..Report::default() });
    }
    let mut ovn_trace = logical::run(cluster, &packet, "new")?;
    let owners = Owners::new(cluster);
    let context = explain::Context::new(&owners, &packet, destination.service_name());
    let context = context.through_load_balancer(destination.is_load_balancer());
    let mut outcome = context.explain(&packet, &logical::parse(&ovn_trace))?;
    if outcome.verdict == Verdict::Delivered
        && outcome.target.is_none()
        && let Some(returned) = outcome.received.returned(cluster)?
    {
        let rest = logical::run(cluster, &returned, "new")?;
        hops.append(&mut outcome.hops);
        hops.push(Hop::new("Subnet", packet.subnet(), "its physical gateway has to send the packet back"));
        outcome = context.explain(&returned, &logical::parse(&rest))?;
        ovn_trace += &rest;
    }
    let crossing = outcome
        .to_link
        .as_ref()
        .map(|router| Crossing::find(cluster, router, outcome.received.to))
        .transpose()?;
    if let Some(crossing) = &crossing
        && let Some(next) = crossing.cross(cluster, &mut outcome, &mut ovn_trace)?
    {
        let rest = logical::run(cluster, &next, "new")?;
        hops.append(&mut outcome.hops);
        outcome = explain::Context::new(&owners, &next, None).explain(&next, &logical::parse(&rest))?;
        ovn_trace += &rest;
    }
    let Outcome { verdict, summary, hops: path, target, received, .. } = outcome;
    hops.extend(path);
    let mut report = Report { verdict, summary, hops, ovn_trace, ..Report::default() };

    let target = target.map(|port| Port::behind(cluster, &port, source)).transpose()?.flatten();
    if let Some(target) = &target {
        arrive(&owners, &mut report, &received, target)?;
    }
    let missed = |wanted: &&Port| target.as_ref().is_none_or(|target| target.logical != wanted.logical);
    if let Some(wanted) = wanted.filter(missed).filter(|_| !matches!(protocol, Protocol::Arp(_))) {
        miss(&mut report, source, wanted);
    }
    if on_nodes {
        nodes::check(cluster, &mut report, &packet, target.as_ref());
    }
    Ok(report)
}

/// Corrects a report whose packet goes somewhere else than to the pod that was named.
fn miss(report: &mut Report, source: &Port, wanted: &Port) {
    if report.verdict == Verdict::Dropped {
        return;
    }
    // A node has no such annotation, and neither has a pod whose gateway is physical.
    let [from, to] = [source, wanted].map(|port| port.annotation(crds::keys::LOGICAL_ROUTER));
    let on_vlan = !wanted.annotation(crds::keys::PROVIDER_NETWORK).is_empty();
    let (name, instead) = (&wanted.name, report.summary.trim_start_matches("unknown: "));
    (report.verdict, report.summary) =
        if from != to && (!from.is_empty() || source.kind == "Node") && !on_vlan {
            (
                Verdict::Dropped,
                format!("Pod {name} is in Vpc {to}, to which this address does not lead: {instead}"),
            )
        } else {
            (Verdict::Unknown, format!("unknown whether it reaches Pod {name}: {instead}"))
        };
}

/// Completes a report whose packet reaches a pod or a node, and follows a pod's reply.
fn arrive(owners: &Owners<'_>, report: &mut Report, received: &Packet<'_>, target: &Port) -> Result<()> {
    let (cluster, source) = (owners.cluster, received.source);
    if target.node != source.node {
        report.hops.push(Hop::new("Node", &target.node, format!("reached from node {}", source.node)));
    }
    if target.kind == "Node" {
        return host_firewall::check(cluster, report, received, target);
    }
    if target.address(crds::keys::IP_ADDRESS, received.to.is_ipv6()) != Some(received.to)
        && let Some(end) = tenants::through_gateway(cluster, target, received, &mut report.hops)?
    {
        (report.verdict, report.summary) = end;
        return Ok(());
    }
    report.hops.push(Hop::new(target.kind, &target.name, target.place(received.to)));
    report.summary = format!("delivered to Pod {} ({})", target.name, received.destination());
    if let Some(problem) = nodes::without_network(cluster, target) {
        (report.verdict, report.summary) = (Verdict::Dropped, problem);
    } else if let Some(reply) = received.reply(cluster, target)? {
        let steps = logical::parse(&logical::run(cluster, &reply, "est,rpl")?);
        let back = explain::Context::new(owners, &reply, None).explain(&reply, &steps)?;
        if back.verdict == Verdict::Dropped {
            report.verdict = Verdict::Dropped;
            report.summary = format!("reaches Pod {}, but the reply is {}", target.name, back.summary);
        }
    }
    Ok(())
}

fn text(report: &Report) -> String {
    let good = (report.verdict != Verdict::Unknown).then_some(report.verdict == Verdict::Delivered);
    let mut text = format!("{}\n", paint(&report.summary, good));
    for warning in &report.warnings {
        let _ = writeln!(text, "warning: {warning}");
    }
    text.push('\n');
    let names: Vec<_> = report.hops.iter().map(|hop| format!("{} {}", hop.kind, hop.name)).collect();
    let width = names.iter().map(String::len).max().unwrap_or_default();
    for (name, hop) in names.iter().zip(&report.hops) {
        let _ = writeln!(text, "{}", format!("  {name:width$}  {}", hop.detail).trim_end());
    }
    for (title, raw) in [("ovn-trace", &report.ovn_trace), ("ofproto/trace", &report.ofproto_trace)] {
        if !raw.is_empty() {
            let _ = write!(text, "\n== {title}\n{raw}");
        }
    }
    text
}
