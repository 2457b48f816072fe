//! Request handling.

use std::collections::BTreeMap;
use std::convert::Infallible;

use axum::body::{Body, Bytes};
use axum::http::{Method, Request, Response, StatusCode, Uri};
use http_body_util::BodyExt;
use serde_json::{Value, json};

use super::review::review;
use super::store::{status, strategic_merge};
use super::target::{Target, target};
use super::{FakeApi, State};

pub(super) type Query<'a> = BTreeMap<&'a str, &'a str>;

impl FakeApi {
    /// A client over this server, without a socket.
    pub fn client(&self) -> kube::Client {
        let this = self.clone();
        let service = tower::service_fn(move |request: Request<kube::client::Body>| {
            let this = this.clone();
            async move {
                let (parts, body) = request.into_parts();
                let body = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
                Ok::<_, Infallible>(this.handle(parts.method, parts.uri, body).await)
            }
        });
        kube::Client::new(service, "default")
    }

    /// Serves on a listener until the runtime ends.
    pub fn serve(&self, listener: tokio::net::TcpListener) {
        let this = self.clone();
        let router = axum::Router::new().fallback(move |request: Request<Body>| {
            let this = this.clone();
            async move {
                let (parts, body) = request.into_parts();
                let body = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
                this.handle(parts.method, parts.uri, body).await
            }
        });
        tokio::spawn(async move { axum::serve(listener, router).await });
    }

    async fn handle(&self, method: Method, uri: Uri, body: Bytes) -> Response<Body> {
        let path = uri.path().to_owned();
        let faults = {
            let mut state = self.state();
            state.requests.push(format!("{method} {path}"));
            state.faults.clone()
        };
        if faults.mute {
            self.wait_for(|| !self.state().faults.mute).await;
        }
        let target = target(&path);
        let object: Value = serde_json::from_slice(&body).unwrap_or_default();
        let review = path.rsplit('/').next().and_then(|plural| review(plural, &object));
        let (code, answer) = if let Some(code) = faults.refuse {
            status(code, "Refused", "refused by the test", None)
        } else if faults.forbid.is_some_and(|part| path.contains(&part)) {
            status(403, "Forbidden", "not allowed by the test", None)
        } else if let Some(review) = review {
            (201, review)
        } else if let Some(group) = self.discovery(&path) {
            (200, group)
        } else if !self.state().serves(&target) {
            status(404, "NotFound", "the server could not find the requested resource", None)
        } else if method == Method::GET && target.name.is_empty() {
            return self.list(&target, uri.query().unwrap_or_default()).await;
        } else {
            self.with(|state| state.answer(&method, &target, object))
        };
        respond(code, &answer)
    }

    /// The discovery response for a group and version.
    fn discovery(&self, path: &str) -> Option<Value> {
        let state = self.state();
        let kinds: Vec<Value> = state
            .installed
            .iter()
            .filter_map(|collection| collection.rsplit_once('/').filter(|(group, _)| *group == path))
            .map(|(_, plural)| json!({ "name": plural }))
            .collect();
        (!kinds.is_empty()).then(|| json!({ "kind": "APIResourceList", "resources": kinds }))
    }

    /// Answers a list or a watch.
    async fn list(&self, target: &Target, text: &str) -> Response<Body> {
        self.wait_for(|| !self.state().held.contains(&target.plural)).await;
        let query: Query = text.split('&').filter_map(|pair| pair.split_once('=')).collect();
        let mut state = self.state();
        state.queries.entry(target.plural.clone()).or_default().push(text.to_owned());
        let (code, answer) = if let Some((code, times @ 1..)) = state.refusals.get_mut(&target.plural) {
            *times -= 1;
            status(*code, if *code == 403 { "Forbidden" } else { "NotFound" }, "refused by the test", None)
        } else if state.faults.expire_page && query.contains_key("continue") {
            state.faults.expire_page = false;
            status(410, "Expired", "The provided continue parameter is too old", None)
        } else if query.contains_key("watch") {
            return self.watch(&state, target.plural.clone(), &query);
        } else if state.lenient {
            let (version, items) = (state.store.version.to_string(), state.store.all(&target.plural));
            (200, json!({"metadata": {"resourceVersion": version}, "items": items}))
        } else {
            let limit = query.get("limit").and_then(|v| v.parse().ok()).unwrap_or(usize::MAX);
            let from = query.get("continue").and_then(|v| v.parse().ok()).unwrap_or(0);
            (200, state.store.list(target, limit, from))
        };
        drop(state);
        respond(code, &answer)
    }
}

impl State {
    fn serves(&self, target: &Target) -> bool {
        let any = self.lenient && !target.plural.is_empty() && target.collection.contains("/v1/");
        any || self.installed.contains(&target.collection)
    }

    /// Answers a request for one object.
    fn answer(&mut self, method: &Method, target: &Target, body: Value) -> (u16, Value) {
        let merge = if self.lenient { strategic_merge } else { json_patch::merge };
        match (method.as_str(), target.name.is_empty()) {
            ("GET", false) => match self.store.find(target) {
                Some(object) => (200, object),
                None => status(404, "NotFound", "not found", None),
            },
            ("POST", true) => self.store.create(target, body),
            // Only server-side apply names a kind; it creates a missing object.
            ("PATCH", false) => match self.store.patch(target, &body, merge) {
                (404, _) if body["kind"].is_string() => self.store.create(target, body),
                patched => patched,
            },
            ("DELETE", false) => self.store.delete(target, &body),
            _ => status(405, "MethodNotAllowed", "not in this fake", None),
        }
    }
}

fn respond(code: u16, answer: &Value) -> Response<Body> {
    let code = StatusCode::from_u16(code).unwrap();
    let mut response = Response::builder().status(code).header("content-type", "application/json");
    if code == StatusCode::TOO_MANY_REQUESTS {
        response = response.header("retry-after", "30");
    }
    response.body(Body::from(answer.to_string())).unwrap()
}
