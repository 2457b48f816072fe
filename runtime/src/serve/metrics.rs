//! Keeps an open metrics route from telling tenants about each other.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use tokio::sync::Mutex;

use super::redact::Redactor;
use super::{Access, Tenants};

/// How long anonymous clients share one answer, so that their requests cost neither CPU time nor memory.
const REUSE: Duration = Duration::from_secs(1);

struct Filter {
    tenants: Tenants,
    access: Access,
    redactor: Redactor,
    last: Mutex<Option<(Instant, Response<Bytes>)>>,
}

/// Wraps a router that has one metrics route. While the cluster has tenants, a client without an authorized token gets
/// the metrics without the names and addresses of users' objects.
pub fn hide_names(metrics: Router, client: kube::Client) -> Router {
    let filter = Filter {
        tenants: Tenants::new(client.clone()),
        access: Access::new(client),
        redactor: Redactor::default(),
        last: Mutex::default(),
    };
    metrics.route_layer(from_fn_with_state(Arc::new(filter), answer))
}

async fn answer(State(filter): State<Arc<Filter>>, request: Request, next: Next) -> Response {
    let (mut request, body) = request.into_parts();
    if !filter.tenants.may_exist().await || filter.access.check(&request).await.is_ok() {
        return next.run(Request::from_parts(request, body)).await;
    }
    let mut last = filter.last.lock().await;
    if let Some((time, response)) = &*last
        && time.elapsed() < REUSE
    {
        return response.clone().map(Body::from);
    }
    // Other clients get this answer too, so it must not depend on the request.
    request.method = Method::GET;
    let (mut head, body) = next.run(Request::from_parts(request, body)).await.into_parts();
    let Ok(text) = axum::body::to_bytes(body, usize::MAX).await else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };
    head.headers.remove(header::CONTENT_LENGTH);
    let text = filter.redactor.redact(&String::from_utf8_lossy(&text));
    let response = Response::from_parts(head, Bytes::from(text));
    *last = Some((Instant::now(), response.clone()));
    response.map(Body::from)
}
