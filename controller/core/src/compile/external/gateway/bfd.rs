//! A gateway's `bfd`: the list of its replicas, from which they know whom to watch. See [`crds::gateway::bfd`].

use std::ops::RangeInclusive;

use crds::gateway::bfd::{self, Group, MAX_INTERVAL, MIN_INTERVAL};
use crds::keys;
use serde_json::json;

use super::Replica;
use super::workload::Workload;
use crate::compile::build::generated;
use crate::compile::lookup::pods;
use crate::compile::view::View;
use crate::model::watched::Meta;

const INTERVALS: RangeInclusive<u32> = MIN_INTERVAL..=MAX_INTERVAL;
const MULTIPLIERS: RangeInclusive<u32> = 2..=255;

/// The numbers in a gateway's `bfd`. Zero selects the default.
#[derive(Clone, Copy)]
pub(super) struct Timers {
    pub(super) min_rx: i32,
    pub(super) min_tx: i32,
    pub(super) multiplier: i32,
}

impl Timers {
    /// Also returns whether a number had to be limited.
    fn group(self) -> (Group, bool) {
        let mut is_limited = false;
        let mut limit = |number: i32, default: u32, range: RangeInclusive<u32>| {
            let number = u32::try_from(number).ok().filter(|number| *number > 0).unwrap_or(default);
            is_limited |= !range.contains(&number);
            number.clamp(*range.start(), *range.end())
        };
        let group = Group {
            min_rx: limit(self.min_rx, 1000, INTERVALS),
            min_tx: limit(self.min_tx, 1000, INTERVALS),
            multiplier: limit(self.multiplier, 3, MULTIPLIERS).try_into().unwrap_or(u8::MAX),
            ..Group::default()
        };
        (group, is_limited)
    }

    /// What does not work as the spec says.
    pub(super) fn note(self, replicas: i32) -> Option<&'static str> {
        let (_, is_limited) = self.group();
        if replicas == 1 {
            return Some("bfd has no effect with one replica");
        }
        is_limited.then_some("bfd is limited to intervals of 10 to 60,000 ms and a multiplier of 2 to 255")
    }
}

/// Makes the pods watch each other. `serving` has those that may get traffic, the preferred one first.
pub(super) fn configure(
    view: &dyn View,
    owner: &Meta,
    timers: Timers,
    serving: &[Replica<'_>],
    workload: &mut Workload<'_>,
) {
    let key = keys::pod_key(&workload.internal, "bfd_gateway");
    let namespace = workload.object.namespace.clone();
    let (mut group, _) = timers.group();
    // Pods from before `bfd` was enabled cannot run it.
    let pods = generated::pods(view, &namespace, owner).into_iter();
    for pod in pods.filter(|pod| pod.meta.annotations.contains_key(&key)) {
        let allocations = pods::allocations(view, &namespace, &pod.meta.name);
        let Some(internal) = allocations.first() else { continue };
        let replica = bfd::Replica {
            addresses: internal.ips().collect(),
            mac: internal.mac.to_string(),
            serving: serving.iter().any(|other| other.pod.meta.uid == pod.meta.uid),
        };
        group.replicas.push(replica);
    }
    workload.annotate(&key, &owner.name);
    workload.containers.runs_frr = true;
    workload.add_file(bfd::CONFIG_KEY, &json!(group));
}
