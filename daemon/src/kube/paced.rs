//! Deadlines and `Retry-After` for every request to the API server.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use http_body_util::{BodyExt, Either, Full};
use hyper::body::Bytes;
use hyper::{Method, Request, Response};
use kube::client::Body;
use runtime::kube::path_template;
use tokio::time::{Instant, sleep_until, timeout};
use tower::{BoxError, Service, ServiceExt};

/// Timeout of a whole response, or of the headers of a watch.
const DEADLINE: Duration = Duration::from_secs(30);
/// The longest `Retry-After` that is obeyed, in seconds.
const RETRY_AFTER_MAX: u64 = 300;

/// Fails requests that time out and delays requests after a `Retry-After`.
#[derive(Clone)]
pub(super) struct Paced<S> {
    inner: S,
    deadline: Duration,
    /// By method and resource, so that throttled events do not delay the pod watch.
    not_before: Arc<Mutex<HashMap<(Method, String), Instant>>>,
}

impl<S> Paced<S> {
    pub(super) fn new(inner: S) -> Self {
        Self { inner, deadline: DEADLINE, not_before: Arc::default() }
    }
}

impl<S, B> Service<Request<Body>> for Paced<S>
where
    S: Service<Request<Body>, Response = Response<B>, Error = BoxError> + Clone + Send + 'static,
    S::Future: Send,
    B: hyper::body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    type Response = Response<Either<B, Full<Bytes>>>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Self::Response, BoxError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let Self { inner, deadline, not_before } = self.clone();
        let key = (request.method().clone(), path_template(request.uri().path()));
        let watch =
            request.uri().query().is_some_and(|query| query.split('&').any(|pair| pair == "watch=true"));
        Box::pin(async move {
            let delays = || not_before.lock().unwrap_or_else(PoisonError::into_inner);
            let delayed = delays().get(&key).copied().filter(|until| *until > Instant::now());
            if let Some(until) = delayed {
                sleep_until(until).await;
            }
            let exchange = async {
                let (head, body) = inner.oneshot(request).await?.into_parts();
                if let Some(pause) = retry_after(&head) {
                    delays().insert(key, Instant::now() + pause.mul_f64(rand::random_range(1.0..1.5)));
                }
                let body = if watch && head.status.is_success() {
                    Either::Left(body)
                } else {
                    Either::Right(Full::new(body.collect().await.map_err(Into::into)?.to_bytes()))
                };
                Ok(Response::from_parts(head, body))
            };
            let late = |_| format!("the API server did not answer within {deadline:?}");
            timeout(deadline, exchange).await.map_err(late)?
        })
    }
}

fn retry_after(head: &hyper::http::response::Parts) -> Option<Duration> {
    let seconds: u64 = head.headers.get(hyper::header::RETRY_AFTER)?.to_str().ok()?.trim().parse().ok()?;
    (!head.status.is_success()).then(|| Duration::from_secs(seconds.min(RETRY_AFTER_MAX)))
}

#[cfg(test)]
mod tests {
    use http_body_util::StreamBody;
    use hyper::body::Frame;

    use super::*;

    fn get(uri: &str) -> Request<Body> {
        Request::get(uri).body(Body::empty()).unwrap()
    }

    #[tokio::test]
    async fn a_response_that_stalls_fails_unless_it_is_a_running_watch() {
        let server = tower::service_fn(async |request: Request<Body>| {
            if request.uri().path() == "/silent" {
                std::future::pending::<()>().await;
            }
            let endless = futures::stream::pending::<Result<Frame<Bytes>, BoxError>>();
            Ok::<_, BoxError>(Response::new(StreamBody::new(endless)))
        });
        let paced = Paced { deadline: Duration::from_millis(20), ..Paced::new(server) };
        for uri in ["/silent", "/silent?watch=true", "/endless?limit=500"] {
            let error = paced.clone().oneshot(get(uri)).await.err().unwrap();
            assert!(error.to_string().contains("did not answer"), "{uri}: {error}");
        }
        assert!(paced.oneshot(get("/endless?&watch=true")).await.is_ok());
    }

    #[tokio::test]
    async fn retry_after_delays_requests_for_that_resource_only() {
        let server = tower::service_fn(async |_: Request<Body>| {
            let response = Response::builder().status(429).header("Retry-After", "1");
            Ok::<_, BoxError>(response.body(Body::empty())?)
        });
        let (paced, start) = (Paced::new(server), Instant::now());
        for uri in ["/api/v1/pods", "/api/v1/nodes"] {
            let response = futures::FutureExt::now_or_never(paced.clone().oneshot(get(uri)));
            assert_eq!(response.unwrap().unwrap().status(), 429);
        }
        paced.oneshot(get("/api/v1/pods?watch=true")).await.unwrap();
        assert!(start.elapsed() >= Duration::from_secs(1));
    }
}
