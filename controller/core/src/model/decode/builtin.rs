//! Decoding of pods, nodes, namespaces, ConfigMaps, workloads and NetworkAttachmentDefinitions.

use crds::keys;

use super::wire::{
    WireConfigMap, WireNad, WireNodeStatus, WirePodSpec, WirePodStatus, WireWorkload, nad_kind, pods,
};
use super::{BadObject, Decoder, Raw, parsed};
use crate::model::compiled::Kind;
use crate::model::watched::{
    COREFILE, ConfigMap, DNS_SETTINGS, EXTERNAL_SETTINGS, LONGEST_COREFILE, Meta, NAT_SETTINGS, NAT_SWITCH,
    Nad, Namespace, Node, Pod, Workload,
};

impl Decoder {
    pub(crate) fn pod(&mut self, meta: Meta, raw: &Raw<'_>) -> Result<Pod, BadObject> {
        let (spec, status): (WirePodSpec, WirePodStatus) = (raw.spec()?, raw.status()?);
        let generated = meta.labels.contains_key(keys::OWNER_UID_LABEL);
        let agent_image =
            if generated { super::gateway::agent_image(&raw.spec()?).map(Into::into) } else { None };
        let ports: std::sync::Arc<[_]> = spec.named_ports().cloned().collect();
        Ok(Pod {
            meta,
            agent_image,
            ipv4: status.ip(),
            ipv6: status.ip(),
            probed: spec.is_probed(),
            privilege: spec.privilege(),
            ready: generated && raw.status::<WireNodeStatus>()?.is_ready(),
            named_ports: super::share_small(&mut self.ports, &ports, ports.iter().map(|it| it.name.len())),
            node: self.optional(spec.node_name),
            host_network: spec.host_network.unwrap_or_default(),
            restart_always: spec.restart_policy.as_deref().is_none_or(|policy| policy == "Always"),
            restart_never: spec.restart_policy.as_deref() == Some("Never"),
            phase: self.optional(status.phase),
            reason: self.optional(status.reason),
        })
    }

    pub(crate) fn node(&mut self, meta: Meta, raw: &Raw<'_>) -> Result<Node, BadObject> {
        let status: WireNodeStatus = raw.status()?;
        let ready = status.is_ready();
        let addresses = |kind| {
            let typed = status.addresses.iter().flatten().filter(|typed| typed.is(kind));
            typed.filter_map(|typed| typed.address.as_deref()).map(Into::into).collect()
        };
        Ok(Node {
            meta,
            internal_ips: addresses("InternalIP"),
            external_ips: addresses("ExternalIP"),
            ready,
            network_unavailable: status.is_true("NetworkUnavailable"),
        })
    }

    pub(crate) fn config_map(&mut self, meta: Meta, raw: &Raw<'_>) -> Result<ConfigMap, BadObject> {
        let read = meta.annotations.contains_key(keys::APPLIED_HASH)
            || [DNS_SETTINGS, NAT_SWITCH, NAT_SETTINGS, EXTERNAL_SETTINGS, crds::interconnection::CONFIG_MAP]
                .contains(&&*meta.name);
        let wire: WireConfigMap =
            raw.parse("data", (read || raw.json.contains(COREFILE)).then_some(raw.json))?;

        let mut data = wire.data.unwrap_or_default();
        if !read {
            data.retain(|key, _| key == COREFILE);
            let is_too_long =
                |text: &&mut String| text.len() > LONGEST_COREFILE && &*meta.namespace != "kube-system";
            data.values_mut().filter(is_too_long).for_each(|text| *text = String::new());
        }
        Ok(parsed(data, meta))
    }

    pub(crate) fn namespace(&mut self, meta: Meta, _: &Raw<'_>) -> Result<Namespace, BadObject> {
        Ok(Namespace { meta })
    }

    pub(crate) fn nad(&mut self, meta: Meta, raw: &Raw<'_>) -> Result<Nad, BadObject> {
        let spec: WireNad = raw.spec()?;
        Ok(Nad { meta, kind: nad_kind(&spec.config.unwrap_or_default()) })
    }

    pub(crate) fn workload(&mut self, meta: Meta, raw: &Raw<'_>) -> Result<Workload, BadObject> {
        let spec: WireWorkload = raw.spec()?;
        let replicas = spec.replicas.unwrap_or(1);
        let strategy = spec.strategy.unwrap_or_default();
        let rolling = raw.kind == Kind::Deployment && strategy.r#type.as_deref() != Some("Recreate");
        let (mut surge, mut unavailable) = (0, replicas);
        if rolling {
            let limits = strategy.rolling_update.unwrap_or_default();
            surge = pods(limits.max_surge.as_ref(), replicas, true);
            unavailable = pods(limits.max_unavailable.as_ref(), replicas, false);
            if surge == 0 && unavailable == 0 {
                unavailable = 1;
            }
        }
        let template = spec.template.unwrap_or_default();
        let container = template.spec.and_then(|spec| spec.containers?.into_iter().next());
        Ok(Workload {
            meta,
            replicas,
            start: spec.ordinals.and_then(|ordinals| ordinals.start).unwrap_or(0),
            surge,
            unavailable,
            template: self.map(template.metadata.unwrap_or_default().annotations, false),
            image: self.optional(container.and_then(|container| container.image)),
        })
    }
}
