//! Tells a pod's owner what a rule with domain names could not allow.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::kube::{EventType, ObjectRef};
use crate::ovs::Interface;
use crate::pod::attachments::pod_of;
use crate::pod::plug::Plugger;

/// A pod can fail with any number of names, so it gets one event in this time.
const INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Reporter {
    plugger: Arc<Plugger>,
    interface: Interface,
    last: Mutex<Option<Instant>>,
}

impl Reporter {
    pub(super) fn new(plugger: &Arc<Plugger>, interface: &Interface) -> Self {
        Self { plugger: plugger.clone(), interface: interface.clone(), last: Mutex::default() }
    }

    pub(super) fn warn(&self, message: String) {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if last.is_none_or(|last| last.elapsed() >= INTERVAL)
            && let Some(pod) = pod_of(&self.interface, &self.plugger.cluster.pods.get())
        {
            *last = Some(Instant::now());
            let object = ObjectRef::pod(&pod.namespace, &pod.name, &pod.uid);
            self.plugger.recorder.record(object, EventType::Warning, "PolicyDegraded", message);
        }
    }
}
