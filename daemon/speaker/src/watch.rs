//! Watches of the objects that decide what is announced, reduced to the fields that matter.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use crds::keys::{BGP, BGP_NODES, LOAD_BALANCER_LABEL, NODE_SELECTOR, VIRTUAL_MACHINE};
use futures::StreamExt;
use k8s_openapi::api::core::v1::{Node, Pod, Service};
use kube::config::Kubeconfig;
use kube::core::{ObjectMeta, PartialObjectMeta};
use kube::runtime::reflector::{self, Store};
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Api, Client, Config, Resource};
use runtime::kube::Timeouts;
use serde::de::DeserializeOwned;
use tokio::sync::Notify;

use crate::conf::BgpConf;
use crate::flags::Flags;
use crate::routes::Objects;

const TIMEOUTS: Timeouts = Timeouts {
    connect: Duration::from_secs(3),
    keepalive_idle: Duration::from_secs(10),
    keepalive_interval: Duration::from_secs(5),
    keepalive_retries: 2,
    user_timeout: Duration::from_secs(20),
    pool_idle: Duration::from_secs(90),
};

pub(crate) struct Watches {
    changed: Arc<Notify>,
    subnets: Store<crds::Subnet>,
    ips: Store<crds::Ip>,
    pods: Store<PartialObjectMeta<Pod>>,
    services: Option<Store<Service>>,
    nat_gateways: Store<crds::VpcNatGateway>,
    iptables_eips: Store<crds::IptablesEip>,
    ovn_eips: Store<crds::OvnEip>,
    fips: Store<crds::OvnFip>,
    snats: Store<crds::OvnSnatRule>,
    dnats: Store<crds::OvnDnatRule>,
    vips: Store<crds::Vip>,
    confs: Store<BgpConf>,
    node: Store<PartialObjectMeta<Node>>,
}

impl Watches {
    /// Returns once every kind is listed. During a later outage of the API server, the last objects stay.
    pub(crate) async fn start(flags: &Flags) -> Result<Self> {
        let config = match &flags.kubeconfig {
            Some(file) => {
                Config::from_custom_kubeconfig(Kubeconfig::read_from(file)?, &Default::default()).await?
            }
            None => Config::incluster().context("not in a pod; set --kubeconfig")?,
        };
        let client = runtime::kube::connect(&config, TIMEOUTS, |http| http)?;
        let changed = Arc::new(Notify::new());
        // The role of an earlier release does not grant these.
        let vips = follow(&client, watcher::Config::default().labels(LOAD_BALANCER_LABEL), &changed);
        let confs = follow(&client, watcher::Config::default(), &changed);
        let own = watcher::Config::default().fields(&format!("metadata.name={}", flags.node_name));
        let node = follow(&client, own, &changed);
        let listed = async {
            tokio::join!(vips.wait_until_ready(), confs.wait_until_ready(), node.wait_until_ready())
        };
        let _ = tokio::time::timeout(TIMEOUTS.connect, listed).await;
        Ok(Self {
            vips,
            confs,
            node,
            subnets: watch(&client, &changed).await?,
            ips: watch(&client, &changed).await?,
            pods: watch(&client, &changed).await?,
            services: if flags.announce_cluster_ip { Some(watch(&client, &changed).await?) } else { None },
            nat_gateways: watch(&client, &changed).await?,
            iptables_eips: watch(&client, &changed).await?,
            ovn_eips: watch(&client, &changed).await?,
            fips: watch(&client, &changed).await?,
            snats: watch(&client, &changed).await?,
            dnats: watch(&client, &changed).await?,
            changed,
        })
    }

    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// None until the node's labels are known, since a selector may exclude it by one.
    pub(crate) fn confs(&self) -> Vec<Arc<BgpConf>> {
        if self.node.is_empty() { Vec::new() } else { self.confs.state() }
    }

    pub(crate) fn labels(&self) -> BTreeMap<String, String> {
        self.node.state().iter().flat_map(|node| node.metadata.labels.clone()).flatten().collect()
    }

    pub(crate) fn objects(&self) -> Objects {
        let mut uses = Vec::new();
        uses.extend(self.fips.state().iter().map(|it| (it.spec.ovn_eip.clone(), it.status.vpc.clone())));
        uses.extend(self.snats.state().iter().map(|it| (it.spec.ovn_eip.clone(), it.status.vpc.clone())));
        uses.extend(self.dnats.state().iter().map(|it| (it.spec.ovn_eip.clone(), it.status.vpc.clone())));
        uses.sort();
        Objects {
            subnets: self.subnets.state(),
            ips: self.ips.state(),
            pods: self.pods.state(),
            services: self.services.as_ref().map(Store::state).unwrap_or_default(),
            nat_gateways: self.nat_gateways.state(),
            iptables_eips: self.iptables_eips.state(),
            ovn_eips: self.ovn_eips.state(),
            vips: self.vips.state(),
            eip_vpcs: uses.into_iter().filter(|(_, vpc)| !vpc.is_empty()).collect(),
        }
    }
}

async fn watch<K>(client: &Client, changed: &Arc<Notify>) -> Result<Store<K>>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
{
    let store = follow(client, watcher::Config::default(), changed);
    store.wait_until_ready().await?;
    Ok(store)
}

fn follow<K>(client: &Client, config: watcher::Config, changed: &Arc<Notify>) -> Store<K>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
{
    let (store, writer) = reflector::store();
    let events = watcher(Api::<K>::all(client.clone()), config).default_backoff();
    let changed = changed.clone();
    tokio::spawn(
        events.modify(|object| trim(object.meta_mut(), K::kind(&()) == "Node")).reflect(writer).for_each(
            move |event| {
                match event {
                    Ok(_) => changed.notify_one(),
                    Err(error) => tracing::warn!("cannot watch {}: {error}", K::plural(&())),
                }
                std::future::ready(())
            },
        ),
    );
    store
}

fn trim(metadata: &mut ObjectMeta, keep_labels: bool) {
    let ObjectMeta { name, namespace, annotations, labels, .. } = std::mem::take(metadata);
    let labels = labels.filter(|_| keep_labels);
    let kept = annotations.into_iter().flatten();
    let kept =
        kept.filter(|(key, _)| [BGP, BGP_NODES, NODE_SELECTOR, VIRTUAL_MACHINE].contains(&key.as_str()));
    *metadata =
        ObjectMeta { name, namespace, labels, annotations: Some(kept.collect()), ..ObjectMeta::default() };
}
