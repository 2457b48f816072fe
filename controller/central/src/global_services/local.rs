//! What is read from this cluster.

use std::collections::BTreeMap;

use crds::interconnection::{CONFIG_MAP, Routing, State};
use crds::{Subnet, keys};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{ConfigMap, Namespace, Secret};
use kube::api::DynamicObject;
use kube::{Api, Client, ResourceExt};

use super::exports::{Export, Exports, Source};
use super::model::{self, ImportView, Key, Problem};
use super::store::{Changed, Outdated, Store};

/// The Secret that has a kubeconfig for each peer, under the name of its zone.
pub(super) const PEERS: &str = "weir-peers";

pub(super) type Kubeconfigs = BTreeMap<String, ByteString>;

#[derive(PartialEq)]
struct NamespaceView {
    is_restricted: bool,
    is_terminating: bool,
    /// Separated by commas.
    subnets: String,
}

impl From<Namespace> for NamespaceView {
    fn from(namespace: Namespace) -> Self {
        Self {
            is_restricted: keys::is_restricted(
                namespace.labels().get(keys::ISOLATION_LABEL).map(String::as_str),
            ),
            is_terminating: namespace.metadata.deletion_timestamp.is_some(),
            subnets: namespace.annotations().get(keys::LOGICAL_SWITCH).cloned().unwrap_or_default(),
        }
    }
}

pub(super) struct Local {
    pub(super) source: Source,
    pub(super) imports: Store<ImportView>,
    namespaces: Store<NamespaceView>,
    /// The VPC of each Subnet.
    vpcs: Store<String>,
    routing: Store<Option<Routing>>,
    kubeconfigs: Store<Kubeconfigs>,
}

impl Local {
    pub(super) fn watch(client: &Client, namespace: &str, changed: &Changed) -> Self {
        let imports = Api::<DynamicObject>::all_with(client.clone(), &model::resource("ServiceImport"));
        let config_maps = Api::<ConfigMap>::namespaced(client.clone(), namespace);
        let secrets = Api::<Secret>::namespaced(client.clone(), namespace);
        let named = |name: &str| format!("metadata.name={name}");
        let routing = |config: ConfigMap| {
            serde_json::from_str::<State>(config.annotations().get(keys::IC_STATE)?).ok()?.routing
        };

        Self {
            source: Source::watch(client, changed),
            imports: Store::watch(imports, "", Into::into, changed),
            namespaces: Store::watch(Api::<Namespace>::all(client.clone()), "", Into::into, changed),
            vpcs: Store::watch(Api::<Subnet>::all(client.clone()), "", |subnet| subnet.spec.vpc, changed),
            routing: Store::watch(config_maps, &named(CONFIG_MAP), routing, changed),
            kubeconfigs: Store::watch(
                secrets,
                &named(PEERS),
                |secret| secret.data.unwrap_or_default(),
                changed,
            ),
        }
    }

    pub(super) fn check(&self) -> Result<(), Outdated> {
        self.source.check()?;
        self.imports.check()?;
        self.namespaces.check()?;
        self.vpcs.check()?;
        self.routing.check()?;
        self.kubeconfigs.check()
    }

    pub(super) fn routing(&self) -> Option<Routing> {
        self.routing.objects().values().next().and_then(|routing| (**routing).clone())
    }

    pub(super) fn kubeconfigs(&self) -> Kubeconfigs {
        self.kubeconfigs.objects().values().next().map(|all| (**all).clone()).unwrap_or_default()
    }

    pub(super) fn has_namespace(&self, name: &str) -> bool {
        self.namespaces.get(&Key::new("", name)).is_some_and(|namespace| !namespace.is_terminating)
    }

    /// Checks that a namespace may export and import.
    pub(super) fn admit_namespace(&self, name: &str, routing: &Routing) -> Result<(), Problem> {
        let refuse = |why: &str| Err(Problem::new("NotAllowed", format!("namespace {name} {why}")));
        let Some(namespace) = self.namespaces.get(&Key::new("", name)) else {
            return refuse("does not exist");
        };
        if namespace.is_restricted {
            return refuse("is restricted");
        }

        let mut vpcs = namespace.subnets.split(',').filter_map(|subnet| self.vpcs.get(&Key::new("", subnet)));
        match vpcs.find(|vpc| is_custom(vpc, routing)) {
            Some(vpc) => refuse(&format!("is in the custom VPC {vpc}")),
            None => Ok(()),
        }
    }

    /// This cluster's exports. An address of a custom VPC could also be that of any pod in the default one.
    pub(super) fn exports(&self, routing: &Routing) -> Exports {
        let admit = |key: &Key| {
            self.admit_namespace(&key.namespace, routing)?;
            let vpc = self.source.services.get(key).and_then(|service| service.vpc.clone());
            match vpc.filter(|vpc| is_custom(vpc, routing)) {
                Some(vpc) => {
                    Err(Problem::new("NotAllowed", format!("Service {key} is in the custom VPC {vpc}")))
                }
                None => Ok(()),
            }
        };

        let all = self.source.read(&routing.zone).into_iter();
        all.map(|(key, export)| (key.clone(), admit(&key).and(export))).collect()
    }

    /// A peer's exports as they were last imported, so that neither its outage nor a restart deletes anything.
    pub(super) fn imported_from(&self, cluster: &str) -> Exports {
        let mut slices = self.source.slices_by_service(Some(cluster));
        let mut exports = Exports::new();
        for (key, import) in self.imports.objects().iter() {
            let Some(definition) = import.definitions.get(cluster).cloned() else { continue };
            let slices = slices.remove(key).unwrap_or_default();
            exports.insert(
                key.clone(),
                Ok(Export { cluster: cluster.into(), definition, slices, problem: None }),
            );
        }
        exports
    }
}

fn is_custom(vpc: &str, routing: &Routing) -> bool {
    !vpc.is_empty() && vpc != routing.vpc
}
