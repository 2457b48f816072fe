//! The stored objects that the checks read. They stay JSON, because they have the schemas of other releases.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use crds::keys;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::api::{ApiResource, GroupVersionKind, ListParams};
use kube::core::{Selector, SelectorExt};
use serde_json::{Value, json};

use crate::cluster::Connection;
use crate::util::flags::Flags;
use crate::util::json::decode;
use crate::util::object::{container, items, kind, name, namespace, text};

/// Objects per request.
const PAGE: u32 = 500;
const POLICY: &str = "policy.networking.k8s.io";

/// A kind that the checks read, besides those of kubeovn.io.
pub(super) struct Source {
    pub(super) group: &'static str,
    /// The first that the cluster serves is read.
    versions: &'static [&'static str],
    kind: &'static str,
    pub(super) plural: &'static str,
}

const fn source(
    group: &'static str,
    versions: &'static [&'static str],
    kind: &'static str,
    plural: &'static str,
) -> Source {
    Source { group, versions, kind, plural }
}

/// The hook's role in hook-upgrade.yaml lists these too.
pub(super) const SOURCES: [Source; 8] = [
    source("", &["v1"], "Namespace", "namespaces"),
    source("", &["v1"], "Pod", "pods"),
    source("", &["v1"], "Service", "services"),
    source("networking.k8s.io", &["v1"], "NetworkPolicy", "networkpolicies"),
    source(POLICY, &["v1alpha1"], "AdminNetworkPolicy", "adminnetworkpolicies"),
    source(POLICY, &["v1alpha1"], "BaselineAdminNetworkPolicy", "baselineadminnetworkpolicies"),
    source(POLICY, &["v1beta1", "v1alpha2"], "ClusterNetworkPolicy", "clusternetworkpolicies"),
    source(
        "admissionregistration.k8s.io",
        &["v1"],
        "ValidatingAdmissionPolicyBinding",
        "validatingadmissionpolicybindings",
    ),
];

/// [`SOURCES`] as kubectl's arguments.
pub(crate) fn kubectl_kinds() -> Vec<String> {
    SOURCES.iter().map(|it| format!("{}.{}", it.plural, it.group).trim_end_matches('.').to_owned()).collect()
}

/// A cluster that runs an earlier release or Kube-OVN.
pub(crate) struct Snapshot {
    /// By kind, then by namespace and name.
    objects: BTreeMap<String, BTreeMap<(String, String), Value>>,
    /// The running controller's flags.
    pub(super) flags: Flags,
    /// The namespace that the controller runs in.
    pub(super) home: String,
    runs_weir: bool,
}

impl Snapshot {
    /// `objects` are those of [`SOURCES`] and of kubeovn.io, the ConfigMaps in `home`, and the events about budgets.
    pub(crate) fn new(objects: impl IntoIterator<Item = Value>, controller: &Value, home: &str) -> Self {
        let mut by_kind = BTreeMap::<_, BTreeMap<_, _>>::new();
        for mut object in objects {
            let kind = kind(&object).to_owned();
            crds::spelling::normalize(&kind, &mut object["spec"]);
            let key = (namespace(&object).to_owned(), name(&object).to_owned());
            by_kind.entry(kind).or_default().insert(key, object);
        }

        let flags = Flags::of(container(controller));
        Self { objects: by_kind, flags, home: home.to_owned(), runs_weir: !controller.is_null() }
    }

    /// The same objects, served by Kube-OVN.
    pub(crate) fn of_kube_ovn(self) -> Self {
        Self { runs_weir: false, ..self }
    }

    pub(super) async fn read(connection: &Connection<'_>, controller: &Value) -> Result<Self> {
        let own =
            crds::KINDS.iter().map(|info| source(crds::GROUP, &[crds::VERSION], info.kind, info.plural));
        let mut objects = Vec::new();
        for source in SOURCES.into_iter().chain(own) {
            objects.extend(source.list(connection, None, "").await?);
        }

        let settings = source("", &["v1"], "ConfigMap", "configmaps");
        objects.extend(settings.list(connection, Some(connection.namespace), "").await?);
        let events = source("", &["v1"], "Event", "events");
        objects.extend(events.list(connection, None, "reason=FlowBudgetExceeded").await?);
        Ok(Self::new(objects, controller, connection.namespace))
    }

    /// Whether an earlier release's controller is installed, so that its objects show how it serves the cluster.
    pub(super) fn runs_weir(&self) -> bool {
        self.runs_weir
    }

    pub(super) fn all(&self, kind: &str) -> impl Iterator<Item = &Value> + Clone + use<'_> {
        self.objects.get(kind).into_iter().flat_map(BTreeMap::values)
    }

    /// The namespace is empty for a cluster-scoped kind.
    pub(super) fn get(&self, kind: &str, namespace: &str, name: &str) -> Option<&Value> {
        self.objects.get(kind)?.get(&(namespace.to_owned(), name.to_owned()))
    }

    pub(super) fn within(&self, kind: &str, namespace: &str) -> impl Iterator<Item = &Value> + use<'_> {
        let (first, namespace) = ((namespace.to_owned(), String::new()), namespace.to_owned());
        let rest = self.objects.get(kind).map(|objects| objects.range(first..));
        rest.into_iter().flatten().take_while(move |(key, _)| key.0 == namespace).map(|(_, object)| object)
    }

    /// The pods that have, or will get, a port of their own.
    pub(super) fn pods(&self) -> impl Iterator<Item = &Value> {
        self.all("Pod").filter(|pod| has_port(pod))
    }

    pub(super) fn pods_in(&self, namespace: &str) -> impl Iterator<Item = &Value> + use<'_> {
        self.within("Pod", namespace).filter(|pod| has_port(pod))
    }

    /// The pods that a Service selects.
    pub(super) fn backends<'a>(&'a self, service: &'a Value) -> impl Iterator<Item = &'a Value> {
        let selector = service["spec"]["selector"].as_object().filter(|labels| !labels.is_empty());
        self.pods_in(namespace(service)).filter(move |pod| {
            let has = |(key, value): (&String, &Value)| pod["metadata"]["labels"][key] == *value;
            selector.is_some_and(|labels| labels.iter().all(has))
        })
    }

    /// The Subnet of a pod's default interface.
    pub(super) fn subnet_of(&self, pod: &Value) -> Option<&Value> {
        self.get("Subnet", "", annotation(pod, keys::LOGICAL_SWITCH)?)
    }

    pub(super) fn default_vpc(&self) -> &str {
        self.flags.get("cluster-router").unwrap_or("ovn-cluster")
    }

    /// The name of the Vpc of a Subnet or a gateway.
    pub(super) fn vpc_of<'a>(&'a self, object: &'a Value) -> &'a str {
        Some(text(object, "/spec/vpc")).filter(|vpc| !vpc.is_empty()).unwrap_or(self.default_vpc())
    }

    pub(super) fn restricted_namespaces(&self) -> impl Iterator<Item = &Value> {
        self.all("Namespace").filter(|namespace| is_restricted(namespace))
    }

    pub(super) fn is_restricted(&self, namespace: &str) -> bool {
        self.get("Namespace", "", namespace).is_some_and(is_restricted)
    }

    /// The oldest class that selects a namespace, whether that is restricted or not.
    pub(super) fn class_of(&self, namespace: &Value) -> Option<&Value> {
        let classes = self.all("TenantNetworkClass");
        let selecting = classes.filter(|class| selects(&class["spec"]["namespaceSelector"], namespace));
        selecting.min_by_key(|class| text(class, "/metadata/creationTimestamp"))
    }
}

impl Source {
    /// A kind that the cluster does not serve has no objects.
    async fn list(
        &self,
        connection: &Connection<'_>,
        namespace: Option<&str>,
        fields: &str,
    ) -> Result<Vec<Value>> {
        for version in self.versions {
            match self.list_version(connection, version, namespace, fields).await {
                Err(kube::Error::Api(status)) if status.code == 404 => {}
                listed => return listed.with_context(|| format!("failed to list {}", self.plural)),
            }
        }
        Ok(Vec::new())
    }

    async fn list_version(
        &self,
        connection: &Connection<'_>,
        version: &str,
        namespace: Option<&str>,
        fields: &str,
    ) -> kube::Result<Vec<Value>> {
        let kind = GroupVersionKind::gvk(self.group, version, self.kind);
        let api = connection.dynamic(&ApiResource::from_gvk_with_plural(&kind, self.plural), namespace);

        let (mut objects, mut request) = (Vec::new(), ListParams::default().limit(PAGE).fields(fields));
        loop {
            let page = api.list(&request).await?;
            for mut object in page.items {
                object.metadata.managed_fields = None;
                let mut object = json!(object);
                // The items of a built-in list have none.
                object["kind"] = self.kind.into();
                objects.push(if self.kind == "Pod" { essentials(object) } else { object });
            }

            match page.metadata.continue_.filter(|token| !token.is_empty()) {
                Some(token) => request = request.continue_token(&token),
                None => return Ok(objects),
            }
        }
    }
}

/// What the checks read of a pod. Whole pods of a large cluster would take gigabytes.
fn essentials(mut pod: Value) -> Value {
    let brief = |containers: &Value| -> Vec<Value> {
        let brief = |it: &Value| json!({"securityContext": it["securityContext"], "ports": it["ports"]});
        items(containers).iter().map(brief).collect()
    };
    let spec = pod["spec"].take();

    pod["spec"] = json!({
        "hostNetwork": spec["hostNetwork"],
        "containers": brief(&spec["containers"]),
        "initContainers": brief(&spec["initContainers"]),
    });
    pod["status"] = json!({"phase": pod["status"]["phase"], "podIPs": pod["status"]["podIPs"]});
    pod
}

fn has_port(pod: &Value) -> bool {
    pod["spec"]["hostNetwork"] != true && !["Succeeded", "Failed"].contains(&text(pod, "/status/phase"))
}

fn is_restricted(namespace: &Value) -> bool {
    keys::is_restricted(label(namespace, keys::ISOLATION_LABEL))
}

pub(super) fn label<'a>(object: &'a Value, key: &str) -> Option<&'a str> {
    object["metadata"]["labels"][key].as_str()
}

/// An annotation, unless it is empty.
pub(super) fn annotation<'a>(object: &'a Value, key: &str) -> Option<&'a str> {
    Some(object["metadata"]["annotations"][key].as_str()?.trim()).filter(|value| !value.is_empty())
}

/// Whether a label selector matches an object. One that is absent matches all, and an invalid one none.
pub(super) fn selects(selector: &Value, object: &Value) -> bool {
    let selector = Selector::try_from(decode::<LabelSelector>(selector));
    selector.is_ok_and(|selector| selector.matches(&decode(&object["metadata"]["labels"])))
}

/// Whether a list has a name.
pub(super) fn lists(list: &Value, name: &str) -> bool {
    items(list).iter().any(|entry| entry == name)
}

/// Whether the controller has generated an object for another.
pub(super) fn is_generated(object: &Value) -> bool {
    label(object, keys::OWNER_UID_LABEL).is_some()
}
