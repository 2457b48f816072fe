//! Direct GETs of pods and IP objects that the watches have not delivered.
//!
//! A GET without a resource version is a consistent read, so "not found" is final and there is no point in waiting
//! for the watch.

use std::sync::Arc;
use std::time::Duration;

use kube::Client;
use kube::api::{Api, DynamicObject};
use serde_json::Value;
use tokio::sync::Semaphore;

use super::cluster::resource;
use super::patch::KubeError;
use super::views::{IpView, PodView};

/// Concurrent requests, limited so that a burst of pods does not flood the API server.
const AT_ONCE: usize = 8;
/// Timeout of one request.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A pod as the API server has it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FoundPod {
    /// The pod's projection.
    pub facts: PodView,
    /// Node that it is bound to; empty while it is not.
    pub node: String,
    /// It uses the node's own network.
    pub(crate) host_network: bool,
}

/// Asks for single pods and their IP objects.
#[derive(Clone)]
pub struct PodLookup {
    client: Client,
    at_once: Arc<Semaphore>,
}

impl PodLookup {
    /// Over a client of the API server.
    pub fn new(client: Client) -> Self {
        Self { client, at_once: Arc::new(Semaphore::new(AT_ONCE)) }
    }

    /// The pod of that name; `None` if there is none.
    ///
    /// # Errors
    /// If the API server refuses or does not answer in time: then nothing is known.
    pub async fn pod(&self, namespace: &str, name: &str) -> Result<Option<FoundPod>, KubeError> {
        let pods = Api::namespaced_with(self.client.clone(), namespace, &resource("", "v1", "Pod", "pods"));
        let found = self.get(pods, name, |pod| {
            Ok(FoundPod {
                facts: PodView::project(pod)?,
                node: pod.pointer("/spec/nodeName").and_then(Value::as_str).unwrap_or_default().to_owned(),
                host_network: pod.pointer("/spec/hostNetwork") == Some(&Value::Bool(true)),
            })
        });
        found.await.map_err(|error| KubeError::new("get the pod", error))
    }

    /// The IP object of that name; `None` if there is none.
    ///
    /// # Errors
    /// As [`PodLookup::pod`].
    pub async fn ip(&self, name: &str) -> Result<Option<IpView>, KubeError> {
        // Pod authors choose parts of the name, and it becomes a URL path.
        if !name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.')) {
            return Ok(None);
        }
        let ips = Api::all_with(self.client.clone(), &resource(crds::GROUP, "v1", "IP", "ips"));
        self.get(ips, name, IpView::project).await.map_err(|error| KubeError::new("get the IP object", error))
    }

    /// Whether a namespace is restricted. One that does not exist counts as restricted.
    pub(crate) async fn is_restricted(&self, namespace: &str) -> Result<bool, KubeError> {
        let namespaces = Api::all_with(self.client.clone(), &resource("", "v1", "Namespace", "namespaces"));
        let found = self.get(namespaces, namespace, |object| {
            let level = object["metadata"]["labels"][crds::keys::ISOLATION_LABEL].as_str();
            Ok(crds::keys::is_restricted(level))
        });
        Ok(found.await.map_err(|error| KubeError::new("get the namespace", error))?.unwrap_or(true))
    }

    async fn get<T>(
        &self,
        api: Api<DynamicObject>,
        name: &str,
        project: impl Fn(&Value) -> Result<T, String>,
    ) -> Result<Option<T>, kube::Error> {
        // The semaphore is never closed.
        let _permit = self.at_once.acquire().await.ok();
        let answer = tokio::time::timeout(TIMEOUT, api.get_opt(name)).await;
        let answer = answer.map_err(|_| kube::Error::Service("request timed out".into()))?;
        let Some(object) = answer? else { return Ok(None) };
        let object = serde_json::to_value(object).map_err(kube::Error::SerdeError)?;
        project(&object).map(Some).map_err(|error| kube::Error::Service(error.into()))
    }
}
