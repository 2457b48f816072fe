//! A small API server client for the load generator and the null writer.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use http_body_util::BodyExt;
use kube::client::Body;
use kube::config::{KubeConfigOptions, Kubeconfig};
use serde::Deserialize;
use serde_json::Value;

pub(crate) const PODS: &str = "/api/v1/pods";
pub(crate) const IPS: &str = "/apis/kubeovn.io/v1/ips";

/// A watch event, with the object's metadata only.
#[derive(Deserialize)]
pub(crate) struct Event {
    pub(crate) r#type: String,
    pub(crate) object: Object,
}

#[derive(Deserialize)]
pub(crate) struct Object {
    pub(crate) metadata: Metadata,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Metadata {
    pub(crate) name: String,
    pub(crate) namespace: String,
    pub(crate) annotations: BTreeMap<String, String>,
    resource_version: String,
}

impl Metadata {
    pub(crate) fn routed(&self) -> bool {
        self.annotations.get(crds::keys::ROUTED).is_some_and(|value| value == "true")
    }
}

#[derive(Clone)]
pub(crate) struct Api(kube::Client);

impl Api {
    pub(crate) async fn connect(kubeconfig: &Path) -> Result<Self> {
        let file = Kubeconfig::read_from(kubeconfig)?;
        let config = kube::Config::from_custom_kubeconfig(file, &KubeConfigOptions::default()).await?;
        let minute = Duration::from_secs(60);
        let timeouts = runtime::kube::Timeouts {
            connect: minute,
            keepalive_idle: minute,
            keepalive_interval: minute,
            keepalive_retries: 3,
            user_timeout: minute,
            pool_idle: minute,
        };
        Ok(Self(runtime::kube::connect(&config, timeouts, |http| http)?))
    }

    async fn send(&self, method: &str, path: &str, body: String) -> Result<Body> {
        let content = if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
        loop {
            let request = hyper::Request::builder().method(method).uri(path).header("content-type", content);
            let response = self.0.send(request.body(Body::from(body.clone().into_bytes()))?).await?;
            let (status, body) = (response.status(), response.into_body());
            if status.is_success() {
                return Ok(body);
            }
            let message = body.collect().await?.to_bytes();
            // The first request for a kind gets a 429 while the API server fills its cache.
            ensure!(status == 429, "{method} {path}: {status}: {}", String::from_utf8_lossy(&message));
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    /// Sends a write and discards the response.
    pub(crate) async fn write(&self, method: &str, path: &str, body: String) -> Result<()> {
        self.send(method, path, body).await?.collect().await?;
        Ok(())
    }

    pub(crate) async fn get(&self, path: &str) -> Result<Value> {
        let body = self.send("GET", path, String::new()).await?.collect().await?.to_bytes();
        Ok(serde_json::from_slice(&body)?)
    }

    pub(crate) async fn list(&self, path: &str) -> Result<Vec<Value>> {
        serde_json::from_value(self.get(path).await?["items"].take()).context("the list has no items")
    }

    /// The bytes that a watch receives during some time, without the existing objects.
    pub(crate) async fn watched_bytes(&self, path: &str, time: Duration) -> Result<usize> {
        let list = self.get(path).await?;
        let version = lab::api::text(&list, "/metadata/resourceVersion");
        let path = format!("{path}?watch=true&resourceVersion={version}&timeoutSeconds={}", time.as_secs());
        Ok(self.send("GET", &path, String::new()).await?.collect().await?.to_bytes().len())
    }

    /// Reports the existing objects and then every change. Returns only on an error.
    pub(crate) async fn watch(&self, path: &str, mut handle: impl FnMut(Event)) -> Result<()> {
        let mut version = String::new();
        // The API server ends a watch whose client lags.
        loop {
            let path = format!("{path}?watch=true&resourceVersion={version}");
            let mut body = self.send("GET", &path, String::new()).await?;
            let mut buffer = Vec::new();
            while let Some(Ok(frame)) = body.frame().await {
                buffer.extend_from_slice(&frame.into_data().unwrap_or_default());
                let whole = buffer.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
                for event in serde_json::Deserializer::from_slice(&buffer[..whole]).into_iter::<Event>() {
                    let event = event?;
                    ensure!(event.r#type != "ERROR", "the watch {path} expired");
                    version.clone_from(&event.object.metadata.resource_version);
                    handle(event);
                }
                buffer.drain(..whole);
            }
        }
    }
}
