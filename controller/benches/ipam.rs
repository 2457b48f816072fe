//! IPAM benchmark: `cargo bench -p controller --bench ipam`.
//!
//! The targets are under 10 µs per allocation in a 10.0.0.0/8 subnet with 150,000 allocations, and an IPv6
//! /64 that costs no more than an IPv4 /24. Times are this thread's CPU time, so other load affects them only
//! through caches.

#![allow(clippy::expect_used)]

#[path = "scale/cpu.rs"]
mod cpu;

use std::hint::black_box;

use controller_core::ipam::{Ipam, Request};
use criterion::{Criterion, criterion_group, criterion_main};

fn ipam(cidr: &str, allocations: u32, scattered: bool) -> Ipam {
    let mut ipam = Ipam::new(1);
    let spec = crds::SubnetSpec { cidr_block: cidr.into(), ..Default::default() };
    ipam.set_subnet("s", &spec).expect("a subnet");
    for n in 0..allocations * if scattered { 2 } else { 1 } {
        ipam.allocate(&Request::new(format!("port-{n}.web"), "uid", "s")).expect("an address");
    }
    // Release every second address, for maximum fragmentation.
    for n in (0..if scattered { allocations * 2 } else { 0 }).step_by(2) {
        ipam.release(&format!("port-{n}.web"));
    }
    ipam
}

fn one_more(c: &mut Criterion) {
    let mut group = c.benchmark_group("allocate and release one");
    for (name, cidr, allocations, scattered) in [
        ("10.0.0.0/8 with 150,000 allocations", "10.0.0.0/8", 150_000, false),
        ("10.0.0.0/8 with 150,000 scattered allocations", "10.0.0.0/8", 150_000, true),
        ("fd00::/64 with 150,000 allocations", "fd00::/64", 150_000, false),
        ("10.0.0.0/24 with 100 allocations", "10.0.0.0/24", 100, false),
        ("fd00::/64 with 100 allocations", "fd00::/64", 100, false),
    ] {
        let mut ipam = ipam(cidr, allocations, scattered);
        let request = Request::new("one-more.web", "uid", "s");
        group.bench_function(name, |b| {
            b.iter_custom(|times| {
                let began = cpu::spent();
                for _ in 0..times {
                    black_box(ipam.allocate(&request)).expect("an address");
                    ipam.release("one-more.web");
                }
                cpu::spent() - began
            });
        });
    }
    group.finish();
}

fn fill(c: &mut Criterion) {
    let mut group = c.benchmark_group("150,000 addresses from nothing");
    group.sample_size(10);
    let requests: Vec<Request> =
        (0..150_000).map(|n| Request::new(format!("port-{n}.web"), "uid", "s")).collect();
    group.bench_function("10.0.0.0/8", |b| {
        b.iter_custom(|times| {
            let mut spent = std::time::Duration::ZERO;
            for _ in 0..times {
                let mut ipam = ipam("10.0.0.0/8", 0, false);
                let began = cpu::spent();
                for request in &requests {
                    ipam.allocate(request).expect("an address");
                }
                spent += cpu::spent() - began;
            }
            spent
        });
    });
    group.finish();
}

criterion_group!(benches, one_more, fill);
criterion_main!(benches);
