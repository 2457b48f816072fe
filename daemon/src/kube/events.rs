//! Records Kubernetes Events in the background.
//!
//! There is one Event per object, reason and message; repeats increase its count. Messages must therefore not
//! contain container IDs or netns paths. Normal events are rate limited; warnings are not.
//!
//! An event that every node would report gets a name derived from its content, so the API server rejects the
//! duplicates.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::Event;
use kube::api::{Api, Patch, PatchParams, PostParams};
use kube::{Client, Resource};
use runtime::fair;
use runtime::kube::TokenBucket;
use serde_json::json;
use sha2::Digest;

/// The type of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum EventType {
    /// Informational.
    Normal,
    /// Needs attention.
    Warning,
}

/// The object that an event is about.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ObjectRef {
    /// API version.
    pub(crate) api_version: &'static str,
    /// Kind.
    pub(crate) kind: &'static str,
    /// Namespace; empty for cluster objects.
    pub(crate) namespace: String,
    /// Name.
    pub(crate) name: String,
    /// UID, if known.
    pub(crate) uid: String,
}

impl ObjectRef {
    /// A pod.
    pub(crate) fn pod(namespace: &str, name: &str, uid: &str) -> Self {
        Self {
            api_version: "v1",
            kind: "Pod",
            namespace: namespace.into(),
            name: name.into(),
            uid: uid.into(),
        }
    }

    /// A Service.
    pub(crate) fn service(namespace: &str, name: &str, uid: &str) -> Self {
        Self { kind: "Service", ..Self::pod(namespace, name, uid) }
    }

    /// A node.
    pub(crate) fn node(name: &str, uid: &str) -> Self {
        Self { api_version: "v1", kind: "Node", namespace: String::new(), name: name.into(), uid: uid.into() }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Occurrence {
    object: ObjectRef,
    kind: EventType,
    reason: &'static str,
    message: String,
    /// Every node reports this event, and one Event is enough.
    cluster_wide: bool,
}

impl Occurrence {
    /// The name of the Event if created at `nanoseconds` since the Unix epoch.
    fn event_name(&self, nanoseconds: i128) -> String {
        let object = &self.object.name;
        if !self.cluster_wide {
            return format!("{object}.{nanoseconds:x}");
        }
        let parts =
            [&self.object.uid, self.reason, &self.message].map(|part| sha2::Sha256::digest(part.as_bytes()));
        let digest = sha2::Sha256::digest(parts.concat());
        let short: String = digest.iter().take(8).map(|byte| format!("{byte:02x}")).collect();
        format!("{object}.{short}")
    }
}

/// Queues events for sending. Cheap to clone; never blocks.
#[derive(Clone, Debug)]
pub struct Recorder {
    queue: Option<fair::Sender<Occurrence>>,
    dropped: Arc<AtomicU64>,
}

impl Recorder {
    /// A recorder that discards all events.
    pub fn disabled() -> Self {
        Self { queue: None, dropped: Arc::default() }
    }

    /// Records an event.
    pub(crate) fn record(&self, object: ObjectRef, kind: EventType, reason: &'static str, message: String) {
        self.enqueue(Occurrence { object, kind, reason, message, cluster_wide: false });
    }

    /// Records an event that every node reports, as a single Event without a source host.
    pub(crate) fn record_once(
        &self,
        object: ObjectRef,
        kind: EventType,
        reason: &'static str,
        message: String,
    ) {
        self.enqueue(Occurrence { object, kind, reason, message, cluster_wide: true });
    }

    fn enqueue(&self, mut occurrence: Occurrence) {
        let Some(queue) = &self.queue else { return };
        let (message, half) = (&occurrence.message, MESSAGE / 2);
        let length = message.chars().count();
        if length > MESSAGE {
            // The end has the remedy.
            occurrence.message =
                message.chars().take(half).chain(['…']).chain(message.chars().skip(length - half)).collect();
        }
        if queue.send(occurrence.object.namespace.clone(), occurrence).is_some() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Number of events dropped by the rate limit or a full queue.
    pub(crate) fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }
}

/// Source component of cluster-wide events.
const COMPONENT: &str = "kube-ovn-cni";
/// The most characters that are kept of a message. It may quote an annotation of 256 KiB, and thousands stay in memory.
const MESSAGE: usize = 2048;
/// Capacity of the send queue.
const QUEUE: usize = 1024;
/// Distinct events remembered for aggregation.
const REMEMBERED: usize = 1024;
/// How long a repeat updates the existing Event instead of creating a new one.
const AGGREGATION: Duration = Duration::from_secs(600);
/// Rate per second and burst of Normal events.
const NORMAL_RATE: f64 = 2.0;
const NORMAL_BURST: f64 = 25.0;

/// Sends queued events to the API server.
pub struct EventSink {
    client: Client,
    /// Source component: the node's name, as in Kube-OVN.
    component: String,
    queue: fair::Receiver<Occurrence>,
    dropped: Arc<AtomicU64>,
    sent: HashMap<Occurrence, Sent>,
}

struct Sent {
    name: String,
    count: i32,
    at: Instant,
}

impl EventSink {
    /// A sink and its recorder. [`EventSink::run`] must be spawned.
    pub fn new(client: Client, component: &str) -> (Self, Recorder) {
        let (sender, queue) = fair::channel(QUEUE);
        let dropped = Arc::<AtomicU64>::default();
        let sink = Self {
            client,
            component: component.to_owned(),
            queue,
            dropped: dropped.clone(),
            sent: HashMap::new(),
        };
        (sink, Recorder { queue: Some(sender), dropped })
    }

    /// Sends events until the last recorder is dropped.
    pub async fn run(mut self) {
        let (start, mut limit) = (Instant::now(), TokenBucket::new(NORMAL_RATE, NORMAL_BURST));
        while let Some(occurrence) = self.queue.recv().await {
            let now = Instant::now();
            if occurrence.kind == EventType::Normal && !limit.take(now - start) {
                self.dropped.fetch_add(1, Ordering::Relaxed);
                continue;
            }
            if let Err(error) = self.send(occurrence, now).await {
                // Events are best effort and never retried.
                tracing::debug!(error = %error, "failed to record an event");
            }
        }
    }

    async fn send(&mut self, occurrence: Occurrence, now: Instant) -> Result<(), kube::Error> {
        let namespace =
            if occurrence.object.namespace.is_empty() { "default" } else { &occurrence.object.namespace };
        let api = Api::<Event>::namespaced(self.client.clone(), namespace);
        let time = jiff::Timestamp::now();
        let stamp = time.strftime("%Y-%m-%dT%H:%M:%SZ").to_string();
        if let Some(sent) = self.sent.get_mut(&occurrence)
            && !occurrence.cluster_wide
            && now.duration_since(sent.at) < AGGREGATION
        {
            let count = sent.count + 1;
            let patch = json!({"count": count, "lastTimestamp": stamp});
            match api.patch(&sent.name, &PatchParams::default(), &Patch::Merge(patch)).await {
                Ok(_) => {
                    (sent.count, sent.at) = (count, now);
                    return Ok(());
                }
                // The Event was deleted; create a new one.
                Err(kube::Error::Api(status)) if status.code == 404 => {}
                Err(error) => return Err(error),
            }
        }
        let name = occurrence.event_name(time.as_nanosecond());
        let source = match occurrence.cluster_wide {
            true => json!({"component": COMPONENT}),
            false => json!({"component": self.component, "host": self.component}),
        };
        let event = serde_json::from_value::<Event>(json!({
            "apiVersion": Event::api_version(&()), "kind": Event::kind(&()),
            "metadata": {"name": name, "namespace": namespace},
            "involvedObject": {
                "apiVersion": occurrence.object.api_version, "kind": occurrence.object.kind,
                "namespace": occurrence.object.namespace, "name": occurrence.object.name,
                "uid": occurrence.object.uid,
            },
            "type": match occurrence.kind { EventType::Normal => "Normal", EventType::Warning => "Warning" },
            "reason": occurrence.reason, "message": occurrence.message,
            "source": source,
            "firstTimestamp": stamp, "lastTimestamp": stamp, "count": 1,
        }));
        let Ok(event) = event else { return Ok(()) };
        match api.create(&PostParams::default(), &event).await {
            // Already created by another node, or by this one before a restart.
            Err(kube::Error::Api(status)) if occurrence.cluster_wide && status.code == 409 => return Ok(()),
            created => created?,
        };
        if self.sent.len() >= REMEMBERED {
            self.sent.retain(|_, sent| now.duration_since(sent.at) < AGGREGATION);
        }
        if self.sent.len() < REMEMBERED {
            self.sent.insert(occurrence, Sent { name, count: 1, at: now });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_wide_events_have_a_stable_name() {
        let event = |uid: &str, message: &str, cluster_wide| Occurrence {
            object: ObjectRef::service("web", "front", uid),
            kind: EventType::Warning,
            reason: "R",
            message: message.into(),
            cluster_wide,
        };
        let once = event("u", "m", true).event_name(1);
        assert_eq!(once, event("u", "m", true).event_name(2));
        assert!(once.starts_with("front.") && once.len() == "front.".len() + 16, "{once}");
        for other in [event("v", "m", true), event("u", "n", true), event("um", "", true)] {
            assert_ne!(other.event_name(1), once);
        }
        assert_ne!(event("u", "m", false).event_name(1), event("u", "m", false).event_name(2));
    }

    #[tokio::test]
    async fn repeating_a_deleted_event_creates_a_new_one() {
        let requests = Arc::new(std::sync::Mutex::new(Vec::new()));
        let log = requests.clone();
        let service = tower::service_fn(move |request: hyper::Request<kube::client::Body>| {
            let path = request.uri().path().to_owned();
            let mut requests = log.lock().unwrap();
            requests.push((request.method().to_string(), path));
            // The second request is the first repetition.
            let (code, body) = match requests.len() {
                2 => (
                    404,
                    json!({"kind": "Status", "status": "Failure", "reason": "NotFound", "message": "", "code": 404}),
                ),
                _ => {
                    (200, json!({"apiVersion": "v1", "kind": "Event", "metadata": {}, "involvedObject": {}}))
                }
            };
            let body = kube::client::Body::from(body.to_string().into_bytes());
            std::future::ready(hyper::Response::builder().status(code).body(body))
        });
        let (sink, recorder) = EventSink::new(Client::new(service, "default"), "n");
        for _ in 0..3 {
            recorder.record(ObjectRef::pod("web", "p", "u"), EventType::Warning, "R", "m".into());
        }
        drop(recorder);
        sink.run().await;
        let requests = requests.lock().unwrap();
        let methods: Vec<&str> = requests.iter().map(|(method, _)| method.as_str()).collect();
        assert_eq!(methods, ["POST", "PATCH", "POST", "PATCH"]);
        assert_ne!(requests[1].1, requests[3].1, "later repeats update the new Event");
    }

    #[test]
    fn a_full_queue_drops_and_counts() {
        let (sender, _queue) = fair::channel(1);
        let recorder = Recorder { queue: Some(sender), dropped: Arc::default() };
        for _ in 0..3 {
            recorder.record(ObjectRef::pod("n", "p", "u"), EventType::Normal, "R", "m".into());
        }
        assert_eq!(recorder.dropped(), 2);
    }

    #[tokio::test]
    async fn a_long_message_keeps_its_start_and_its_end() {
        let (sender, mut queue) = fair::channel(1);
        let recorder = Recorder { queue: Some(sender), dropped: Arc::default() };
        let message = format!("annotation {}; correct it", "é".repeat(100_000));
        recorder.record(ObjectRef::pod("web", "a", "u"), EventType::Warning, "R", message);
        let message = queue.recv().await.unwrap().message;
        assert!(message.capacity() < 10_000);
        assert!(message.starts_with("annotation é") && message.ends_with("é; correct it"));
    }
}
