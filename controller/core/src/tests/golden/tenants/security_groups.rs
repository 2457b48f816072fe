//! SecurityGroups.

use rstest::rstest;

use super::*;
use crate::tests::golden::{edit, pod};

fn rule(policy: &str, more: Value) -> Value {
    let mut rule = json!({
        "policy": policy, "priority": 4, "ipVersion": "ipv4", "remoteType": "address", "remoteAddress": "10.9.0.0/16",
    });
    rule.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    rule
}

fn acls(bench: &Bench) -> Vec<String> {
    let mut all = columns(bench, "ACL", &["tier", "priority", "action", "match"]);
    all.retain(|acl| acl.contains("@ovn.sg.web "));
    all
}

fn members(bench: &Bench, group: &str) -> Vec<String> {
    bench.ports_of(&bench.row("Port_Group", &format!("ovn.sg.{group}")).expect(group))
}

#[test]
fn a_pod_is_isolated_until_its_group_exists_and_after_it_goes() {
    let mut bench = tenant();
    let before = all_rows(&bench);
    add_pod(
        &mut bench,
        "a",
        5,
        json!({ "ovn.kubernetes.io/security_groups": "web", "ovn.kubernetes.io/port_vips": "10.50.0.99" }),
    );
    assert_eq!(members(&bench, "kubeovn_deny_all"), ["a.web"]);
    assert!(bench.warned(&pod("a"), &["SecurityGroup web does not exist"]));

    let group = create(&mut bench, Kind::SecurityGroup, "web", json!({}));
    assert_ready(&bench, &group);
    assert_eq!(members(&bench, "web"), ["a.web"]);
    assert!(
        columns(&bench, "Address_Set", &["name", "addresses"])
            .contains(&"ovn.sg.web.associated.v4 10.50.0.5,10.50.0.99".into())
    );
    assert_quiet(&mut bench);

    delete(&mut bench, &group);
    assert_eq!(members(&bench, "kubeovn_deny_all"), ["a.web"]);
    bench.api.remove(&pod("a"));
    bench.settle();
    assert_eq!(all_rows(&bench), before);
}

#[test]
fn an_edit_is_one_transaction() {
    let mut bench = tenant();
    let group =
        create(&mut bench, Kind::SecurityGroup, "web", json!({ "ingressRules": [rule("allow", json!({}))] }));
    let tcp =
        json!({ "protocol": "tcp", "portRangeMin": 80, "portRangeMax": 90, "localAddress": "10.50.0.5" });
    let spec = json!({
        "tier": 1,
        "ingressRules": [rule("drop", tcp)],
        "egressRules": [rule("allow", json!({ "remoteType": "securityGroup", "remoteSecurityGroup": "web", "protocol": "icmp" }))],
    });
    assert_eq!(edit(&mut bench, &group, json!({ "spec": spec })).len(), 1);
    assert_eq!(
        acls(&bench),
        [
            "3 18480 allow-related inport == @ovn.sg.web && ip4.dst == $ovn.sg.web.associated.v4 && icmp4",
            "3 18480 drop outport == @ovn.sg.web && ip4.src == 10.9.0.0/16 && ip4.dst == 10.50.0.5/32 && 80 <= tcp.dst <= 90",
        ]
    );
}

#[rstest]
#[case(json!({ "remoteAddress": "10.9.0.0/16 || 1" }), "remoteAddress")]
#[case(json!({ "remoteAddress": "fd00::/64" }), "remoteAddress")]
#[case(json!({ "protocol": "tcp" }), "portRangeMin")]
#[case(json!({ "protocol": "gre" }), "protocol")]
#[case(json!({ "ipVersion": "" }), "ipVersion")]
fn an_invalid_rule_fails_closed(#[case] fault: Value, #[case] field: &str) {
    let mut bench = tenant();
    let spec =
        json!({ "ingressRules": [rule("allow", fault.clone())], "egressRules": [rule("drop", fault)] });
    let group = create(&mut bench, Kind::SecurityGroup, "web", spec);
    assert_problem(&bench, &group, "InvalidSpec", &format!("ingressRules[0]: {field}"));
    assert_eq!(acls(&bench), ["2 18480 drop inport == @ovn.sg.web && ip"]);
}

#[rstest]
#[case("deny", "drop", "True")]
#[case("Allow", "allow-related", "True")]
#[case("block", "drop", "False")]
fn a_rule_keeps_its_match_however_it_is_spelled(
    #[case] policy: &str,
    #[case] action: &str,
    #[case] ready: &str,
) {
    let mut bench = tenant();
    let words = json!({ "ipVersion": "IPv4", "remoteType": "Address", "protocol": "ICMP" });
    let rules = json!([rule(policy, words)]);
    let group = create(&mut bench, Kind::SecurityGroup, "web", json!({ "ingressRules": rules }));
    assert_eq!(
        acls(&bench),
        [format!("2 18480 {action} outport == @ovn.sg.web && ip4.src == 10.9.0.0/16 && icmp4")]
    );
    assert!(status(&bench, &group, "Ready").starts_with(ready));
    assert_eq!(bench.api.get(&group).unwrap()["spec"]["ingressRules"], rules);
}

#[rstest]
#[case("all", 9000, true)]
#[case("", 9000, true)]
#[case("all", 65535, false)]
fn ports_without_a_protocol_get_a_warning(#[case] protocol: &str, #[case] last: u16, #[case] warned: bool) {
    let mut bench = tenant();
    let ports = json!({ "protocol": protocol, "portRangeMin": 1, "portRangeMax": last });
    let group =
        create(&mut bench, Kind::SecurityGroup, "web", json!({ "ingressRules": [rule("allow", ports)] }));
    assert_eq!(acls(&bench), ["2 18480 allow-related outport == @ovn.sg.web && ip4.src == 10.9.0.0/16"]);
    assert_eq!(bench.warned(&group, &["ingressRules[0]", "every port"]), warned);
}

#[test]
fn missing_and_colliding_groups_are_named_and_recover() {
    let mut bench = tenant();
    let remote = rule("allow", json!({ "remoteType": "securityGroup", "remoteSecurityGroup": "a-b" }));
    let web = create(&mut bench, Kind::SecurityGroup, "web", json!({ "ingressRules": [remote] }));
    assert_problem(&bench, &web, "NotFound", "SecurityGroup a-b");
    let first = create(&mut bench, Kind::SecurityGroup, "a.b", json!({}));
    let second = create(&mut bench, Kind::SecurityGroup, "a-b", json!({}));
    assert_problem(&bench, &second, "Conflict", "a.b");
    assert_eq!(acls(&bench), [""; 0]);
    delete(&mut bench, &first);
    [&web, &second].into_iter().for_each(|group| assert_ready(&bench, group));
    assert_eq!(acls(&bench).len(), 1);
}

#[test]
fn kube_ovns_acls_are_replaced_in_one_transaction() {
    use ovsdb::{Operation, Uuid, Value as Column};
    let mut bench = tenant();
    bench.processes.iter_mut().for_each(|process| process.paused = true);
    let (acl, group) = (Uuid::from_u128(1), Uuid::from_u128(2));
    let ids =
        |pairs: &[(&'static str, &'static str)]| ("external_ids", Column::string_map(pairs.iter().copied()));
    let texts =
        [("direction", "to-lport"), ("action", "allow-related"), ("match", "outport == @ovn.sg.web && arp")];
    let columns = texts.map(|(name, text)| (name, Column::string(text))).into_iter();
    bench.transact(&[
        Operation::insert("ACL")
            .uuid(acl)
            .columns(columns.chain([("priority", Column::integer(2005)), ids(&[("parent", "ovn.sg.web")])]))
            .build(),
        Operation::insert("Port_Group")
            .uuid(group)
            .columns([
                ("name", Column::string("ovn.sg.web")),
                ("acls", Column::uuids([acl])),
                ids(&[("sg", "web")]),
            ])
            .build(),
    ]);
    let spec = json!({ "spec": { "ingressRules": [rule("allow", json!({}))] } });
    bench.api.create(&cluster(Kind::SecurityGroup, "web"), spec).unwrap();
    let process = restart(&mut bench, Families::V4);
    assert_eq!(bench.processes[process].transactions.len(), 2, "the epoch and the ACLs");
    assert_eq!(bench.row("Port_Group", "ovn.sg.web").unwrap().uuid, group);
    assert_eq!(acls(&bench), ["2 18480 allow-related outport == @ovn.sg.web && ip4.src == 10.9.0.0/16"]);
}
