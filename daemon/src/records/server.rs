//! Serves the records to the controller, and the counters to Prometheus. Both name tenants' workloads, so unlike the
//! daemon's other metrics they always need TLS and a token.

use std::fmt;
use std::sync::{Arc, Mutex};

use axum::extract::{self, State};
use axum::middleware::from_fn_with_state;
use axum::routing::get;
use axum::{Json, Router};
use crds::flows::{AUDIENCE, Query};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::registry::Registry;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::ring::{Loss, Ring};
use super::{Sources, lock, now};

type Shared = Arc<Mutex<Ring>>;

pub(super) async fn serve(ring: &Shared, sources: &Sources) -> std::io::Result<()> {
    let access = || runtime::serve::Access::new(sources.client.clone());
    let records = async |State(ring): State<Shared>, extract::Query(query): extract::Query<Query>| {
        let batch = lock(&ring).read(&query, now());
        Json(batch)
    };
    let routes = Router::new()
        .route(
            "/flows",
            get(records).layer(from_fn_with_state(access().for_audience(AUDIENCE), runtime::serve::guard)),
        )
        .route("/metrics", get(metrics).layer(from_fn_with_state(access(), runtime::serve::guard)))
        .with_state(ring.clone());
    let tls = runtime::serve::server_config(runtime::serve::Terms::default(), &sources.plugger.node)?;
    let stop = CancellationToken::new();
    let _stop = stop.clone().drop_guard();
    let mut servers = Vec::new();
    for address in &sources.addresses {
        servers.push(runtime::serve::serve(
            TcpListener::bind(address).await?,
            tls.clone(),
            routes.clone(),
            Router::new(),
            stop.clone(),
        ));
    }
    futures::future::try_join_all(servers).await.map(drop)
}

async fn metrics(State(ring): State<Shared>) -> String {
    let mut registry = Registry::default();
    let mut text = String::new();
    registry.register_collector(Box::new(Counters(ring)));
    let _ = prometheus_client::encoding::text::encode(&mut text, &registry);
    text
}

struct Counters(Shared);

impl fmt::Debug for Counters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Counters")
    }
}

impl Collector for Counters {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut ring = lock(&self.0);
        ring.close(now());
        let help = "Connections of this node's workloads, and packets without a reply";
        let mut metric = encoder.encode_descriptor("weir_flows", help, None, MetricType::Counter)?;
        for ((namespace, workload, egress, verdict), count) in &ring.counters {
            let direction = if *egress { "egress" } else { "ingress" };
            let labels = [
                ("namespace", &**namespace),
                ("workload", workload),
                ("direction", direction),
                ("verdict", verdict.name()),
            ];
            ConstCounter::new(*count).encode(metric.encode_family(&labels)?)?;
        }
        for (loss, name, help) in [
            (Loss::Overflow, "weir_flow_samples_dropped", "Samples that the daemon did not read in time"),
            (
                Loss::Unreadable,
                "weir_flow_samples_unreadable",
                "Messages with samples that could not be parsed",
            ),
            (
                Loss::PausedSeconds,
                "weir_flow_sampling_paused_seconds",
                "Time without samples, after too many",
            ),
            (Loss::Floods, "weir_flow_floods", "Times that the busiest traffic was exempted from sampling"),
        ] {
            let total = ring.losses.get(&loss).map_or(0, |(total, _)| *total);
            ConstCounter::new(total).encode(encoder.encode_descriptor(
                name,
                help,
                None,
                MetricType::Counter,
            )?)?;
        }
        Ok(())
    }
}
