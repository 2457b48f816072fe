use super::*;
use clap::Parser;

fn link(index: u32, name: &str, mtu: u32) -> Link {
    Link {
        index,
        name: name.into(),
        mac: None,
        mtu,
        up: true,
        running: true,
        kind: None,
        peer: None,
        controller: None,
        tx_queue_len: 0,
        alias: None,
    }
}

pub(in crate::node::init) fn address(index: u32, net: &str) -> Address {
    let net: ipnet::IpNet = net.parse().unwrap();
    let link_scope = match net.addr() {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    Address {
        index,
        net,
        peer: None,
        link_scope,
        tentative: false,
        duplicate: false,
        permanent: true,
        secondary: false,
        label: None,
    }
}

fn host() -> HostView {
    HostView {
        links: vec![link(1, "lo", 65536), link(2, "eth0", 1500), link(3, "eth1", 1600)],
        addresses: vec![
            address(2, "172.30.0.11/24"),
            address(3, "fe80::1/64"),
            address(3, "10.9.0.9/32"),
            address(3, "10.9.0.11/24"),
            address(3, "fd09::11/64"),
        ],
        routes: Vec::new(),
    }
}

fn flags(arguments: &[&str]) -> Flags {
    Flags::parse_from(std::iter::once("x").chain(arguments.iter().copied()))
}

#[test]
fn the_annotation_beats_the_flag_beats_the_nodes_address() {
    let mut node = NodeView { internal_ips: vec!["172.30.0.11".parse().unwrap()], ..NodeView::default() };
    let f = flags(&[]);
    let host = host();
    assert_eq!(selector(&f, &host, None).unwrap_err().step, "tunnel");
    assert_eq!(
        selector(&f, &host, Some(&node)).unwrap(),
        NicSelector::OwnerOf("172.30.0.11".parse().unwrap())
    );
    let f = flags(&["--iface=eth1"]);
    assert_eq!(selector(&f, &host, Some(&node)).unwrap(), NicSelector::Named("eth1".into()));
    node.annotations.insert(crds::keys::TUNNEL_INTERFACE.into(), "eth2".into());
    assert_eq!(selector(&f, &host, Some(&node)).unwrap(), NicSelector::Named("eth2".into()));
}

#[test]
fn a_nodes_new_address_is_followed() {
    let mut f = flags(&[]);
    f.env.pod_ip = Some("172.30.0.11".into());
    let node = NodeView { internal_ips: vec!["172.30.0.12".parse().unwrap()], ..NodeView::default() };
    let mut host = host();
    let owner = |host: &HostView, node: Option<&NodeView>| match selector(&f, host, node).unwrap() {
        NicSelector::OwnerOf(ip) => ip.to_string(),
        NicSelector::Named(name) => name,
    };
    assert_eq!(owner(&host, Some(&node)), "172.30.0.11", "the node has it still");
    host.addresses[0] = address(2, "172.30.0.12/24");
    assert_eq!(owner(&host, Some(&node)), "172.30.0.12");
    assert_eq!(owner(&host, None), "172.30.0.11", "nobody knows better");
    // kube-proxy holds it for a Service.
    host.links.push(link(9, "kube-ipvs0", 1500));
    host.addresses.insert(0, address(9, "172.30.0.11/32"));
    host.addresses.insert(0, address(9, "172.30.0.12/32"));
    assert_eq!(owner(&host, Some(&node)), "172.30.0.12");
    let found = find_link(&host, &selector(&f, &host, Some(&node)).unwrap()).map(|link| link.name.as_str());
    assert_eq!(found, Some("eth0"));
}

/// Each node has its address on loopback and advertises it through a routing protocol.
#[test]
fn a_node_whose_address_is_on_the_loopback_has_its_tunnels_there() {
    let mut f = flags(&[]);
    f.env.pod_ip = Some("10.255.0.11".into());
    let mut host = host();
    host.addresses.insert(0, address(1, "10.255.0.11/32"));
    let node = NodeView { internal_ips: vec!["10.255.0.11".parse().unwrap()], ..NodeView::default() };
    let chosen = |f: &Flags, host: &HostView| {
        let selector = selector(f, host, Some(&node)).unwrap();
        let link = find_link(host, &selector)?;
        choose(f, host, link, &selector)
            .map(|tunnel| format!("{} {}", tunnel.interface, tunnel.encap_ip))
            .ok()
    };
    assert_eq!(chosen(&f, &host).as_deref(), Some("lo 10.255.0.11"));
    let mut named = flags(&["--iface=lo", "--host-tunnel-src"]);
    named.env = f.env.clone();
    assert_eq!(chosen(&named, &host).as_deref(), Some("lo 10.255.0.11"), "by its name");
    assert_eq!(chosen(&flags(&["--iface=l.*"]), &host), None, "not by an expression");
    // Addresses that every node has are still ignored, and a NIC with the address is preferred.
    host.links.push(link(9, "kube-ipvs0", 1500));
    host.addresses.insert(0, address(9, "10.255.0.11/32"));
    assert_eq!(chosen(&f, &host).as_deref(), Some("lo 10.255.0.11"));
    host.addresses.push(address(2, "10.255.0.11/24"));
    assert_eq!(chosen(&f, &host).as_deref(), Some("eth0 10.255.0.11"));
}

/// The kernel takes IPv6 off a link that goes down, and IPv4 not.
#[test]
fn a_link_that_flaps_does_not_change_the_tunnels_family() {
    let mut f = flags(&[]);
    f.env.pod_ip = Some("fd09::11".into());
    let mut host = host();
    let ips = |ips: &[&str]| ips.iter().map(|ip| ip.parse().unwrap()).collect();
    let mut node =
        NodeView { internal_ips: ips(&["172.30.0.11", "fd09::10", "fd09::11"]), ..NodeView::default() };
    let owner = |host: &HostView, node: &NodeView| selector(&f, host, Some(node)).unwrap();
    let expected = NicSelector::OwnerOf("fd09::11".parse().unwrap());
    assert_eq!(owner(&host, &node), expected);
    host.addresses.retain(|address| address.net.addr().is_ipv4());
    assert_eq!(owner(&host, &node), expected, "the node's still, says the Node");
    assert_eq!(find_link(&host, &expected), None, "and what there is stays until it is back");
    node.internal_ips = ips(&["172.30.0.11", "fd09::12"]);
    assert_eq!(owner(&host, &node), NicSelector::OwnerOf("fd09::12".parse().unwrap()), "of its family first");
    node.internal_ips = ips(&["172.30.0.11"]);
    assert_eq!(owner(&host, &node), NicSelector::OwnerOf("172.30.0.11".parse().unwrap()));
}

#[test]
fn names_may_be_expressions() {
    let host = host();
    let named = |text: &str| find_link(&host, &NicSelector::Named(text.into())).map(|link| link.name.clone());
    assert_eq!(named("eth1").as_deref(), Some("eth1"));
    assert_eq!(named("bond.*,eth[1-9]").as_deref(), Some("eth1"));
    assert_eq!(named("eth").as_deref(), None);
    assert_eq!(named("(").as_deref(), None);
    let mut host = host;
    host.links.insert(0, link(9, "kube-ipvs0", 1500));
    host.links.insert(0, link(8, "ovn0", 1400));
    host.links.insert(0, link(7, "abc123_h", 1400));
    let any = find_link(&host, &NicSelector::Named(".*".into())).map(|link| link.name.clone());
    assert_eq!(find_link(&host, &NicSelector::Named("ovn0".into())), None, "not by its name either");
    assert_eq!(any.as_deref(), Some("eth0"), "never the loopback, our own links or kube-proxy's");
}

#[test]
fn host_addresses_are_skipped_unless_allowed() {
    let host = host();
    let eth1 = host.link("eth1").unwrap();
    assert_eq!(encap_ip(&host, eth1, false), Some("10.9.0.11".parse().unwrap()));
    assert_eq!(encap_ip(&host, eth1, true), Some("10.9.0.9".parse().unwrap()));
    assert_eq!(encap_ip(&host, host.link("lo").unwrap(), true), None);
}

#[test]
fn a_preferred_source_decides() {
    let mut host = host();
    let mut route = Route::new("10.9.0.0/24".parse().unwrap());
    route.link = Some(3);
    route.scope = Scope::Link;
    route.source = Some("10.9.0.12".parse().unwrap());
    host.routes.push(route);
    host.addresses.push(address(3, "10.9.0.12/24"));
    let eth1 = host.link("eth1").unwrap();
    assert_eq!(encap_ip(&host, eth1, false), Some("10.9.0.12".parse().unwrap()));
}

#[test]
fn the_mtu_is_what_the_encapsulation_leaves() {
    let v4 = "10.9.0.11".parse().unwrap();
    let v6 = "fd09::11".parse().unwrap();
    assert_eq!(pod_mtu(0, NetworkType::Geneve, 1500, v4), 1400);
    assert_eq!(pod_mtu(0, NetworkType::Geneve, 1500, v6), 1380);
    assert_eq!(pod_mtu(1300, NetworkType::Geneve, 1500, v6), 1300);
}

#[test]
fn node_networks_follow_the_default_address() {
    let mut node = NodeView::default();
    node.annotations.insert(
        crds::keys::NODE_NETWORKS.into(),
        r#"{"b":"10.9.0.30","a":"10.9.0.20","same":"10.9.0.11"}"#.into(),
    );
    let tunnel = Tunnel { interface: "eth1".into(), encap_ip: "10.9.0.11".parse().unwrap(), mtu: 1400 };
    let ids = external_ids(&tunnel, &node_networks(Some(&node)), true);
    assert_eq!(ids["ovn-encap-ip"], "10.9.0.11,10.9.0.20,10.9.0.30");
    assert_eq!(ids["ovn-encap-ip-default"], "10.9.0.11");
    let csum = |wanted| external_ids(&tunnel, &BTreeMap::new(), wanted)["ovn-encap-csum"].clone();
    assert_eq!([csum(true), csum(false)], ["true", "false"]);
    node.annotations.insert(crds::keys::NODE_NETWORKS.into(), "junk".into());
    assert!(node_networks(Some(&node)).is_empty());
}
