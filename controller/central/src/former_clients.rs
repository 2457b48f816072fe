//! Keeps serving the pods of Kube-OVN or of an earlier release, until the last one is replaced; see [`crds::databases`].

use std::time::Duration;

use anyhow::Result;
use crds::databases::{self, Access};
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::api::{ListParams, Patch, PatchParams};
use serde_json::json;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use crate::api::{Api, CONFIG_MAP, refresh_volumes};
use crate::settings::{Database, Settings};

const INTERVAL: Duration = Duration::from_secs(2);
/// The list has a pod for each node.
const TIMEOUT: Duration = Duration::from_secs(15);
/// The key of the ConfigMap that overrides the remotes of nodes without their own certificate.
const REMOTES_KEY: &str = "southbound";

/// Looks at the pods once, and returns whether that must be repeated. Until it succeeds, the databases require TLS.
pub(crate) async fn check(settings: &Settings, api: &Api) -> bool {
    let Some(client) = api.kube().filter(|_| settings.node_certificates) else { return false };

    let checked =
        timeout(TIMEOUT, adapt(settings, api, client)).await.unwrap_or_else(|late| Err(late.into()));
    checked.unwrap_or_else(|error| {
        warn!("failed to look for pods without node certificates: {error:#}");
        true
    })
}

/// Repeats [`check`] for as long as it asks for that.
pub(crate) async fn follow(settings: &Settings, api: &Api, mut remain: bool) {
    while remain {
        sleep(INTERVAL).await;
        remain = check(settings, api).await;
    }
}

async fn adapt(settings: &Settings, api: &Api, client: kube::Client) -> Result<bool> {
    let pods = kube::Api::<Pod>::namespaced(client.clone(), &settings.namespace);
    let mut former = pods.list(&ListParams::default().labels(databases::PODS).match_any()).await?.items;
    former.retain(|pod| Access::needed_by(pod).is_some_and(|access| access < Access::NodeCertificates));

    let is_plain = databases::are_plain(&former);
    match (settings.has_plain_clients.replace(is_plain), is_plain) {
        (false, true) => info!("serving the databases without TLS, until the pods that lack it are replaced"),
        (true, false) => info!("the last pod without TLS is gone, so the databases require it from now on"),
        _ => {}
    }

    // The relays admit only node certificates, so the other nodes must return to the database itself.
    let remotes = (!former.is_empty() && settings.relays().is_ok_and(|count| count > 0)).then(|| {
        let members = api.members();
        Vec::from_iter(members.iter().map(|member| settings.remote(*member, Database::Sb.port()))).join(",")
    });
    let config_maps = kube::Api::<ConfigMap>::namespaced(client, &settings.namespace);
    let stored = config_maps.get(CONFIG_MAP).await?.data.and_then(|mut data| data.remove(REMOTES_KEY));
    if stored != remotes {
        let patch = Patch::Merge(json!({"data": {REMOTES_KEY: remotes}}));
        config_maps.patch(CONFIG_MAP, &PatchParams::default(), &patch).await?;
        refresh_volumes(&pods, former.iter()).await?;
    }

    Ok(!former.is_empty())
}
