//! Which tenant has which addresses, from the Subnets and IPPools of routed classes.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use crds::routed::{self, Record};
use crds::{IpPool, Subnet, keys};
use futures::StreamExt;
use ipnet::IpNet;
use kube::runtime::reflector::{self, Store};
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Api, Client, Resource, ResourceExt};
use runtime::kube::Timeouts;
use serde::de::DeserializeOwned;
use tokio::sync::{Notify, watch};

use crate::limits::Limits;
use crate::view::View;

/// Each new pod changes a status, so changes gather for this long. A first pod takes longer to start.
const GATHER: Duration = Duration::from_millis(100);
const TIMEOUTS: Timeouts = Timeouts {
    connect: Duration::from_secs(5),
    keepalive_idle: Duration::from_secs(5),
    keepalive_interval: Duration::from_secs(3),
    keepalive_retries: 3,
    user_timeout: Duration::from_secs(15),
    pool_idle: Duration::from_secs(60),
};

pub(crate) struct Tenant {
    pub(crate) view: View,
    /// All blocks of a namespace share them.
    pub(crate) limits: Arc<Limits>,
}

/// The tenant of each block.
#[derive(Default)]
pub(crate) struct Tenants(pub(crate) BTreeMap<IpNet, Arc<Tenant>>);

impl Tenants {
    pub(crate) fn find(&self, client: IpAddr) -> Option<Arc<Tenant>> {
        let client = client.to_canonical();
        let (block, tenant) = self.0.range(..=IpNet::from(client)).next_back()?;
        block.contains(&client).then(|| tenant.clone())
    }

    /// The tenants that the objects describe. Those that stay keep what is left of their limits.
    fn updated(&self, segments: &Store<Subnet>, blocks: &Store<IpPool>) -> Self {
        let settings_of = |segment: &Arc<Subnet>| {
            let record = Record::parse(segment.annotations().get(keys::ROUTED_SETTINGS).map(String::as_str));
            (segment.name_any(), Arc::new(record.settings))
        };
        let settings: BTreeMap<_, _> = segments.state().iter().map(settings_of).collect();
        let mut limits: BTreeMap<_, _> =
            self.0.values().map(|it| (it.view.namespace.clone(), it.limits.clone())).collect();

        let mut tenants = BTreeMap::new();
        for pool in blocks.state() {
            let Some(settings) = routed::segment_of(&pool.name_any()).and_then(|name| settings.get(name))
            else {
                continue;
            };
            let Some(namespace) = pool.spec.namespaces.first() else { continue };

            let cidrs: Vec<IpNet> = pool.spec.ips.iter().filter_map(|text| text.parse().ok()).collect();
            let limits = limits.entry(namespace.clone()).or_insert_with(|| Arc::new(Limits::new(namespace)));
            let view = View { namespace: namespace.clone(), settings: settings.clone() };
            let tenant = Arc::new(Tenant { view, limits: limits.clone() });
            tenants.extend(cidrs.into_iter().map(|cidr| (cidr, tenant.clone())));
        }
        Self(tenants)
    }
}

/// Returns once all tenants are known. While the API server is down, the last ones stay.
pub(crate) async fn follow() -> Result<watch::Receiver<Tenants>> {
    let config = kube::Config::infer().await.context("failed to load the API server configuration")?;
    let client = runtime::kube::connect(&config, TIMEOUTS, |http| http)?;
    let changed = Arc::new(Notify::new());
    let segments = store(&client, &changed);
    let blocks = store(&client, &changed);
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
                // A growing pause would leave new tenants without DNS after an outage.
                tracing::warn!("cannot watch {}: {error}", K::plural(&()));
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        }
    });
    store
}
