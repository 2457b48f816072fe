//! The aggregated API `flows.kubeovn.io`: asks the daemons for their records, and names what is in them.
//!
//! Only the API server can connect. It has checked by then that the user may list flows in the namespace of the path.

mod nodes;

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use anyhow::Context;
use axum::extract::{self, Path, State};
use axum::http::StatusCode;
use axum::routing::get;
use axum::{Json, Router};
use crds::flows::{API, Batch, End, Flow, Query, Rule};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use self::nodes::Nodes;
use crate::flags::settings::Settings;
use crate::kube::client::Api;
use crate::kube::leader_election::LeaderGuard;
use crate::ovn::samples::{self, Rules};
use crate::questions::Questions;

const PORT: u16 = 10663;
const AUTHENTICATION: &str = "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication";
const RETRY: Duration = Duration::from_secs(5);
/// A second is read once it is over on all nodes, whose clocks differ a little.
const DELAY_SECONDS: i64 = 1;
/// How many requests run at once. Each namespace has one at a time, so none can keep the others waiting.
const AT_ONCE: usize = 4;
/// How many records the event loop describes between two inputs.
const CHUNK: usize = 100;

struct Server {
    questions: Questions,
    rules: Rules,
    nodes: Nodes,
    running: Semaphore,
    turns: Mutex<HashMap<Option<String>, Weak<tokio::sync::Mutex<()>>>>,
}

/// Starts sampling and the API, or removes what is left of the former.
pub(crate) fn start(
    enabled: bool,
    settings: &Settings,
    api: &Api,
    (authority, questions): (LeaderGuard, Questions),
    stop: &CancellationToken,
) -> Result<(), String> {
    let rules = enabled.then(Rules::default);
    let sampling = samples::run(samples::options(settings, enabled)?, rules.clone(), authority);
    tokio::spawn(stop.clone().run_until_cancelled_owned(sampling));
    let Some(rules) = rules else { return Ok(()) };
    let server = Server {
        questions,
        rules,
        nodes: Nodes::default(),
        running: Semaphore::new(AT_ONCE),
        turns: Mutex::default(),
    };
    let (server, api, stopped) = (Arc::new(server), api.clone(), stop.clone());
    tokio::spawn(stop.clone().run_until_cancelled_owned(async move {
        while let Err(error) = serve(&api, server.clone(), stopped.clone()).await {
            tracing::warn!("failed to serve flow records; retrying: {error:#}");
            tokio::time::sleep(RETRY).await;
        }
    }));
    Ok(())
}

async fn serve(api: &Api, server: Arc<Server>, stop: CancellationToken) -> anyhow::Result<()> {
    let settings = api.get(AUTHENTICATION, RETRY).await.map_err(|error| anyhow::anyhow!("{error}"))?;
    let settings: Value = serde_json::from_slice(&settings)?;
    let text = |key: &str| settings["data"][key].as_str();
    let authorities =
        text("requestheader-client-ca-file").context("the API server has no aggregation layer")?;
    let names = serde_json::from_str::<Option<_>>(text("requestheader-allowed-names").unwrap_or("[]"))?;
    let tls = secure::front_proxy_config(authorities, names.unwrap_or_default())?;
    let ip: IpAddr = std::env::var("POD_IP").context("POD_IP")?.parse()?;
    let listener = TcpListener::bind(SocketAddr::new(ip, PORT)).await.context("failed to listen")?;
    let resources = json!({
        "kind": "APIResourceList", "apiVersion": "v1", "groupVersion": API.trim_start_matches("/apis/"),
        "resources": [{ "name": "flows", "singularName": "flow", "namespaced": true, "kind": "Flow", "verbs": ["list"] }],
    });
    let routes = Router::new()
        .route(API, get(Json(resources)))
        .route(&format!("{API}/flows"), get(list))
        .route(&format!("{API}/namespaces/{{namespace}}/flows"), get(list));
    Ok(secure::serve(listener, tls, routes.with_state(server), Router::new(), stop).await?)
}

async fn list(
    State(server): State<Arc<Server>>,
    namespace: Option<Path<String>>,
    extract::Query(mut query): extract::Query<Query>,
) -> Result<Json<Batch<Flow>>, StatusCode> {
    query.namespace = namespace.map(|Path(name)| name);
    let is_label =
        |name: &String| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
    if !query.namespace.as_ref().is_none_or(is_label) {
        return Err(StatusCode::BAD_REQUEST);
    }
    let turn = server.turn(&query.namespace);
    let (_turn, _permit) = (turn.lock().await, server.running.acquire().await);
    query.to = jiff::Timestamp::now().as_second() - DELAY_SECONDS;
    if query.from <= 0 {
        query.from = query.to.saturating_add(query.from);
    }
    server.collect(&query).await.map(Json).ok_or(StatusCode::SERVICE_UNAVAILABLE)
}

impl Server {
    fn turn(&self, namespace: &Option<String>) -> Arc<tokio::sync::Mutex<()>> {
        let mut turns = self.turns.lock().unwrap_or_else(PoisonError::into_inner);
        turns.retain(|_, turn| turn.strong_count() > 0);
        let turn = turns.get(namespace).and_then(Weak::upgrade).unwrap_or_default();
        turns.insert(namespace.clone(), Arc::downgrade(&turn));
        turn
    }

    async fn collect(&self, query: &Query) -> Option<Batch<Flow>> {
        let nodes = self.questions.ask(|core| core.ready().then(|| core.node_addresses())).await??;
        let (records, mut batch) =
            (self.nodes.records(nodes, query).await, Batch::new(query.to.max(query.from)));
        batch.warnings = records.warnings;
        for chunk in records.items.chunks(CHUNK) {
            let rule = |point| match self.rules.get(point) {
                Some(rule) => rule,
                None => {
                    (Rule::new(if point == 0 { "HostFirewall" } else { "Unknown" }, "", None), (i64::MAX, 0))
                }
            };
            let chunk = Vec::from_iter(
                chunk.iter().map(|(node, record)| (node.clone(), record.clone(), rule(record.0.rule))),
            );
            let describe = |core: &controller_core::pipeline::Core| {
                Vec::from_iter(
                    chunk.into_iter().map(|(node, record, rule)| core.describe(&node, &record, rule)),
                )
            };
            batch.items.extend(self.questions.ask(describe).await?);
        }
        if let Some(namespace) = &query.namespace {
            batch.items.iter_mut().for_each(|flow| hide_others(flow, namespace));
        }
        Some(batch)
    }
}

/// Of another namespace's pod, only the namespace and the address remain. Otherwise a scan would list its pods.
fn hide_others(flow: &mut Flow, namespace: &str) {
    if flow.destination.namespace != namespace {
        flow.services.clear();
    }
    for end in [&mut flow.source, &mut flow.destination].into_iter().filter(|end| end.namespace != namespace)
    {
        let End { address, namespace, node, .. } = std::mem::take(end);
        (end.address, end.namespace, end.node) = (address, namespace, node);
    }
}
