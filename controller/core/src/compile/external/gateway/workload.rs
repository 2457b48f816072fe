//! The workload and the ConfigMap of a gateway.

use std::collections::BTreeMap;
use std::sync::Arc;

use crds::SecretKey;
use crds::bgp::{self, Routing};
use crds::gateway::{
    ATTACHED_INTERFACE, CONFIG_KEY, Config, EXTERNAL_INTERFACE, PRIMARY_NETWORK_VARIABLE, Route,
    SECONDARY_VARIABLE,
};
use crds::{keys, net};
use serde_json::{Value, json};

use super::containers::Containers;
use crate::compile::build::generated::{self, Generated};
use crate::compile::build::report::{self, Outcome, found, invalid};
use crate::compile::build::rows;
use crate::compile::view::View;
use crate::model::compiled::{Facts, Fields, Gate, Kind, ObjectRef};
use crate::model::watched::{ConfigMap, Meta, Nad, NadKind, Object};

/// The API server's limit on the data of a ConfigMap.
const MAX_CONFIG: usize = 1 << 20;

/// A gateway's pods. The caller adds what is particular to its kind.
pub(super) struct Workload<'a> {
    view: &'a dyn View,
    owner: &'a Meta,
    pub(super) object: ObjectRef,
    /// The provider of the interface in the VPC.
    pub(super) internal: String,
    /// The provider of the external interface.
    pub(super) provider: String,
    /// Whether Weir gives that interface an address.
    pub(super) addressed: bool,
    pub(super) config: Config,
    /// Set if it speaks BGP.
    pub(super) routing: Option<Routing>,
    pub(super) containers: Containers,
    /// The pod template, without its containers.
    pub(super) template: Value,
    /// Further entries of the ConfigMap.
    files: BTreeMap<&'static str, String>,
}

impl<'a> Workload<'a> {
    /// Without an `external` subnet, traffic leaves through the primary network of another plugin.
    pub(super) fn new(
        view: &'a dyn View,
        owner: &'a Meta,
        object: ObjectRef,
        vpc: &str,
        (internal, external): (&str, Option<&str>),
    ) -> Outcome<Self> {
        // A StatefulSet adds 11 characters to its name in a label.
        generated::check_name(&object.name, 52)?;
        report::vpc(view, vpc)?;
        if view.stores().is_restricted(&object.namespace) {
            return invalid(format!(
                "namespace {} is restricted, so its pods cannot forward packets; use another",
                object.namespace
            ));
        }
        let inside = report::subnet(view, internal)?;
        let outside = external.map(|name| report::subnet(view, name)).transpose()?;
        if inside.spec.vpc != vpc || !inside.is_ovn() {
            return invalid(format!("Subnet {internal} is not an OVN subnet of Vpc {vpc}"));
        }
        let (mut networks, provider, kind) = match external.zip(outside.as_ref()) {
            Some((name, subnet)) => attachment(view, name, &subnet.spec.provider)?,
            None => (String::new(), String::new(), NadKind::Other),
        };
        let (secondary, mut own) = (view.config().secondary, keys::DEFAULT_PROVIDER.to_owned());
        if secondary {
            let network = generated::network_of(view, internal)?;
            networks = match external {
                Some(_) => format!("{network}@{ATTACHED_INTERFACE},{networks}@{EXTERNAL_INTERFACE}"),
                None => format!("{network}@{ATTACHED_INTERFACE}"),
            };
            own.clone_from(&inside.spec.provider);
        }
        let image = &view.config().image;
        if image.is_empty() {
            return invalid("kube-ovn-controller runs without --image, so it cannot start gateway pods");
        }
        let gateways = |text: &str| net::parse_dual_ips(text).unwrap_or_default().iter().collect::<Vec<_>>();
        let mut config = Config {
            internal_gateways: gateways(inside.gateway()),
            external_gateways: outside.map(|subnet| gateways(subnet.gateway())).unwrap_or_default(),
            ..Config::default()
        };
        for subnet in
            view.vpc_subnets(vpc).iter().filter(|name| ![Some(internal), external].contains(&Some(&***name)))
        {
            let routed =
                view.subnet(subnet).is_some_and(|subnet| subnet.is_ovn() && subnet.has_logical_gateway());
            for cidr in super::cidrs(view, subnet).into_iter().filter(|_| routed) {
                let via = config.internal_gateways.iter().find(|via| via.is_ipv4() == cidr.addr().is_ipv4());
                config.routes.extend(via.map(|via| Route { cidr, via: *via }));
            }
        }

        let mut containers = Containers {
            image: image.to_string(),
            agent_name: "gateway",
            volume: "config",
            forwards_ipv6: config.external_gateways.iter().any(|ip| ip.is_ipv6()),
            ..Containers::default()
        };
        if secondary {
            containers.variables.push(SECONDARY_VARIABLE);
            containers.variables.extend(external.is_none().then_some(PRIMARY_NETWORK_VARIABLE));
        }

        let mut template = json!({
            "metadata": {
                "labels": { keys::OWNER_UID_LABEL: owner.uid },
                "annotations": {
                    keys::pod_key(&own, "logical_switch"): internal,
                    keys::NETWORKS: networks,
                    // It forwards packets with other sources than its own.
                    keys::pod_key(&own, "port_security"): "false",
                },
            },
            "spec": {
                "automountServiceAccountToken": false,
                "terminationGracePeriodSeconds": 5,
                "volumes": [{ "name": containers.volume, "configMap": { "name": config_map(&object).name } }],
            },
        });
        if let Some(external) = external {
            let annotations = &mut template["metadata"]["annotations"];
            annotations[keys::pod_key(&provider, "logical_switch")] = external.into();
            annotations[keys::pod_key(&provider, "port_security")] = "false".into();
        }

        let addressed = kind != NadKind::Other;
        Ok(Self {
            view,
            owner,
            object,
            internal: own,
            provider,
            addressed,
            config,
            routing: None,
            containers,
            template,
            files: BTreeMap::new(),
        })
    }

    pub(super) fn annotate(&mut self, key: &str, value: &str) {
        self.template["metadata"]["annotations"][key] = value.into();
    }

    pub(super) fn add_file(&mut self, key: &'static str, content: &Value) {
        self.files.insert(key, content.to_string());
    }

    /// Adds an entry to the pods' Multus annotation.
    pub(super) fn add_network(&mut self, entry: &str) {
        let earlier = self.template["metadata"]["annotations"][keys::NETWORKS].as_str().unwrap_or_default();
        let networks = format!("{earlier},{entry}");
        self.annotate(keys::NETWORKS, &networks);
    }

    /// The routing that its pods have now.
    pub(super) fn last_routing(&self) -> Routing {
        let map = config_map(&self.object);
        let stored = self.view.stores().get::<ConfigMap>(&map.namespace, &map.name);
        let own = stored.filter(|map| map.meta.owners.iter().any(|owner| owner.uid == self.owner.uid));
        own.and_then(|map| serde_json::from_str(map.get(bgp::CONFIG_KEY)?).ok()).unwrap_or_default()
    }

    /// Mounts the password beside the configuration, so that the controller never reads it. The Secret is optional,
    /// because NAT must work without it.
    fn mount_password(&mut self, secret: &SecretKey) {
        let items = json!([{ "key": secret.key(), "path": bgp::PASSWORD_FILE }]);
        let sources = json!([
            { "configMap": { "name": config_map(&self.object).name } },
            { "secret": { "name": secret.name, "items": items, "optional": true } },
        ]);
        let name = "config-and-password";
        self.template["spec"]["volumes"][0] = json!({ "name": name, "projected": { "sources": sources } });
        self.containers.volume = name;
    }

    /// A term that keeps the pods on different nodes.
    pub(super) fn one_per_node(&self) -> Value {
        let selector = json!({ "matchLabels": { keys::OWNER_UID_LABEL: self.owner.uid } });
        json!({ "topologyKey": "kubernetes.io/hostname", "labelSelector": selector })
    }

    /// States the ConfigMap and the workload, and deletes their predecessors.
    pub(super) fn apply(
        mut self,
        mut generated: Generated<'_>,
        labels: &Value,
        replicas: i32,
        facts: &mut Facts,
    ) -> Outcome {
        let mut data = std::mem::take(&mut self.files);
        data.insert(CONFIG_KEY, serde_json::to_string(&self.config).unwrap_or_default());
        if let Some(mut routing) = self.routing.take() {
            routing.mounted_secret = match &routing.peering {
                Some(peering) => peering.password_secret.clone(),
                None => self.last_routing().mounted_secret,
            };
            data.insert(bgp::CONFIG_KEY, json!(routing).to_string());
            if let Some(secret) = routing.mounted_secret {
                self.mount_password(&secret);
            }
            self.annotate(keys::BGP_GATEWAY, &self.owner.uid);
            self.containers.runs_frr = true;
        }
        if data.values().map(String::len).sum::<usize>() > MAX_CONFIG {
            return invalid("its rules exceed the 1 MiB of a ConfigMap; move some to another gateway");
        }
        let map = config_map(&self.object);
        generated.apply(facts, map.clone(), json!({ "data": data }))?;
        // The kubelet refreshes a volume only once a minute, unless the pod changes.
        let stored = self.view.stores().get::<ConfigMap>(&map.namespace, &map.name);
        if let Some(hash) = stored.and_then(|map| map.meta.annotations.get(keys::APPLIED_HASH)) {
            for pod in generated::pods(self.view, &map.namespace, self.owner) {
                let fields = Fields::Annotations([(keys::GATEWAY_CONFIG.into(), Some(hash.clone()))].into());
                rows::kube(facts, &report::reference(&**pod), &pod.meta.uid, Gate::Now, fields);
            }
        }

        self.containers.write(&mut self.template["spec"]);
        for (key, value) in labels.as_object().into_iter().flatten() {
            self.template["metadata"]["labels"][key] = value.clone();
        }
        let mut spec = json!({ "replicas": replicas, "selector": { "matchLabels": labels }, "template": self.template.take() });
        match self.object.kind {
            // Lets an update replace a pod that never became ready.
            Kind::StatefulSet => spec["podManagementPolicy"] = "Parallel".into(),
            // There may be no address or node for another pod.
            _ => spec["strategy"] = json!({ "rollingUpdate": { "maxSurge": 0, "maxUnavailable": 1 } }),
        }

        let mut metadata = json!({ "labels": labels });
        if self.awaits_upgrade() {
            metadata["annotations"][keys::AWAITS_UPGRADE] = self.owner.generation.to_string().into();
            match self.object.kind {
                Kind::StatefulSet => {
                    spec["updateStrategy"] = json!({ "rollingUpdate": { "partition": replicas } })
                }
                _ => spec["paused"] = true.into(),
            }
        }

        generated.apply(facts, self.object, json!({ "metadata": metadata, "spec": spec }))?;
        generated.prune(facts);
        Ok(())
    }

    /// Whether the pods stay although the template has a new image, so that `weir upgrade` can take the gateways in turn.
    /// That ends early if the gateway is edited, or has no ready pod to lose.
    fn awaits_upgrade(&self) -> bool {
        let Some(Object::Workload(_, stored)) = self.view.stores().object(&self.object) else { return false };
        let has_other_image = *stored.image != *self.containers.image;
        let held_at = stored.meta.annotations.get(keys::AWAITS_UPGRADE);
        let is_held = held_at.is_some_and(|generation| generation.parse() == Ok(self.owner.generation));

        let pods = generated::pods(self.view, &self.object.namespace, self.owner);
        (has_other_image || is_held) && pods.iter().any(|pod| pod.ready)
    }
}

fn config_map(workload: &ObjectRef) -> ObjectRef {
    ObjectRef::namespaced(Kind::ConfigMap, workload.namespace.clone(), format!("{}-gateway", workload.name))
}

/// The `status.workload` of a gateway.
pub(super) fn status(workload: &ObjectRef, nodes: &[Arc<str>]) -> Value {
    let kind = if workload.kind == Kind::StatefulSet { "StatefulSet" } else { "Deployment" };
    json!({ "apiVersion": "apps/v1", "kind": kind, "name": workload.name, "nodes": nodes })
}

/// The NetworkAttachmentDefinition of an external subnet, its provider and its kind. A subnet whose
/// provider names none uses the one of its own name in the controller's namespace.
pub(super) fn attachment(
    view: &dyn View,
    subnet: &str,
    provider: &str,
) -> Outcome<(String, String, NadKind)> {
    let (name, namespace) = match provider.split('.').collect::<Vec<_>>()[..] {
        [name, namespace] | [name, namespace, "ovn"] => (name, namespace),
        _ => (subnet, &*view.config().namespace),
    };
    let network = format!("{namespace}/{name}");
    let nad = found(
        view.stores().get::<Nad>(&namespace.into(), &name.into()),
        "NetworkAttachmentDefinition",
        &network,
    )?;
    let suffix = if nad.kind == NadKind::Ovn { ".ovn" } else { "" };
    Ok((network, format!("{name}.{namespace}{suffix}"), nad.kind))
}
