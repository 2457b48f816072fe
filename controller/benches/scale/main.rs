//! The controller's core at scale, with the API server and the database in memory. See `tests/bench/README.md`.
#![allow(unreachable_pub, clippy::unwrap_used, clippy::expect_used, clippy::panic)]
#![allow(clippy::cast_precision_loss)]

mod cluster;
mod cpu;
mod growth;
mod pipeline;
mod traffic;
mod units;

use mimalloc::MiMalloc;
use stats_alloc::StatsAlloc;

static COUNTING: StatsAlloc<MiMalloc> = StatsAlloc::new(MiMalloc);

#[global_allocator]
static ALLOCATOR: &StatsAlloc<MiMalloc> = &COUNTING;

fn main() {
    // `cargo test --benches` only checks that it builds.
    if !std::env::args().any(|argument| argument == "--bench") {
        return;
    }
    let only = std::env::var("WEIR_BENCH_ONLY").unwrap_or_default();
    let size = cluster::Size::from_env();
    let selected = |part| only.is_empty() || only == part;
    if selected("pipeline") {
        let few = pipeline::run(cluster::Size { pods: 1000, ..size });
        let many = pipeline::run(size);
        assert_eq!(few, many, "a pod compiles as many units among 1,000 as among {}", size.pods);
        pipeline::churn(cluster::Size { pods: 1500, nodes: 20, subnets: 4 }, 10);
        let costs = [100, 10_000].map(pipeline::relabelled);
        assert_eq!(costs[0], costs[1], "relabelling a namespace costs the same regardless of its pods");
    }
    if only == "growth" {
        growth::run();
    }
    if selected("traffic") {
        traffic::run();
    }
}
