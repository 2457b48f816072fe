//! Decoding of pods, nodes, namespaces, workloads and NetworkAttachmentDefinitions.

use super::wire::{
    WireNad, WireNodeStatus, WirePodSpec, WirePodStatus, WireTyped, WireWorkload, nad_kind, pods,
};
use super::{BadObject, Decoder, Raw};
use crate::model::facts::Kind;
use crate::model::objects::{Meta, Nad, Namespace, Node, Pod, Workload};

impl Decoder {
    pub(crate) fn pod(&mut self, meta: Meta, raw: &Raw<'_>) -> Result<Pod, BadObject> {
        let (spec, status): (WirePodSpec, WirePodStatus) = (raw.spec()?, raw.status()?);
        Ok(Pod {
            meta,
            named_ports: self.ports.one(spec.named_ports().cloned().collect()),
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
        let is = |typed: &WireTyped, name: &str| typed.r#type.as_deref() == Some(name);
        let addresses = status.addresses.into_iter().flatten().filter(|typed| is(typed, "InternalIP"));
        let mut conditions = status.conditions.iter().flatten();
        Ok(Node {
            meta,
            internal_ips: addresses.filter_map(|typed| typed.address).map(Into::into).collect(),
            ready: conditions.any(|typed| is(typed, "Ready") && typed.status.as_deref() == Some("True")),
        })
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
        let template = spec.template.and_then(|template| template.metadata).unwrap_or_default();
        Ok(Workload {
            meta,
            replicas,
            start: spec.ordinals.and_then(|ordinals| ordinals.start).unwrap_or(0),
            surge,
            unavailable,
            template: self.map(template.annotations, false),
        })
    }
}
