//! Stops an upgrade until the operator has accepted each change.

use std::fmt::Write;

use anyhow::{Context, Result, ensure};
use crds::databases::Access;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{Pod, PodSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::ListParams;
use serde_json::{Value, json};

use super::{Change, Snapshot};
use crate::cluster::workloads::{CENTRAL, CONTROLLER, SWITCH_PODS};
use crate::cluster::{Connection, MetaExt};

/// The annotation in which the chart records the edition of its defaults, and the present edition. A release that
/// changes traffic again counts it up, here and in `weir.defaultsAnnotation`.
pub(super) const EDITION: (&str, &str) = ("weir.kubeovn.io/defaults", "1");

/// The changes that the operator accepts.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct Allow {
    /// Accept these changes to a running cluster's traffic, as the check names them
    #[arg(long = "allow", value_name = "NAME,...", value_delimiter = ',')]
    pub(super) names: Vec<String>,
}

/// Lists the changes on standard error, and fails unless all are accepted.
pub(crate) async fn check(connection: &Connection<'_>, allow: &Allow) -> Result<()> {
    let changes = of_running_release(connection).await?;
    eprint!("{}", allow.describe(&changes));
    allow.ensure_accepted(&changes)
}

/// What an upgrade would change. That is nothing if Weir is not installed, or already has the present defaults.
pub(crate) async fn of_running_release(connection: &Connection<'_>) -> Result<Vec<Change>> {
    let mut changes = of_stored_objects(connection).await?;
    changes.extend(database_tls(connection).await?);
    Ok(changes)
}

/// No object shows who else connects to plain databases, so every cluster with them is asked.
async fn database_tls(connection: &Connection<'_>) -> Result<Option<Change>> {
    let central = connection.api::<Deployment>().get_opt(CENTRAL.name).await;
    let pod =
        central.with_context(|| format!("failed to read {CENTRAL}"))?.and_then(|it| it.spec?.template.spec);
    let is_external = |pod: &PodSpec| {
        pod.containers
            .iter()
            .flat_map(|it| it.env.iter().flatten())
            .any(|variable| variable.name == "OVN_EXTERNAL_NB")
    };

    Ok(pod.filter(|pod| Access::of(pod) == Access::Plain && !is_external(pod)).map(|_| Change {
        name: "database-tls",
        consequence: "the databases will require TLS, so their other clients, such as Neutron, lose access",
        remedy: "give those the files of the Secret kube-ovn-tls, which `weir tls create` makes beforehand",
        objects: vec![format!("Deployment/{}/{CENTRAL}", connection.namespace)],
    }))
}

async fn of_stored_objects(connection: &Connection<'_>) -> Result<Vec<Change>> {
    let is_current = |metadata: &ObjectMeta| metadata.annotation(EDITION.0) == Some(EDITION.1);
    let controller = connection.api::<Deployment>().get_opt(CONTROLLER.name).await;

    let controller = match controller.with_context(|| format!("failed to read {CONTROLLER}"))? {
        Some(controller) if is_current(&controller.metadata) => return Ok(Vec::new()),
        Some(controller) => json!(controller),
        // Uninstalling a failed release leaves only these pods, and the next install continues from them.
        None => {
            let switches = connection.api::<Pod>().list(&ListParams::default().labels(SWITCH_PODS)).await;
            let switches = switches.context("failed to list pods")?.items;
            if switches.is_empty() || switches.iter().any(|pod| is_current(&pod.metadata)) {
                return Ok(Vec::new());
            }
            Value::Null
        }
    };

    Ok(super::find(&Snapshot::read(connection, &controller).await?))
}

impl Allow {
    pub(crate) fn has(&self, wanted: &str) -> bool {
        self.names.iter().any(|name| name.trim() == wanted)
    }

    fn accepts(&self, change: &Change) -> bool {
        self.has(change.name)
    }

    /// Each change with its remedy and its objects.
    pub(crate) fn describe(&self, changes: &[Change]) -> String {
        let mut text = String::new();
        for change in changes {
            let Change { name, consequence, remedy, objects } = change;
            let allowed = if self.accepts(change) { " (allowed)" } else { "" };
            let _ = writeln!(text, "{name}{allowed}: {consequence}\n  To avoid that, {remedy}.");
            for object in objects {
                let _ = writeln!(text, "    {object}");
            }
        }
        text
    }

    pub(super) fn ensure_accepted(&self, changes: &[Change]) -> Result<()> {
        // The list is complete, since a second --set replaces the first.
        let names = changes.iter().map(|change| change.name).collect::<Vec<_>>().join(",");
        ensure!(
            changes.iter().all(|change| self.accepts(change)),
            "nothing was changed, because the upgrade would change the traffic of the objects above; correct them, or \
             accept that with --allow {names} (with Helm, --set 'hooks.allow={{{names}}}')"
        );
        Ok(())
    }
}
