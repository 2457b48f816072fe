//! The CNI API: JSON over HTTP/1.1 on a Unix socket, compatible with Kube-OVN's.
//!
//! Each call runs in its own task, so it finishes or rolls back even if the CNI binary is killed.

use std::sync::Arc;
use std::time::Instant;

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use cni::api::{
    ADD_PATH, CHECK_PATH, CheckRequest, CniRequest, DEL_PATH, GC_PATH, GcRequest, STATUS_PATH, StatusResponse,
};
use cni::error::code;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::api::readiness::Readiness;
use crate::base::changes::Changes;
use crate::pod::plug::{PlugError, Plugger, Stage};

/// The state shared by the handlers.
#[derive(Clone)]
pub(crate) struct Api {
    /// Does the work.
    pub(crate) plugger: Arc<Plugger>,
    /// Whether an ADD could succeed now.
    pub(crate) readiness: Readiness,
    /// The diagnostics change feed.
    pub(crate) changes: Changes,
}

/// The routes.
pub(crate) fn router(api: Api) -> Router {
    Router::new()
        .route(ADD_PATH, post(add))
        .route(DEL_PATH, post(del))
        .route(CHECK_PATH, post(check))
        .route(GC_PATH, post(gc))
        .route(STATUS_PATH, get(status).post(status))
        .with_state(api)
}

fn reply(code: u16, body: &impl Serialize) -> Response {
    let status = StatusCode::from_u16(code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    match serde_json::to_vec(body) {
        Ok(bytes) => (status, [(header::CONTENT_TYPE, "application/json")], bytes).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

fn failure(error: &PlugError) -> Response {
    reply(error.stage.status(), &error.response())
}

fn decode<T: DeserializeOwned>(body: &Bytes) -> Result<T, PlugError> {
    serde_json::from_slice(body).map_err(|error| {
        PlugError::new(Stage::ValidateRequest, format!("failed to parse the request: {error}"))
            .code(code::DECODING_FAILURE)
            .remedy("check that the caller is the CNI binary of this version or of Kube-OVN")
    })
}

/// Runs a call in a task of its own and waits for it.
async fn detached<T: Send + 'static>(
    work: impl Future<Output = Result<T, PlugError>> + Send + 'static,
    about: impl FnOnce(PlugError) -> PlugError,
) -> Result<T, PlugError> {
    tokio::spawn(work).await.unwrap_or_else(|error| {
        // The call panicked; the runtime will retry.
        Err(about(PlugError::new(Stage::ConfigureNic, format!("the call ended unexpectedly: {error}"))))
    })
}

impl Api {
    /// Decodes a request. An invalid one is logged and counted like any other, and gets an error response.
    fn decode<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &Bytes,
        started: Instant,
    ) -> Result<T, Box<Response>> {
        decode(body).map_err(|error| {
            tracing::warn!(call = path, error = error.message, "failed to parse a CNI request");
            let response = failure(&error);
            self.finished(path, &CniRequest::default(), &response, started);
            Box::new(response)
        })
    }

    fn finished(&self, path: &str, request: &CniRequest, response: &Response, started: Instant) {
        let (code, took) = (response.status().as_u16(), started.elapsed());
        self.plugger.metrics.operation(path, code, took);
        tracing::info!(
            call = path,
            status = code,
            took_ms = took.as_secs_f64() * 1000.0,
            namespace = request.pod_namespace,
            pod = request.pod_name,
            container = request.container_id,
            interface = request.if_name,
        );
        self.changes.say(
            path.rsplit('/').next().unwrap_or_default(),
            json!({
                "namespace": request.pod_namespace, "pod": request.pod_name,
                "container": request.container_id, "status": code, "took_ms": took.as_secs_f64() * 1000.0,
            }),
        );
    }
}

async fn add(State(api): State<Api>, body: Bytes) -> Response {
    let started = Instant::now();
    let request: CniRequest = match api.decode(ADD_PATH, &body, started) {
        Ok(request) => request,
        Err(response) => return *response,
    };
    let (plugger, call) = (api.plugger.clone(), request.clone());
    let response =
        match detached(async move { plugger.add(&call).await }, |error| error.about(&request)).await {
            Ok(answer) => reply(200, &answer),
            Err(error) => {
                tracing::warn!(
                    stage = error.stage.as_str(),
                    error = error.message,
                    namespace = request.pod_namespace,
                    pod = request.pod_name,
                    "ADD failed"
                );
                failure(&error)
            }
        };
    api.finished(ADD_PATH, &request, &response, started);
    response
}

async fn del(State(api): State<Api>, body: Bytes) -> Response {
    let started = Instant::now();
    let request: CniRequest = match api.decode(DEL_PATH, &body, started) {
        Ok(request) => request,
        Err(response) => return *response,
    };
    let (plugger, call) = (api.plugger.clone(), request.clone());
    let response =
        match detached(async move { plugger.del(&call).await }, |error| error.about(&request)).await {
            Ok(()) => StatusCode::NO_CONTENT.into_response(),
            Err(error) => {
                tracing::warn!(
                    stage = error.stage.as_str(),
                    error = error.message,
                    container = request.container_id,
                    "DEL failed"
                );
                failure(&error)
            }
        };
    api.finished(DEL_PATH, &request, &response, started);
    response
}

async fn check(State(api): State<Api>, body: Bytes) -> Response {
    let started = Instant::now();
    let request: CheckRequest = match api.decode(CHECK_PATH, &body, started) {
        Ok(request) => request,
        Err(response) => return *response,
    };
    let response = match api.plugger.check(&request).await {
        Ok(()) => StatusCode::NO_CONTENT.into_response(),
        Err(error) => failure(&error),
    };
    api.finished(CHECK_PATH, &request.request, &response, started);
    response
}

async fn gc(State(api): State<Api>, body: Bytes) -> Response {
    let started = Instant::now();
    let request: GcRequest = match api.decode(GC_PATH, &body, started) {
        Ok(request) => request,
        Err(response) => return *response,
    };
    let plugger = api.plugger.clone();
    let network = request.network.clone();
    let collect = async move { plugger.gc(&request).await };
    let response = match detached(collect, |error| error.about_network(&network)).await {
        Ok(()) => StatusCode::NO_CONTENT.into_response(),
        Err(error) => failure(&error),
    };
    // GC concerns no single pod.
    api.finished(GC_PATH, &CniRequest::default(), &response, started);
    response
}

async fn status(State(api): State<Api>) -> Response {
    let missing = api.readiness.missing();
    let Some(first) = missing.first() else {
        return reply(200, &StatusResponse { ready: true, ..StatusResponse::default() });
    };
    let reasons: Vec<String> =
        missing.iter().map(|missing| format!("{}: {}", missing.step, missing.reason)).collect();
    let response = StatusResponse {
        ready: false,
        // Running pods are affected too if OVS or ovn-controller is down.
        limited: missing
            .iter()
            .any(|missing| matches!(missing.step, "ovs" | "br-int" | "vswitchd" | "ovn-controller")),
        reason: reasons.join("; "),
        remedy: first.remedy.clone(),
    };
    reply(503, &response)
}
