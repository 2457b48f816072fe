//! The null writer: a controller without logic, and so the floor for any controller.
//!
//! For a new pod, it copies what the real controller wrote for the first pod of the same app: the port with
//! its memberships, the IP object and the annotations. It allocates nothing, checks nothing, and writes no
//! statuses or events.

mod rows;
mod template;

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result};
use ovsdb::{Endpoint, Options};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;

use crate::api::{Api, IPS, PODS};
use crate::objects::Pod;
use crate::scenarios::APPS;
use rows::Rows;
use template::Template;

/// Concurrent API writes, as in Weir.
const IN_FLIGHT: usize = 64;

struct Writer {
    api: Api,
    permits: Arc<Semaphore>,
    rows: Rows,
    /// By app.
    templates: Vec<Arc<Template>>,
}

/// Handles pods until a write fails.
pub async fn run(kubeconfig: &Path, northbound: &str) -> Result<()> {
    let api = Api::connect(kubeconfig).await?;
    let options = Options::new(Endpoint::parse_list(northbound)?, "OVN_Northbound");
    let options = Options { leader_only: true, ..options };
    let templates = template::read(&api, options.clone()).await?;
    let permits = Arc::new(Semaphore::new(IN_FLIGHT));
    let rows = Rows::start(options, permits.clone());
    let writer = Arc::new(Writer { api: api.clone(), permits, rows, templates });

    let (sender, mut changes) = mpsc::unbounded_channel();
    let mut tasks = JoinSet::new();
    tasks.spawn(async move {
        api.watch(PODS, |event| {
            let (deleted, object) = (event.r#type == "DELETED", event.object.metadata);
            if deleted || !object.routed() {
                let _ = sender.send((object.name, deleted));
            }
        })
        .await
    });
    loop {
        tokio::select! {
            Some(result) = tasks.join_next() => result??,
            Some((name, deleted)) = changes.recv() => {
                let (writer, pod) = (writer.clone(), Pod::parse(&name, APPS).context("unknown pod")?);
                tasks.spawn(async move { if deleted { writer.delete(pod).await } else { writer.add(pod).await } });
            }
        }
    }
}

impl Writer {
    async fn write(&self, method: &str, path: &str, body: String) -> Result<()> {
        let _permit = self.permits.acquire().await?;
        self.api.write(method, path, body).await
    }

    async fn add(&self, pod: Pod) -> Result<()> {
        let template = &self.templates[pod.app];
        let annotate = async {
            self.rows.write(pod, template, true).await?;
            self.write("PATCH", &pod.path(), template.fill(&template.annotations, pod)).await
        };
        tokio::try_join!(self.write("POST", IPS, template.fill(&template.ip_object, pod)), annotate).map(drop)
    }

    async fn delete(&self, pod: Pod) -> Result<()> {
        self.rows.write(pod, &self.templates[pod.app], false).await?;
        let path = format!("{IPS}/{}", pod.port());
        self.write("PATCH", &path, r#"{"metadata":{"finalizers":null}}"#.into()).await?;
        self.write("DELETE", &path, String::new()).await
    }
}
