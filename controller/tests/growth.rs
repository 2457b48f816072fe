//! The work for a change does not grow with the cluster. It is counted, and so independent of timing and load.
#![allow(dead_code, unreachable_pub, clippy::unwrap_used, clippy::expect_used, clippy::panic)]
#![allow(clippy::cast_precision_loss, clippy::cast_possible_wrap)]

#[path = "../benches/scale/cluster.rs"]
mod cluster;
#[path = "../benches/scale/cpu.rs"]
mod cpu;
#[path = "../benches/scale/growth.rs"]
mod growth;
#[path = "../benches/scale/pipeline.rs"]
mod pipeline;
#[path = "../benches/scale/units.rs"]
mod units;

use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<std::alloc::System> = &INSTRUMENTED_SYSTEM;

/// Must be the only test in this binary, since the allocator counts all threads.
#[test]
fn the_work_for_a_change_is_the_same_among_ten_times_as_many_objects() {
    for scenario in growth::scenarios() {
        let [few, many] = [4, 40].map(|copies| scenario.measure(copies, 2));
        let name = &scenario.name;
        assert!(few.alone.units > 0, "{name} does nothing");
        assert_eq!(
            (few.alone.units, few.alone.operations),
            (many.alone.units, many.alone.operations),
            "{name}"
        );
        // A larger burst is batched differently, and some objects get a second status.
        for (few, many, percent) in [(few.alone, many.alone, 110), (few.at_once, many.at_once, 150)] {
            let percent = if scenario.grows.is_some() { 1000 } else { percent };
            assert!(many.allocations * 100 <= few.allocations * percent, "{name}: {few:?} became {many:?}");
        }
    }
}
