//! Generates the TLS Secret if it is missing, so that no rendering of the chart contains a key.

use anyhow::{Context, Result, bail};
use crds::databases::GENERATED_SECRET;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::api::{ListParams, ObjectMeta, Patch, PatchParams};
use kube::{Api, Client};
use runtime::serve::DatabaseFiles;
use tracing::{info, warn};

use crate::api::refresh_volumes;
use crate::process::TICK;
use crate::settings::Settings;

/// Returns once the Secret's files are mounted. The volume is optional, so that this pod starts without them.
pub(crate) async fn provide(settings: &Settings, client: Option<Client>) {
    let (Some(name), Some(client)) = (&settings.tls_secret, client) else { return };

    let mut reported = String::new();
    while !settings.has_certificates() {
        let problem = match create_and_mount(settings, name, &client).await {
            Ok(()) => String::new(),
            Err(error) => format!("{error:#}"),
        };
        if !problem.is_empty() && problem != reported {
            warn!("the databases wait for Secret {name}: {problem}");
        }
        reported = problem;
        tokio::time::sleep(TICK * 2).await;
    }
}

async fn create_and_mount(settings: &Settings, name: &str, client: &Client) -> Result<()> {
    let secrets = Api::<Secret>::namespaced(client.clone(), &settings.namespace);
    match secrets.get_opt(name).await.context("failed to read it")? {
        None => create(&secrets, settings, name).await?,
        Some(secret) => {
            let data = secret.data.unwrap_or_default();
            if let Some(key) = settings.tls_secret_keys.iter().find(|key| !data.contains_key(*key)) {
                bail!("it has no key {key}; correct the chart value tls.keys");
            }
        }
    }

    let pods = Api::<Pod>::namespaced(client.clone(), &settings.namespace);
    let users = pods.list(&ListParams::default().labels("app in (ovn-central,kube-ovn-controller)")).await?;
    refresh_volumes(&pods, users.iter()).await
}

async fn create(secrets: &Api<Secret>, settings: &Settings, name: &str) -> Result<()> {
    let DatabaseFiles { cacert, cert, key } = DatabaseFiles::generate()?;
    let contents = [cacert, cert, key].map(|text| ByteString(text.into()));
    let secret = Secret {
        metadata: ObjectMeta {
            name: Some(name.to_owned()),
            labels: Some([(GENERATED_SECRET.0.to_owned(), GENERATED_SECRET.1.to_owned())].into()),
            ..ObjectMeta::default()
        },
        data: Some(settings.tls_secret_keys.iter().cloned().zip(contents).collect()),
        ..Secret::default()
    };

    // A role can limit an apply to one name, but not a POST. Each pod is a manager of its own, so only the first succeeds.
    let manager = PatchParams::apply(settings.pod.as_deref().unwrap_or_default());
    match secrets.patch(name, &manager, &Patch::Apply(secret)).await {
        Ok(_) => info!("generated Secret {name}"),
        Err(kube::Error::Api(status)) if status.code == 409 => {}
        Err(error) => return Err(error).context("failed to create it"),
    }
    Ok(())
}
