//! The barrier between changes that some releases of northd mishandle in one pass.

use ovsdb::Operation;

use super::*;
use crate::reconcile::commit::northd::PAUSE_MS;

const AFFECTED: &str = "26.03.1-21.8.0-84.12";

impl Bench {
    /// With that northd, the switch `a` and the port group `web`, all of which northd has processed.
    fn with_northd(version: &str) -> Self {
        let mut bench = Self::new();
        bench.set_version(version);
        bench.switch("a", true);
        bench.group("web", true);
        while bench.confirm() {}
        bench.now_ms += PAUSE_MS;
        bench
    }

    fn set_version(&mut self, version: &str) {
        let options = ids(&[("northd_internal_version", version)]);
        self.outside(&[Operation::update("NB_Global").column("options", options).build()]);
    }

    fn cfg(&self, column: &str) -> i64 {
        self.commit.global().unwrap().i64(column).unwrap()
    }

    /// Lets a pause pass and northd catch up. Returns whether the controller was waiting for that.
    fn confirm(&mut self) -> bool {
        self.now_ms += PAUSE_MS;
        self.run();
        self.answer()
    }

    fn answer(&mut self) -> bool {
        let (wanted, reached) = (self.cfg("nb_cfg"), self.cfg("sb_cfg"));
        self.outside(&[Operation::update("NB_Global").column("sb_cfg", wanted).build()]);
        self.run();
        wanted > reached
    }

    fn switch(&mut self, name: &str, wanted: bool) {
        self.set(UnitKey::Subnet(name.into()), Vec::from_iter(wanted.then(|| switch(name))), vec![]);
        self.run();
    }

    fn state_group(&mut self, name: &str, wanted: bool) {
        let row = RowKey::new(Table::PortGroup, format!("ovn.sg.{name}"));
        let columns = [
            ("name", Column::Whole(Value::string(&*row.key))),
            (
                "external_ids",
                Column::Whole(ids(&[("vendor", "kube-ovn"), ("type", "security_group"), ("sg", name)])),
            ),
        ];
        let row = RowFact { row, parent: None, columns: columns.into() };
        self.set(
            UnitKey::Subnet(format!("group-{name}").into()),
            Vec::from_iter(wanted.then_some(row)),
            vec![],
        );
    }

    fn group(&mut self, name: &str, wanted: bool) {
        self.state_group(name, wanted);
        self.run();
    }

    fn has_switch(&self, name: &str) -> bool {
        self.find(Table::LogicalSwitch, name).is_some()
    }

    fn has_group(&self, name: &str) -> bool {
        self.find(Table::PortGroup, &format!("ovn.sg.{name}")).is_some()
    }
}

#[test]
fn a_port_group_returns_only_after_northd_has_seen_it_go_and_its_new_ports_wait() {
    let mut bench = Bench::with_northd(AFFECTED);
    bench.group("web", false);
    bench.group("other", true);
    assert!(!bench.has_group("web") && bench.has_group("other"));
    assert_eq!(bench.cfg("nb_cfg"), bench.cfg("sb_cfg"), "a barrier although nothing waits");

    bench.group("web", true);
    let group = RowKey::new(Table::PortGroup, "ovn.sg.web");
    let element = RowKey::new(Table::LogicalSwitchPort, "member.web");
    let member = MemberFact { row: group.clone(), column: "ports", element };
    bench.set(pod("member"), vec![port("member.web", "a")], vec![member]);
    bench.set(pod("bystander"), vec![port("bystander.web", "a")], vec![]);
    bench.run();
    let ports = |bench: &Bench| {
        ["member.web", "bystander.web"].map(|name| bench.find(Table::LogicalSwitchPort, name).is_some())
    };
    assert_eq!((bench.commit.state_of(&group), ports(&bench)), ("waiting for ovn-northd", [false, true]));
    assert!(bench.confirm());
    assert!(bench.has_group("web") && ports(&bench) == [true, true]);
    assert_eq!((bench.commit.backlog(), bench.commit.counters().unconverged), ((0, 0, 0, 0), 0));
}

#[test]
fn a_deletion_by_hand_counts_too() {
    let mut bench = Bench::with_northd(AFFECTED);
    bench.outside(&[Operation::delete("Port_Group").by("name", "ovn.sg.web").build()]);
    bench.run();
    assert!(!bench.has_group("web"));
    assert!(bench.confirm() && bench.has_group("web"));
}

#[test]
fn switches_are_not_created_and_deleted_in_one_pass_and_creations_go_first() {
    let mut bench = Bench::with_northd(AFFECTED);
    bench.switch("b", true);
    bench.switch("a", false);
    assert!(bench.has_switch("a") && bench.has_switch("b"));
    while bench.confirm() {}
    assert!(!bench.has_switch("a"));

    bench.switch("c", true);
    bench.switch("b", false);
    assert!(!bench.has_switch("c") && bench.has_switch("b"));
    assert!(bench.confirm() && bench.has_switch("c") && bench.has_switch("b"));
    while bench.confirm() {}
    assert!(!bench.has_switch("b"));
}

#[test]
fn a_router_is_deleted_only_after_northd_has_seen_it_without_load_balancers() {
    for version in [AFFECTED, "26.09.0-21.8.0-84.12"] {
        let mut bench = Bench::with_northd(version);
        let [router, balancer] = [1, 2].map(ovsdb::Uuid::from_u128);
        let insert = Operation::insert("Logical_Router").uuid(router).column("name", "old");
        let insert = insert.column("external_ids", ids(&[("vendor", "kube-ovn")]));
        bench.outside(&[
            Operation::insert("Load_Balancer").uuid(balancer).column("name", "foreign").build(),
            insert.column("load_balancer", Value::uuids([balancer])).build(),
        ]);
        bench.run();
        let row = bench.commit.index.row(Table::LogicalRouter, &router).unwrap();
        assert!(!crate::reconcile::commit::northd::has_balancers(row), "{version}");
        while bench.confirm() {}
        assert!(bench.commit.index.row(Table::LogicalRouter, &router).is_none(), "{version}");
        assert_eq!((bench.commit.backlog(), bench.commit.counters().unconverged), ((0, 0, 0, 0), 0));
    }
}

#[test]
fn a_new_leader_assumes_that_northd_is_behind() {
    let mut bench = Bench::new();
    bench.set_version(AFFECTED);
    bench.group("web", true);
    assert!(!bench.has_group("web"));
    assert!(bench.confirm() && bench.has_group("web"));
}

#[test]
fn a_barrier_that_was_lost_is_sent_again() {
    let mut bench = Bench::with_northd(AFFECTED);
    bench.group("web", false);
    bench.state_group("web", true);
    assert_eq!(bench.commit.outputs(bench.now_ms, &bench.desired).len(), 1);
    bench.commit.lost();
    let schema = bench.db.schema().clone();
    bench.commit.loaded(&config(), &bench.desired, bench.db.replica(), &[], schema);
    bench.run();
    assert!(!bench.has_group("web"));
    assert!(bench.confirm() && bench.has_group("web"));
}

#[test]
fn churn_causes_one_barrier_per_pause_and_the_last_change_arrives() {
    let mut bench = Bench::with_northd(AFFECTED);
    let (before, start) = (bench.cfg("nb_cfg"), bench.now_ms);
    for _ in 0..300 {
        bench.group("web", false);
        bench.group("web", true);
        bench.answer();
        bench.now_ms += PAUSE_MS / 100;
    }
    assert_eq!(bench.cfg("nb_cfg") - before, 3);
    assert_eq!((bench.has_group("web"), bench.commit.wake_at()), (false, Some(start + 3 * PAUSE_MS)));
    bench.run();
    assert!(bench.answer() && bench.has_group("web"));
    assert_eq!(bench.commit.wake_at(), None);
}

#[test]
fn other_releases_never_wait() {
    for version in ["25.03.0-20.41.0-78.8", "26.03.2-21.8.0-84.12"] {
        let mut bench = Bench::with_northd(version);
        bench.group("web", false);
        bench.group("web", true);
        bench.switch("a", false);
        bench.switch("b", true);
        assert!(bench.has_group("web") && bench.has_switch("b") && !bench.has_switch("a"), "{version}");
        assert_eq!(bench.cfg("nb_cfg"), 0, "{version}");
    }
}
