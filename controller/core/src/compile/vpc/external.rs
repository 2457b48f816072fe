//! The external networks of a VPC. Each has a router port with the addresses of an OvnEip, hosted by the
//! gateway nodes. With BFD, there are sessions to the nodes' ports in the network and routes through the
//! nodes that are up.

use std::collections::BTreeSet;
use std::sync::Arc;

use crds::{keys, names, net};
use ovsdb::Value;
use serde_json::json;
use sha2::{Digest, Sha256};

use super::super::subnet;
use super::routes::Route;
use crate::compile::build::rows;
use crate::compile::external::{bandwidth, mtu, router_addresses};
use crate::compile::tenants::service_link;
use crate::compile::view::View;
use crate::model::compiled::{Column, Facts, Fields, Gate, Keep, Kind, KubeFact, ObjectRef, RowKey, Table};
use crate::model::projected::{
    Allocation, AllocationStatus, EXTERNAL_TAKES, EipType, FailoverState, Selecting, SubnetView, VpcView,
};
use crate::world::{FIRST, LOWERED, RAISED, TURN};

/// The result of compiling the external networks.
#[derive(Default)]
pub(super) struct Outcome {
    /// Those in which the router has a port.
    pub(super) connected: BTreeSet<Arc<str>>,
    /// Whether BFD sessions and their routes were added.
    pub(super) bfd: bool,
    /// Messages about missing prerequisites.
    pub(super) missing: Vec<String>,
    /// What to know beside.
    pub(super) notes: Vec<String>,
    /// Routes through the BFD peers.
    pub(super) routes: Vec<Route>,
    /// External gateways whose default routes are replaced by those routes.
    pub(super) gateways: BTreeSet<std::net::IpAddr>,
}

/// The external networks that a VPC needs. A deleted VPC keeps them until its subnets are gone.
pub(crate) fn wants(view: &dyn View, name: &str, vpc: &VpcView) -> BTreeSet<Arc<str>> {
    if vpc.deleting && view.vpc_subnets(name).is_empty() {
        return BTreeSet::new();
    }
    let first = vpc.spec.enable_external.then(|| view.config().external_gateway_switch.clone());
    let more = vpc.spec.extra_external_subnets.iter().map(|name| name.as_str().into());
    first.into_iter().chain(more).collect()
}

/// Adds the router ports of all external networks.
pub(super) fn rows(view: &dyn View, router: &Arc<str>, vpc: &VpcView, facts: &mut Facts) -> Outcome {
    let mut outcome = Outcome::default();
    let wanted = wants(view, router, vpc);
    router_addresses::record_vpc(view, (router, &vpc.uid), wanted.iter(), facts);
    if wanted.is_empty() {
        if vpc.spec.enable_bfd && !vpc.deleting {
            outcome.missing.push("enableBfd requires an external network; set enableExternal".into());
        }
        return outcome;
    }
    let hosts = match gateways(view, router) {
        Ok(hosts) => hosts,
        Err(problem) => {
            outcome.missing.push(problem);
            Vec::new()
        }
    };
    let default = *router == view.config().cluster_router;
    let mut kept = false;
    for name in &wanted {
        let mut guard = Facts::default();
        super::uplink::guard(view, router, &vpc.spec, name, &mut guard);
        if let Some((_, fields)) = service_link::settings::of(view, router) {
            bandwidth::of_router(view, router, name, &fields.external_bandwidth, &mut guard);
        }
        match connect(view, router, vpc, name, &hosts, facts) {
            Ok(problem) => {
                facts.rows.extend(guard.rows);
                outcome.connected.insert(name.clone());
                outcome.missing.extend(problem);
                if vpc.spec.enable_bfd && !default {
                    sessions(view, router, name, facts, &mut outcome);
                }
            }
            Err(problem) => {
                kept = true;
                keep(router, name, facts);
                facts.keeps.extend(guard.rows.into_iter().map(|acl| Keep::Row(acl.row)));
                // Kube-OVN needs `enableExternal` for the extra subnets too, and then not the default one.
                let extra = &vpc.spec.extra_external_subnets;
                let optional = !extra.is_empty()
                    && extra.iter().all(|it| view.subnet(it).is_some())
                    && view.subnet(name).is_none();
                if optional { &mut outcome.notes } else { &mut outcome.missing }.extend(problem);
            }
        }
    }
    if vpc.spec.enable_bfd && kept {
        facts.keeps.push(Keep::Marked(Table::StaticRoute, "vendor", keys::VENDOR.into()));
    }
    if vpc.spec.enable_bfd && default {
        outcome
            .notes
            .push("enableBfd has no effect in the default VPC, where egress uses the node gateway".into());
    }
    outcome
}

/// Adds the router port in one network. `Ok` carries a non-fatal problem. `Err` means that the port cannot be
/// created, with `None` while its OvnEip is pending.
fn connect(
    view: &dyn View,
    router: &Arc<str>,
    vpc: &VpcView,
    name: &Arc<str>,
    hosts: &[Arc<str>],
    facts: &mut Facts,
) -> Result<Option<String>, Option<String>> {
    let external = network(view, name).map_err(Some)?;
    let port = names::router_port(router, name);
    create(view, router, vpc, name, &port, facts);
    let allocation = address(view, name, &port)?;
    let nets = net::parse_dual_cidrs(&external.spec.cidr_block).unwrap_or_default();
    let Some(first) = hosts.first() else { return Err(None) };
    // Kube-OVN's ConfigMap also creates these rows for the default VPC.
    let own = *router == view.config().cluster_router && *name == view.config().external_gateway_switch;
    let mark = own.then_some(rows::EXTERNAL_OWNER);
    let ids = |first: (&'static str, &str)| {
        [Some(first), mark].into_iter().flatten().map(|(k, v)| (k, v.to_owned())).collect::<Vec<_>>()
    };
    let (of_router, of_switch) = (ids(("lr", router)), ids(("ls", name)));
    let ips = net::DualIps { v4: allocation.v4, v6: allocation.v6 };
    let mut router_port = rows::named(
        Table::LogicalRouterPort,
        &port,
        RowKey::new(Table::LogicalRouter, router.clone()),
        "ports",
    )
    .whole("networks", Value::strings(ips.with_prefix(&nets)))
    .whole("mac", Value::string(allocation.mac.clone()))
    .ids(&of_router.iter().map(|(k, v)| (*k, &**v)).collect::<Vec<_>>());
    if let Some(options) = mtu::external_options(view, router, &external.spec) {
        router_port = router_port.column("options", options);
        mtu::pass_errors(view, name, ips, facts);
    }
    router_port.add(facts);
    let switch = RowKey::new(Table::LogicalSwitch, name.clone());
    rows::named(Table::LogicalSwitchPort, &names::switch_port(name, router), switch, "ports")
        .whole("type", Value::string("router"))
        .whole("addresses", Value::strings(["router"]))
        .keys("options", [("router-port", &*port)])
        .ids(&of_switch.iter().map(|(k, v)| (*k, &**v)).collect::<Vec<_>>())
        .add(facts);
    let failover = view.standing(&port, first);
    for (index, chassis) in hosts.iter().enumerate() {
        let key = rows::gateway_chassis_key(&port, chassis);
        let place = i64::try_from(index).unwrap_or(FIRST);
        let priority = match &failover {
            FailoverState::Up if index == 0 => RAISED,
            FailoverState::Down | FailoverState::Turn(_) if index == 0 => LOWERED,
            FailoverState::Turn(turn) if turn == chassis => TURN,
            _ => (FIRST - place).max(0),
        };
        rows::named(
            Table::GatewayChassis,
            &key,
            RowKey::new(Table::LogicalRouterPort, &*port),
            "gateway_chassis",
        )
        .whole("chassis_name", Value::string(chassis.clone()))
        .whole("priority", Value::integer(priority))
        .add(facts);
    }
    let problem = subnet::network_problem(view, &external.spec);
    Ok(problem.map(|problem| format!("Subnet {name}: {problem}")))
}

/// What keeps the router from getting its port in that network.
pub(crate) fn obstacle(view: &dyn View, router: &Arc<str>, name: &Arc<str>) -> Option<String> {
    let no_address = || address(view, name, &names::router_port(router, name)).err().flatten();
    network(view, name).and(gateways(view, router)).err().or_else(no_address)
}

/// The Subnet of an external network, or why it cannot be used.
fn network(view: &dyn View, name: &Arc<str>) -> Result<Arc<SubnetView>, String> {
    let whence =
        if *name == view.config().external_gateway_switch { " (flag --external-gateway-switch)" } else { "" };
    let Some(subnet) = view.subnet(name) else {
        return Err(format!("Subnet {name}{whence} does not exist; create it or use another"));
    };
    if !subnet.external {
        return Err(format!("Subnet {name}{whence} cannot be used as an external network: {EXTERNAL_TAKES}"));
    }
    match &subnet.invalid {
        Some((_, message)) => Err(format!("Subnet {name} cannot be used: {message}")),
        None => Ok(subnet),
    }
}

/// Creates the OvnEip if it is missing. It is never updated.
fn create(view: &dyn View, router: &Arc<str>, vpc: &VpcView, name: &Arc<str>, eip: &str, facts: &mut Facts) {
    let owner =
        json!([{ "apiVersion": crds::API_VERSION, "kind": "Vpc", "name": &**router, "uid": &*vpc.uid }]);
    let mut body = json!({
        "apiVersion": crds::API_VERSION,
        "kind": "OvnEip",
        "metadata": { "name": eip, "finalizers": [keys::FINALIZER], "ownerReferences": owner },
        "spec": { "externalSubnet": &**name, "type": EipType::RouterPort.name() },
    });
    if view.ovn_eip(eip).is_none() {
        for ip in router_addresses::reclaim(view, router, name, facts).iter() {
            body["spec"][if ip.is_ipv4() { "v4Ip" } else { "v6Ip" }] = json!(ip);
        }
    }
    let object = ObjectRef::cluster(Kind::OvnEip, eip);
    facts.kube.push(KubeFact { object, uid: None, gate: Gate::Now, fields: Fields::Created(body) });
}

/// The addresses of the port.
fn address(view: &dyn View, name: &Arc<str>, eip: &str) -> Result<Arc<Allocation>, Option<String>> {
    let Some(found) = view.ovn_eip(eip) else { return Err(None) };
    let is = |what: &str| {
        Some(format!(
            "OvnEip {eip}, which provides the router port address in Subnet {name}, is {what}; delete it, \
             or set type lrp and externalSubnet {name}"
        ))
    };
    if found.kind != Some(EipType::RouterPort) {
        return Err(is(&format!("of type {}", found.kind.map_or("unknown", EipType::name))));
    }
    if found.subnet != *name {
        return Err(is(&format!("of Subnet {}", found.subnet)));
    }
    match (&found.lease, view.lease(&found.port)) {
        (Some(allocation), _) => Ok(allocation.clone()),
        (None, AllocationStatus::Refused(_, message)) => {
            Err(Some(format!("OvnEip {eip} has no address: {message}")))
        }
        (None, _) => Err(None),
    }
}

/// The chassis that host the router's ports, the active one first. Each VPC has its own order, to spread the
/// load.
fn gateways(view: &dyn View, router: &Arc<str>) -> Result<Vec<Arc<str>>, String> {
    let chosen = view.selected_nodes(&Selecting::External);
    if chosen.is_empty() {
        return Err(format!("no node has label {}=true; label the gateway nodes", keys::EXTERNAL_GW_LABEL));
    }
    let mut known = BTreeSet::new();
    let chassis = chosen.iter().filter_map(|node| view.node(node)?.chassis.clone());
    // Nodes with the same chassis count once.
    let mut hosts: Vec<Arc<str>> = chassis.filter(|chassis| known.insert(chassis.clone())).collect();
    if hosts.is_empty() {
        return Err(format!(
            "gateway nodes {} have no chassis yet; check that kube-ovn-cni is running on them",
            chosen.join(", ")
        ));
    }
    if *router != view.config().cluster_router {
        hosts.sort_by_cached_key(|chassis| Sha256::digest(format!("{router}{chassis}").as_bytes()).to_vec());
    }
    // Without BFD between them, each of several gateways would consider itself the active one.
    if view.config().flow_based_tunnels {
        let ready =
            chosen.iter().filter_map(|node| view.node(node).filter(|node| node.ready)?.chassis.clone());
        let ready = BTreeSet::from_iter(ready);
        hosts.sort_by_key(|chassis| !ready.contains(chassis));
        hosts.truncate(1);
    }
    Ok(hosts)
}

/// Adds BFD sessions to the nodes' ports, and routes through them.
fn sessions(view: &dyn View, router: &Arc<str>, name: &Arc<str>, facts: &mut Facts, outcome: &mut Outcome) {
    let port = names::router_port(router, name);
    let config = view.config();
    let peers = view.peers(name);
    match peers.len() {
        0 => {
            outcome.missing.push(format!(
                "enableBfd: no OvnEip of type lsp in Subnet {name} is ready; create one for each gateway \
                 node, named after the node"
            ));
            return;
        }
        1 => outcome.notes.push(format!(
            "enableBfd: {} is the only ready OvnEip of type lsp in Subnet {name}, so there is no \
             failover; create one for another node",
            peers.first().map_or("", |peer| &peer.port)
        )),
        _ => {}
    }
    outcome.bfd = true;
    let mut next = Vec::new();
    for ip in peers.iter().flat_map(|peer| peer.ips()) {
        let key = RowKey::new(Table::Bfd, rows::bfd_key(&port, &ip.to_string()));
        rows::top(key.clone())
            .whole("logical_port", Value::string(&*port))
            .whole("dst_ip", Value::string(ip.to_string()))
            .whole("min_tx", Value::optional(Some(i64::from(config.bfd_min_tx))))
            .whole("min_rx", Value::optional(Some(i64::from(config.bfd_min_rx))))
            .whole("detect_mult", Value::optional(Some(i64::from(config.bfd_detect_mult))))
            .add(facts);
        next.push((ip, key));
    }
    let subnets = view.vpc_subnets(router);
    let all: Vec<_> = subnets.iter().filter_map(|name| view.subnet(name)).collect();
    let served = |subnet: &SubnetView| subnet.has_switch() && subnet.has_logical_gateway();
    let blocks = |subnet: &SubnetView| net::parse_dual_cidrs(&subnet.spec.cidr_block).unwrap_or_default();
    let (shared, plain): (Vec<_>, Vec<_>) =
        all.iter().filter(|view| served(view)).partition(|view| view.spec.enable_ecmp || config.enable_ecmp);
    if shared.is_empty() {
        return outcome.notes.push("enableBfd: no Subnet has enableEcmp, so the static routes apply".into());
    }
    if !plain.is_empty() {
        outcome
            .notes
            .push("enableBfd replaces the default route, so Subnets without enableEcmp have none".into());
    }
    for view in shared {
        for block in blocks(view).iter() {
            for (ip, session) in next.iter().filter(|(ip, _)| ip.is_ipv4() == block.addr().is_ipv4()) {
                outcome.routes.push(Route {
                    source: true,
                    symmetric: true,
                    bfd: Some(Column::Refs([session.clone()].into())),
                    ..Route::to(&view.spec.route_table, block, *ip)
                });
            }
        }
    }
    if let Some(external) = view.subnet(name) {
        outcome.gateways.extend(net::parse_dual_ips(&external.spec.gateway).unwrap_or_default().iter());
    }
}

/// Keeps the existing rows of a network that cannot be compiled now.
fn keep(router: &str, name: &str, facts: &mut Facts) {
    facts.keeps.extend([
        Keep::Row(RowKey::new(Table::LogicalRouterPort, names::router_port(router, name))),
        Keep::Row(RowKey::new(Table::LogicalSwitchPort, names::switch_port(name, router))),
    ]);
}
