//! The metrics of an egress gateway pod, under Kube-OVN's names.

use anyhow::{Context, Result};
use crds::gateway::observability::{Connection, Event};
use host::netlink::{FlowCounters, Netfilter};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::Observer;
use super::log::Dropped;
use crate::config::{external_interface, internal_interface};

type Labels = Vec<(&'static str, &'static str)>;
type Counters = Family<Labels, Counter>;
type Gauges = Family<Labels, Gauge>;

/// What is counted from events. The rest is read at each scrape.
#[derive(Default)]
pub(super) struct Metrics {
    started: Counters,
    ended: Counters,
    packets: Counters,
    bytes: Counters,
    emitted: Counter,
    dropped: Counters,
    pub(super) overflows: Counter,
    pub(super) follows_events: Gauge,
}

fn labels(connection: &Connection) -> Labels {
    vec![
        ("address_family", connection.family.name()),
        ("protocol", connection.protocol.name()),
        ("nat_type", connection.nat.name()),
    ]
}

impl Metrics {
    pub(super) fn count(&self, event: Event, connection: &Connection, counters: Option<[FlowCounters; 2]>) {
        let labels = labels(connection);
        let flows = if event == Event::Start { &self.started } else { &self.ended };
        flows.get_or_create(&labels).inc();
        for (direction, counted) in ["original", "reply"].into_iter().zip(counters.into_iter().flatten()) {
            let labels = [&labels[..], &[("direction", direction)]].concat();
            self.packets.get_or_create(&labels).inc_by(counted.packets);
            self.bytes.get_or_create(&labels).inc_by(counted.bytes);
        }
    }

    pub(super) fn count_record(&self, written: Result<(), Dropped>) {
        let reason = match written {
            Ok(()) => {
                self.emitted.inc();
                return;
            }
            Err(Dropped::RateLimit) => "rate_limit",
            Err(Dropped::QueueFull) => "queue_full",
        };
        self.dropped.get_or_create(&vec![("reason", reason)]).inc();
    }
}

/// A collector that fails is reported, and leaves the other's metrics.
pub(super) fn encode(observer: &Observer) -> Result<String> {
    let settings = observer.settings.borrow().clone();
    let metrics = &observer.metrics;
    let identity = observer.identity(&settings).map(|(name, value)| (name.into(), value.into()));
    let mut registry = Registry::with_prefix_and_labels("kube_ovn_vpc_egress_gateway", identity.into_iter());
    let working = Gauges::default();
    let report = |collector, result: Result<()>| {
        working.get_or_create(&vec![("collector", collector)]).set(result.is_ok().into());
        if let Err(error) = result {
            tracing::warn!("failed to collect the {collector} metrics: {error:#}");
        }
    };
    if settings.interface_metrics {
        report("interface", interfaces(registry.sub_registry_with_prefix("interface")));
    }
    if settings.conntrack_metrics {
        report("conntrack", connections(metrics, registry.sub_registry_with_prefix("conntrack_nat")));
    }
    let own = registry.sub_registry_with_prefix("observability");
    own.register("collector_up", "Whether a collector works", working);
    own.register("conntrack_overflows", "How often the kernel has dropped events", metrics.overflows.clone());
    if settings.log.is_some() {
        own.register("log_records_emitted", "Records written to the log", metrics.emitted.clone());
        own.register("log_records_dropped", "Records left out of the log", metrics.dropped.clone());
    }
    let mut text = String::new();
    prometheus_client::encoding::text::encode(&mut text, &registry)?;
    Ok(text)
}

fn interfaces(registry: &mut Registry) -> Result<()> {
    /// A direction, and its column of `/proc/net/dev`.
    type Column = (Option<&'static str>, usize);
    const METRICS: [(&str, &str, &[Column]); 6] = [
        ("rx_bytes", "Received bytes", &[(None, 0)]),
        ("rx_packets", "Received packets", &[(None, 1)]),
        ("tx_bytes", "Sent bytes", &[(None, 8)]),
        ("tx_packets", "Sent packets", &[(None, 9)]),
        ("errors", "Packets with errors", &[(Some("rx"), 2), (Some("tx"), 10)]),
        ("drops", "Dropped packets", &[(Some("rx"), 3), (Some("tx"), 11)]),
    ];
    let table = std::fs::read_to_string("/proc/net/dev")?;
    let number = |interface: &str, column: usize| {
        let (_, row) = table
            .lines()
            .filter_map(|line| line.split_once(':'))
            .find(|(name, _)| name.trim() == interface)?;
        row.split_whitespace().nth(column)?.parse().ok()
    };
    for (name, help, columns) in METRICS {
        let counters = Counters::default();
        for (interface, side) in [(internal_interface(), "internal"), (external_interface(), "external")] {
            for (direction, column) in columns {
                let mut labels = vec![("interface", interface), ("type", side)];
                labels.extend(direction.map(|direction| ("direction", direction)));
                let value =
                    number(interface, *column).with_context(|| format!("the pod has no {interface}"))?;
                counters.get_or_create(&labels).inc_by(value);
            }
        }
        registry.register(name, help, counters);
    }
    Ok(())
}

fn connections(metrics: &Metrics, registry: &mut Registry) -> Result<()> {
    registry.register("flows_started", "Translated connections that have started", metrics.started.clone());
    registry.register("flows_ended", "Translated connections that have ended", metrics.ended.clone());
    registry.register("packets", "Packets of the connections that have ended", metrics.packets.clone());
    registry.register("bytes", "Bytes of the connections that have ended", metrics.bytes.clone());
    let active = Gauges::default();
    Netfilter::open()?.flows(|flow| {
        if let Some(connection) = super::connection(&flow) {
            active.get_or_create(&labels(&connection)).inc();
        }
    })?;
    registry.register("flows_active", "Translated connections that the kernel tracks", active);
    anyhow::ensure!(metrics.follows_events.get() == 1, "the kernel's events are not being read");
    Ok(())
}
