//! The localnet port, which connects the switch of an underlay subnet or external network to
//! the physical network. It carries the VLAN tag; pods send untagged frames.

use std::sync::Arc;

use crds::scale::ROUTERS_WITHOUT_BROADCASTS;
use crds::{SubnetSpec, names, net};
use ovsdb::Value;

use crate::compile::build::rows;
use crate::compile::lookup::routers;
use crate::compile::view::View;
use crate::model::compiled::ObjectRef;
use crate::model::compiled::{Column, Facts, Keep, RowKey, Table};
use crate::model::config::Config;
use crate::model::projected::PodView;
use crate::model::watched::Node;

/// Condition reason: the subnet's Vlan cannot be used.
pub(super) const INVALID_VLAN: &str = "ValidateSubnetVlanFailed";

/// A subnet's place on the physical network.
pub(crate) struct PhysicalNetwork {
    /// The provider network.
    pub(crate) network: Arc<str>,
    /// The VLAN; `None` is untagged.
    pub(crate) tag: Option<i64>,
}

/// Resolves the subnet's Vlan. An external network without one uses the flags.
pub(crate) fn physical_network(view: &dyn View, spec: &SubnetSpec) -> Result<PhysicalNetwork, String> {
    if spec.vlan.is_empty() {
        let config = view.config();
        let tag = Some(i64::from(config.external_gateway_vlan)).filter(|id| *id != 0);
        return Ok(PhysicalNetwork { network: config.external_gateway_net.clone(), tag });
    }
    let name = &spec.vlan;
    let Some(vlan) = view.vlan(name) else {
        return Err(format!("Vlan {name} does not exist; create it or use another"));
    };
    if let Some(other) = &vlan.conflict {
        return Err(format!(
            "Vlan {name} uses the same id {} on ProviderNetwork {} as the older Vlan {other}; choose \
             another id",
            vlan.id, vlan.provider
        ));
    }
    if vlan.provider.is_empty() {
        return Err(format!("Vlan {name} has no provider; set it to the name of a ProviderNetwork"));
    }
    if !(0..=4095).contains(&vlan.id) {
        return Err(format!("Vlan {name}: id {} is not a valid VLAN ID; use 0 (untagged) to 4095", vlan.id));
    }
    Ok(PhysicalNetwork {
        network: vlan.provider.clone(),
        tag: Some(i64::from(vlan.id)).filter(|id| *id != 0),
    })
}

/// Why the subnet cannot reach its physical network.
pub(crate) fn network_problem(view: &dyn View, spec: &SubnetSpec) -> Option<String> {
    physical_network(view, spec).map_or_else(Some, |PhysicalNetwork { network, .. }| {
        (!spec.vlan.is_empty() && view.provider_network(&network).is_none())
            .then(|| format!("ProviderNetwork {network} of Vlan {} does not exist; create it", spec.vlan))
    })
}

/// Extra external_ids for a subnet's rows. Kube-OVN's ConfigMap can create identical rows for the external
/// gateway switch.
pub(super) fn external_ids(config: &Config, name: &str) -> &'static [(&'static str, &'static str)] {
    if *name == *config.external_gateway_switch { &[rows::EXTERNAL_OWNER] } else { &[] }
}

pub(super) fn rows(view: &dyn View, name: &Arc<str>, spec: &SubnetSpec, facts: &mut Facts) {
    let external_ids = external_ids(view.config(), name);
    let switch = RowKey::new(Table::LogicalSwitch, name.clone());
    let port = names::localnet_port(name);
    let Ok(physical) = physical_network(view, spec) else {
        facts.keeps.push(Keep::Row(RowKey::new(Table::LogicalSwitchPort, port)));
        return;
    };
    let nets = net::parse_dual_cidrs(&spec.cidr_block).unwrap_or_default();
    let (v4, v6) = (nets.v4.map(|net| net.to_string()), nets.v6.map(|net| net.to_string()));
    let blocks = [("ipv4_network", &v4), ("ipv6_network", &v6)];
    let blocks = blocks.iter().filter_map(|(key, net)| Some((*key, net.as_deref()?)));
    let ids: Vec<(&str, &str)> =
        [("ls", &**name)].into_iter().chain(blocks).chain(external_ids.iter().copied()).collect();
    let serving = view.router_gateways(name);
    let serving = serving.as_deref().map(|serving| (rows::GATEWAYS_OPTION, serving));
    rows::named(Table::LogicalSwitchPort, &port, switch, "ports")
        .whole("type", Value::string("localnet"))
        .whole("addresses", Value::strings(["unknown"]))
        .whole("tag", Value::optional(physical.tag))
        .keys("options", [Some(("network_name", &*physical.network)), serving].into_iter().flatten())
        .ids(&ids)
        .add(facts);
}

/// Adds to the switch's `other_config` whether broadcast ARP requests reach all routers. Where they do not, the gateway
/// nodes tell the routers about a new MAC of the subnet's gateway.
pub(super) fn limit_broadcasts(
    view: &dyn View,
    name: &Arc<str>,
    spec: &SubnetSpec,
    other_config: Option<Column>,
) -> Option<Column> {
    const KEY: &str = "broadcast-arps-to-all-routers";
    const WITH_QUERIER: [&str; 6] = {
        let [snoop, querier, eth, ip4, ip6] = super::querier::KEYS;
        [KEY, snoop, querier, eth, ip4, ip6]
    };
    if spec.vlan.is_empty() {
        return other_config;
    }
    let setting = match routers::count_until_limited(view, name) {
        0 => return other_config,
        ROUTERS_WITHOUT_BROADCASTS => Some((KEY, "false")),
        _ => None,
    };
    Some(match &other_config {
        Some(Column::Map(querier)) => {
            let keys = querier.keys.iter().map(|(key, value)| (&**key, &**value));
            Column::map_without(keys.chain(setting), &WITH_QUERIER)
        }
        _ => Column::map_without(setting, &[KEY]),
    })
}

/// Warns about a pod on a node that lacks its provider network.
pub(crate) fn check_node(
    view: &dyn View,
    physical: &PhysicalNetwork,
    (object, pod): (&ObjectRef, &PodView),
    facts: &mut Facts,
) {
    let (network, label) = (&physical.network, crds::keys::provider_network_key(&physical.network, "ready"));
    let node = view.stores().named::<Node>(&pod.node);
    if node.is_some_and(|node| node.meta.labels.get(&label).is_none_or(|ready| &**ready != "true")) {
        let message = format!(
            "node {} does not have ProviderNetwork {network}; schedule the pod on a node with the label {label}=true",
            pod.node
        );
        rows::warning(facts, object, &pod.uid, "ProviderNetworkUnavailable", &message);
    }
}
