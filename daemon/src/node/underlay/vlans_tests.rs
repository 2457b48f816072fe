use super::*;

fn desired(names: &[&str], preserve: bool) -> DesiredNetwork {
    DesiredNetwork {
        network: "net1".into(),
        nic: "eth0".into(),
        vlan_interfaces: names.iter().map(|name| (*name).to_owned()).collect(),
        preserve_vlans: preserve,
        ..DesiredNetwork::default()
    }
}

#[test]
fn ports_are_named_as_in_kube_ovn() {
    assert_eq!(port_name("br-net1", 100), "br-net1-vlan100");
    let long = port_name("br-net1", 1000);
    assert!(long.starts_with("kv1000-") && long.len() == 15, "{long}");
    assert_ne!(long, port_name("br-net2", 1000));
    assert_eq!(base32(b"foobar"), "mzxw6ytboi");
}

#[test]
fn names_encode_parent_and_id() {
    assert_eq!(parse_name("bond0.5"), Some(("bond0", 5)));
    for name in ["eth0", "eth0.", ".5", "eth0.0", "eth0.4095", "eth0.x"] {
        assert_eq!(parse_name(name), None, "{name}");
    }
}

#[test]
fn a_recreated_link_replaces_the_journal() {
    use ::host::testing::carried;
    let load = |addresses: &[&str]| Load::of(&carried(addresses, &[]), 7);
    let nets = |load: &Load| load.addresses.iter().map(ToString::to_string).collect::<Vec<_>>();
    let mut sub = SubInterface { name: "eth0.5".into(), ..SubInterface::default() };
    sub.renew(&load(&["10.5.0.11/24", "fd05::11/64"]));
    assert_eq!(
        (nets(&sub.load), sub.stale.is_empty()),
        (nets(&load(&["10.5.0.11/24", "fd05::11/64"])), true)
    );
    // The daemon crashed before deleting the link.
    let before = sub.clone();
    sub.renew(&before.load);
    assert_eq!(sub, before);
    sub.renew(&load(&["10.5.0.99/24"]));
    assert_eq!(nets(&sub.load), ["10.5.0.99/24", "fd05::11/64"]);
    assert_eq!(nets(&sub.stale), ["10.5.0.11/24"]);
    let text = serde_json::to_string(&sub).unwrap();
    assert_eq!(serde_json::from_str::<SubInterface>(&text).unwrap(), sub);
}

#[test]
fn the_spec_selects_the_vlans_to_keep() {
    let on_nic = [("eth0.5".to_owned(), 5), ("storage".to_owned(), 6)];
    let others = BTreeSet::from(["eth0.5".to_owned(), "storage".to_owned(), "eth1.7".to_owned()]);
    let none = BTreeMap::new();
    let ids = |desired: &DesiredNetwork, recorded: &BTreeMap<u16, SubInterface>| {
        wanted(desired, &on_nic, &others, recorded).map(|names| names.into_keys().collect::<Vec<_>>())
    };
    assert_eq!(ids(&desired(&[], false), &none).unwrap(), Vec::<u16>::new());
    assert_eq!(ids(&desired(&["storage", "late"], false), &none).unwrap(), [6]);
    assert_eq!(ids(&desired(&[], true), &none).unwrap(), [5], "only those named after the NIC");
    let error = ids(&desired(&["eth1.7"], false), &none).unwrap_err();
    assert!(error.to_string().contains("eth1.7"), "{error}");
    // The link has been replaced by its port.
    let recorded = BTreeMap::from([(9, SubInterface { name: "eth0.9".into(), ..SubInterface::default() })]);
    assert_eq!(ids(&desired(&["eth0.9"], true), &recorded).unwrap(), [5, 9]);
    let twice = BTreeMap::from([(5, SubInterface { name: "other".into(), ..SubInterface::default() })]);
    let error = ids(&desired(&["eth0.5", "other"], false), &twice).unwrap_err();
    assert!(error.to_string().contains("both VLAN 5"), "{error}");
}
