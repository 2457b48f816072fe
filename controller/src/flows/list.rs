//! Answers queries for flow records, and divides the controller's time and memory between their namespaces.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Json;
use axum::body::Bytes;
use axum::extract::{self, Path, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use controller_core::pipeline::Core;
use crds::flows::{Batch, Flow, MAX_NODE_BYTES, Query, Record, Rule};
use secure::{Slot, Slots};

use super::answer::Answer;
use super::nodes::Nodes;
use super::reader::Reader;
use crate::kube::client::Api;
use crate::ovn::samples::Rules;
use crate::questions::Questions;

/// A second is read once it is over on all nodes, whose clocks differ a little.
const DELAY_SECONDS: i64 = 1;
/// How many queries of one namespace may be open. One of them runs.
const OPEN_PER_NAMESPACE: usize = 16;
/// How many queries of restricted namespaces run at once, and how many others.
const AT_ONCE: usize = 2;
/// The bytes of records that are collected for a restricted namespace. With their labels, they may take twice as many.
const RESTRICTED_BYTES: usize = 2 << 20;
/// The pause between two queries of a restricted namespace, and what each byte of the answer adds to it.
const PAUSE: Duration = Duration::from_millis(250);
const PAUSE_PER_BYTE: Duration = Duration::from_micros(1);
/// How long the event loop describes records between two inputs.
const TIME_SLICE: Duration = Duration::from_millis(2);

type Records = std::vec::IntoIter<(Arc<str>, Record)>;

pub(super) struct Server {
    api: Api,
    questions: Questions,
    rules: Rules,
    nodes: Nodes,
    open: Slots,
    turns: Slots,
    running: Slots,
}

/// A body that keeps its namespace's turn until it is sent, so that a slow client cannot pile up answers.
struct Unsent {
    json: Vec<u8>,
    _turn: Arc<Slot>,
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.json
    }
}

pub(super) async fn list(
    State(server): State<Arc<Server>>,
    namespace: Option<Path<String>>,
    extract::Query(mut query): extract::Query<Query>,
) -> Result<Response, StatusCode> {
    query.namespace = namespace.map(|Path(name)| name);
    let name = query.namespace.as_deref().unwrap_or_default();
    let Some(_open) = server.open.try_acquire(name) else {
        let message = format!("{OPEN_PER_NAMESPACE} queries for these flow records are already open");
        return Ok((StatusCode::TOO_MANY_REQUESTS, [(header::RETRY_AFTER, "1")], message).into_response());
    };
    let turn = Arc::new(server.turns.acquire(name).await);
    // In a task of its own, so that a client cannot avoid its pause by disconnecting.
    let answer = tokio::spawn(async move { server.answer(query, turn).await });
    answer.await.map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)?
}

impl Server {
    pub(super) fn new(api: Api, questions: Questions, rules: Rules) -> Self {
        Self {
            api,
            questions,
            rules,
            nodes: Nodes::default(),
            open: Slots::per_client(OPEN_PER_NAMESPACE),
            turns: Slots::per_client(1),
            running: Slots::per_client(AT_ONCE),
        }
    }

    async fn answer(&self, mut query: Query, turn: Arc<Slot>) -> Result<Response, StatusCode> {
        query.to = jiff::Timestamp::now().as_second() - DELAY_SECONDS;
        if query.from <= 0 {
            query.from = query.to.saturating_add(query.from);
        }
        let mut reader = None;
        if let Some(name) = &query.namespace {
            let Some(found) = Reader::get(&self.api, name).await? else {
                let mut batch = Batch::<Flow>::new(query.to.max(query.from));
                batch.warnings.push(format!("namespace {name} does not exist"));
                return Ok(Json(batch).into_response());
            };
            query.from = query.from.max(found.created);
            reader = Some(found);
        }
        let restricted = reader.as_ref().is_some_and(|reader| reader.restricted);
        let max_bytes = if restricted { RESTRICTED_BYTES } else { MAX_NODE_BYTES };
        query.namespace_uid = reader.as_ref().map(|reader| reader.uid.clone());
        query.max_bytes = Some(max_bytes);

        let _running = self.running.acquire(if restricted { "restricted" } else { "other" }).await;
        let json =
            self.collect(&query, reader, 2 * max_bytes).await.ok_or(StatusCode::SERVICE_UNAVAILABLE)?;
        if restricted {
            let pause = PAUSE + PAUSE_PER_BYTE.mul_f64(json.len() as f64);
            let turn = turn.clone();
            tokio::spawn(async move {
                tokio::time::sleep(pause).await;
                drop(turn);
            });
        }
        let body = Bytes::from_owner(Unsent { json, _turn: turn });
        Ok(([(header::CONTENT_TYPE, "application/json")], body).into_response())
    }

    async fn collect(&self, query: &Query, reader: Option<Reader>, limit: usize) -> Option<Vec<u8>> {
        let nodes = self.questions.ask(|core| core.ready().then(|| core.node_addresses())).await??;
        let batch = self.nodes.records(nodes, query).await;
        let mut records = batch.items.into_iter();
        let mut answer = Answer::new(limit);
        while records.len() > 0 {
            let rules = self.rules.clone();
            let reader = reader.clone();
            let (flows, rest) =
                self.questions.ask(move |core| describe(core, records, &rules, reader.as_ref())).await?;
            flows.into_iter().try_for_each(|flow| answer.push(flow)).ok()?;
            records = rest;
        }
        answer.finish(query.to.max(query.from), batch.warnings).ok()
    }
}

/// Describes records for one time slice, and returns the rest.
fn describe(
    core: &Core,
    mut records: Records,
    rules: &Rules,
    reader: Option<&Reader>,
) -> (Vec<Flow>, Records) {
    let began = Instant::now();
    let mut flows = Vec::new();
    for (node, record) in records.by_ref() {
        let (connection, ..) = &record;
        let rule = rules.get(connection.rule).unwrap_or_else(|| {
            let kind = if connection.rule == 0 { "HostFirewall" } else { "Unknown" };
            (Rule::new(kind, "", None), (i64::MAX, 0))
        });
        let mut flow = core.describe(&node, &record, rule);
        if let Some(reader) = reader {
            reader.hide_others(&mut flow, core.is_tenant_subnet(&connection.local.subnet));
        }
        flows.push(flow);
        if began.elapsed() >= TIME_SLICE {
            break;
        }
    }
    (flows, records)
}
