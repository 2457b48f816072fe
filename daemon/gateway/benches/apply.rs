//! Prints the time to apply NAT rules and the agent's memory. See `tests/bench/README.md`.
#![allow(clippy::unwrap_used)]

#[path = "../tests/common/mod.rs"]
mod common;

use std::time::Instant;

use common::{Family, Network, config, eventually};
use serde_json::{Value, json};

const RUNS: usize = 5;

/// IPv4 rules, each with an EIP of its own: a third each of FIPs, port forwards and SNAT rules.
fn rules(count: usize) -> Value {
    let mut config = config(|_| json!({"eips": [], "fips": [], "dnats": [], "snats": []}));
    for index in 0..count {
        let host = format!("{}.{}", index / 250, 5 + index % 250);
        let (eip, internal) = (format!("198.18.{host}"), format!("10.1.{host}"));
        let (list, rule) = match index % 3 {
            0 => ("fips", json!({"eip": eip, "internal": internal})),
            1 => (
                "dnats",
                json!({"protocol": "tcp", "external": format!("{eip}:80"), "backends": [format!("{internal}:80")]}),
            ),
            _ => ("snats", json!({"cidr": format!("{internal}/32"), "eip": eip})),
        };
        config[list].as_array_mut().unwrap().push(rule);
        config["eips"].as_array_mut().unwrap().push(json!(format!("{eip}/16")));
    }
    config
}

fn milliseconds(work: impl FnOnce()) -> f64 {
    let start = Instant::now();
    work();
    start.elapsed().as_secs_f64() * 1e3
}

fn run(count: usize) -> [f64; 5] {
    let mut network = Network::with(&rules(0));
    network.outside.sh("ip route add 198.18.0.0/16 dev eth0");
    let (all, one_more) = (rules(count), rules(count + 1));
    let apply = milliseconds(|| network.apply(&all));
    for eip in ["198.18.0.5", "198.18.0.6"] {
        assert!(network.outside.connect(Family::V4.ip("198.51.100.1"), Family::V4.at(eip, 80)).echoes());
    }
    let add = milliseconds(|| network.apply(&one_more));
    network.gateway.sh("nft flush ruleset");
    let repair = milliseconds(|| {
        eventually("the rules are back", || !network.gateway.sh("nft list tables").is_empty())
    });
    network.wait_ready();
    let peak = test_support::procfs::status(network.pid(), "VmHWM").unwrap() as f64;
    network.stop();
    let restart = milliseconds(|| {
        network.start();
        network.wait_ready();
    });
    [apply, add, repair, restart, peak * 1024.0 / 1e6]
}

fn main() {
    println!("| rules | apply all | add one | repair after a flush | restart until ready | peak memory |");
    println!("|---|---|---|---|---|---|");
    for count in [100, 1000] {
        let runs = [(); RUNS].map(|()| run(count));
        let [apply, add, repair, restart, peak] = std::array::from_fn(|column| {
            let mut values = runs.map(|run| run[column]);
            values.sort_by(f64::total_cmp);
            values[RUNS / 2]
        });
        println!(
            "| {count} | {apply:.0} ms | {add:.0} ms | {repair:.0} ms | {restart:.0} ms | {peak:.1} MB |"
        );
    }
}
