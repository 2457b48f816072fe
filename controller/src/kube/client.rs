//! The API server client.
//!
//! The `kube` crate provides configuration, authentication and TLS. Its default connections take minutes to
//! detect silently dropped packets, so this client sets its own timeouts:
//!
//! - Idle connections, such as a quiet watch: keepalive probes start after [`KEEPALIVE_IDLE`], and
//!   [`USER_TIMEOUT`] closes the connection if nothing is acknowledged.
//! - Unacknowledged data: the same user timeout. It is shorter than the time left on the Lease when a leader
//!   must stop, so a former leader's write cannot arrive late from a kernel buffer.
//! - New connections: [`CONNECT_TIMEOUT`], so that an attempt started during an outage does not stay in SYN
//!   backoff after it.
//! - Proxies that terminate TCP hide all of these, so every request also has a deadline and every watch a
//!   window (see [`crate::kube::watch`]).

use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use http_body_util::BodyExt;
use kube::client::Body;
use runtime::kube::Timeouts;
use serde::Deserialize;
use thiserror::Error;
use tokio::time::Instant;

use crate::telemetry::metrics::Metrics;

/// Idle time before TCP keepalive probes start.
pub(crate) const KEEPALIVE_IDLE: Duration = Duration::from_secs(2);
/// Interval between keepalive probes.
pub(crate) const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// `TCP_USER_TIMEOUT`: how long data may remain unacknowledged.
pub(crate) const USER_TIMEOUT: Duration = Duration::from_secs(4);
/// How long connecting may take.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Identifies the controller in the API server's audit log.
const USER_AGENT: &str = concat!("kube-ovn-controller/", env!("CARGO_PKG_VERSION"), " (weir)");
/// How long an unused connection is kept.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest `Retry-After` that is honoured.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(60);

/// Why a request failed.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub(crate) enum ApiError {
    /// The API server returned an error.
    #[error("{code} {reason}: {message}")]
    Status {
        /// HTTP status.
        code: u16,
        /// `reason` of the Status object, for instance `AlreadyExists`.
        reason: String,
        /// Its message.
        message: String,
        /// Fields named by its causes, for instance `metadata.uid`.
        fields: Vec<String>,
    },
    /// Sending or receiving failed. The outcome of a write is unknown.
    #[error("connection: {0}")]
    Transport(String),
    /// The request timed out. The outcome of a write is unknown.
    #[error("no response within {0:?}")]
    Timeout(Duration),
    /// The response could not be decoded.
    #[error("unexpected response: {0}")]
    Decode(String),
}

impl ApiError {
    /// The HTTP status, if the API server responded.
    pub(crate) fn code(&self) -> Option<u16> {
        match self {
            Self::Status { code, .. } => Some(*code),
            _ => None,
        }
    }

    /// The object or its kind does not exist.
    pub(crate) fn is_not_found(&self) -> bool {
        self.code() == Some(404)
    }

    /// A concurrent write came first.
    pub(crate) fn is_conflict(&self) -> bool {
        self.code() == Some(409)
    }

    /// The resource version is too old: list again.
    pub(crate) fn is_expired(&self) -> bool {
        self.code() == Some(410)
    }

    /// Builds an error from the status code and body of a failed response.
    pub(crate) fn from_answer(code: u16, body: &[u8]) -> Self {
        #[derive(Default, Deserialize)]
        #[serde(default)]
        struct Status {
            reason: Option<String>,
            message: Option<String>,
            details: Option<Details>,
        }
        #[derive(Default, Deserialize)]
        #[serde(default)]
        struct Details {
            causes: Option<Vec<Cause>>,
        }
        #[derive(Default, Deserialize)]
        #[serde(default)]
        struct Cause {
            field: Option<String>,
        }
        let status: Status = serde_json::from_slice(body).unwrap_or_default();
        let fields = status
            .details
            .and_then(|details| details.causes)
            .unwrap_or_default()
            .into_iter()
            .filter_map(|cause| cause.field)
            .collect();
        let message = status.message.unwrap_or_else(|| {
            let text = String::from_utf8_lossy(body);
            text.chars().take(200).collect::<String>().trim().to_owned()
        });
        Self::Status { code, reason: status.reason.unwrap_or_default(), message, fields }
    }
}

/// A client of the API server. Cheap to clone; all clones share connections.
#[derive(Clone)]
pub struct Api {
    client: kube::Client,
    metrics: Arc<OnceLock<Arc<Metrics>>>,
    /// When the API server's last `Retry-After` ends.
    retry_at: Arc<Mutex<Option<Instant>>>,
}

impl Api {
    /// A client over any service, for tests.
    pub fn new(client: kube::Client) -> Self {
        Self { client, metrics: Arc::default(), retry_at: Arc::default() }
    }

    /// The underlying `kube` client.
    pub fn kube(&self) -> kube::Client {
        self.client.clone()
    }

    /// Records request latency in `metrics`, which may be set later.
    #[must_use]
    pub(crate) fn observed(self, metrics: Arc<OnceLock<Arc<Metrics>>>) -> Self {
        Self { metrics, ..self }
    }

    /// Waits until the API server's last `Retry-After` is over, and a random quarter longer. Lists,
    /// watches and writes do so; Lease renewals do not, since a late one ends the leadership.
    pub(crate) async fn back_off(&self) {
        let retry_at = *self.retry_at.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(left) = retry_at.and_then(|at| at.checked_duration_since(Instant::now())) {
            tokio::time::sleep(left.mul_f64(rand::random_range(1.0..1.25))).await;
        }
    }

    /// Builds a client without sending anything.
    ///
    /// # Errors
    /// If certificates or credentials cannot be read.
    pub fn connect(config: &kube::Config) -> Result<Self, kube::Error> {
        let timeouts = Timeouts {
            connect: CONNECT_TIMEOUT,
            keepalive_idle: KEEPALIVE_IDLE,
            keepalive_interval: KEEPALIVE_INTERVAL,
            keepalive_retries: 3,
            user_timeout: USER_TIMEOUT,
            pool_idle: IDLE_TIMEOUT,
        };
        runtime::kube::connect(config, timeouts, |http| http).map(Self::new)
    }

    /// Reads one object or page.
    ///
    /// # Errors
    /// See [`ApiError`].
    pub(crate) async fn get(&self, path: &str, timeout: Duration) -> Result<Vec<u8>, ApiError> {
        self.call("GET", path, None, timeout).await
    }

    /// Reads a page of a list, unless it has more than `limit` bytes.
    pub(crate) async fn get_page(
        &self,
        path: &str,
        limit: usize,
        timeout: Duration,
    ) -> Result<Option<Vec<u8>>, ApiError> {
        let work = async {
            let mut body = self.stream(path, timeout).await?;
            let mut page = Vec::new();
            while let Some(frame) = body.frame().await {
                let frame = frame.map_err(|error| ApiError::Transport(chain(&error)))?;
                let data = frame.into_data().unwrap_or_default();
                if page.len() + data.len() > limit {
                    return Ok(None);
                }
                page.extend_from_slice(&data);
            }
            Ok(Some(page))
        };
        self.timed("GET", path, timeout, work).await
    }

    /// Creates an object in the collection `path`.
    ///
    /// # Errors
    /// See [`ApiError`].
    pub(crate) async fn create(
        &self,
        path: &str,
        body: &serde_json::Value,
        timeout: Duration,
    ) -> Result<Vec<u8>, ApiError> {
        self.call("POST", path, Some(("application/json", body)), timeout).await
    }

    /// Merges `body` into the object at `path`.
    ///
    /// # Errors
    /// See [`ApiError`].
    pub(crate) async fn merge_patch(
        &self,
        path: &str,
        body: &serde_json::Value,
        timeout: Duration,
    ) -> Result<Vec<u8>, ApiError> {
        self.call("PATCH", path, Some(("application/merge-patch+json", body)), timeout).await
    }

    /// Applies an object on the server, taking over conflicting fields.
    ///
    /// # Errors
    /// See [`ApiError`].
    pub(crate) async fn apply(
        &self,
        path: &str,
        body: &serde_json::Value,
        timeout: Duration,
    ) -> Result<Vec<u8>, ApiError> {
        let path = format!("{path}?fieldManager=weir&force=true");
        self.call("PATCH", &path, Some(("application/apply-patch+yaml", body)), timeout).await
    }

    /// Deletes the object at `path` with delete options.
    ///
    /// # Errors
    /// See [`ApiError`].
    pub(crate) async fn delete(
        &self,
        path: &str,
        options: &serde_json::Value,
        timeout: Duration,
    ) -> Result<Vec<u8>, ApiError> {
        self.call("DELETE", path, Some(("application/json", options)), timeout).await
    }

    /// Starts a watch request. `timeout` covers only the response headers.
    ///
    /// # Errors
    /// See [`ApiError`].
    pub(crate) async fn stream(&self, path: &str, timeout: Duration) -> Result<Body, ApiError> {
        let response = tokio::time::timeout(timeout, self.send("GET", path, None))
            .await
            .map_err(|_| ApiError::Timeout(timeout))??;
        if response.status().is_success() {
            return Ok(response.into_body());
        }
        let code = response.status().as_u16();
        let body = tokio::time::timeout(timeout, collect(response.into_body()))
            .await
            .map_err(|_| ApiError::Timeout(timeout))??;
        Err(ApiError::from_answer(code, &body))
    }

    async fn call(
        &self,
        method: &str,
        path: &str,
        body: Option<(&str, &serde_json::Value)>,
        timeout: Duration,
    ) -> Result<Vec<u8>, ApiError> {
        let work = async {
            let response = self.send(method, path, body).await?;
            let status = response.status();
            let bytes = collect(response.into_body()).await?;
            if status.is_success() { Ok(bytes) } else { Err(ApiError::from_answer(status.as_u16(), &bytes)) }
        };
        self.timed(method, path, timeout, work).await
    }

    async fn timed<T>(
        &self,
        method: &str,
        path: &str,
        timeout: Duration,
        work: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        let started = Instant::now();
        let result = tokio::time::timeout(timeout, work).await.unwrap_or(Err(ApiError::Timeout(timeout)));
        if let Some(metrics) = self.metrics.get() {
            metrics.api_request(method, path, started.elapsed());
        }
        result
    }

    async fn send(
        &self,
        method: &str,
        path: &str,
        body: Option<(&str, &serde_json::Value)>,
    ) -> Result<hyper::Response<Body>, ApiError> {
        let mut request = hyper::Request::builder()
            .method(method)
            .uri(path)
            .header("accept", "application/json")
            .header("user-agent", USER_AGENT);
        let body = match body {
            None => Vec::new(),
            Some((content_type, body)) => {
                request = request.header("content-type", content_type);
                serde_json::to_vec(body).map_err(|error| ApiError::Decode(error.to_string()))?
            }
        };
        let request = request.body(Body::from(body)).map_err(|error| ApiError::Decode(error.to_string()))?;
        let response = self.client.send(request).await.map_err(|error| ApiError::Transport(chain(&error)))?;
        let seconds =
            response.headers().get("retry-after").and_then(|value| value.to_str().ok()?.parse().ok());
        if let Some(pause) = seconds.map(Duration::from_secs) {
            let mut retry_at = self.retry_at.lock().unwrap_or_else(PoisonError::into_inner);
            *retry_at = (*retry_at).max(Some(Instant::now() + pause.min(MAX_RETRY_AFTER)));
        }
        Ok(response)
    }
}

async fn collect(body: Body) -> Result<Vec<u8>, ApiError> {
    let collected = body.collect().await.map_err(|error| ApiError::Transport(chain(&error)))?;
    Ok(collected.to_bytes().to_vec())
}

/// Formats an error and its causes on one line. The useful part ("connection refused") is usually last.
pub fn chain(error: &(dyn std::error::Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text.push_str(": ");
            text.push_str(&cause_text);
        }
        source = cause.source();
    }
    text
}

/// Loads the client configuration from a kubeconfig file or the pod's service account. The latter uses
/// `KUBERNETES_SERVICE_HOST` and `_PORT`, so that a real address can be set where ClusterIPs do not work yet.
///
/// # Errors
/// If the file or the service account cannot be read.
pub(crate) async fn load_config(kubeconfig: Option<&std::path::Path>) -> Result<kube::Config, String> {
    match kubeconfig {
        Some(path) => {
            let file = kube::config::Kubeconfig::read_from(path).map_err(|error| {
                format!(
                    "--kubeconfig={}: {}; specify a readable kubeconfig file",
                    path.display(),
                    chain(&error)
                )
            })?;
            kube::Config::from_custom_kubeconfig(file, &kube::config::KubeConfigOptions::default())
                .await
                .map_err(|error| format!("--kubeconfig={}: {}; fix the file", path.display(), chain(&error)))
        }
        None => kube::Config::incluster_env().map_err(|error| {
            format!("service account: {}; run in a pod, or specify --kubeconfig", chain(&error))
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_keep_the_status_fields() {
        let body = br#"{"kind":"Status","reason":"Invalid","message":"Pod \"a\" is invalid: metadata.uid",
            "details":{"causes":[{"reason":"FieldValueInvalid","field":"metadata.uid"}]},"code":422}"#;
        let error = ApiError::from_answer(422, body);
        let ApiError::Status { code: 422, reason, fields, .. } = &error else { panic!("{error:?}") };
        assert_eq!((reason.as_str(), fields.as_slice()), ("Invalid", ["metadata.uid".to_owned()].as_slice()));
    }

    #[test]
    fn errors_keep_a_body_that_is_not_a_status() {
        let error = ApiError::from_answer(502, b"<html>bad gateway</html>");
        assert!(error.to_string().contains("bad gateway"), "{error}");
        assert_eq!(ApiError::from_answer(404, b"").code(), Some(404));
    }
}
