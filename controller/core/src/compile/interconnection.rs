//! The ConfigMap `ovn-ic-config`: labels for its gateway nodes, and its checked settings for `ovn-central`, which
//! joins the other clusters.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use crds::interconnection::{CONFIG_MAP, MEMBERSHIP, Membership, State, Zone};
use crds::keys;
use ipnet::IpNet;
use serde_json::json;

use super::build::report::{self, Outcome, invalid};
use super::build::rows;
use super::external::steering;
use super::gateway_nodes;
use crate::compile::view::View;
use crate::model::compiled::{Column, Facts, Fields, Gate, Kind};
use crate::model::links;
use crate::model::watched::{ConfigMap, Node};

const KEYS: [&str; 8] =
    ["enable-ic", "az-name", "ic-db-host", "ic-nb-port", "ic-sb-port", "ic-tls", "gw-nodes", "auto-route"];
const MAX_GATEWAYS: usize = 16;

fn settings(view: &dyn View) -> Option<&ConfigMap> {
    view.stores().get::<ConfigMap>(&view.config().namespace, &CONFIG_MAP.into()).map(Arc::as_ref)
}

/// What `ovn-central` reports.
fn state(settings: &ConfigMap) -> State {
    let text = settings.meta.annotations.get(keys::IC_STATE);
    text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
}

/// The prefixes that are routed to other clusters.
pub(super) fn learned_prefixes(view: &dyn View) -> Vec<IpNet> {
    let routing = settings(view).and_then(|settings| state(settings).routing);
    routing.into_iter().flat_map(|routing| routing.prefixes.into_values()).flatten().collect()
}

fn flag(settings: &ConfigMap, key: &str) -> Outcome<bool> {
    let text = settings.get(key).unwrap_or("false");
    text.to_ascii_lowercase()
        .parse()
        .or_else(|_| invalid(format!("{key} {text:?} is neither true nor false")))
}

/// The networks that transit switches usually have, while the cluster is interconnected.
pub(super) fn transit_networks(view: &dyn View) -> Vec<IpNet> {
    let enabled = settings(view).is_some_and(|it| flag(it, "enable-ic").unwrap_or_default());
    ["169.254.0.0/16", "fe80:a9fe::/32"].into_iter().filter(|_| enabled).flat_map(str::parse).collect()
}

/// The column `external_ids` of `NB_Global`, with these other keys. Invalid settings leave the last valid ones.
pub(super) fn compile(view: &dyn View, others: (&str, &str), facts: &mut Facts) -> Column {
    let unchanged = Column::keys([others]);
    if report::readable(view, &[Kind::ConfigMap]).is_err() {
        return unchanged;
    }
    let (mut text, mut gateways) = (None, Vec::new());
    if let Some(settings) = settings(view) {
        let mut warn = |reason: &str, message: &str| {
            rows::warning(facts, &report::reference(settings), &settings.meta.uid, reason, message);
        };
        for key in settings.spec.keys().filter(|key| !KEYS.contains(&key.as_ref())) {
            warn(
                rows::NO_EFFECT,
                &format!("the key {key} is unknown; the known ones are {}", KEYS.join(", ")),
            );
        }
        match flag(settings, "enable-ic").and_then(|on| on.then(|| membership(view, settings)).transpose()) {
            Ok(Some((membership, nodes))) => {
                for name in nodes.iter().filter(|name| view.node(name).is_none()) {
                    warn("NotFound", &format!("gw-nodes: Node {name} does not exist"));
                }
                let state = state(settings);
                state.refused.iter().for_each(|message| warn("Conflict", message));
                state.problems.iter().for_each(|message| warn("InterconnectionFailed", message));
                (text, gateways) = (Some(json!(membership).to_string()), nodes);
            }
            Ok(None) => {}
            Err(problem) => {
                warn(
                    &problem.reason,
                    &format!("{}; the last valid settings stay in effect", problem.message),
                );
                return unchanged;
            }
        }
    }
    label_nodes(view, &gateways, facts);
    Column::map_without(
        [others].into_iter().chain(text.as_deref().map(|text| (MEMBERSHIP, text))),
        &[MEMBERSHIP],
    )
}

fn zone(view: &dyn View, settings: &ConfigMap) -> Outcome<Zone> {
    let is_name = |text: &str, most| {
        (1..=most).contains(&text.len())
            && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
    };
    let mut zone = Zone { name: settings.get("az-name").unwrap_or_default().into(), ..Zone::default() };
    if !is_name(&zone.name, 63) {
        return invalid("az-name must have 1 to 63 letters, digits, dashes, underscores or dots");
    }
    for host in settings.get("ic-db-host").unwrap_or_default().split(',') {
        let host = host.trim().trim_matches(['[', ']']);
        if host.parse::<IpAddr>().is_err() && !is_name(host, 253) {
            return invalid(format!("ic-db-host: {host:?} is not an IP address or a host name"));
        }
        zone.hosts.push(host.into());
    }
    let port = |key, default| match settings.get(key) {
        Some(text) => links::port(text).map_or_else(|| invalid(format!("{key} {text:?} is not a port")), Ok),
        None => Ok(default),
    };
    zone.ports = [port("ic-nb-port", 6645)?, port("ic-sb-port", 6646)?];
    (zone.tls, zone.router) = (flag(settings, "ic-tls")?, view.config().cluster_router.to_string());
    Ok(zone)
}

/// With the names of the gateway nodes.
fn membership(view: &dyn View, settings: &ConfigMap) -> Outcome<(Membership, Vec<Arc<str>>)> {
    let (config, mut membership) = (view.config(), Membership::default());
    (membership.zone, membership.auto_route) = (zone(view, settings)?, flag(settings, "auto-route")?);
    let nodes = gateway_nodes(settings.get("gw-nodes").unwrap_or_default());
    if !(1..=MAX_GATEWAYS).contains(&nodes.len()) {
        return invalid(format!("gw-nodes must name 1 to {MAX_GATEWAYS} nodes"));
    }
    let mut known = BTreeSet::new();
    let chassis = nodes.iter().filter_map(|name| Some(view.node(name)?.chassis.as_ref()?.to_string()));
    membership.gateways = chassis.filter(|chassis| known.insert(chassis.clone())).collect();

    let mut local = Vec::from_iter(config.service_cluster_ip_range.split(',').filter_map(rows::parse_net));
    for name in view.vpc_subnets(&config.cluster_router).iter() {
        let Some(subnet) = view.subnet(name).filter(|subnet| !subnet.never_accepted) else { continue };
        local.extend(steering::cidrs(view, name));
        if subnet.spec.disable_inter_connection || *name == config.node_switch {
            membership.hidden.extend(steering::cidrs(view, name));
        }
    }
    let addresses = view.stores().list::<Node>().flat_map(|node| node.internal_ips.iter());
    local.extend(addresses.filter_map(|ip| rows::parse_net(ip)));
    membership.local = IpNet::aggregate(&local);
    Ok((membership, nodes))
}

/// An annotation marks the labels that the settings caused, and only those are taken back.
fn label_nodes(view: &dyn View, listed: &[Arc<str>], facts: &mut Facts) {
    let marked = view.stores().linked::<Node>(links::interconnection_nodes());
    let dropped = marked.filter(|node| !listed.contains(&node.meta.name)).map(|node| (node, false));
    let wanted = listed.iter().filter_map(|name| Some((view.stores().named::<Node>(name)?, true)));
    for (node, gateway) in dropped.chain(wanted) {
        let label = Fields::Labels([(keys::IC_GW_LABEL.into(), gateway.to_string().into())].into());
        let mark = Fields::Annotations([(keys::IC_CONFIG.into(), gateway.then(|| "true".into()))].into());
        for fields in [label, mark] {
            rows::kube(facts, &report::reference(&**node), &node.meta.uid, Gate::Now, fields);
        }
    }
}
