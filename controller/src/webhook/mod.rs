//! The admission webhook: refuses bad objects, and keeps pods on the nodes that have their networks.
//!
//! Each controller listens with a certificate and a secret path of its own, and the leader registers itself. So the
//! webhook needs no Secret, Service or proxy. Whatever goes wrong, a request is allowed.

mod affinity;
mod registration;
mod request;

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use axum::extract::{DefaultBodyLimit, State};
use axum::routing::post;
use axum::{Json, Router};
use controller_core::pipeline::Review;
use k8s_openapi::ByteString;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use self::registration::Registration;
use self::request::{Request, Subject};
use crate::kube::client::Api;
use crate::kube::leader_election::LeaderGuard;
use crate::questions::Questions;

/// A variable, because the chart may be used with an older image, which would reject a new flag.
const PORT: &str = "WEIR_WEBHOOK_PORT";
/// How long the pipeline may take. The API server waits a second longer.
const DEADLINE: Duration = Duration::from_secs(1);
/// The pauses before an object with a problem is reviewed again, since `kubectl` may have just created what it needs.
const PAUSES_MS: [u64; 3] = [30, 120, 350];
/// Twice the largest object, and the rest of a request.
const MAX_BODY: usize = 7 << 20;

/// Starts the webhook, if it is enabled.
pub(crate) async fn start(
    api: &Api,
    namespace: &str,
    leader: LeaderGuard,
    questions: Questions,
    stop: CancellationToken,
) -> Result<(), String> {
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let Some(port) = variable(PORT) else { return Ok(()) };
    let port = port.parse().map_err(|_| format!("{PORT}: `{port}` is not a port"))?;
    let ip: IpAddr =
        variable("POD_IP").and_then(|ip| ip.parse().ok()).ok_or(format!("{PORT} needs POD_IP"))?;
    let failed = |error| format!("failed to start the webhook on port {port}: {error}");
    let listener = TcpListener::bind(SocketAddr::new(ip, port)).await.map_err(failed)?;
    let address = listener.local_addr().map_err(failed)?;
    let (tls, certificate) = secure::pinned_server_config(&ip.to_string()).map_err(failed)?;
    // Pods can reach the port, and must not learn about other namespaces from it.
    let path = format!("/{}", uuid::Uuid::new_v4());
    let routes =
        Router::new().route(&path, post(admit)).layer(DefaultBodyLimit::max(MAX_BODY)).with_state(questions);
    tokio::spawn(secure::serve(listener, tls, routes, Router::new(), stop.clone()));
    let url = format!("https://{address}{path}");
    let registration = Registration { api: api.clone(), namespace: namespace.into(), url, certificate };
    tokio::spawn(stop.run_until_cancelled_owned(registration.keep(leader)));
    Ok(())
}

async fn admit(State(pipeline): State<Questions>, Json(body): Json<Value>) -> Json<Value> {
    let request = Request::new(&body["request"]);
    let mut response = json!({ "uid": body["request"]["uid"], "allowed": true });
    let mut review = match request.subject() {
        Ok(Some(subject)) => {
            let pauses: &[u64] = if request.may_be_refused() { &PAUSES_MS } else { &[] };
            tokio::time::timeout(DEADLINE, decide(&pipeline, subject, pauses))
                .await
                .ok()
                .flatten()
                .unwrap_or_default()
        }
        Ok(None) => Review::default(),
        Err(problem) => {
            let mut review = Review::default();
            review.refusals.push(problem);
            review
        }
    };
    if request.may_be_refused() && !review.refusals.is_empty() {
        response["allowed"] = false.into();
        response["status"] =
            json!({ "code": 400, "reason": "BadRequest", "message": review.refusals.join("; ") });
    } else if let Some(patch) = request.new_pod().and_then(|pod| affinity::patch(pod, &review.placement)) {
        response["patchType"] = "JSONPatch".into();
        response["patch"] = json!(ByteString(patch.to_string().into()));
    }
    if !request.may_be_refused() {
        review.warnings.clear();
    }
    response["warnings"] = review.warnings.into();
    Json(json!({ "apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response }))
}

async fn decide(pipeline: &Questions, (old, new): Subject, pauses: &[u64]) -> Option<Review> {
    let mut pauses = pauses.iter();
    loop {
        let (old, new) = (old.clone(), new.clone());
        let review = pipeline.ask(move |core| core.review(old.as_ref(), new.as_ref())).await?;
        match pauses.next().filter(|_| !(review.refusals.is_empty() && review.warnings.is_empty())) {
            Some(pause) => tokio::time::sleep(Duration::from_millis(*pause)).await,
            None => return Some(review),
        }
    }
}
