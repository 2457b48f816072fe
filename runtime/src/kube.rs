//! Connections to the Kubernetes API server, and client-side rate limiting.

use std::error::Error;
use std::time::Duration;

use hyper::body::{Bytes, Incoming};
use hyper::{Request, Response};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use kube::client::{Body, ClientBuilder, ConfigExt};
use tower::util::BoxCloneService;
use tower::{BoxError, Service, ServiceExt};

/// TCP timeouts. Without them, a connection whose packets are silently dropped hangs for minutes.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// Timeout of a connection attempt.
    pub connect: Duration,
    /// Idle time before keepalive probes start.
    pub keepalive_idle: Duration,
    /// Interval between keepalive probes.
    pub keepalive_interval: Duration,
    /// Unanswered probes that close the connection.
    pub keepalive_retries: u32,
    /// `TCP_USER_TIMEOUT`: how long data may remain unacknowledged.
    pub user_timeout: Duration,
    /// How long an unused connection stays in the pool.
    pub pool_idle: Duration,
}

/// The HTTP client below authentication.
pub type Http = BoxCloneService<Request<Body>, Response<Incoming>, BoxError>;

/// Builds a client without sending anything. `middleware` sees requests with their full URI and credentials.
///
/// # Errors
/// If certificates or credentials cannot be read.
pub fn connect<S, B>(
    config: &kube::Config,
    timeouts: Timeouts,
    middleware: impl FnOnce(Http) -> S,
) -> Result<kube::Client, kube::Error>
where
    S: Service<Request<Body>, Response = Response<B>, Error = BoxError> + Clone + Send + 'static,
    S::Future: Send,
    B: hyper::body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    tcp.set_connect_timeout(Some(timeouts.connect));
    tcp.set_keepalive(Some(timeouts.keepalive_idle));
    tcp.set_keepalive_interval(Some(timeouts.keepalive_interval));
    tcp.set_keepalive_retries(Some(timeouts.keepalive_retries));
    tcp.set_tcp_user_timeout(Some(timeouts.user_timeout));
    let http = hyper_util::client::legacy::Client::builder(TokioExecutor::new())
        .pool_timer(TokioTimer::new())
        .pool_idle_timeout(timeouts.pool_idle)
        .build::<_, Body>(config.rustls_https_connector_with_connector(tcp)?);
    let server = config.cluster_url.authority().map(ToString::to_string).unwrap_or_default();
    let service = middleware(Http::new(http.map_err(move |error| explain(&server, &error))));
    let builder = ClientBuilder::new(service, config.default_namespace.clone());
    // The last layer is the outermost, so the base URI is set before authentication.
    Ok(match config.auth_layer()? {
        Some(auth) => builder.with_layer(&auth).with_layer(&config.base_uri_layer()).build(),
        None => builder.with_layer(&config.base_uri_layer()).build(),
    })
}

/// hyper's own text is only "client error (Connect)".
fn explain(server: &str, error: &hyper_util::client::legacy::Error) -> BoxError {
    let failure = if error.is_connect() { "failed to connect to" } else { "lost the connection to" };
    let causes = std::iter::successors(error.source(), |cause| (*cause).source());
    causes
        .fold(format!("{failure} the API server at {server}"), |text, cause| format!("{text}: {cause}"))
        .into()
}

/// Removes the query, namespace and name from a request path, for use as a metric label.
pub fn path_template(path: &str) -> String {
    let mut parts: Vec<&str> = path.split('?').next().unwrap_or_default().split('/').collect();
    // The resource follows "/api/VERSION" or "/apis/GROUP/VERSION".
    let mut resource = if parts.get(1) == Some(&"apis") { 4 } else { 3 };
    if let Some(["namespaces", namespace, _, ..]) = parts.get_mut(resource..) {
        *namespace = "{namespace}";
        resource += 2;
    }
    if let Some(name) = parts.get_mut(resource + 1) {
        *name = "{name}";
    }
    parts.join("/")
}

/// A token bucket that starts full.
#[derive(Debug)]
pub struct TokenBucket {
    rate: f64,
    burst: f64,
    tokens: f64,
    refilled: Duration,
}

impl TokenBucket {
    /// A bucket that gains `rate` tokens per second and holds at most `burst`.
    pub fn new(rate: f64, burst: f64) -> Self {
        Self { rate, burst, tokens: burst, refilled: Duration::ZERO }
    }

    /// Takes a token if there is one. `now` is the time on any monotonic clock.
    pub fn take(&mut self, now: Duration) -> bool {
        let refill = now.saturating_sub(self.refilled).as_secs_f64() * self.rate;
        (self.tokens, self.refilled) = ((self.tokens + refill).min(self.burst), now);
        let available = self.tokens >= 1.0;
        if available {
            self.tokens -= 1.0;
        }
        available
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_failed_connection_names_the_server_and_the_reason() {
        // Bound, but not listening.
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let server = socket.local_addr().unwrap().to_string();
        let long = Duration::from_secs(60);
        let timeouts = Timeouts {
            connect: long,
            keepalive_idle: long,
            keepalive_interval: long,
            keepalive_retries: 1,
            user_timeout: long,
            pool_idle: long,
        };
        let config = kube::Config::new(format!("http://{server}").parse().unwrap());
        let client = connect(&config, timeouts, |http| http).unwrap();
        let error = client.apiserver_version().await.unwrap_err().to_string();
        assert!(error.contains(&server) && error.contains("Connection refused"), "{error}");
    }

    #[test]
    fn path_templates_omit_names() {
        for (path, template) in [
            ("/version", "/version"),
            ("/api/v1/pods?watch=true", "/api/v1/pods"),
            ("/api/v1/nodes/n1", "/api/v1/nodes/{name}"),
            ("/api/v1/nodes/n1/status", "/api/v1/nodes/{name}/status"),
            ("/api/v1/namespaces/web", "/api/v1/namespaces/{name}"),
            ("/api/v1/namespaces/web/events", "/api/v1/namespaces/{namespace}/events"),
            ("/api/v1/namespaces/web/events/e.1", "/api/v1/namespaces/{namespace}/events/{name}"),
            ("/apis/kubeovn.io/v1/subnets", "/apis/kubeovn.io/v1/subnets"),
            ("/apis/kubeovn.io/v1/subnets/join", "/apis/kubeovn.io/v1/subnets/{name}"),
            ("/apis/kubeovn.io/v1/subnets/s/status", "/apis/kubeovn.io/v1/subnets/{name}/status"),
            ("/apis/apps/v1/namespaces/a/deployments", "/apis/apps/v1/namespaces/{namespace}/deployments"),
        ] {
            assert_eq!(path_template(path), template);
        }
    }
}
