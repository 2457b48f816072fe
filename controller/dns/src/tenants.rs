//! Which tenant has which addresses. Routed classes have them in their Subnets and IPPools.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use crds::routed::{self, Record};
use crds::{IpPool, Subnet, keys};
use futures::StreamExt;
use ipnet::IpNet;
use kube::runtime::reflector::{self, Store};
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Api, Client, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use tokio::sync::{Notify, watch};

use crate::limits::{self, Limits};
use crate::view::{Grants, View};

/// Each new pod changes a status, so changes gather for this long. A first pod takes longer to start.
const GATHER: Duration = Duration::from_millis(100);

pub(crate) struct Tenant {
    pub(crate) view: View,
    /// All blocks of a namespace share them.
    pub(crate) limits: Arc<Limits>,
}

/// The tenant of each block.
#[derive(Default)]
pub(crate) struct Tenants(pub(crate) BTreeMap<IpNet, Arc<Tenant>>);

impl Tenants {
    /// The network of a service link, which has the server to itself.
    pub(crate) fn only(view: View) -> Self {
        let name = view.namespaces.first().map_or("", String::as_str);
        let limits = Arc::new(Limits::new(name, limits::OWN_SERVER));
        let tenant = Arc::new(Tenant { view, limits });

        let families = [IpAddr::from(Ipv4Addr::UNSPECIFIED), Ipv6Addr::UNSPECIFIED.into()];
        Self(families.map(|ip| (IpNet::new_assert(ip, 0), tenant.clone())).into())
    }

    pub(crate) fn find(&self, client: IpAddr) -> Option<Arc<Tenant>> {
        let client = client.to_canonical();
        let (block, tenant) = self.0.range(..=IpNet::from(client)).next_back()?;
        block.contains(&client).then(|| tenant.clone())
    }

    /// The tenants that the objects describe. Those that stay keep what is left of their limits.
    fn updated(&self, segments: &Store<Subnet>, blocks: &Store<IpPool>) -> Self {
        let settings_of = |segment: &Arc<Subnet>| {
            let record = Record::parse(segment.annotations().get(keys::ROUTED_SETTINGS).map(String::as_str));
            let routed = record.settings;
            let outside_names = routed.dns.outside_names.unwrap_or(routed.nat_outgoing);
            (segment.name_any(), Arc::new(Grants::new(&routed.shared_services, outside_names)))
        };
        let settings: BTreeMap<_, _> = segments.state().iter().map(settings_of).collect();
        let mut limits: BTreeMap<_, _> =
            self.0.values().map(|it| (it.limits.namespace.clone(), it.limits.clone())).collect();

        let mut tenants = BTreeMap::new();
        for pool in blocks.state() {
            let Some(settings) = routed::segment_of(&pool.name_any()).and_then(|name| settings.get(name))
            else {
                continue;
            };
            let Some(namespace) = pool.spec.namespaces.first() else { continue };

            let cidrs: Vec<IpNet> = pool.spec.ips.iter().filter_map(|text| text.parse().ok()).collect();
            let limits = limits
                .entry(namespace.clone())
                .or_insert_with(|| Arc::new(Limits::new(namespace, limits::SHARED_SERVER)));
            let view = View { namespaces: [namespace.clone()].into(), grants: settings.clone() };
            let tenant = Arc::new(Tenant { view, limits: limits.clone() });
            tenants.extend(cidrs.into_iter().map(|cidr| (cidr, tenant.clone())));
        }
        Self(tenants)
    }
}

/// Returns once all tenants are known. While the API server is down, the last ones stay.
pub(crate) async fn follow(client: &Client) -> Result<watch::Receiver<Tenants>> {
    let changed = Arc::new(Notify::new());
    let segments = store(client, &changed);
    let blocks = store(client, &changed);
    tokio::try_join!(segments.wait_until_ready(), blocks.wait_until_ready())?;

    let (sender, receiver) = watch::channel(Tenants::default().updated(&segments, &blocks));
    tokio::spawn(async move {
        loop {
            changed.notified().await;
            let tenants = sender.borrow().updated(&segments, &blocks);
            sender.send_replace(tenants);
            tokio::time::sleep(GATHER).await;
        }
    });
    Ok(receiver)
}

fn store<K>(client: &Client, changed: &Arc<Notify>) -> Store<K>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
{
    let (store, writer) = reflector::store();
    let selected = watcher::Config::default().labels(keys::ROUTED_CLASS_LABEL);
    let events =
        watcher(Api::<K>::all(client.clone()), selected).modify(|it| it.managed_fields_mut().clear());
    let mut events = events.reflect(writer).boxed();

    let changed = changed.clone();
    tokio::spawn(async move {
        while let Some(event) = events.next().await {
            changed.notify_one();
            if let Err(error) = event {
                crate::api::pause_after::<K>(error).await;
            }
        }
    });
    store
}
