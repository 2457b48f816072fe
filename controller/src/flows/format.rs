//! The forms of an answer: for `weir flows`, and for `kubectl get flows`.

use std::collections::HashMap;

use axum::http::{HeaderMap, header};
use crds::flows::{API, Batch, End, Flow};
use serde::Serialize;
use serde_json::json;
use serde_json::value::{RawValue, to_raw_value};

const COLUMNS: [&str; 8] = ["Time", "Verdict", "Source", "Destination", "Port", "Direction", "Rule", "Count"];

#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Format {
    /// A list of bare flows.
    #[default]
    Plain,
    /// A list of flows that have a kind and a name.
    Objects,
    Table,
}

/// The fields of both, as one object.
#[derive(Serialize)]
struct Joined<A, B> {
    #[serde(flatten)]
    first: A,
    #[serde(flatten)]
    second: B,
}

pub(super) fn api_version() -> &'static str {
    API.trim_start_matches("/apis/")
}

fn name(end: &End) -> String {
    if end.pod.is_empty() { end.address.clone() } else { format!("{}/{}", end.namespace, end.pod) }
}

impl Format {
    /// kubectl asks for a table, or else for pages.
    pub(super) fn of(headers: &HeaderMap, parameters: &HashMap<String, String>) -> Self {
        let accept = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
        if accept.contains("as=Table") {
            Self::Table
        } else if parameters.contains_key("limit") {
            Self::Objects
        } else {
            Self::Plain
        }
    }

    pub(super) fn item(
        self,
        flow: &Flow,
        namespace: &str,
        number: usize,
    ) -> serde_json::Result<Box<RawValue>> {
        let object = || {
            let metadata = json!({ "name": format!("flow-{number}"), "namespace": namespace, "creationTimestamp": flow.time });
            json!({ "apiVersion": api_version(), "kind": "Flow", "metadata": metadata })
        };
        match self {
            Self::Plain => to_raw_value(flow),
            Self::Objects => to_raw_value(&Joined { first: object(), second: flow }),
            Self::Table => {
                let [source, destination] = [&flow.source, &flow.destination].map(name);
                let port = format!("{}/{}", flow.port, flow.protocol);
                let rule = flow.rule.to_string();
                let cells = json!([
                    flow.time,
                    flow.verdict,
                    source,
                    destination,
                    port,
                    flow.direction,
                    rule,
                    flow.count
                ]);
                to_raw_value(&json!({ "cells": cells, "object": object() }))
            }
        }
    }

    pub(super) fn list(self, batch: Batch<Box<RawValue>>) -> serde_json::Result<Vec<u8>> {
        if self == Self::Table {
            let columns = COLUMNS.map(|name| json!({ "name": name, "type": "string" }));
            let first = json!({ "apiVersion": "meta.k8s.io/v1", "kind": "Table", "metadata": {}, "columnDefinitions": columns });
            return serde_json::to_vec(&Joined { first, second: HashMap::from([("rows", batch.items)]) });
        }
        let first = json!({ "apiVersion": api_version(), "kind": "FlowList", "metadata": {} });
        serde_json::to_vec(&Joined { first, second: batch })
    }
}
