//! Records Kubernetes Events, best effort: an event is dropped if the queue is full or the write fails.
//!
//! Identical events are aggregated into one Event whose count is updated at most once a minute. Normal events
//! are rate limited and can be held back; warnings are not.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use runtime::fair;
use runtime::kube::TokenBucket;
use serde_json::{Value, json};
use tracing::debug;

use crate::kube::client::{Api, ApiError};
use crate::kube::leader_election::LeaderGuard;
use crate::telemetry::metrics::Metrics;
use controller_core::model::compiled::EventFact;
use controller_core::model::resource::Resource;

/// The event source, as in Kube-OVN.
const COMPONENT: &str = "kube-ovn-controller";
/// Capacity of the send queue.
const QUEUE: usize = 4_096;
/// Distinct events remembered for aggregation.
const REMEMBERED: usize = 4_096;
/// Minimum interval between updates of one Event.
const REPEAT_MS: u64 = 60_000;
/// Rate per second and burst of Normal events.
const NORMAL: (f64, f64) = (20.0, 200.0);
/// The API server's limit on message length.
const MESSAGE_LIMIT: usize = 1_024;
/// How long one event's write may take.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Queues events for sending. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Recorder {
    queue: fair::Sender<EventFact>,
    metrics: Arc<Metrics>,
}

impl Recorder {
    /// Starts the task that sends events. `instance` is this pod's name.
    pub(crate) fn start(api: Api, guard: LeaderGuard, metrics: Arc<Metrics>, instance: String) -> Self {
        let (queue, mut waiting) = fair::channel::<EventFact>(QUEUE);
        let counted = metrics.clone();
        tokio::spawn(async move {
            let mut aggregator = Aggregator::new();
            while let Some(fact) = waiting.recv().await {
                if !guard.valid() {
                    continue;
                }
                let now = jiff::Timestamp::now();
                let action = aggregator.decide(guard.now_ms(), now, &fact, &instance);
                match guard.while_leading(perform(&api, action)).await {
                    Some(Ok(outcome)) => counted.event(outcome),
                    None => aggregator.forget(&fact),
                    Some(Err(error)) => {
                        debug!(%error, reason = &*fact.reason, "failed to record an event");
                        counted.event("failed");
                        aggregator.forget(&fact);
                    }
                }
            }
        });
        Self { queue, metrics }
    }

    /// Queues an event. When the queue is full, the namespace with the most events loses one.
    pub(crate) fn record(&self, mut fact: EventFact) {
        // A message may quote a whole annotation, and thousands of them stay in memory.
        fact.message = shortened(&fact.message).into();
        if self.queue.send(fact.object.namespace.to_string(), fact).is_some() {
            self.metrics.event("overflow");
        }
    }
}

/// Returns the outcome's name in the metrics.
async fn perform(api: &Api, action: Action) -> Result<&'static str, ApiError> {
    match action {
        Action::Create { path, body } => api.create(&path, &body, TIMEOUT).await.map(|_| "sent"),
        Action::Bump { path, patch } => api.merge_patch(&path, &patch, TIMEOUT).await.map(|_| "sent"),
        Action::Aggregated => Ok("aggregated"),
        Action::Limited => Ok("limited"),
    }
}

/// Holds Normal events back while other writes are in flight, so that they do not slow a burst of pods. It
/// keeps as many as the rate limit lets through at once.
#[derive(Default)]
pub(crate) struct Held(Vec<EventFact>);

impl Held {
    pub(crate) fn add(&mut self, fact: EventFact, recorder: &Recorder) {
        if fact.warning {
            recorder.record(fact);
        } else if self.0.len() < NORMAL.1 as usize {
            self.0.push(fact);
        } else {
            recorder.metrics.event("limited");
        }
    }

    pub(crate) fn release(&mut self, recorder: &Recorder) {
        self.0.drain(..).for_each(|fact| recorder.record(fact));
    }
}

/// What to do with an event.
#[derive(Debug, PartialEq)]
enum Action {
    Create { path: String, body: Value },
    Bump { path: String, patch: Value },
    Aggregated,
    Limited,
}

struct Seen {
    path: String,
    count: u64,
    sent_at: u64,
}

/// Aggregates and rate limits events. Does no I/O and takes the time as a parameter.
struct Aggregator {
    seen: HashMap<EventFact, Seen>,
    limit: TokenBucket,
}

impl Aggregator {
    fn new() -> Self {
        Self { seen: HashMap::new(), limit: TokenBucket::new(NORMAL.0, NORMAL.1) }
    }

    fn decide(&mut self, now_ms: u64, now: jiff::Timestamp, fact: &EventFact, instance: &str) -> Action {
        let time = now.strftime("%Y-%m-%dT%H:%M:%SZ").to_string();
        if let Some(seen) = self.seen.get_mut(fact) {
            seen.count += 1;
            if now_ms < seen.sent_at + REPEAT_MS {
                return Action::Aggregated;
            }
            seen.sent_at = now_ms;
            return Action::Bump {
                path: seen.path.clone(),
                patch: json!({ "count": seen.count, "lastTimestamp": time }),
            };
        }
        if !fact.warning && !self.limit.take(Duration::from_millis(now_ms)) {
            return Action::Limited;
        }
        if self.seen.len() >= REMEMBERED {
            // Evict the older half, so that eviction is rare.
            let mut times: Vec<u64> = self.seen.values().map(|seen| seen.sent_at).collect();
            times.sort_unstable();
            let median = times.get(times.len() / 2).copied().unwrap_or(u64::MAX);
            self.seen.retain(|_, seen| seen.sent_at > median);
        }
        let (path, body) = new_event(fact, &time, instance);
        let name = body.pointer("/metadata/name").and_then(Value::as_str).unwrap_or_default();
        let own_path = format!("{path}/{name}");
        self.seen.insert(fact.clone(), Seen { path: own_path, count: 1, sent_at: now_ms });
        Action::Create { path, body }
    }

    /// Forgets an event whose write failed, so that its next occurrence creates a new Event.
    fn forget(&mut self, fact: &EventFact) {
        self.seen.remove(fact);
    }
}

fn shortened(message: &str) -> String {
    if message.len() <= MESSAGE_LIMIT {
        return message.into();
    }
    format!("{}...", &message[..message.floor_char_boundary(MESSAGE_LIMIT - 3)])
}

/// The collection and content of a new Event.
fn new_event(fact: &EventFact, time: &str, instance: &str) -> (String, Value) {
    let object = &fact.object;
    // By convention, events about cluster-scoped objects go in `default`.
    let namespace = if object.namespace.is_empty() { "default" } else { &object.namespace };
    let Resource { api_version, name: kind, .. } = Resource::of(object.kind);
    let body = json!({
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": {
            "namespace": namespace,
            "name": format!("{}.{:016x}", object.name, rand::random::<u64>()),
        },
        "involvedObject": {
            "apiVersion": api_version,
            "kind": kind,
            "namespace": if object.namespace.is_empty() { Value::Null } else { Value::from(&*object.namespace) },
            "name": &*object.name,
            "uid": fact.uid.as_deref(),
        },
        "type": if fact.warning { "Warning" } else { "Normal" },
        "reason": &*fact.reason,
        "message": shortened(&fact.message),
        "source": { "component": COMPONENT },
        "reportingComponent": COMPONENT,
        "reportingInstance": instance,
        "firstTimestamp": time,
        "lastTimestamp": time,
        "count": 1,
    });
    (format!("/api/v1/namespaces/{namespace}/events"), body)
}

#[cfg(test)]
mod tests {
    use super::*;
    use controller_core::model::compiled::{Gate, Kind, ObjectRef};

    fn fact(name: &str, warning: bool, message: &str) -> EventFact {
        EventFact {
            object: ObjectRef::namespaced(Kind::Pod, "a", name),
            uid: Some("u".into()),
            warning,
            reason: "PodNetworkAllocated".into(),
            message: message.into(),
            gate: Gate::Now,
        }
    }

    fn decide(aggregator: &mut Aggregator, at: u64, fact: &EventFact) -> Action {
        aggregator.decide(at, jiff::Timestamp::UNIX_EPOCH, fact, "me")
    }

    #[test]
    fn a_new_event_is_complete() {
        let Action::Create { path, body } = decide(&mut Aggregator::new(), 0, &fact("p", false, "m")) else {
            panic!()
        };
        assert_eq!(path, "/api/v1/namespaces/a/events");
        assert!(body["metadata"]["name"].as_str().unwrap().starts_with("p."));
        assert_eq!(body["involvedObject"]["kind"], "Pod");
        assert_eq!((&body["type"], &body["source"]["component"]), (&json!("Normal"), &json!(COMPONENT)));
        assert_eq!(body["firstTimestamp"], "1970-01-01T00:00:00Z");
    }

    #[test]
    fn cluster_scoped_objects_have_events_in_default() {
        let mut about = fact("s", true, "m");
        about.object = ObjectRef::cluster(Kind::Subnet, "s");
        let Action::Create { path, body } = decide(&mut Aggregator::new(), 0, &about) else { panic!() };
        assert_eq!(path, "/api/v1/namespaces/default/events");
        assert_eq!(body["involvedObject"]["apiVersion"], "kubeovn.io/v1");
        assert!(body["involvedObject"]["namespace"].is_null());
    }

    #[test]
    fn repeats_are_counted_and_written_once_a_minute() {
        let mut aggregator = Aggregator::new();
        let about = fact("p", true, "m");
        assert!(matches!(decide(&mut aggregator, 0, &about), Action::Create { .. }));
        assert_eq!(decide(&mut aggregator, 1_000, &about), Action::Aggregated);
        let Action::Bump { path, patch } = decide(&mut aggregator, REPEAT_MS, &about) else { panic!() };
        assert!(path.starts_with("/api/v1/namespaces/a/events/p."));
        assert_eq!(patch["count"], 3);
        aggregator.forget(&about);
        assert!(matches!(decide(&mut aggregator, REPEAT_MS + 1, &about), Action::Create { .. }));
    }

    #[test]
    fn normal_events_are_limited_and_warnings_are_not() {
        let mut aggregator = Aggregator::new();
        let limited = (0..1_000)
            .filter(|n| decide(&mut aggregator, 0, &fact(&format!("p{n}"), false, "m")) == Action::Limited);
        assert_eq!(limited.count(), 800);
        for n in 0..1_000 {
            let warning = fact(&format!("w{n}"), true, "m");
            assert!(matches!(decide(&mut aggregator, 0, &warning), Action::Create { .. }));
        }
        assert!(matches!(decide(&mut aggregator, 100, &fact("later", false, "m")), Action::Create { .. }));
    }

    #[test]
    fn memory_is_bounded_and_messages_are_truncated_at_char_boundaries() {
        let mut aggregator = Aggregator::new();
        for n in 0..10_000_u64 {
            decide(&mut aggregator, n, &fact(&format!("w{n}"), true, "m"));
        }
        assert!(aggregator.seen.len() <= REMEMBERED);
        let long = "é".repeat(2_000);
        let (_, body) = new_event(&fact("p", true, &long), "t", "me");
        assert!(body["message"].as_str().unwrap().len() <= MESSAGE_LIMIT);
    }
}
