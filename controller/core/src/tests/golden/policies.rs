//! NetworkPolicies through the whole pipeline: rows, and what holds between transactions.

use serde_json::{Value, json};

use super::networks::{add, all_rows, subnet, two_nodes};
use super::{cluster, edit, pod, restart_with};
use crate::model::compiled::{Kind, ObjectRef};
use crate::tests::sim::{Bench, Faults};

fn policy(name: &str) -> ObjectRef {
    ObjectRef::namespaced(Kind::NetworkPolicy, "web", name)
}

fn app(name: &str) -> Value {
    json!({ "matchLabels": { "app": name } })
}

fn add_pod(bench: &mut Bench, name: &str, app: &str) {
    let body = json!({ "metadata": { "labels": { "app": app } }, "spec": { "nodeName": "n-1" } });
    bench.api.create(&pod(name), body).unwrap();
}

/// Pods `db` (10.16.0.2) and `api` (10.16.0.3).
fn with_pods() -> Bench {
    let mut bench = two_nodes();
    for name in ["db", "api"] {
        add_pod(&mut bench, name, name);
        bench.settle();
    }
    bench
}

fn from_api() -> Value {
    json!({ "podSelector": app("db"), "ingress": [{ "from": [{ "podSelector": app("api") }] }] })
}

fn annotate(bench: &mut Bench, key: &str, value: &str) {
    edit(
        bench,
        &policy("p"),
        json!({ "metadata": { "annotations": { format!("ovn.kubernetes.io/{key}"): value } } }),
    );
}

/// The ports of a policy's port group, whatever its name.
fn selected(bench: &Bench, policy: &str) -> Vec<String> {
    let groups = bench.rows("Port_Group");
    let group = groups.iter().find(|row| row.map_get("external_ids", "np") == Some(&format!("web/{policy}")));
    bench.ports_of(group.expect(policy))
}

fn addresses(bench: &Bench) -> Vec<String> {
    let mut sets = bench.rows("Address_Set");
    sets.retain(|set| !super::private_subnets::NODE_SETS.contains(&set.str("name").unwrap()));
    sets.iter().flat_map(|row| row.get("addresses").unwrap().set_strings()).map(str::to_owned).collect()
}

#[test]
fn a_label_change_touches_set_elements_and_no_acl() {
    let mut bench = with_pods();
    add(&mut bench, &policy("p"), from_api());
    assert_eq!((selected(&bench, "p"), addresses(&bench)), (vec!["db.web".into()], vec!["10.16.0.3".into()]));
    let written = edit(&mut bench, &pod("api"), json!({ "metadata": { "labels": { "app": "db" } } }));
    assert_eq!(selected(&bench, "p"), ["api.web", "db.web"]);
    assert_eq!(addresses(&bench), [""; 0]);
    assert_eq!((written.len(), written[0].len()), (1, 2), "{written:?}");
    assert!(
        written[0].iter().all(|operation| operation.starts_with("Mutate") && !operation.contains("acls"))
    );

    let before = bench.core().counters().compiled;
    for object in [pod("api"), cluster(Kind::Namespace, "web")] {
        edit(&mut bench, &object, json!({ "metadata": { "labels": { "unrelated": "x" } } }));
    }
    assert_eq!(bench.core().counters().compiled, before);
}

#[test]
fn a_new_port_is_never_outside_its_policies() {
    let mut bench = with_pods();
    add(&mut bench, &policy("p"), from_api());
    bench.faults = Faults { lost: 20, relist: 3, write: 5 };
    for number in 0..40 {
        let (name, port) = (format!("new-{number}"), format!("new-{number}.web"));
        add_pod(&mut bench, &name, "db");
        while bench.step() {
            let routed = bench.api.annotation(&pod(&name), "ovn.kubernetes.io/routed").is_some();
            let exists = bench.row("Logical_Switch_Port", &port).is_some();
            assert_eq!(selected(&bench, "p").contains(&port), routed || exists);
        }
    }
    assert_eq!(selected(&bench, "p").len(), 41);
}

#[test]
fn an_edit_of_selector_and_rules_is_one_transaction() {
    let mut bench = with_pods();
    bench.verify_every = 1000;
    // More pods than a transaction usually holds.
    (0..120).for_each(|number| add_pod(&mut bench, &format!("api-{number}"), "api"));
    add(&mut bench, &policy("p"), from_api());
    let state = |bench: &Bench| {
        let mut acls: Vec<_> = bench.rows("ACL").iter().map(|acl| acl.uuid).collect();
        acls.sort();
        (selected(bench, "p").len(), acls, addresses(bench).contains(&"10.16.0.2".into()))
    };
    let mut states = vec![state(&bench)];
    let turned =
        json!({ "podSelector": app("api"), "ingress": [{ "from": [{ "podSelector": app("db") }] }] });
    bench.api.edit(&policy("p"), json!({ "spec": turned }));
    while bench.step() {
        states.push(state(&bench));
    }
    states.dedup();
    assert_eq!(
        states.iter().map(|(ports, _, peer)| (*ports, *peer)).collect::<Vec<_>>(),
        [(1, false), (121, true)]
    );
}

#[test]
fn names_that_collide_in_ovn_get_their_own_port_groups() {
    let mut bench = with_pods();
    let long = "x".repeat(253);
    let policies = [
        ("a-b", "db"),
        ("a.b", "api"),
        ("1st", "db"),
        ("np1st", "api"),
        ("node", "db"),
        ("ovn.sg", "db"),
        (&long, "db"),
    ];
    bench.transact(&[ovsdb::Operation::insert("Port_Group").column("name", "ovn.sg.web").build()]);
    for (name, selects) in policies {
        add(&mut bench, &policy(name), json!({ "podSelector": app(selects) }));
    }
    bench.add_node("web", "192.0.2.99");
    bench.settle();
    for (name, selects) in policies {
        assert_eq!(selected(&bench, name), [format!("{selects}.web")], "{name}");
    }
    for other in ["node.web", "ovn.sg.web"] {
        assert_eq!(bench.ports_of(&bench.row("Port_Group", other).unwrap()), [""; 0], "{other}");
    }
    let next = super::restart(&mut bench, super::Families::V4);
    assert_eq!(bench.writes_of(next), 0);
}

#[test]
fn nothing_remains_of_a_policy_deleted_during_an_outage_or_switched_off() {
    for deleted in [true, false] {
        let mut bench = with_pods();
        let before = all_rows(&bench);
        add(&mut bench, &policy("p"), from_api());
        annotate(&mut bench, "enable_log", "true");
        annotate(&mut bench, "acl_log_meter_rate", "5");
        if deleted {
            bench.api.remove(&policy("p"));
        }
        restart_with(&mut bench, |config| config.enable_np = deleted);
        assert_eq!(all_rows(&bench), before);
        assert_eq!(bench.core().counters().commit.failures, 0);
        assert_eq!(bench.warned(&policy("p"), &["not enforced"]), !deleted);
    }
}

#[test]
fn annotations_set_logging_and_enforcement() {
    let mut bench = with_pods();
    add(&mut bench, &policy("p"), from_api());
    let logged = |bench: &Bench| {
        bench.rows("ACL").iter().filter(|acl| acl.get("log").unwrap().as_bool() == Some(true)).count()
    };
    let isolation = |bench: &Bench| bench.row("ACL", "web/p").unwrap();
    assert_eq!(logged(&bench), 0);
    annotate(&mut bench, "enable_log", "true");
    assert_eq!((logged(&bench), isolation(&bench).str("severity")), (1, Some("warning")));
    annotate(&mut bench, "log_acl_actions", "allow, drop");
    assert_eq!(logged(&bench), 3);
    for rate in [5, 7] {
        annotate(&mut bench, "acl_log_meter_rate", &rate.to_string());
        assert_eq!(isolation(&bench).str("meter"), Some("p.web_to-lport_meter"));
        assert_eq!(
            bench.rows("Meter_Band").iter().map(|band| band.i64("rate")).collect::<Vec<_>>(),
            [Some(rate)]
        );
    }
    annotate(&mut bench, "enable_log", "false");
    assert_eq!((logged(&bench), bench.rows("Meter").len()), (0, 0));

    restart_with(&mut bench, |config| config.np_lax = true);
    assert_eq!(isolation(&bench).str("match"), Some("outport == @p.web && (tcp || udp || sctp)"));
    annotate(&mut bench, "network_policy_enforcement", "strict");
    assert_eq!(isolation(&bench).str("match"), Some("outport == @p.web && ip"));
    assert!(bench.warned(&policy("p"), &["strict", "standard applies"]));
}

#[test]
fn a_policy_can_be_limited_to_networks() {
    let mut bench = two_nodes();
    add(
        &mut bench,
        &ObjectRef::namespaced(Kind::Nad, "web", "net"),
        json!({ "config": r#"{"type":"kube-ovn"}"# }),
    );
    add(&mut bench, &subnet("second"), json!({ "cidrBlock": "10.40.0.0/24", "provider": "net.web.ovn" }));
    bench.add_pod_with("a", "n-1", json!({ "k8s.v1.cni.cncf.io/networks": "net" }));
    add(&mut bench, &policy("p"), json!({ "podSelector": {} }));
    let both = ["a.web", "a.web.net.web.ovn"];
    for (networks, ports) in
        [("", &both[..]), ("ovn", &both[..1]), ("web/net", &both[1..]), ("ovn, net", &both)]
    {
        annotate(&mut bench, "network_policy_for", networks);
        assert_eq!(selected(&bench, "p"), ports, "{networks}");
    }
    assert!(bench.warned(&policy("p"), &["ovn, net", "all networks"]));
}

#[test]
fn an_invalid_ip_block_allows_nothing() {
    let mut bench = with_pods();
    let block = json!({ "ipBlock": { "cidr": "10.0.0.0/8", "except": ["10.1.0.0/16} || ip"] } });
    add(&mut bench, &policy("p"), json!({ "podSelector": {}, "ingress": [{ "from": [block] }] }));
    assert!(bench.row("ACL", "web/p").is_some() && !all_rows(&bench).contains("@p.web && ip4"));
    assert!(bench.warned(&policy("p"), &["allows nothing"]));
}

#[test]
fn a_pod_of_the_previous_plugin_is_a_peer_and_is_routed_to_its_node() {
    let mut bench = with_pods();
    add(&mut bench, &policy("p"), from_api());

    // A custom VPC may use the same range.
    add(&mut bench, &cluster(Kind::Vpc, "red"), json!({}));
    add(&mut bench, &cluster(Kind::Subnet, "red-net"), json!({ "vpc": "red", "cidrBlock": "10.244.2.0/24" }));
    let metadata = json!({ "annotations": { crds::keys::LOGICAL_SWITCH: "red-net" } });
    bench.api.create(&pod("tenant"), json!({ "metadata": metadata, "spec": { "nodeName": "n-1" } })).unwrap();
    bench.settle();
    assert_eq!(bench.api.annotation(&pod("tenant"), crds::keys::IP_ADDRESS), Some("10.244.2.2"));
    let rows_before = all_rows(&bench);

    let config = crate::model::config::Config {
        previous_pod_cidrs: vec!["10.244.0.0/16".parse().unwrap()],
        ..super::config(super::Families::V4)
    };
    bench.processes.iter_mut().for_each(|process| process.paused = true);
    let process = bench.start_with(super::Core::new(config));
    bench.elect(process);
    bench.settle();

    let report = |bench: &mut Bench, name: &str, ip: &str| {
        edit(bench, &pod(name), json!({ "status": { "podIPs": [{ "ip": ip }] } }));
        addresses(bench).iter().filter(|address| *address == ip).count()
    };
    assert_eq!(report(&mut bench, "api", "192.0.2.9"), 0, "it is outside the ranges");
    assert_eq!(report(&mut bench, "db", "10.244.1.8"), 1, "only the node's set has it");
    assert_eq!(report(&mut bench, "api", "10.244.1.9"), 2, "the policy's set has it too");

    let of_node = bench.row("Address_Set", "weir_previous.n_1.ip4").unwrap();
    assert_eq!(of_node.get("addresses").unwrap().set_strings().count(), 2);
    let policies = bench.rows("Logical_Router_Policy");
    let route =
        policies.iter().find(|row| row.str("match") == Some("ip4.dst == $weir_previous.n_1.ip4")).unwrap();
    let join_address = bench.api.annotation(&cluster(Kind::Node, "n-1"), crds::keys::IP_ADDRESS);
    assert_eq!(route.get("nexthops").unwrap().set_strings().next(), join_address);

    // A new sandbox gets Weir's address.
    report(&mut bench, "api", "10.16.0.3");
    assert!(!addresses(&bench).contains(&"10.244.1.9".into()));

    assert_eq!(report(&mut bench, "tenant", "10.244.2.2"), 0, "it has that address from Weir");

    restart_with(&mut bench, |_| ());
    assert_eq!(all_rows(&bench), rows_before);
}
