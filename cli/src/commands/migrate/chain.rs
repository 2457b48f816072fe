//! The plugins that are chained after Kube-OVN. Users edit them on the nodes, so no manifest shows them.

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::checks::Unsupported;
use super::installation::AGENT;
use super::plan::Plan;
use crate::util::flags::Flags;
use crate::util::object::{container, items, text};

const OWN: &str = "kube-ovn";

/// The path of the CNI configuration, in a container that mounts its directory as the agent does.
pub(super) fn file(plan: &Plan) -> Result<String> {
    let flags = Flags::of(container(plan.new_object(AGENT)?));
    Ok(format!("/etc/cni/net.d/{}", flags.get("cni-conf-name").unwrap_or(super::values::CNI_CONFIGURATION)))
}

/// A node's CNI configuration.
#[derive(Debug, Default)]
pub(super) struct Chain(Value);

impl Chain {
    /// A missing file is empty.
    pub(super) fn parse(content: &[u8]) -> Result<Self> {
        if content.trim_ascii().is_empty() {
            return Ok(Self::default());
        }
        serde_json::from_slice(content).map(Self).context("Kube-OVN's CNI configuration is not valid JSON")
    }

    /// The plugins before Kube-OVN's, and those after it.
    fn around(&self) -> (&[Value], &[Value]) {
        let plugins = items(&self.0["plugins"]);
        let own = plugins.iter().position(|plugin| plugin["type"] == OWN);
        own.map_or((plugins, &[]), |own| (&plugins[..own], &plugins[own + 1..]))
    }

    /// The chart value `agent.cniChain`, with the fields that differ from its defaults.
    pub(super) fn value(&self) -> Option<Value> {
        let (mut value, after) = (serde_json::Map::new(), self.around().1);
        for (key, field, default) in [("name", "name", OWN), ("version", "cniVersion", "0.3.1")] {
            value
                .extend(self.0[field].as_str().filter(|it| *it != default).map(|it| (key.into(), it.into())));
        }
        if !after.is_empty() && *after != [json!({"type": "portmap", "capabilities": {"portMappings": true}})]
        {
            value.insert("plugins".into(), after.into());
        }
        (!value.is_empty()).then(|| value.into())
    }

    pub(super) fn unsupported(&self) -> Option<Unsupported> {
        let before = self.around().0;
        (!before.is_empty()).then(|| Unsupported {
            name: "cni-chain".to_owned(),
            consequence: "these plugins come before Kube-OVN's, and no longer run".to_owned(),
            objects: before.iter().map(|plugin| text(plugin, "/type").to_owned()).collect(),
        })
    }

    /// The plugins after Kube-OVN's that these chart values do not run.
    pub(super) fn missing_from(&self, values: &Value) -> Vec<&str> {
        let kept = items(&values["agent"]["cniChain"]["plugins"]);
        let runs =
            |kind: &str| (kept.is_empty() && kind == "portmap") || kept.iter().any(|it| it["type"] == kind);
        self.around().1.iter().map(|plugin| text(plugin, "/type")).filter(|kind| !runs(kind)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chain(name: &str, plugins: &[&Value]) -> Chain {
        Chain(json!({"name": name, "cniVersion": "0.3.1", "plugins": plugins}))
    }

    #[test]
    fn the_agent_gets_the_same_chain() {
        let [own, cilium] = [OWN, "cilium-cni"].map(|kind| json!({"type": kind}));
        let portmap = json!({"type": "portmap", "capabilities": {"portMappings": true}});
        assert_eq!(chain(OWN, &[&own, &portmap]).value(), None);
        assert_eq!(Chain::parse(b"").unwrap().value(), None);
        assert_eq!(chain(OWN, &[&cilium, &own]).unsupported().unwrap().objects, ["cilium-cni"]);

        let found = chain("generic-veth", &[&own, &portmap, &cilium]);
        assert_eq!(found.missing_from(&json!({})), ["cilium-cni"]);
        let values = json!({"ovn": {"members": ["192.0.2.1"]}, "agent": {"cniChain": found.value()}});
        assert!(found.unsupported().is_none() && found.missing_from(&values).is_empty());
        let objects = crate::manifests::objects(&values, "kube-system").unwrap();
        let template = &crate::util::object::find(&objects, AGENT).unwrap()["spec"]["template"];
        let rendered = &template["metadata"]["annotations"]["ovn.kubernetes.io/cni-configuration"];
        assert_eq!(Chain::parse(rendered.as_str().unwrap().as_bytes()).unwrap().value(), found.value());
    }
}
