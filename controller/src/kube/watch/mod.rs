//! Lists and watches Kubernetes objects and turns them into pipeline [`Input`]s.
//!
//! Each kind has one task ([`stream`]) that lists in pages, decodes each object immediately and then watches.
//! It caches the decoded objects (shared with the pipeline, a few dozen bytes each) to drop duplicate events,
//! keep the last good version of an undecodable object and compute a checksum.
//!
//! # Detecting dead watches
//!
//! An idle watch looks like a dead one, so every watch asks the server to end it after a [`WINDOW`]. One that
//! is still open shortly after that is dead. TCP timeouts ([`crate::kube::client`]) detect packet loss much
//! sooner; the window covers the rest, such as proxies. Dropping the response closes its connection, so a
//! retry never reuses it. The server sends a bookmark before ending a window, so resuming needs no list.

mod envelope;
pub mod stream;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::kube::client::Api;
use crate::telemetry::metrics::Statuses;
use controller_core::model::compiled::Kind;
use controller_core::model::io::Input;
use controller_core::model::resource::Resource;

/// Maximum duration of one watch request.
pub const WINDOW: Duration = Duration::from_secs(30);
/// How long after its window a watch may still be open.
pub const WINDOW_GRACE: Duration = Duration::from_secs(3);

/// An input with the time at which it was received, so that waiting can be measured.
#[derive(Clone, Debug)]
pub struct Delivery {
    /// When it was received.
    pub at: Instant,
    /// The input.
    pub input: Input,
}

/// Triggers relists. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Refresher {
    requested: Arc<BTreeMap<Kind, watch::Sender<u64>>>,
}

impl Refresher {
    /// Relists a kind with a consistent read, followed by [`Input::Fresh`] with `number`. A list that is
    /// already in progress does not count.
    pub fn ask(&self, kind: Kind, number: u64) {
        if let Some(requested) = self.requested.get(&kind) {
            requested.send_replace(number);
        }
    }
}

/// A set of running watches.
pub struct Watches {
    /// Status of each.
    pub statuses: Statuses,
    /// Triggers relists.
    pub refresher: Refresher,
    tasks: TaskTracker,
}

impl Watches {
    /// Starts one watch per resource. Watches block while `inputs` is full; if one falls too far behind, the
    /// server ends it and it relists.
    pub fn start(
        api: &Api,
        resources: Vec<Resource>,
        inputs: &mpsc::Sender<Delivery>,
        stop: &CancellationToken,
    ) -> Self {
        let statuses = Statuses::default();
        let tasks = TaskTracker::new();
        let mut refreshing = BTreeMap::new();
        for resource in resources {
            statuses.with(resource.kind, |_| ());
            let (ask, requested) = watch::channel(0);
            refreshing.insert(resource.kind, ask);
            let watch =
                stream::Watch::new(api.clone(), resource, inputs.clone(), statuses.clone(), requested);
            let stop = stop.clone();
            tasks.spawn(async move {
                tokio::select! {
                    () = stop.cancelled() => {}
                    () = watch.run() => {}
                }
            });
        }
        tasks.close();
        Self { statuses, refresher: Refresher { requested: Arc::new(refreshing) }, tasks }
    }

    /// Waits until all watches have ended.
    pub async fn ended(&self) {
        self.tasks.wait().await;
    }
}
