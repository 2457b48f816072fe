//! After random changes, the running ovn-northd must have written what a new one writes. `WEIR_NORTHD_SEEDS` seeds are
//! tried, from `WEIR_NORTHD_FIRST`.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use ovsdb::testing::real::Root;
use rand::prelude::*;
use rstest::rstest;
use serde_json::Value;
use test_support::northbound::{CHASSIS, Network, SOUTHBOUND, Tenant, delete_twins, seeds};

use crate::harness::{Cluster, text};

const HOST: u8 = 1;
const COMPARISONS: usize = 6;
/// The most datapaths that share a logical flow in the patched northd.
const SHARD: usize = 512;

struct Ovn {
    cluster: Cluster,
    northd: Pid,
}

impl Ovn {
    fn start(shortcuts: bool) -> Self {
        let mut cluster = Cluster::stopped(&[HOST]);
        cluster.environment.push(("OVN_NORTHD_SHORTCUTS", shortcuts.to_string()));
        cluster.start(HOST);
        cluster.healthy(&[HOST]);

        let pid = std::fs::read_to_string(cluster.path(HOST, "ovn-northd.pid")).unwrap();
        let ovn = Self { cluster, northd: Pid::from_raw(pid.trim().parse().unwrap()) };
        for (host, name) in CHASSIS.iter().enumerate() {
            ovn.run("ovn-sbctl", &format!("chassis-add {name} geneve 192.0.2.20{host}"));
        }
        ovn
    }

    fn run(&self, program: &str, line: &str) -> String {
        let mut command = self.cluster.command(HOST, program);
        let output = command.arg("--timeout=60").args(line.split_whitespace()).output().unwrap();
        text(output).unwrap_or_else(|error| panic!("{line}: {error}"))
    }

    /// northd gets the transactions in one pass. If it has crashed, the signals fail.
    fn apply(&self, transactions: &[impl AsRef<str>]) {
        kill(self.northd, Signal::SIGSTOP).unwrap();
        for line in transactions {
            match line.as_ref().strip_prefix(SOUTHBOUND) {
                Some(line) => self.run("ovn-sbctl", line),
                None => self.run("ovn-nbctl", line.as_ref()),
            };
        }
        kill(self.northd, Signal::SIGCONT).unwrap();

        self.run("ovn-nbctl", "--wait=sb sync");
        kill(self.northd, None).unwrap();
    }

    /// Adds so many switches and routers that the next ones lie on both sides of a shard's end.
    fn nearly_fill_a_shard(&self) {
        let switches = (0..SHARD - 6).map(|number| format!("-- ls-add spare-switch{number} "));
        let routers = (0..SHARD - 2).map(|number| format!("-- lr-add spare-router{number} "));
        self.apply(&[String::from_iter(switches.chain(routers))]);
    }

    fn differences(&self) -> Vec<String> {
        let report = text(self.cluster.central(HOST).arg("verify").output().unwrap()).unwrap();
        let report: Value = serde_json::from_str(&report).unwrap();
        serde_json::from_value(report["first"].clone()).unwrap()
    }

    /// A counter of a node of northd's engine, after northd has seen its own writes.
    fn counter(&self, name: &str) -> u64 {
        self.run("ovn-nbctl", "--wait=sb sync");
        self.run("ovs-appctl", &format!("-t ovn-northd inc-engine/show-stats {name}")).parse().unwrap()
    }
}

/// Debian's stable OVN is not patched.
fn is_patched() -> bool {
    let list = Root::from_env().unwrap().file("usr/share/ovn/weir-patches");
    list.is_ok_and(|list| std::fs::read_to_string(list).unwrap().contains("update-topology"))
}

#[test]
fn a_recompute_changes_no_southbound_row() {
    for seed in seeds() {
        let mut random = StdRng::seed_from_u64(seed);
        let ovn = Ovn::start(true);
        if seed % 10 == 9 {
            ovn.nearly_fill_a_shard();
        }

        let mut network = Network::default();
        let mut history = vec![vec![network.create(&mut random)]];
        ovn.apply(&history[0]);

        for _ in 0..COMPARISONS {
            for _ in 0..random.random_range(1..=3) {
                let pass = network.pass(&mut random);
                ovn.apply(&pass);
                history.push(pass);
            }
            ovn.apply(&[delete_twins()]);

            let differences = ovn.differences();
            assert!(differences.is_empty(), "seed {seed}: {}\nafter {history:#?}", differences.join("\n"));
        }
    }
}

#[test]
fn rows_that_northd_failed_to_write_are_reported() {
    let ovn = Ovn::start(true);
    ovn.apply(&["ls-add a -- create Address_Set name=clients addresses=10.0.0.1"]);
    assert_eq!(ovn.differences(), [""; 0]);

    ovn.run("ovs-appctl", "-t ovn-northd pause");
    ovn.run("ovn-nbctl", "set Address_Set clients addresses=10.0.0.2 -- lb-add web 10.96.0.1:80 10.0.0.1:80");
    ovn.run("ovn-nbctl", "lsp-add a pod");
    let differences = ovn.differences().join("\n");
    for expected in [
        r#"stale: 10.0.0.1 in Address_Set {"name":"clients"}"#,
        r#"missing: 10.0.0.2 in Address_Set {"name":"clients"}"#,
        "missing: Port_Binding",
    ] {
        assert!(differences.contains(expected), "{differences}");
    }

    let live = ovn.run("ovn-sbctl", "--bare --columns=addresses find Address_Set name=clients");
    assert_eq!(live, "10.0.0.1");
}

#[rstest]
fn pods_endpoints_and_policies_rebuild_all_address_sets_only_without_shortcuts(
    #[values(true, false)] shortcuts: bool,
) {
    let ovn = Ovn::start(shortcuts);
    ovn.apply(&["ls-add a -- lsp-add a first -- lb-add web 10.96.0.1:80 10.0.0.1:80 -- ls-lb-add a web"]);

    for change in [
        "lsp-add a second",
        "--may-exist lb-add web 10.96.0.1:80 10.0.0.2:80",
        "pg-add policy second",
        "create Address_Set name=peers",
        "pg-del policy -- destroy Address_Set peers",
    ] {
        let before = ovn.counter("sync_to_sb_addr_set recompute");
        ovn.apply(&[change]);
        let is_incremental = ovn.counter("sync_to_sb_addr_set recompute") == before;
        assert_eq!(is_incremental, shortcuts && is_patched(), "{change}");
    }
}

#[rstest]
fn a_tenant_comes_and_goes_without_a_recompute_only_with_shortcuts(#[values(true, false)] shortcuts: bool) {
    let ovn = Ovn::start(shortcuts);
    ovn.apply(&[Network::default().create(&mut StdRng::seed_from_u64(0))]);
    let recomputes = || ["northd", "lflow"].map(|node| ovn.counter(&format!("{node} recompute")));

    let tenants = [0, 1, 3].map(Tenant);
    let limit = "set Logical_Router v1 options:ct-zone-limit=100".to_owned();
    for change in tenants.map(Tenant::create).into_iter().chain([limit]).chain(tenants.map(Tenant::delete)) {
        let before = recomputes();
        ovn.apply(&[&change]);
        assert_eq!(recomputes() == before, shortcuts && is_patched(), "{change}");
    }
    assert_eq!(ovn.differences(), [""; 0]);
}

#[test]
fn a_datapath_group_stays_small_while_tenants_come_and_go() {
    let ovn = Ovn::start(true);
    ovn.nearly_fill_a_shard();
    ovn.apply(&[Network::default().create(&mut StdRng::seed_from_u64(0))]);
    for change in [Tenant(0).create(), Tenant(1).create(), Tenant(0).delete(), Tenant(3).create()] {
        ovn.apply(&[change]);
    }
    assert_eq!(ovn.differences(), [""; 0]);

    let groups = ovn.run("ovn-sbctl", "--bare --columns=datapaths list Logical_DP_Group");
    let largest = groups.lines().map(|members| members.split_whitespace().count()).max().unwrap();
    assert_eq!(largest <= SHARD, is_patched(), "{largest}");
}

#[test]
fn the_flows_of_an_acl_follow_its_row_and_the_other_acls_of_its_switch() {
    let ovn = Ovn::start(true);
    ovn.apply(&[Network::default().create(&mut StdRng::seed_from_u64(0))]);
    ovn.apply(&[Tenant(0).create(), Tenant(1).create()]);

    let changes = [
        "set ACL guard0 action=allow",
        "set ACL guard1 action=allow-related",
        "--tier=1 acl-add wan to-lport 100 udp pass",
        "set ACL guard0 log=true",
        "set ACL guard0 log=false",
        "set ACL guard1 action=drop",
    ];
    for change in changes {
        ovn.apply(&[change]);
        assert_eq!(ovn.differences(), [""; 0], "{change}");
    }
}
