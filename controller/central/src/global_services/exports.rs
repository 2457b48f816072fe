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

    /// Leaves out what exceeds its room, beginning with the endpoints that are not imported yet.
    fn shrink(&mut self, room: Size, imported: &Self, mut problem: Problem) {
        let known: BTreeSet<_> =
            imported.slices.iter().flat_map(|it| &it.endpoints).map(|it| it.address).collect();
        let count_known =
            |slice: &Slice| slice.endpoints.iter().filter(|it| known.contains(&it.address)).count();
        self.slices.sort_by_cached_key(|slice| std::cmp::Reverse(count_known(slice)));
        self.slices.truncate(room.slices);

        let mut for_known = room.endpoints.min(self.slices.iter().map(|slice| count_known(slice)).sum());
        let mut for_others = room.endpoints - for_known;
        for slice in &mut self.slices {
            Arc::make_mut(slice).endpoints.retain(|endpoint| {
                let left = if known.contains(&endpoint.address) { &mut for_known } else { &mut for_others };
                left.checked_sub(1).map(|rest| *left = rest).is_some()
            });
        }

        problem.message = format!("the new endpoints of {} are left out: {}", self.cluster, problem.message);
        self.problem = Some(problem);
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
    fn of(export: &Export) -> Self {
        let endpoints = export.slices.iter().map(|slice| slice.endpoints.len()).sum();
        Self { exports: 1, slices: export.slices.len(), endpoints }
    }

    fn combine(self, other: Self, operation: fn(usize, usize) -> usize) -> Self {
        Self {
            exports: operation(self.exports, other.exports),
            slices: operation(self.slices, other.slices),
            endpoints: operation(self.endpoints, other.endpoints),
        }
    }

    /// The sum of both, if it is within a limit.
    fn with(self, more: Self, limit: Self, scope: &str) -> Result<Self, Problem> {
        let sum = self.combine(more, usize::saturating_add);
        if sum.exports <= limit.exports && sum.slices <= limit.slices && sum.endpoints <= limit.endpoints {
            return Ok(sum);
        }

        let message = format!(
            "a {scope} can export at most {} Services with {} EndpointSlices and {} endpoints",
            limit.exports, limit.slices, limit.endpoints
        );
        Err(Problem::new("LimitExceeded", message))
    }
}

/// What a cluster's exports use of the limits.
#[derive(Default)]
struct Usage<'a> {
    cluster: Size,
    namespaces: BTreeMap<&'a str, Size>,
}

impl<'a> Usage<'a> {
    fn add(&mut self, namespace: &'a str, size: Size) -> Result<(), Problem> {
        let own = self.namespaces.entry(namespace).or_default();
        let of_namespace = own.with(size, NAMESPACE_LIMIT, "namespace")?;
        self.cluster = self.cluster.with(size, CLUSTER_LIMIT, "cluster")?;
        *own = of_namespace;
        Ok(())
    }
}

/// Applies the limits. What is `imported` already keeps its room, and the rest goes to the oldest exports. A new export
/// that does not fit is refused, and so is the growth of another.
pub(super) fn limit(exports: &mut Exports, imported: &Exports) {
    let mut by_age: Vec<_> = exports.iter_mut().collect();
    by_age.sort_by_key(|(_, export)| export.as_ref().ok().map(|export| export.definition.created));

    let mut usage = Usage::default();
    let mut rooms = BTreeMap::new();
    for (key, entry) in &by_age {
        let (Ok(export), Some(Ok(former))) = (&**entry, imported.get(*key)) else { continue };
        let room = Size::of(export).combine(Size::of(former), usize::min);
        if usage.add(&key.namespace, room).is_ok() {
            rooms.insert(*key, (room, former));
        }
    }

    for (key, entry) in by_age {
        let Ok(export) = entry else { continue };
        let kept = rooms.get(key);
        let room = kept.map(|(room, _)| *room).unwrap_or_default();
        match (usage.add(&key.namespace, Size::of(export).combine(room, usize::saturating_sub)), kept) {
            (Ok(()), _) => {}
            (Err(problem), Some((room, former))) => export.shrink(*room, former, problem),
            (Err(problem), None) => *entry = Err(problem),
        }
    }
}
