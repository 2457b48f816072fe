//! Answers admission requests, and divides the controller's time and memory between their namespaces.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::body::{Body, HttpBody, to_bytes};
use axum::extract::State;
use axum::http::StatusCode;
use controller_core::pipeline::Review;
use kube::core::DynamicObject;
use kube::core::admission::{AdmissionRequest, AdmissionResponse, AdmissionReview};
use runtime::serve::Slots;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout_at};

use super::request::{Request, Subject};
use super::{affinity, references};
use crate::kube::client::Api;
use crate::questions::Questions;

/// How long a request may take. The API server waits two seconds.
const DEADLINE: Duration = Duration::from_millis(1500);
/// The pauses before an object with a problem is reviewed again, since `kubectl` may have just created what it needs.
const PAUSES_MS: [u64; 3] = [30, 120, 350];
/// Twice the largest object, and the rest of a request.
const MAX_BODY: usize = 7 << 20;
/// Requests above this size are read one at a time.
const SMALL_BODY: usize = 64 << 10;
/// The largest request for a namespaced object that is reviewed. Parsed JSON takes many times its size.
const MAX_NAMESPACED_BODY: usize = 512 << 10;
/// How many requests of one namespace are parsed and reviewed at a time.
const REVIEWS_PER_NAMESPACE: usize = 8;

pub(super) struct Reviewer {
    api: Api,
    pipeline: Questions,
    large: Semaphore,
    reviews: Slots,
}

/// The fields that decide whether a request is parsed in full.
#[derive(serde::Deserialize)]
struct Envelope {
    request: Header,
}

#[derive(serde::Deserialize)]
struct Header {
    uid: String,
    #[serde(default)]
    namespace: String,
}

/// The API server allows a request that gets an error.
pub(super) async fn admit(
    State(reviewer): State<Arc<Reviewer>>,
    body: Body,
) -> Result<Json<AdmissionReview<DynamicObject>>, StatusCode> {
    let deadline = Instant::now() + DEADLINE;
    let is_small = body.size_hint().upper().is_some_and(|bytes| bytes <= SMALL_BODY as u64);
    let _permit = if is_small {
        None
    } else {
        Some(
            timeout_at(deadline, reviewer.large.acquire())
                .await
                .map_err(|_| StatusCode::SERVICE_UNAVAILABLE)?,
        )
    };
    let body = to_bytes(body, MAX_BODY).await.map_err(|_| StatusCode::PAYLOAD_TOO_LARGE)?;
    let Envelope { request: header } = serde_json::from_slice(&body).map_err(|_| StatusCode::BAD_REQUEST)?;
    if !header.namespace.is_empty() && body.len() > MAX_NAMESPACED_BODY {
        return Ok(Json(unchecked(header.uid, "it is too large").into_review()));
    }
    let response = match timeout_at(deadline, reviewer.respond(&header.namespace, &body)).await {
        Ok(response) => response.ok_or(StatusCode::BAD_REQUEST)?,
        Err(_) => unchecked(header.uid, "the controller is busy"),
    };
    Ok(Json(response.into_review()))
}

/// Allows a request, with a warning.
fn unchecked(uid: String, why: &str) -> AdmissionResponse {
    // This is the only constructor that needs no parsed request.
    let mut response = AdmissionResponse::invalid("");
    response.uid = uid;
    response.allowed = true;
    response.result = Default::default();
    response.warnings = Some(vec![format!("Weir checks this object only once it is stored, because {why}")]);
    response
}

impl Reviewer {
    pub(super) fn new(api: Api, pipeline: Questions) -> Self {
        Self { api, pipeline, large: Semaphore::new(1), reviews: Slots::per_client(REVIEWS_PER_NAMESPACE) }
    }

    /// `None` if the body is not an admission request.
    async fn respond(&self, namespace: &str, body: &[u8]) -> Option<AdmissionResponse> {
        let _slot = self.reviews.acquire(namespace).await;
        let request: AdmissionRequest<_> =
            serde_json::from_slice::<AdmissionReview<DynamicObject>>(body).ok()?.try_into().ok()?;
        let mut response = AdmissionResponse::from(&request);
        let request = Request(request);
        let mut review = Review::default();
        match request.subject() {
            Ok(Some(subject)) => review = self.decide(&request, subject).await.unwrap_or_default(),
            Ok(None) => {}
            Err(problem) => review.refusals.push(problem),
        }
        if request.may_be_refused() {
            response.warnings = Some(review.warnings);
            if !review.refusals.is_empty() {
                response.result.code = StatusCode::BAD_REQUEST.as_u16();
                response.result.reason = "BadRequest".into();
                return Some(response.deny(review.refusals.join("; ")));
            }
        }
        match request.new_pod().and_then(|pod| affinity::patch(pod, &review.placement)) {
            Some(patch) => response.with_patch(serde_json::from_value(patch).ok()?).ok(),
            None => Some(response),
        }
    }

    async fn decide(&self, request: &Request, subject: Subject) -> Option<Review> {
        let ask = || {
            let (old, new) = subject.clone();
            self.pipeline.ask(move |core| core.review(old.as_ref(), new.as_ref()))
        };
        let mut review = ask().await?;
        for pause in PAUSES_MS {
            if !request.may_be_refused() || (review.refusals.is_empty() && review.warnings.is_empty()) {
                return Some(review);
            }
            sleep(Duration::from_millis(pause)).await;
            review = ask().await?;
        }
        references::remove_outdated(&self.api, &mut review).await;
        Some(review)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn request(namespace: &str, padding: usize) -> Body {
        let kind = json!({ "group": "", "version": "v1", "kind": "Pod", "resource": "pods" });
        let request = json!({
            "uid": "1", "kind": kind, "resource": kind, "namespace": namespace, "operation": "CREATE", "userInfo": {},
            "object": { "metadata": { "name": "a" }, "padding": "x".repeat(padding) },
        });
        json!({ "apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "request": request })
            .to_string()
            .into()
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_takes_only_its_share_of_the_event_loop() {
        let config = kube::Config::new("http://127.0.0.1:1".parse().unwrap());
        let (sender, questions) = tokio::sync::mpsc::channel(256);
        let reviewer = Arc::new(Reviewer::new(Api::connect(&config).unwrap(), Questions(sender)));
        let send =
            |namespace, padding| tokio::spawn(admit(State(reviewer.clone()), request(namespace, padding)));
        let oversized = send("noisy", MAX_NAMESPACED_BODY).await.unwrap().unwrap().0.response.unwrap();
        assert!(oversized.allowed && oversized.warnings.unwrap()[0].contains("too large"));
        for _ in 0..30 {
            send("noisy", 0);
            send("large", SMALL_BODY);
        }
        send("quiet", 0);
        sleep(DEADLINE / 2).await;
        assert_eq!(questions.len(), REVIEWS_PER_NAMESPACE + 2);
    }
}
