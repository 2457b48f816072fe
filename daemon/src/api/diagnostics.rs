//! The diagnostics API. See [`runtime::rpc`] for the transport.
//!
//! - `status`: version, readiness, node setup steps, watches with age and checksum, and the OVSDB session.
//! - `explain {"kind": "Pod", "namespace", "name"}`: the cached Pod, what a CNI ADD would do or wait for, and
//!   its OVS interfaces. For `Subnet` and `Node`, the cached object.
//! - `log {"filter": "info,daemon=debug"}`: sets the log filter. Without `filter` it returns the current one;
//!   an empty filter restores the initial one.
//! - `subscribe_changes`: `changes` notifications until `unsubscribe_changes [id]`.

use std::sync::Arc;

use cni::api::CniRequest;
use jsonrpsee::types::ErrorObjectOwned;
use jsonrpsee::{Methods, RpcModule};
use runtime::rpc::{self, Limits, invalid_params};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::net::UnixListener;
use tokio_util::sync::CancellationToken;

use crate::api::readiness::Readiness;
use crate::base::changes::Changes;
use crate::kube::{PodView, Projection};
use crate::pod::plug::{Plugger, desired};

const LIMITS: Limits = Limits { line: 1 << 16, buffer: 256 };

/// The data behind the diagnostics methods.
pub(crate) struct Source {
    /// Readiness of the daemon.
    pub(crate) readiness: Readiness,
    /// Access to pods, subnets and OVS.
    pub(crate) plugger: Arc<Plugger>,
    /// The change feed.
    pub(crate) changes: Changes,
}

#[derive(Deserialize)]
struct Log {
    #[serde(default)]
    filter: Option<String>,
}

#[derive(Deserialize)]
struct Explain {
    kind: String,
    #[serde(default)]
    namespace: String,
    name: String,
}

impl Source {
    fn status(&self) -> Value {
        let session = self.plugger.ovs.session_state();
        let missing = self.readiness.missing();
        json!({
            "version": env!("CARGO_PKG_VERSION"),
            "node": self.plugger.node,
            "ready": missing.is_empty(),
            "missing": missing,
            "network": *self.readiness.node.borrow(),
            "watches": self.plugger.cluster.status(),
            "ovs": {
                "endpoint": session.endpoint.map(|endpoint| format!("{endpoint:?}")),
                "synced": session.synced,
                "connections": session.connections,
                "resyncs": session.resyncs,
                "last_error": session.last_error,
            },
            "events_dropped": self.plugger.recorder.dropped(),
        })
    }

    fn explain(&self, asked: &Explain) -> Result<Value, ErrorObjectOwned> {
        let name: Arc<str> = asked.name.as_str().into();
        let debug = |object: Option<String>| json!({"object": object});
        match asked.kind.to_lowercase().as_str() {
            "pod" | "pods" => Ok(self.explain_pod(&asked.namespace, &asked.name)),
            "subnet" | "subnets" => {
                Ok(debug(self.plugger.cluster.subnets.object(&name).map(|object| format!("{object:?}"))))
            }
            "node" | "nodes" => {
                let object = self.plugger.cluster.nodes.object(&name).map(|object| format!("{object:?}"));
                let own = asked.name == self.plugger.node;
                let limits = if own { self.plugger.limits.get(crate::ovs::OVN0) } else { None };
                Ok(json!({"object": object, "limits": limits}))
            }
            other => Err(invalid_params(format!("unknown kind {other:?}; use Pod, Subnet or Node"))),
        }
    }

    fn explain_pod(&self, namespace: &str, name: &str) -> Value {
        let pod = self.plugger.cluster.pods.object(&PodView::key(namespace, name));
        let interfaces: Vec<Value> = self
            .plugger
            .ovs
            .view()
            .interfaces()
            .filter(|interface| {
                interface.external_id("pod_name") == Some(name)
                    && interface.external_id("pod_namespace") == Some(namespace)
            })
            .map(|interface| {
                let ids: serde_json::Map<String, Value> =
                    interface.external_ids().map(|(key, value)| (key.to_owned(), json!(value))).collect();
                json!({
                    "name": interface.name(), "external_ids": ids, "ofport": interface.ofport(),
                    "link_state": interface.link_state(), "error": interface.error(),
                    "limits": self.plugger.limits.get(interface.name()),
                })
            })
            .collect();
        let request = CniRequest {
            cni_type: cni::api::PLUGIN_TYPE.to_owned(),
            pod_name: name.to_owned(),
            pod_namespace: namespace.to_owned(),
            if_name: "eth0".to_owned(),
            ..CniRequest::default()
        };
        let add = pod.as_ref().map(|pod| match desired::readiness(&request, pod) {
            desired::Readiness::Ready(wanted) => match self.plugger.confirm(&wanted, pod) {
                Ok(wanted) => json!({"ready": format!("{wanted:?}")}),
                Err(reason) => {
                    json!({"waits": crate::pod::plug::Stage::WaitAddress.as_str(), "reason": reason})
                }
            },
            desired::Readiness::Waiting(stage, reason) => json!({"waits": stage.as_str(), "reason": reason}),
            desired::Readiness::Failed(error) => json!({"fails": error.to_string()}),
        });
        json!({
            "known": pod.is_some(),
            "uid": pod.as_ref().map(|pod| pod.uid.clone()),
            "annotations": pod.as_ref().map(|pod| pod.annotations.clone()),
            "add": add,
            "interfaces": interfaces,
        })
    }
}

/// Registers the diagnostics methods.
///
/// # Errors
/// If a method name is registered twice.
pub(crate) fn module(source: Source) -> Result<Methods, jsonrpsee::core::RegisterMethodError> {
    let mut module = RpcModule::new(source);
    module.register_method("status", |_, source, _| source.status())?;
    module.register_method("explain", |params, source, _| {
        let asked: Explain = params.parse()?;
        source.explain(&asked)
    })?;
    module.register_method("log", |params, _, _| {
        let asked: Log = params.parse()?;
        let filter = match asked.filter {
            None => Ok(crate::telemetry::logs::filter()),
            Some(text) => crate::telemetry::logs::set_filter(&text),
        };
        filter.map(|filter| json!({"filter": filter})).map_err(invalid_params)
    })?;
    rpc::register_changes(&mut module, |source| source.changes.subscribe())?;
    Ok(module.into())
}

/// Serves connections until the future is dropped.
pub(crate) async fn serve(listener: UnixListener, methods: Methods) {
    rpc::serve(listener, methods, LIMITS, CancellationToken::new()).await;
}
