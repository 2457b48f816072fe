//! Reaches the databases of a cluster that is still moving to TLS; see [`crds::databases`].

use std::time::Duration;

use crds::databases;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, ListParams};
use tracing::{info, warn};

use crate::flags::settings::Settings;

const PAUSE: Duration = Duration::from_secs(1);

/// Adds a `tcp:` endpoint for each `ssl:` one if the databases are plain now. The sessions then follow their switch.
pub(crate) async fn allow_if_needed(settings: &mut Settings, client: kube::Client) {
    let pods = Api::<Pod>::namespaced(client, &settings.namespace);
    let found = loop {
        match pods.list(&ListParams::default().labels(databases::PODS).match_any()).await {
            Ok(found) => break found.items,
            Err(error) => warn!(%error, "failed to list the pods of the databases; retrying"),
        }
        tokio::time::sleep(PAUSE).await;
    };

    if databases::are_plain(&found) {
        info!("the databases do without TLS until the pods that lack it are replaced");
        for endpoints in [&mut settings.nb_endpoints].into_iter().chain(&mut settings.sb_endpoints) {
            *endpoints = format!("{},{endpoints}", endpoints.replace("ssl:", "tcp:"));
        }
    }
}
