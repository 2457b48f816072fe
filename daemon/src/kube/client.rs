//! The API server client.
//!
//! A watch only reads, so it cannot notice packets that are dropped without a reset, and the server's
//! retransmissions back off for minutes. Keepalive probes detect this within ten seconds, and
//! `TCP_USER_TIMEOUT` does the same for pending requests. [`Paced`] handles a server that is reachable but
//! stuck or overloaded.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use kube::client::Body;
use kube::{Client, Config};
use runtime::kube::{Timeouts, path_template};

use super::paced::Paced;
use crate::telemetry::metrics::Metrics;

const TIMEOUTS: Timeouts = Timeouts {
    // Short, so that an attempt started during an outage ends soon after it.
    connect: Duration::from_secs(3),
    keepalive_idle: Duration::from_secs(4),
    keepalive_interval: Duration::from_secs(2),
    keepalive_retries: 2,
    user_timeout: Duration::from_secs(8),
    pool_idle: Duration::from_secs(90),
};

/// Builds the client from `kubeconfig`, or from the environment if that is empty.
///
/// # Errors
/// If no usable configuration is found.
pub async fn client(kubeconfig: &str, metrics: Arc<Metrics>) -> anyhow::Result<Client> {
    let config = load_config(kubeconfig).await?;
    Ok(runtime::kube::connect(&config, TIMEOUTS, |inner| Paced::new(Metered { inner, metrics }))?)
}

pub(crate) async fn load_config(kubeconfig: &str) -> anyhow::Result<Config> {
    if kubeconfig.is_empty() {
        return Ok(Config::infer().await?);
    }
    let file = kube::config::Kubeconfig::read_from(kubeconfig)?;
    Ok(Config::from_custom_kubeconfig(file, &kube::config::KubeConfigOptions::default()).await?)
}

/// Whether a new connection reaches an API server. It sends no credentials, so a refusal counts, but a proxy's error
/// does not.
pub(crate) async fn is_reachable(server: &str) -> bool {
    let ask = async {
        let mut config = Config::new(server.parse()?);
        config.accept_invalid_certs = true;
        config.root_cert = Some(Vec::new());
        let client = runtime::kube::connect(&config, TIMEOUTS, |http| http)?;
        anyhow::Ok(client.send(hyper::Request::get("/livez/ping").body(Body::empty())?).await?.status())
    };
    // The library would warn about the unverified certificate each time.
    let quietly = tracing::instrument::WithSubscriber::with_subscriber(ask, tracing::Dispatch::none());
    quietly.await.is_ok_and(|status| !(502..=504).contains(&status.as_u16()))
}

/// Records the latency of requests up to the response headers.
#[derive(Clone)]
struct Metered<S> {
    inner: S,
    metrics: Arc<Metrics>,
}

impl<S, B> tower::Service<hyper::Request<Body>> for Metered<S>
where
    S: tower::Service<hyper::Request<Body>, Response = hyper::Response<B>>,
    S::Future: Send + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<S::Response, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: hyper::Request<Body>) -> Self::Future {
        let (verb, url) = (request.method().to_string(), path_template(request.uri().path()));
        let host = request.uri().authority().map(ToString::to_string).unwrap_or_default();
        let (started, metrics) = (Instant::now(), self.metrics.clone());
        let answer = self.inner.call(request);
        Box::pin(async move {
            let answer = answer.await;
            let code =
                answer.as_ref().map_or("<error>".to_owned(), |answer| answer.status().as_u16().to_string());
            metrics.rest_request(&verb, &url, &host, &code, started.elapsed());
            answer
        })
    }
}
