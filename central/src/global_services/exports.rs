//! The exports of one cluster, which may be this one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ipnet::IpNet;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::{Api, Client};

use super::model::{self, Definition, ExportView, Key, Problem, ServiceView, Slice};
use super::store::{Changed, Outdated, Store};

/// The limits for each namespace of a cluster, and for all together.
const NAMESPACE_LIMIT: Size = Size { exports: 100, slices: 500, endpoints: 10_000 };
const CLUSTER_LIMIT: Size = Size { exports: 1_000, slices: 5_000, endpoints: 100_000 };

#[derive(Clone, Debug, Default)]
pub(super) struct Export {
    pub(super) cluster: String,
    pub(super) definition: Definition,
    pub(super) slices: Vec<Arc<Slice>>,
    /// What is wrong with its endpoints.
    pub(super) problem: Option<Problem>,
}

impl Export {
    /// Removes the endpoints that are not routed to its cluster, which could be anyone's.
    pub(super) fn confine(&mut self, prefixes: &BTreeSet<IpNet>) {
        for slice in &mut self.slices {
            Arc::make_mut(slice).endpoints.retain(|endpoint| {
                let mut supernets =
                    std::iter::successors(Some(IpNet::from(endpoint.address)), IpNet::supernet);
                let is_routed = supernets.any(|net| prefixes.contains(&net));
                if !is_routed && self.problem.is_none() {
                    let message = format!(
                        "{} is left out, since it is not routed to {}",
                        endpoint.address, self.cluster
                    );
                    self.problem = Some(Problem::new("NotRouted", message));
                }
                is_routed
            });
        }
    }

    /// Makes all endpoints unready.
    pub(super) fn withdraw(&mut self) {
        for slice in &mut self.slices {
            Arc::make_mut(slice).endpoints.iter_mut().for_each(|endpoint| endpoint.is_ready = false);
        }
        let message = format!("the endpoints of {} are withdrawn, since it does not answer", self.cluster);
        self.problem = Some(Problem::new("PeerUnreachable", message));
    }
}

pub(super) type Exports = BTreeMap<Key, Result<Export, Problem>>;

pub(super) struct Source {
    pub(super) exports: Store<ExportView>,
    pub(super) services: Store<ServiceView>,
    pub(super) slices: Store<Slice>,
}

impl Source {
    pub(super) fn watch(client: &Client, changed: &Changed) -> Self {
        Self {
            exports: Store::watch(api(client), "", Into::into, changed),
            services: Store::watch(Api::<Service>::all(client.clone()), "", Into::into, changed),
            slices: Store::watch(Api::<EndpointSlice>::all(client.clone()), "", Into::into, changed),
        }
    }

    pub(super) fn check(&self) -> Result<(), Outdated> {
        self.exports.check().and(self.services.check()).and(self.slices.check())
    }

    /// The slices of each Service: the copies from a cluster, or else the originals.
    pub(super) fn slices_by_service(&self, imported_from: Option<&str>) -> BTreeMap<Key, Vec<Arc<Slice>>> {
        let mut by_service = BTreeMap::<_, Vec<_>>::new();
        for (key, slice) in self.slices.objects().iter() {
            if slice.imported_from.as_deref() == imported_from && slice.family != "FQDN" {
                by_service.entry(Key::new(&key.namespace, &slice.service)).or_default().push(slice.clone());
            }
        }
        by_service
    }

    /// Each ServiceExport with its Service and endpoints, or why it is invalid.
    pub(super) fn read(&self, cluster: &str) -> Exports {
        let mut slices = self.slices_by_service(None);
        let mut read = |key: &Key, export: &ExportView| {
            let service = self.services.get(key);
            let service =
                service.ok_or_else(|| Problem::new("NoService", format!("Service {key} does not exist")))?;
            if service.is_external_name || service.own_version.is_some() {
                let message = "neither an ExternalName Service nor an imported one can be exported";
                return Err(Problem::new("InvalidServiceType", message));
            }

            let definition = Definition {
                created: export.created,
                metadata: export.spec.clone(),
                ..service.definition.clone()
            };
            let slices = slices.remove(key).unwrap_or_default();
            Ok(Export { cluster: cluster.into(), definition, slices, problem: None })
        };
        self.exports.objects().iter().map(|(key, export)| (key.clone(), read(key, export))).collect()
    }
}

/// The ServiceExports of all namespaces.
pub(super) fn api(client: &Client) -> Api<kube::api::DynamicObject> {
    Api::all_with(client.clone(), &model::resource("ServiceExport"))
}

#[derive(Clone, Copy, Default)]
struct Size {
    exports: usize,
    slices: usize,
    endpoints: usize,
}

impl Size {
    /// The size with one more export.
    fn with(self, export: &Export, limit: Self, scope: &str) -> Result<Self, Problem> {
        let exports = self.exports + 1;
        let slices = self.slices + export.slices.len();
        let endpoints =
            self.endpoints + export.slices.iter().map(|slice| slice.endpoints.len()).sum::<usize>();
        if exports <= limit.exports && slices <= limit.slices && endpoints <= limit.endpoints {
            return Ok(Self { exports, slices, endpoints });
        }

        let message = format!(
            "a {scope} can export at most {} Services with {} EndpointSlices and {} endpoints",
            limit.exports, limit.slices, limit.endpoints
        );
        Err(Problem::new("LimitExceeded", message))
    }
}

/// Refuses the youngest exports beyond the limits.
pub(super) fn limit(exports: &mut Exports) {
    let mut by_age: Vec<_> = exports.iter_mut().collect();
    by_age.sort_by_key(|(_, export)| export.as_ref().ok().map(|export| export.definition.created));

    let mut cluster = Size::default();
    let mut namespaces = BTreeMap::<&str, Size>::new();
    for (key, entry) in by_age {
        let Ok(export) = entry else { continue };
        let namespace = namespaces.entry(&key.namespace).or_default();

        match (
            namespace.with(export, NAMESPACE_LIMIT, "namespace"),
            cluster.with(export, CLUSTER_LIMIT, "cluster"),
        ) {
            (Ok(of_namespace), Ok(of_cluster)) => {
                *namespace = of_namespace;
                cluster = of_cluster;
            }
            (Err(problem), _) | (_, Err(problem)) => *entry = Err(problem),
        }
    }
}
