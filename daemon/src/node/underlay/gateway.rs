//! Configures this node as an external gateway or interconnection gateway, according to its labels.
//!
//! The NIC from the ConfigMap `ovn-external-gw-config` goes into the bridge `br-<switch>`. If it is already in a
//! provider network's bridge, the mapping points there instead. Bridges created by others are never removed.
//! The NIC is ignored on a node where a provider network already carries the external subnet.

use std::collections::BTreeMap;

use super::journal::Journal;
use super::mappings::{self, BRIDGES};
use super::network::is_provider_bridge;
use super::not_yet;
use super::run::Underlay;
use crate::kube::{EventType, ObjectRef};
use crate::node::init::StepError;
use crate::ovs::{BridgeSpec, PlanError, PortSpec, View, plan};

/// The external ID that marks an external gateway bridge.
const MARK: &str = "weir-external-gateway";
/// Key of `Open_vSwitch:external_ids`.
const INTERCONNECTION: &str = "ovn-is-interconn";

fn is_true(labels: &BTreeMap<String, String>, key: &str) -> bool {
    labels.get(key).is_some_and(|value| value == "true")
}

fn is_marked(view: &View, bridge: &str) -> bool {
    view.bridge(bridge).is_some_and(|row| row.map_get("external_ids", MARK).is_some())
}

/// Kube-OVN sets no external IDs on this bridge, so recognise it by its name and mapping.
fn is_kube_ovn_bridge(view: &View, switch: &str, bridge: &str) -> bool {
    let mapped = mappings::get(view.root_external_id(BRIDGES).unwrap_or_default(), switch) == Some(bridge);
    mapped
        && view
            .bridge(bridge)
            .is_some_and(|row| row.get("external_ids").is_none_or(|ids| ids.map_strings().next().is_none()))
}

/// Whether a provider network of this name is on the node and so owns the mapping.
fn is_network(view: &View, name: &str) -> bool {
    view.root_external_id(&Journal::key(name)).is_some()
}

impl Underlay {
    /// Reconciles both roles and returns whether it succeeded.
    pub(super) async fn gateways(&mut self, labels: &BTreeMap<String, String>) -> bool {
        let done = match self.interconnection(is_true(labels, crds::keys::IC_GW_LABEL)).await {
            Ok(()) => self.external_gateway(is_true(labels, crds::keys::EXTERNAL_GW_LABEL)).await,
            Err(reason) => Err(reason),
        };
        let said = done.as_ref().err().map(ToString::to_string);
        if said != self.gateway_reported
            && let Some(message) = &said
        {
            tracing::warn!(message, "failed to configure this node as a gateway");
            let node = ObjectRef::node(&self.context.node, &self.context.node);
            self.context.recorder.record(node, EventType::Warning, "ExternalGatewayFailed", message.clone());
        }
        self.gateway_reported = said;
        done.is_ok()
    }

    /// Sets `ovn-is-interconn`.
    async fn interconnection(&self, on: bool) -> Result<(), StepError> {
        let ids = BTreeMap::from([(INTERCONNECTION.to_owned(), on.to_string())]);
        self.change(|view| plan::set_root_external_ids(view, &ids)).await
    }

    /// Whether a provider network on this node has the external subnet's name or its Vlan.
    fn is_provided(&self, view: &View, switch: &str) -> bool {
        let (subnets, vlans) = (self.context.cluster.subnets.get(), self.context.cluster.vlans.get());
        let vlan = subnets.objects.get(switch).and_then(|subnet| vlans.objects.get(subnet.vlan.as_str()));
        is_network(view, switch) || vlan.is_some_and(|vlan| is_network(view, &vlan.provider))
    }

    async fn external_gateway(&self, on: bool) -> Result<(), StepError> {
        let switch = self.flags.external_gateway_switch.as_str();
        let own = crds::names::provider_bridge(switch);
        if !on {
            return self.leave_gateway(switch, &own).await;
        }
        let config = self.context.cluster.external_gateway.get();
        if !config.synced {
            return Ok(());
        }
        let nic = config.objects.values().next().map(|config| config.nic.clone()).unwrap_or_default();
        let view = self.context.ovs.view();
        // Without a NIC, the label may be meant for a VPC's extra external subnets, on any provider network.
        if self.is_provided(&view, switch) || (nic.is_empty() && !self.here(&view).is_empty()) {
            return Ok(());
        }
        if nic.is_empty() {
            return Err(not_yet(
                "the node is labelled as external gateway, but no NIC is named",
                "add it to a ProviderNetwork, or set key external-gw-nic of ConfigMap ovn-external-gw-config",
            ));
        }
        let holder =
            view.port(&nic).and_then(|port| view.bridge_of_port(&port.uuid)?.str("name").map(str::to_owned));
        let bridge = match holder {
            Some(holder) if is_provider_bridge(&view, &holder) => holder,
            Some(holder) if holder != own => {
                return Err(not_yet(
                    format!("interface {nic} is a port of bridge {holder}, which is not managed by Weir"),
                    "name another interface in ConfigMap ovn-external-gw-config, or remove it from that bridge",
                ));
            }
            holder => {
                self.own_bridge(&own, &nic, holder.is_some()).await?;
                own.clone()
            }
        };
        if bridge != own {
            self.drop_bridge(&own).await?;
        }
        let edit = |now: &dyn Fn(&str) -> Option<String>| {
            let list = now(BRIDGES).unwrap_or_default();
            vec![(BRIDGES.to_owned(), Some(mappings::with(&list, switch, &bridge)))]
        };
        self.change(|view| plan::edit_root_external_ids(view, edit)).await
    }

    /// Creates the bridge with the NIC, which must have no addresses.
    async fn own_bridge(&self, bridge: &str, nic: &str, attached: bool) -> Result<(), StepError> {
        let view = self.context.ovs.view();
        if is_provider_bridge(&view, bridge) {
            return Err(not_yet(
                format!("bridge {bridge} belongs to the provider network of that name"),
                "rename the provider network, or set --external-gateway-switch to another name",
            ));
        }
        let switch = self.flags.external_gateway_switch.as_str();
        let managed = is_marked(&view, bridge) || is_kube_ovn_bridge(&view, switch, bridge);
        if view.bridge(bridge).is_some() && !managed {
            return Err(not_yet(
                format!("bridge {bridge} is not managed by Weir"),
                "rename that bridge, or set --external-gateway-switch to another name",
            ));
        }
        let Some(link) = self.link(nic).await? else {
            return Err(not_yet(
                format!("this node has no interface {nic}"),
                "correct key external-gw-nic of ConfigMap ovn-external-gw-config",
            ));
        };
        if !attached && !self.load(link.index).await?.addresses.is_empty() {
            return Err(not_yet(
                format!("interface {nic} has addresses, which would be lost"),
                "use an interface without addresses, or create a ProviderNetwork for it, which preserves them",
            ));
        }
        if !link.up {
            self.context.host.netlink.set_up(link.index).await.map_err(|error| super::host_failed(&error))?;
        }
        let userspace = view.is_userspace();
        if userspace {
            let off = self.context.host.ethtool.tx_checksum_off(nic);
            off.map_err(|error| not_yet(format!("checksum offload of {nic}: {error}"), ""))?;
        }
        let spec = BridgeSpec {
            name: bridge.to_owned(),
            datapath_type: if userspace { "netdev" } else { "" }.to_owned(),
            external_ids: BTreeMap::from([
                ("vendor".to_owned(), crds::keys::VENDOR.to_owned()),
                (MARK.to_owned(), "true".to_owned()),
            ]),
            ..BridgeSpec::default()
        };
        let port = PortSpec { bridge: bridge.to_owned(), name: nic.to_owned(), ..PortSpec::default() };
        self.change(|view| plan::ensure_bridge(view, &spec)).await?;
        // Remove the previous NIC.
        let others: Vec<String> = self.context.ovs.view().port_names(bridge).into_iter().collect();
        for other in others {
            let kind = self.context.ovs.view().interface(&other).map(|port| port.kind().to_owned());
            if other != nic && kind.as_deref() == Some("") {
                self.change(|view| Ok(plan::remove_port(view, &other))).await?;
            }
        }
        self.change(|view| plan::ensure_port(view, &port)).await
    }

    /// Removes the external gateway's bridge and mapping.
    pub(super) async fn leave_gateway(&self, switch: &str, own: &str) -> Result<(), StepError> {
        let view = self.context.ovs.view();
        let list = view.root_external_id(BRIDGES).unwrap_or_default();
        let mapped = mappings::get(list, switch).map(str::to_owned);
        // A provider network may have OVS's name.
        let managed = mapped.as_deref().filter(|_| !is_network(&view, switch)).is_some_and(|bridge| {
            is_marked(&view, bridge)
                || is_kube_ovn_bridge(&view, switch, bridge)
                || (is_provider_bridge(&view, bridge) && bridge != own)
                || view.bridge(bridge).is_none()
        });
        let drop = is_marked(&view, own) || is_kube_ovn_bridge(&view, switch, own);
        self.change(|view| -> Result<_, PlanError> {
            let edit = |now: &dyn Fn(&str) -> Option<String>| {
                let list = now(BRIDGES).unwrap_or_default();
                vec![(BRIDGES.to_owned(), mappings::without(&list, switch))]
            };
            let mut operations = Vec::new();
            if managed {
                operations.extend(plan::edit_root_external_ids(view, edit)?);
            }
            if drop {
                operations.extend(plan::remove_bridge(view, own)?);
            }
            Ok(operations)
        })
        .await
    }

    async fn drop_bridge(&self, bridge: &str) -> Result<(), StepError> {
        if !is_marked(&self.context.ovs.view(), bridge) {
            return Ok(());
        }
        self.change(|view| plan::remove_bridge(view, bridge)).await
    }
}
