//! Exchanges state with the other members through the Kubernetes API, and maintains the leader labels.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use crds::databases::TLS_LABEL;
use crds::keys::NORTHD_VERSION;
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::ResourceExt;
use kube::api::{ListParams, Patch, PatchParams};
use serde_json::{Value, json};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use crate::settings::{Database, Settings, parse_members};
use crate::state::{Local, Report, Shared, Source};

pub(crate) const CONFIG_MAP: &str = "ovn-databases";
const INTERVAL: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(3);

fn source_key(database: Database) -> String {
    format!("ovn.kubernetes.io/{}-source", database.short())
}

fn holders_key(database: Database) -> String {
    format!("ovn.kubernetes.io/{}-holders", database.short())
}

fn report_key(database: Database) -> String {
    format!("ovn.kubernetes.io/{}-member", database.short())
}

fn leader_label(role: &str) -> String {
    format!("ovn-{role}-leader")
}

#[derive(Clone, Debug)]
pub(crate) struct View {
    /// The last valid member list.
    pub(crate) members: Vec<IpAddr>,
    /// By database; `None` while the API is unreachable.
    pub(crate) shared: Option<[Shared; 2]>,
    /// Whether the API has been asked yet.
    asked: bool,
}

struct Client {
    pod: String,
    pods: kube::Api<Pod>,
    config_maps: kube::Api<ConfigMap>,
    /// See [`Settings::alone`].
    alone: Option<IpAddr>,
}

/// What a member knows whose own file is the valid copy in any case.
fn own_copy(member: IpAddr) -> [Shared; 2] {
    Database::ALL.map(|_| Shared { source: Some(Source::Member(member)), ..Shared::default() })
}

pub(crate) struct Api {
    client: Option<Client>,
    view: watch::Sender<View>,
    written: Notify,
}

/// Without keepalives, a watch would wait forever on a connection that was lost silently. That happens to one through
/// a ClusterIP when the node's address moves to a bridge.
pub(crate) fn kube_client(config: &kube::Config) -> Result<kube::Client> {
    let timeouts = runtime::kube::Timeouts {
        connect: Duration::from_secs(3),
        keepalive_idle: Duration::from_secs(5),
        keepalive_interval: Duration::from_secs(2),
        keepalive_retries: 3,
        user_timeout: Duration::from_secs(11),
        pool_idle: Duration::from_secs(90),
    };
    Ok(runtime::kube::connect(config, timeouts, |http| http)?)
}

/// The client of this cluster.
pub(crate) async fn own_client() -> Result<kube::Client> {
    let config = kube::Config::infer().await.context("failed to configure the API client")?;
    kube_client(&config)
}

impl Api {
    pub(crate) async fn connect(settings: &Settings) -> Result<Self> {
        let mut client = None;
        if let Some(pod) = settings.pod.clone() {
            let kube = own_client().await?;
            let pods = kube::Api::namespaced(kube.clone(), &settings.namespace);
            let config_maps = kube::Api::namespaced(kube, &settings.namespace);
            client = Some(Client { pod, pods, config_maps, alone: settings.alone() });
        }
        let members = match settings.alone() {
            Some(own) => vec![own],
            None => settings.mounted_members().context("invalid member list")?,
        };
        let shared = (client.is_none() && members.len() == 1).then(|| own_copy(members[0]));
        let view = watch::Sender::new(View { members, shared, asked: client.is_none() });
        Ok(Self { client, view, written: Notify::new() })
    }

    pub(crate) fn kube(&self) -> Option<kube::Client> {
        self.client.as_ref().map(|client| client.pods.clone().into_client())
    }

    pub(crate) fn members(&self) -> Vec<IpAddr> {
        self.view.borrow().members.clone()
    }

    /// The latest view. Waits for the first attempt to read the API.
    pub(crate) async fn view(&self) -> View {
        let _ = self.view.subscribe().wait_for(|view| view.asked).await;
        self.view.borrow().clone()
    }

    /// Records a database's source, unless the ConfigMap has changed since `version`.
    pub(crate) async fn record(
        &self,
        database: Database,
        source: &Source,
        holders: &BTreeSet<IpAddr>,
        version: &str,
    ) -> Result<()> {
        let client = self.client.as_ref().context("the Kubernetes API is not configured")?;
        let annotations = json!({source_key(database): source.to_string(), holders_key(database): json!(holders).to_string()});
        let patch =
            Patch::Merge(json!({"metadata": {"resourceVersion": version, "annotations": annotations}}));
        let result =
            timeout(TIMEOUT, client.config_maps.patch(CONFIG_MAP, &PatchParams::default(), &patch)).await?;
        self.written.notify_one();
        match result {
            Ok(_) => info!("{}: the valid copy is now {source}, on {holders:?}", database.name()),
            // The next view decides again.
            Err(kube::Error::Api(status)) if status.code == 409 => {}
            Err(error) => return Err(error).context(format!("failed to annotate ConfigMap {CONFIG_MAP}")),
        }
        Ok(())
    }

    pub(crate) async fn run(&self, local: &watch::Sender<Local>) {
        let Some(client) = &self.client else { return };
        let mut local = local.subscribe();
        let mut last_error = String::new();
        loop {
            let state = local.borrow_and_update().clone();
            let result =
                timeout(TIMEOUT, client.exchange(&state)).await.unwrap_or_else(|late| Err(late.into()));
            let error = result.as_ref().err().map(|error| format!("{error:#}")).unwrap_or_default();
            if !error.is_empty() && error != last_error {
                warn!(
                    "failed to sync with the Kubernetes API; members and leader labels stay as they are: {error}"
                );
            }
            last_error = error;
            self.view.send_modify(|view| {
                (view.asked, view.shared) = (true, None);
                if let Ok((members, shared)) = result {
                    (view.members, view.shared) = (members, Some(shared));
                }
            });
            tokio::select! {
                () = sleep(INTERVAL) => {}
                () = self.written.notified() => {}
                _ = local.changed() => {}
            }
        }
    }
}

impl Client {
    /// Publishes the local state, and reads the members, the sources and the peers' reports.
    async fn exchange(&self, local: &Local) -> Result<(Vec<IpAddr>, [Shared; 2])> {
        // Read the source first, so that the reports are at least as new.
        let config = self.config_maps.get(CONFIG_MAP).await?;
        let pods = self.pods.list(&ListParams::default().labels("app=ovn-central")).await?.items;
        let (own, peers): (Vec<_>, Vec<_>) = pods.iter().partition(|pod| pod.name_any() == self.pod);

        let leads = |database: Database| local.reports[database as usize].as_ref().is_some_and(|r| r.leader);
        let roles =
            [("nb", leads(Database::Nb)), ("sb", leads(Database::Sb)), ("northd", local.northd_active)];
        let mut labels = roles.map(|(role, leader)| (leader_label(role), leader.to_string())).to_vec();
        if let [Some(nb), Some(sb)] = &local.reports {
            labels.push((TLS_LABEL.to_owned(), (!nb.plain && !sb.plain).to_string()));
        }
        let reports = Database::ALL.into_iter().zip(&local.reports);
        let annotations: Vec<_> = reports
            .filter_map(|(db, report)| Some((report_key(db), json!(report.as_ref()?).to_string())))
            .collect();
        for pod in own {
            self.update(pod, &labels, &annotations).await?;
        }
        // A leader whose node died cannot remove its own labels.
        let taken = roles.iter().filter(|(_, leader)| *leader);
        let taken: Vec<_> = taken.map(|(role, _)| (leader_label(role), "false".to_owned())).collect();
        for pod in &peers {
            self.update(pod, &taken, &[]).await?;
        }

        if let Some(version) = &local.northd_version
            && config.annotations().get(NORTHD_VERSION) != Some(version)
        {
            let patch = Patch::Merge(json!({"metadata": {"annotations": {NORTHD_VERSION: version}}}));
            self.config_maps.patch(CONFIG_MAP, &PatchParams::default(), &patch).await?;
        }

        if let Some(own) = self.alone {
            return Ok((vec![own], own_copy(own)));
        }
        let members = config.data.as_ref().and_then(|data| data.get("members"));
        let members = parse_members(members.map_or("", String::as_str)).context("invalid member list")?;
        let shared = Database::ALL.map(|database| Shared {
            source: config.annotations().get(&source_key(database)).and_then(|text| Source::parse(text)),
            holders: (config.annotations().get(&holders_key(database)))
                .and_then(|text| serde_json::from_str(text).ok())
                .unwrap_or_default(),
            peers: peers.iter().flat_map(|pod| reports_of(pod, database)).collect(),
            version: config.resource_version().unwrap_or_default(),
        });
        Ok((members, shared))
    }

    /// Patches a pod's labels and annotations if any of them differs.
    async fn update(
        &self,
        pod: &Pod,
        labels: &[(String, String)],
        annotations: &[(String, String)],
    ) -> Result<()> {
        let same = labels.iter().all(|(key, value)| pod.labels().get(key) == Some(value))
            && annotations.iter().all(|(key, value)| pod.annotations().get(key) == Some(value));
        if !same {
            let object = |pairs: &[(String, String)]| pairs.iter().cloned().collect::<Value>();
            let patch = json!({"metadata": {"labels": object(labels), "annotations": object(annotations)}});
            self.pods.patch_metadata(&pod.name_any(), &PatchParams::default(), &Patch::Merge(patch)).await?;
        }
        Ok(())
    }
}

/// A change to a pod makes the kubelet update its volumes now, instead of within a minute or two.
pub(crate) async fn refresh_volumes(api: &kube::Api<Pod>, pods: impl Iterator<Item = &Pod>) -> Result<()> {
    let now = SystemTime::UNIX_EPOCH.elapsed()?.as_millis().to_string();
    let patch = Patch::Merge(json!({"metadata": {"annotations": {"ovn.kubernetes.io/tls-updated": now}}}));

    let params = PatchParams::default();
    let patches = pods.map(async |pod| api.patch_metadata(&pod.name_any(), &params, &patch).await);
    for patched in futures::future::join_all(patches).await {
        match patched {
            Err(kube::Error::Api(status)) if status.code == 404 => {}
            patched => drop(patched.context("failed to annotate a pod")?),
        }
    }
    Ok(())
}

/// A pod's report under each of its addresses. A pod that is being deleted has none.
fn reports_of(pod: &Pod, database: Database) -> Vec<(IpAddr, Report)> {
    let text =
        pod.annotations().get(&report_key(database)).filter(|_| pod.metadata.deletion_timestamp.is_none());
    let Some(mut report) = text.and_then(|text| serde_json::from_str::<Report>(text).ok()) else {
        return Vec::new();
    };
    report.leader &= pod.labels().get(&leader_label(database.short())).is_some_and(|value| value == "true");
    let addresses = pod.status.iter().flat_map(|status| status.pod_ips.iter().flatten());
    addresses.filter_map(|address| Some((address.ip.parse().ok()?, report.clone()))).collect()
}
