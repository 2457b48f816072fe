//! `--cleanup`: removes everything that Weir put on a node, and nothing else.
//!
//! It needs no API server. Weir's objects are recognised by their external IDs, names and journals. Bridged NICs get
//! their addresses and routes back first. Every step is idempotent, so an interrupted cleanup can be rerun.
//!
//! Running pods lose their network, so it refuses to run while the daemon is serving.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use tokio::net::UnixStream;
use tokio::sync::broadcast;

use crate::base::flags::Flags;
use crate::host::firewall::{self, Tools};
use crate::host::hostnet::HostNet;
use crate::host::install;
use crate::host::netlink::Link;
use crate::host::nft::Table;
use crate::kube::Cluster;
use crate::node::api_path::ApiPath;
use crate::node::context::NodeContext;
use crate::node::external::external_port::{ExternalPort, NetnsDir, OVNEXT, OVNEXT0};
use crate::node::external::{egress_ips, load_balancers};
use crate::node::host_firewall;
use crate::node::init::{Initialiser, Inputs};
use crate::node::other_plugin::{previous_plugin, tunnel_guard};
use crate::node::ovn::database_guard;
use crate::node::tenants::{forwarding, service_links};
use crate::node::tunnels::ipsec::{guard, remove_keys};
use crate::node::tunnels::{flow_tunnels, wireguard};
use crate::node::underlay::Underlay;
use crate::node::underlay::managers::Managers;
use crate::ovs::OVN0;
use crate::ovs::{BR_INT, Interface, Ovs, View, plan};
use crate::pod::plug::{journal, names, without_port};
use crate::pod::qos::{NODE_SHAPER, NODE_SHAPER_ALIAS};
use crate::routing::Gateway;

/// How long OVS's database may take to answer.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Keys of `Open_vSwitch:external_ids` that the daemon writes.
const ROOT_KEYS: [&str; 6] = [
    "ovn-encap-ip",
    "ovn-encap-ip-default",
    "ovn-encap-csum",
    "ovn-is-interconn",
    guard::RECORD,
    wireguard::RECORD,
];
/// The nftables tables of each feature, in the order of their removal.
const TABLES: &[(&str, &[Table])] = &[
    ("the nftables rules for IPsec", &[guard::TABLE]),
    ("the host firewall", &[host_firewall::TABLE]),
    ("the rules for exported Services", &[service_links::TABLE]),
    ("the rules for routed tenants and private subnets", &[forwarding::TABLE]),
    ("the rules for LoadBalancer addresses", &[load_balancers::TABLE]),
    // In this order, no packet passes untranslated.
    ("the rules for EgressIPs", &[egress_ips::HOP_TABLE, egress_ips::TABLE]),
    ("the rules for WireGuard", &[wireguard::TABLE]),
    ("the rules for the previous plugin's pods", &[previous_plugin::TABLE]),
    ("the nftables rules for flow-based tunnels", &[flow_tunnels::TABLE]),
    ("the rules for the database ports", &[database_guard::TABLE]),
    ("the nftables rules for the tunnel port", &[tunnel_guard::TABLE]),
];

/// Cleans up the node and returns one line per action.
///
/// # Errors
/// If the daemon is running, or if some steps failed; the others are still done and the error lists the failures.
pub async fn run(flags: &Flags, host: HostNet) -> anyhow::Result<Vec<String>> {
    if UnixStream::connect(&flags.bind_socket).await.is_ok() {
        bail!(
            "the daemon is still serving on {}; delete its DaemonSet (kubectl -n kube-system delete ds \
             kube-ovn-cni) or stop it on this node first, or it will recreate everything",
            flags.bind_socket.display()
        );
    }
    let mut done = Vec::new();
    let mut left = Vec::new();
    // Remove the CNI configuration first, so that the runtime starts no more pods here.
    files(flags, &mut done, &mut left);
    note(switch(flags, &host, &mut done, &mut left).await, "OVS", &mut left);
    note(firewall(&host, &mut done).await, "the firewall", &mut left);
    nftables(&mut done, &mut left).await;
    if left.is_empty() {
        return Ok(done);
    }
    for line in &done {
        tracing::info!("{line}");
    }
    bail!("cleanup incomplete; fix these errors and rerun --cleanup: {}", left.join("; "))
}

async fn nftables(done: &mut Vec<String>, left: &mut Vec<String>) {
    let mut record = |what: &str, result: firewall::Result<bool>| match result {
        Ok(removed) => done.extend(removed.then(|| format!("removed {what}"))),
        Err(error) => left.push(format!("{what}: {error}")),
    };

    record("the nftables rules for Services", crate::proxy::remove().await);
    for (what, tables) in TABLES {
        record(what, remove_tables(tables).await);
    }
}

/// Stops at the first failure, and returns whether any of the tables existed.
async fn remove_tables(tables: &[Table]) -> firewall::Result<bool> {
    let mut existed = false;
    for table in tables {
        existed |= table.remove().await?;
    }
    Ok(existed)
}

fn note(result: anyhow::Result<()>, what: &str, left: &mut Vec<String>) {
    if let Err(error) = result {
        left.push(format!("{what}: {error:#}"));
    }
}

fn files(flags: &Flags, done: &mut Vec<String>, left: &mut Vec<String>) {
    let conflist = flags.cni_conf_dir.join(&flags.cni_conf_name);
    if conflist.exists() {
        match install::conflist::remove(&flags.cni_conf_dir, &flags.cni_conf_name) {
            Ok(()) => done.push(format!("removed {}", conflist.display())),
            Err(error) => left.push(format!("{}: {error:#}", conflist.display())),
        }
    }
    let saved_firewall = host_firewall::saved::path(flags);
    for file in
        [&flags.cni_bin_dir.join("kube-ovn"), &saved_firewall, &flags.bind_socket, &flags.diagnostics_socket]
    {
        match std::fs::remove_file(file) {
            Ok(()) => done.push(format!("removed {}", file.display())),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            Err(error) => left.push(format!("{}: {error}", file.display())),
        }
    }
}

/// Whether an OVS interface is a pod's port or the node's join interface.
fn is_managed(interface: &Interface) -> bool {
    let join = interface.name() == OVN0
        && interface.external_id("iface-id").is_some_and(|id| id.starts_with("node-"));
    interface.is_pod_port() || join
}

/// Whether a link is a pod's veth without a port, after an interrupted ADD or a lost database.
fn is_stray(view: &View, link: &Link) -> bool {
    link.kind.as_deref() == Some("veth")
        && names::is_of_a_container(&link.name)
        && link.controller.is_none()
        && view.interface(&link.name).is_none()
}

/// Cleans up OVS. Failed steps go into `left`; an error means that none could run.
async fn switch(
    flags: &Flags,
    host: &HostNet,
    done: &mut Vec<String>,
    left: &mut Vec<String>,
) -> anyhow::Result<()> {
    let endpoint = flags.ovs_endpoint();
    let ovs = Ovs::connect(flags.ovs_endpoints()?);
    if tokio::time::timeout(TIMEOUT, ovs.connected()).await.is_err() {
        bail!(
            "its database does not answer on {endpoint}; start Open vSwitch, or its ports and bridges \
             will return with it"
        );
    }
    note(mirror(flags, &ovs, done).await, "the mirror", left);
    let export = crate::records::exporter::remove(flags.ovs_endpoints()?);
    if tokio::time::timeout(TIMEOUT, export).await.is_err() {
        left.push("the export of flow samples: Open vSwitch did not remove it".to_owned());
    }
    match remove_keys(&ovs).await {
        Ok(removed) => done.extend(removed.then(|| "removed the key and certificates for IPsec".to_owned())),
        Err(error) => left.push(format!("the key for IPsec: {error:#}")),
    }
    let view = ovs.view();
    let rows = view.interfaces().filter(is_managed).map(|interface| interface.name().to_owned());
    // An interrupted repair leaves a journal entry and possibly a veth pair without a row.
    let mut ports: BTreeSet<String> = rows.chain(journal::ports(&view)).collect();
    match host.netlink.links().await {
        Ok(links) => {
            ports.extend(links.into_iter().filter(|link| is_stray(&view, link)).map(|link| link.name))
        }
        Err(error) => left.push(format!("veth pairs without a port: {error}")),
    }
    for name in ports {
        match port(&ovs, host, &name).await {
            Ok(()) => done.push(format!("removed port {name}")),
            Err(error) => left.push(format!("port {name}: {error:#}")),
        }
    }
    note(shaper(host, done).await, &format!("link {NODE_SHAPER}"), left);
    // An interrupted cleanup may have left only the namespace.
    let place = NetnsDir::of(&flags.netns_dir);
    if ovs.view().interface(OVNEXT0).is_some() || place.is_taken(OVNEXT) {
        let (_sender, status) = tokio::sync::watch::channel(crate::node::init::NodeStatus::default());
        let parts = NodeContext::alone(flags.node_name(), ovs.clone(), host.clone(), status);
        let mut exit = ExternalPort::new(parts, place);
        match exit.clean_up().await {
            Ok(()) => done.push(format!("removed port {OVNEXT0} and its namespace")),
            Err(missing) => left.push(format!("port {OVNEXT0}: {missing}")),
        }
    }
    note(interfaces(flags, &ovs, host, done, left).await, "the tunnel interface", left);
    let keys = owned_keys(&ovs.view());
    if !keys.is_empty() {
        ovs.apply(|view| plan::delete_root_external_ids(view, &ROOT_KEYS)).await.context("external_ids")?;
        done.push(format!("removed Open_vSwitch external_ids {}", keys.join(", ")));
    }
    Ok(())
}

/// Removes the mirror and its port. A port of that name outside br-int is not Weir's.
async fn mirror(flags: &Flags, ovs: &Ovs, done: &mut Vec<String>) -> anyhow::Result<()> {
    let (name, view) = (&flags.mirror_iface, ovs.view());
    let internal = |port: Interface| port.column("type").and_then(ovsdb::Value::as_str) == Some("internal");
    if !view.port_names(BR_INT).contains(name) || !view.interface(name).is_some_and(internal) {
        return Ok(());
    }
    ovs.apply(|view| Ok(crate::ovs::mirror::remove(view, BR_INT, name))).await?;
    ovs.apply(|view| Ok(plan::remove_port(view, name))).await.with_context(|| format!("port {name}"))?;
    done.push(format!("removed mirror port {name}"));
    Ok(())
}

async fn port(ovs: &Ovs, host: &HostNet, name: &str) -> anyhow::Result<()> {
    ovs.apply(|view| Ok(without_port(view, name))).await?;
    // The pod's end goes with it; an internal port's link goes with the port.
    match host.netlink.link(name).await? {
        Some(link) if link.kind.as_deref() == Some("veth") => {
            Ok(host.netlink.delete_link(&link.name).await?)
        }
        _ => Ok(()),
    }
}

async fn shaper(host: &HostNet, done: &mut Vec<String>) -> anyhow::Result<()> {
    let link = host.netlink.link(NODE_SHAPER).await?;
    if link.is_some_and(|link| link.alias.as_deref() == Some(NODE_SHAPER_ALIAS)) {
        host.netlink.delete_link(NODE_SHAPER).await?;
        done.push(format!("removed link {NODE_SHAPER}"));
    }
    Ok(())
}

/// Restores the NICs of managed bridges.
async fn interfaces(
    flags: &Flags,
    ovs: &Ovs,
    host: &HostNet,
    done: &mut Vec<String>,
    left: &mut Vec<String>,
) -> anyhow::Result<()> {
    let (_sender, changes) = broadcast::channel(1);
    let inputs = Inputs {
        flags: Arc::new(flags.clone()),
        node: flags.node_name(),
        client: None,
        cluster: Arc::new(Cluster::default()),
        ovs: ovs.clone(),
        host: host.clone(),
        changes,
    };
    let (initialiser, _network, status) = Initialiser::new(inputs).await?;
    let parts = NodeContext::alone(flags.node_name(), ovs.clone(), host.clone(), status);
    let underlay = Underlay::new(parts, Arc::new(flags.clone()), Managers::default(), &ApiPath::default());
    left.extend(underlay.clean_up(done).await);
    if let Some(nic) = initialiser.leave().await.map_err(|missing| anyhow::anyhow!("{missing}"))? {
        done.push(format!(
            "{nic} has its addresses and routes back; removed bridge {}",
            flags.dpdk_tunnel_iface
        ));
    }
    Ok(())
}

fn owned_keys(view: &View) -> Vec<&'static str> {
    ROOT_KEYS.into_iter().filter(|key| view.root_external_id(key).is_some()).collect()
}

async fn firewall(host: &HostNet, done: &mut Vec<String>) -> anyhow::Result<()> {
    let mut gateway = Gateway::new(Tools::system(), Some(host.netlink.clone())).await?;
    let clean = gateway.is_clean().await?;
    gateway.remove().await?;
    if clean {
        return Ok(());
    }
    done.push("removed Weir's iptables chains, rules and ipsets".to_owned());
    Ok(())
}
