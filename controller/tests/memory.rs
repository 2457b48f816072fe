//! Memory held after pod churn, as counted by the allocator and so independent of timing and load.
#![allow(dead_code, unreachable_pub, clippy::unwrap_used, clippy::expect_used, clippy::panic)]
#![allow(clippy::cast_precision_loss, clippy::cast_possible_wrap)]

#[path = "../benches/scale/cluster.rs"]
mod cluster;
#[path = "../benches/scale/cpu.rs"]
mod cpu;
#[path = "../benches/scale/pipeline.rs"]
mod pipeline;
#[path = "../benches/scale/units.rs"]
mod units;

use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<std::alloc::System> = &INSTRUMENTED_SYSTEM;

/// Must be the only test in this binary, since the allocator counts all threads.
#[test]
fn memory_does_not_grow_with_churn() {
    pipeline::churn(cluster::Size { pods: 500, nodes: 20, subnets: 4 }, 5);
}
