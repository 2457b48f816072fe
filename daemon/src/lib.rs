//! `kube-ovn-daemon`, the per-node daemon: attaches pods to Open vSwitch and reconciles the host network.
//!
//! The modules are declared in dependency order. Each imports only those above it; `make check` tests this.
//!
//! | Module | Contents |
//! |---|---|
//! | [`base`] | flags, task supervision, Unix sockets, failpoints |
//! | [`host`] | installed files, drift detection, and the `host` crate: system calls, netlink, iptables, ipset |
//! | [`telemetry`] | metrics and logs |
//! | [`kube`] | watches of Kubernetes objects, patches and events |
//! | [`ovs`] | the local OVS database and OpenFlow |
//! | [`routing`] | NAT rules, ipsets and routes |
//! | [`pod`] | CNI commands, QoS, mirroring, and the DNS lookups for policies |
//! | `records` | flow records, from OVS's IPFIX |
//! | [`node`] | reconcile loops: initialisation, underlay, external port, host state |
//! | [`api`] | the CNI socket, health checks and diagnostics |
//! | `conntrack` | moves long-lived flows when a translation changes, and blocks those that a rule forbids |
//! | [`proxy`] | the kube-proxy replacement |
//! | [`run`] | startup, `--check` and `--cleanup` |
//!
//! Nothing polls for the controller's annotations, `ovn-installed` or links: all waits are on watch channels.
//! Desired state is computed by pure functions and applied in small idempotent steps, so any step can be
//! repeated after a crash. CNI commands start no subprocess.
//!
//! # Differences from Kube-OVN
//!
//! These add to `docs/reference/compatibility.md`.
//!
//! - Masquerading always uses `--random-fully`.
//! - A NIC's addresses and routes are maintained on the provider bridge, not moved just once.
//! - `CHECK`, `STATUS` and `GC` do real work. `STATUS` fails with code 51 if `ovn-controller` or `ovs-vswitchd` is
//!   dead or has hung for 20 s, but not for a full subnet or an unreachable southbound database. `GC` without a list
//!   of attachments does nothing.
//! - `ADD` is idempotent and takes at most 100 s. It fails at once for a deleted pod.
//! - Gratuitous ARP and neighbor advertisements follow up to 3 s after `ADD`.
//! - The result also lists the host's end of the veth pair, after the pod's interface. As an IPAM plugin, Weir
//!   returns no `interfaces`.

pub mod base;

pub mod host;

pub mod telemetry;

pub mod kube;

pub mod ovs;

pub mod routing;

pub mod pod;

mod records;

pub mod node;

pub mod api;

mod conntrack;

pub(crate) mod proxy;

pub mod run;

/// Property tests try the same cases in every run, unless `PROPTEST_RNG_SEED` asks for others.
#[cfg(test)]
fn seeded() -> proptest::test_runner::Config {
    use proptest::test_runner::{Config, RngSeed};
    let config = Config::default();
    if config.rng_seed == RngSeed::Random { Config { rng_seed: RngSeed::Fixed(1), ..config } } else { config }
}
