//! Finds out whether the cluster has a restricted namespace, whose users must not learn the names of others.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use k8s_openapi::api::core::v1::Namespace;
use kube::api::{ListParams, WatchEvent, WatchParams};
use kube::{Api, Client, ResourceExt};
use tokio::sync::watch;

const LABEL: &str = "ovn.kubernetes.io/isolation";
/// How long a caller waits for the first list.
const FIRST_ANSWER: Duration = Duration::from_secs(2);
/// The pause between two lists while there are tenants or the API server fails.
const RECHECK: Duration = Duration::from_secs(60);
/// The pause after a watch has ended.
const REWATCH: Duration = Duration::from_secs(1);

/// Follows the restricted namespaces from its first use on. Cheap to clone.
#[derive(Clone)]
pub struct Tenants {
    client: Client,
    exist: Arc<OnceLock<watch::Receiver<Option<bool>>>>,
}

impl Tenants {
    /// The client must be allowed to list and watch namespaces.
    pub fn new(client: Client) -> Self {
        Self { client, exist: Arc::default() }
    }

    /// Whether a restricted namespace exists, or the API server does not say.
    pub async fn may_exist(&self) -> bool {
        let mut exist = self.subscribe();
        drop(tokio::time::timeout(FIRST_ANSWER, exist.wait_for(Option::is_some)).await);
        self.may_exist_now()
    }

    /// Like [`Self::may_exist`], without waiting for the first list.
    pub fn may_exist_now(&self) -> bool {
        *self.subscribe().borrow() != Some(false)
    }

    fn subscribe(&self) -> watch::Receiver<Option<bool>> {
        let start = || {
            let (sender, receiver) = watch::channel(None);
            tokio::spawn(follow(Api::all(self.client.clone()), sender));
            receiver
        };
        self.exist.get_or_init(start).clone()
    }
}

async fn follow(api: Api<Namespace>, exist: watch::Sender<Option<bool>>) {
    let mut retry = REWATCH;
    while !exist.is_closed() {
        let pause = match find(&api, &exist).await {
            Ok(found) => {
                exist.send_replace(Some(found));
                retry = REWATCH;
                if found { RECHECK } else { REWATCH }
            }
            Err(error) => {
                tracing::warn!(%error, "failed to list namespaces, so metrics show names only to authorized clients");
                exist.send_replace(Some(true));
                retry = RECHECK.min(retry * 2);
                retry
            }
        };
        tokio::time::sleep(pause).await;
    }
}

/// Returns `true` at the first restricted namespace, so that no program has to hold thousands of them, or `false` when
/// the watch ends.
async fn find(api: &Api<Namespace>, exist: &watch::Sender<Option<bool>>) -> kube::Result<bool> {
    let selector = format!("{LABEL},{LABEL}!=privileged");
    let is_tenant =
        |namespace: &Namespace| namespace.labels().get(LABEL).is_some_and(|value| value != "privileged");
    let list = api.list(&ListParams::default().labels(&selector).limit(1)).await?;
    if list.iter().any(is_tenant) {
        return Ok(true);
    }
    exist.send_replace(Some(false));
    let version = list.metadata.resource_version.unwrap_or_default();
    let mut events = api.watch(&WatchParams::default().labels(&selector), &version).await?.boxed();
    while let Ok(Some(event)) = events.try_next().await {
        if matches!(event, WatchEvent::Added(namespace) | WatchEvent::Modified(namespace) if is_tenant(&namespace))
        {
            return Ok(true);
        }
    }
    Ok(false)
}
