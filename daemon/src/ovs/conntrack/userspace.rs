//! The conntrack table of the userspace datapath, which ovs-vswitchd holds.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use ovsdb::unixctl;

use crate::host::netlink::{Flow, Tuple};

const DATAPATH: &str = "netdev@ovs-netdev";
const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) async fn delete_flows(folder: &Path, mut stale: impl FnMut(&Flow) -> bool) -> anyhow::Result<()> {
    let socket = unixctl::socket_of(folder, "ovs-vswitchd")?;
    let table = unixctl::call(&socket, "dpctl/dump-conntrack", &[DATAPATH], TIMEOUT).await?;
    let entries: Vec<_> = table.lines().filter_map(parse).filter(|(flow, _)| stale(flow)).collect();
    for (flow, key) in entries {
        let arguments = [DATAPATH, &format!("zone={}", flow.zone), &key];
        // It may have expired. If not, the next pass finds it again.
        if let Err(error) = unixctl::call(&socket, "dpctl/flush-conntrack", &arguments, TIMEOUT).await {
            tracing::debug!(%error, key, "failed to delete a conntrack entry");
        }
    }
    Ok(())
}

/// The most entries that the table holds.
pub(crate) async fn size(folder: &Path) -> anyhow::Result<u32> {
    let socket = unixctl::socket_of(folder, "ovs-vswitchd")?;
    Ok(unixctl::call(&socket, "dpctl/ct-get-maxconns", &[DATAPATH], TIMEOUT).await?.trim().parse()?)
}

/// The entries that are not opening or closing, with their marks. This datapath does not say whether UDP had a reply.
pub(super) async fn open_flows(folder: &Path) -> anyhow::Result<Vec<(Flow, u32)>> {
    let socket = unixctl::socket_of(folder, "ovs-vswitchd")?;
    let table = unixctl::call(&socket, "dpctl/dump-conntrack", &[DATAPATH], TIMEOUT).await?;
    let open = table.lines().filter(|line| !line.starts_with("tcp") || line.contains("state=ESTABLISHED"));
    let entry = |line| Some((parse(line)?.0, field(line, "mark").unwrap_or("0").parse().ok()?));
    Ok(open.filter_map(entry).collect())
}

fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.split(',').find_map(|field| field.strip_prefix(name)?.strip_prefix('='))
}

fn tuple(text: &str) -> Option<Tuple> {
    let end = |ip, port| {
        Some(SocketAddr::new(field(text, ip)?.parse().ok()?, field(text, port).unwrap_or("0").parse().ok()?))
    };
    Some(Tuple { source: end("src", "sport")?, destination: end("dst", "dport")? })
}

/// An entry of `dump-conntrack`, and its key for `flush-conntrack`.
fn parse(line: &str) -> Option<(Flow, String)> {
    let (protocol, rest) = line.split_once(",orig=(")?;
    let (original, rest) = rest.split_once("),reply=(")?;
    let (reply, rest) = rest.split_once(')')?;
    let names = [("icmp", 1), ("tcp", 6), ("udp", 17), ("icmpv6", 58), ("sctp", 132)];
    let protocol = names.into_iter().find(|(name, _)| *name == protocol)?.1;
    let flow = Flow {
        protocol,
        original: tuple(original)?,
        reply: tuple(reply)?,
        zone: field(rest, "zone")?.parse().ok()?,
    };
    let Tuple { source, destination } = flow.original;
    let ip = if source.is_ipv4() { "ct_nw" } else { "ct_ipv6" };
    let transport = match ["id", "type", "code"].map(|name| field(original, name)) {
        [Some(id), Some(kind), Some(code)] => format!("icmp_id={id},icmp_type={kind},icmp_code={code}"),
        _ => format!("ct_tp_src={},ct_tp_dst={}", source.port(), destination.port()),
    };
    Some((
        flow,
        format!("{ip}_src={},{ip}_dst={},ct_nw_proto={protocol},{transport}", source.ip(), destination.ip()),
    ))
}
