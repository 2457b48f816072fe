//! The agent against real packets, in both families.

mod common;

use std::collections::BTreeSet;
use std::time::Instant;

use common::{FAMILIES, Family, Host, Network, config, eventually, silent};
use serde_json::{Value, json};

const INTERNET: &str = "198.51.100.1";

/// A NAT gateway with every kind of mapping.
fn nat(f: Family) -> Value {
    json!({
        "eips": (10..=13).map(|host| f.net(&format!("192.0.2.{host}/24"))).collect::<Vec<_>>(),
        "fips": [{"eip": f.ip("192.0.2.10"), "internal": f.ip("10.1.0.5")}],
        "dnats": [
            {"protocol": "tcp", "external": f.at("192.0.2.11", 8080), "backends": [f.at("10.1.0.6", 80), f.at("10.1.0.7", 80)]},
            {"protocol": "udp", "external": f.at("192.0.2.11", 53), "backends": [f.at("10.1.0.6", 5353)]},
        ],
        "snats": [
            {"cidr": f.net("10.1.0.0/24"), "eip": f.ip("192.0.2.12")},
            {"cidr": f.net("10.1.0.7/32"), "eip": f.ip("192.0.2.13")},
            {"cidr": f.net("10.1.0.7/32"), "eip": f.ip("192.0.2.11")},
        ],
    })
}

fn check_nat(network: &Network) {
    for f in FAMILIES {
        for (pod, eip) in [("10.1.0.5", "192.0.2.10"), ("10.1.0.6", "192.0.2.12"), ("10.1.0.7", "192.0.2.13")]
        {
            assert_eq!(network.pods.connect(f.ip(pod), f.at(INTERNET, 80)).client, f.ip(eip));
        }
        let fip = network.outside.connect(f.ip(INTERNET), f.at("192.0.2.10", 80));
        assert_eq!((fip.server, fip.client), (f.ip("10.1.0.5"), f.ip(INTERNET)));
        let backend = |_| network.outside.connect(f.ip(INTERNET), f.at("192.0.2.11", 8080)).server;
        assert_eq!(
            (0..40).map(backend).collect::<BTreeSet<_>>(),
            [f.ip("10.1.0.6"), f.ip("10.1.0.7")].into()
        );
    }
}

/// Everything that the agent owns, without handles.
fn state(network: &Network) -> BTreeSet<String> {
    let script = "nft list ruleset; ip -o address | cut -d' ' -f2-7; cat /proc/sys/net/ipv4/ip_forward
        for family in -4 -6; do ip $family route; ip $family route show table 100 | sed 's/^/100 /'; ip $family rule; done";
    network.gateway.sh(script).lines().map(str::to_owned).collect()
}

#[test]
fn translates_without_an_address_of_its_own() {
    let mut network = Network::new();
    network.write(&config(nat).to_string());
    network.start();
    network.wait_ready();
    check_nat(&network);
}

#[test]
fn hairpins_and_answers_for_itself() {
    let network = Network::with(&config(nat));
    for f in FAMILIES {
        for pod in ["10.1.0.5", "10.1.0.6"] {
            let fip = network.pods.connect(f.ip(pod), f.at("192.0.2.10", 80));
            assert_eq!((fip.server, fip.client), (f.ip("10.1.0.5"), f.ip("192.0.2.10")));
            assert_eq!(network.pods.connect(f.ip(pod), f.at("192.0.2.11", 8080)).client, f.ip("192.0.2.11"));
        }
        // A client on the gateway's own subnet.
        assert!(network.router.connect(f.ip("10.0.0.1"), f.at("192.0.2.10", 80)).echoes());
        for own in ["10.0.0.2", "192.0.2.12"] {
            assert_eq!(network.pods.connect(f.ip("10.1.0.6"), f.at(own, 80)).client, f.ip("10.1.0.6"));
        }
    }
}

#[test]
fn path_mtu_discovery_works_in_both_directions() {
    for narrow in ["eth0", "net1"] {
        let network = Network::with(&config(nat));
        // The peer keeps its MTU, so only the gateway can notify the sender.
        network.gateway.sh(&format!("ip link set {narrow} mtu 1300"));
        let (sender, from, to) = match narrow {
            "eth0" => (&network.outside, INTERNET, "192.0.2.10"),
            _ => (&network.pods, "10.1.0.6", INTERNET),
        };
        for f in FAMILIES {
            let socket = sender.udp(f.at(from, 0));
            eventually("the sender knows the MTU", || {
                socket.send_to(&[0; 1400], f.at(to, 9)).unwrap();
                sender.sh(&format!("ip route get {} from {}", f.ip(to), f.ip(from))).contains("mtu 1300")
            });
        }
    }
}

#[test]
fn a_nat_gateway_forwards_only_what_it_translates() {
    let network = Network::with(&config(|f| {
        json!({
            "eips": [f.net("192.0.2.10/24")],
            "routes": [{"cidr": f.net("10.1.0.0/24"), "via": f.ip("10.0.0.1")}],
            "snats": [{"cidr": f.net("10.1.0.5/32"), "eip": f.ip("192.0.2.10")}],
        })
    }));
    network.outside.route("10.0.0.0/8", "192.0.2.2");
    for f in FAMILIES {
        assert!(network.pods.connect(f.ip("10.1.0.5"), f.at(INTERNET, 80)).echoes());
        let outside = network.outside.udp(f.at(INTERNET, 9));
        let private =
            [("10.1.0.5", &network.pods), ("10.1.0.6", &network.pods), ("10.0.0.2", &network.gateway)]
                .map(|(address, host)| host.udp(f.at(address, 9)));
        private[1].send_to(b"out", f.at(INTERNET, 9)).unwrap();
        assert!(silent(&outside), "an untranslated source left");
        for socket in &private {
            outside.send_to(b"in", socket.local_addr().unwrap()).unwrap();
            assert!(silent(socket), "{socket:?} was reached from outside");
        }
    }
}

#[test]
fn an_egress_gateway_masquerades_all_but_the_listed_sources() {
    let egress = |pod: &'static str| config(move |f| json!({"egress": {"noSnat": [f.net(pod), f.net(pod)]}}));
    let mut network = Network::with(&egress("10.1.0.6/32"));
    network.outside.route("10.0.0.0/8", "192.0.2.2");
    let mut kept = Vec::new();
    for f in FAMILIES {
        let masqueraded = network.pods.connect(f.ip("10.1.0.5"), f.at(INTERNET, 80));
        assert_eq!(masqueraded.client, f.ip("192.0.2.2"));
        kept.push(masqueraded);
        assert_eq!(network.pods.connect(f.ip("10.1.0.6"), f.at(INTERNET, 80)).client, f.ip("10.1.0.6"));
        assert!(network.outside.connect(f.ip(INTERNET), f.at("10.1.0.6", 80)).echoes());
        let hidden = network.pods.udp(f.at("10.1.0.5", 9));
        network.outside.udp(f.at(INTERNET, 0)).send_to(b"in", f.at("10.1.0.5", 9)).unwrap();
        assert!(silent(&hidden));
    }
    let flows =
        FAMILIES.map(|f| (f, network.pods.udp(f.at("10.1.0.6", 9)), network.outside.udp(f.at(INTERNET, 9))));
    let sources_are = |source| {
        for (f, pod, outside) in &flows {
            pod.send_to(b"out", f.at(INTERNET, 9)).unwrap();
            assert_eq!(outside.recv_from(&mut [0; 8]).unwrap().1.ip(), f.ip(source));
        }
    };
    sources_are("10.1.0.6");
    network.apply(&egress("10.1.0.7/32"));
    sources_are("192.0.2.2");
    assert!(kept.iter_mut().all(common::Connection::echoes));
}

#[test]
fn a_change_ends_only_the_connections_of_changed_mappings() {
    let mut network = Network::with(&config(nat));
    let mut kept = Vec::new();
    for f in FAMILIES {
        kept.push(network.pods.connect(f.ip("10.1.0.6"), f.at(INTERNET, 80)));
        kept.push(network.pods.connect(f.ip("10.1.0.6"), f.at("192.0.2.11", 8080)));
        kept.push(network.outside.connect(f.ip(INTERNET), f.at("192.0.2.11", 8080)));
    }
    let clients = FAMILIES.map(|f| (f, network.outside.udp(f.at(INTERNET, 0))));
    let moved_to = |pod: &'static str| {
        config(move |f| {
            let mut config = nat(f);
            config["fips"][0]["internal"] = json!(f.ip(pod));
            config["dnats"][1]["backends"] = json!([f.at(pod, 5353)]);
            config
        })
    };
    for (round, pod) in ["10.1.0.6", "10.1.0.5", "10.1.0.7"].into_iter().enumerate() {
        // The last change happens while the agent is down.
        if round == 2 {
            network.stop();
            network.write(&moved_to(pod).to_string());
            network.start();
        }
        network.apply(&moved_to(pod));
        for (f, client) in &clients {
            let server = network.pods.udp(f.at(pod, 5353));
            for target in [f.at("192.0.2.11", 53), f.at("192.0.2.10", 5353)] {
                let other_client = network.outside.udp(f.at("192.0.2.1", target.port()));
                for client in [client, &other_client] {
                    client.send_to(b"in", target).unwrap();
                    server.recv(&mut [0; 8]).unwrap();
                }
            }
        }
        assert!(kept.iter_mut().all(common::Connection::echoes));
    }
    network.apply(&config(|_| json!({})));
    let left = network
        .gateway
        .sh("ip address; nft list ruleset; conntrack -L -f ipv4 --any-nat; conntrack -L -f ipv6 --any-nat");
    for f in FAMILIES {
        for eip in ["192.0.2.10", "192.0.2.11", "192.0.2.12"] {
            assert!(!left.contains(&f.ip(eip).to_string()), "{left}");
        }
        assert!(left.contains(&f.net("192.0.2.2/24")), "{left}");
    }
}

#[test]
fn a_restart_writes_nothing_and_keeps_connections() {
    let mut network = Network::with(&config(nat));
    let mut connections = FAMILIES.map(|f| network.pods.connect(f.ip("10.1.0.6"), f.at(INTERNET, 80)));
    let handles = network.gateway.sh("nft --handle list ruleset");
    network.stop();
    network.wait_problem("not running");
    check_nat(&network);
    network.start();
    network.wait_ready();
    assert!(connections.iter_mut().all(common::Connection::echoes));
    assert_eq!(network.gateway.sh("nft --handle list ruleset"), handles);
    assert_eq!(network.log().lines().count(), 1, "only that the configuration is applied");
}

#[test]
fn repairs_what_is_changed_by_hand() {
    let network = Network::with(&config(|f| {
        let mut config = nat(f);
        config["routes"] = json!([{"cidr": f.net("10.2.0.0/24"), "via": f.ip("10.0.0.1")}]);
        config["limits"] = json!([{"interface": "net1", "direction": "egress", "bitsPerSecond": 1_000_000_000, "burstBytes": 0}]);
        config
    }));
    let before = state(&network);
    for damage in [
        "nft flush chain inet weir-gateway limit-egress",
        "nft flush chain inet weir-gateway dnat-0; nft insert rule inet weir-gateway forward accept",
        "nft flush ruleset; echo 0 >/proc/sys/net/ipv4/ip_forward",
        "ip address del 192.0.2.10/32 dev net1; ip address del fd00:c0:0:2::a/128 dev net1",
        "ip route del 10.2.0.0/24; ip route replace default via 10.0.0.1; ip -6 route del default",
        "ip route flush table 100; ip rule del priority 100; ip -6 rule del priority 100",
    ] {
        let start = Instant::now();
        network.gateway.sh(damage);
        eventually(&format!("this is undone: {damage}"), || state(&network) == before);
        println!("{:.1} s to undo: {damage}", start.elapsed().as_secs_f64());
    }
    check_nat(&network);
}

#[test]
fn announces_at_start_and_when_an_eip_is_added() {
    let mut network = Network::new();
    network.gateway.address("net1", "192.0.2.2/24");
    network.gateway.sh("ip link set net1 address 02:00:00:00:00:02");
    // The outside host remembers a previous gateway, and sends nothing that would correct it.
    for address in
        ["192.0.2.2", "192.0.2.10", "192.0.2.11"].into_iter().flat_map(|a| FAMILIES.map(|f| f.ip(a)))
    {
        network
            .outside
            .sh(&format!("ip neighbour add {address} dev eth0 lladdr 02:00:00:00:00:01 nud stale"));
    }
    let learned = |network: &Network, address| {
        let entry = |f: &Family| network.outside.sh(&format!("ip neighbour show {}", f.ip(address)));
        FAMILIES.iter().all(|f| entry(f).contains("02:00:00:00:00:02"))
    };
    network.write(&config(|f| json!({"eips": [f.net("192.0.2.10/24")]})).to_string());
    network.start();
    eventually("the first addresses are announced", || {
        learned(&network, "192.0.2.10") && learned(&network, "192.0.2.2")
    });
    assert!(!learned(&network, "192.0.2.11"));
    network.apply(&config(nat));
    eventually("the new EIP is announced", || learned(&network, "192.0.2.11"));
}

#[test]
fn a_bad_configuration_keeps_what_is_in_force() {
    let mut network = Network::new();
    network.start();
    network.wait_problem("config.json: No such file");
    network.apply(&config(nat));
    let before = state(&network);
    let limit = |interface, rate| json!({"limits": [{"interface": interface, "direction": "egress", "bitsPerSecond": rate, "burstBytes": 0}]});
    for (text, problem) in [
        ("{".to_owned(), "EOF while parsing"),
        (json!({"fips": [{"eip": "192.0.2.10", "internal": "fd00::1"}]}).to_string(), "different families"),
        (json!({"eips": ["0.0.0.0/0"]}).to_string(), "not a usable unicast address"),
        (json!({"externalGateways": ["192.0.2.1", "192.0.2.3"]}).to_string(), "more than one"),
        (limit("net1 accept; flush ruleset", 8000).to_string(), "neither eth0 nor net1"),
        (limit("net1", 0).to_string(), "at least 8"),
        (config(|_| json!({"egress": {}})).to_string(), "net1 has no address"),
    ] {
        network.write(&text);
        network.wait_problem(problem);
        assert_eq!(state(&network), before);
    }
    network.apply(&config(nat));
    network.remove_config();
    network.wait_problem("No such file");
    network.gateway.sh("nft flush ruleset");
    eventually("the last good rules are back", || state(&network) == before);
    check_nat(&network);
}

#[test]
fn a_packet_counts_against_the_first_limit_that_it_matches() {
    const PACKETS: usize = 400;
    let limit = |direction, field: &str, cidr: String, rate: u64| json!({"interface": "net1", "direction": direction, field: cidr, "bitsPerSecond": rate, "burstBytes": 0});
    let network = Network::with(&config(|f| {
        let mut config = nat(f);
        // At one byte a second only the initial bucket passes, however slow the machine is.
        config["limits"] = json!([
            limit("egress", "source", f.net("192.0.2.10/32"), 10_000_000_000),
            limit("egress", "source", f.net("192.0.2.13/32"), u64::MAX),
            limit("egress", "source", f.net("192.0.2.0/24"), 8),
            limit("ingress", "destination", f.net("192.0.2.11/32"), 8),
        ]);
        config
    }));
    for f in FAMILIES {
        let passed = |sender: std::net::UdpSocket, to, receiver: std::net::UdpSocket| {
            let arrives = |_: &usize| sender.send_to(&[0; 1000], to).is_ok() && !silent(&receiver);
            (0..PACKETS).take_while(arrives).count()
        };
        let out = |pod| {
            passed(network.pods.udp(f.at(pod, 0)), f.at(INTERNET, 9), network.outside.udp(f.at(INTERNET, 9)))
        };
        let into =
            |eip, pod| passed(network.outside.udp(f.at(INTERNET, 0)), eip, network.pods.udp(f.at(pod, 5353)));
        assert!(network.pods.connect(f.ip("10.1.0.5"), f.at(INTERNET, 80)).echoes());
        assert!(network.outside.connect(f.ip(INTERNET), f.at("192.0.2.10", 80)).echoes());
        assert_eq!(
            [out("10.1.0.5"), out("10.1.0.7"), into(f.at("192.0.2.10", 5353), "10.1.0.5")],
            [PACKETS; 3]
        );
        for limited in [out("10.1.0.6"), into(f.at("192.0.2.11", 53), "10.1.0.6")] {
            assert!((120..140).contains(&limited), "{limited} packets passed a bucket of 128 KiB");
        }
    }
}

#[test]
fn only_the_active_replica_takes_the_eips() {
    let with_active = |address: &str| {
        let mut config = config(nat);
        config["active"] = json!(address);
        config
    };
    let mut network = Network::with(&with_active("10.0.0.3"));
    let has_eip = |network: &Network| network.gateway.sh("ip address").contains("192.0.2.10/");
    assert!(!has_eip(&network));
    network.apply(&with_active("10.0.0.2"));
    check_nat(&network);
    network.apply(&with_active("10.0.0.3"));
    assert!(!has_eip(&network));
}

/// A pair of switches announces its members' addresses, and sends from a shared one.
#[test]
fn vxlan_is_accepted_from_trusted_endpoints_without_a_route() {
    const ENDPOINTS: [&str; 3] = ["192.0.2.1", "192.0.2.9", "192.0.2.99"];
    let network = Network::with(&config(|f| json!({"egress": {"noSnat": [f.net("10.1.0.0/24")]}})));
    let trust = |endpoints: &[&str]| {
        network.apply_routing(&json!({"tunnelled": true, "evpn": {"vni": 7, "trustedEndpoints": endpoints}}));
    };
    trust(&[]);
    eventually("the bridge is up", || network.gateway.sh("ip -brief link show up").contains("br-vpn"));
    let link = network.gateway.sh("ip -brief link show br-vpn");
    let mac = link.split_whitespace().nth(2).unwrap();
    network.outside.sh(&format!(
        "ip address add 192.0.2.9/24 dev eth0; ip address add 192.0.2.99/24 dev eth0
        ip link add vpn up type vxlan id 7 remote 192.0.2.2 dstport 4789
        ip route add 10.1.0.5 dev vpn; ip neighbor add 10.1.0.5 lladdr {mac} dev vpn"
    ));
    let pod = network.pods.udp(Family::V4.at("10.1.0.5", 9));
    let sender = network.outside.udp(Family::V4.at(INTERNET, 9));
    let arrives_from = |endpoint| {
        network.outside.sh(&format!("ip route replace 192.0.2.2 dev eth0 src {endpoint}"));
        sender.send_to(b"hello", pod.local_addr().unwrap()).unwrap();
        !silent(&pod)
    };
    trust(&["192.0.2.0/28", "192.0.2.9/32"]);
    eventually("the range is trusted", || ENDPOINTS.map(arrives_from) == [true, true, false]);
    trust(&["192.0.2.9/32"]);
    eventually("one address is trusted", || ENDPOINTS.map(arrives_from) == [false, true, false]);
    trust(&[]);
    eventually("no address is trusted", || ENDPOINTS.map(arrives_from) == [false; 3]);
}

/// Both networks lead to the same outside address, and neither has a route to the other.
#[test]
fn each_eip_uses_its_own_external_network() {
    let mut network = Network::with(&config(nat));
    let second = Host::new();
    network.gateway.link("ext1", &second, "eth0");
    second.address("eth0", "203.0.113.1/24");
    second.address("lo", "198.51.100.1/32");
    second.serve();
    let further = json!([{
        "cidrs": FAMILIES.map(|f| f.net("203.0.113.0/24")),
        "gateways": FAMILIES.map(|f| f.ip("203.0.113.1")),
    }]);
    network.apply_file("networks.json", &further);
    check_nat(&network);
    network.apply(&config(|f| {
        json!({
            "eips": [f.net("192.0.2.12/24"), f.net("203.0.113.10/24"), f.net("203.0.113.11/24")],
            "fips": [{"eip": f.ip("203.0.113.10"), "internal": f.ip("10.1.0.5")}],
            "dnats": [{"protocol": "tcp", "external": f.at("203.0.113.11", 8080), "backends": [f.at("10.1.0.7", 80)]}],
            "snats": [
                {"cidr": f.net("10.1.0.0/24"), "eip": f.ip("203.0.113.11")},
                {"cidr": f.net("10.1.0.7/32"), "eip": f.ip("192.0.2.12")},
            ],
        })
    }));
    for f in FAMILIES {
        for (pod, eip) in
            [("10.1.0.5", "203.0.113.10"), ("10.1.0.6", "203.0.113.11"), ("10.1.0.7", "192.0.2.12")]
        {
            assert_eq!(network.pods.connect(f.ip(pod), f.at(INTERNET, 80)).client, f.ip(eip));
        }
        assert_eq!(second.connect(f.ip(INTERNET), f.at("203.0.113.10", 80)).server, f.ip("10.1.0.5"));
        // This backend's own connections leave through the first network.
        assert!(second.connect(f.ip(INTERNET), f.at("203.0.113.11", 8080)).echoes());
        assert_eq!(second.connect(f.ip(INTERNET), f.at("203.0.113.11", 80)).server, f.ip("203.0.113.11"));
        let hairpin = network.pods.connect(f.ip("10.1.0.6"), f.at("203.0.113.11", 8080));
        assert_eq!(hairpin.server, f.ip("10.1.0.7"));
    }
    network.apply(&config(nat));
    network.apply_file("networks.json", &json!([]));
    check_nat(&network);
    let left = network
        .gateway
        .sh("ip -o address show ext1 scope global; ip rule; ip -6 rule; ip route show table all");
    assert!(!left.contains("203.0.113.") && !left.contains("lookup 110"), "{left}");
}

#[test]
fn a_restarted_replica_keeps_the_eips_until_the_active_one_answers() {
    const PEER_MAC: &str = "02:00:00:00:00:03";
    let with_active = |address: &str| {
        let mut config = config(nat);
        config["active"] = json!(address);
        config
    };
    let group = json!({"replicas": [
        {"addresses": ["10.0.0.3"], "mac": PEER_MAC, "serving": true},
        {"addresses": ["10.0.0.2"], "mac": "02:00:00:00:00:02", "serving": true},
    ]});

    // As after a takeover, the pod has the EIPs although its configuration names the other replica.
    let mut network = Network::with(&with_active("10.0.0.2"));
    network.stop();
    network.write(&with_active("10.0.0.3").to_string());
    network.write_file(crds::gateway::bfd::CONFIG_KEY, &group);

    network.start_without_bfdd();
    eventually("the replica takes over", || {
        let log = network.log();
        assert!(!log.contains("removed the EIP"));
        log.contains("answering for the failed replicas {10.0.0.3}")
    });
    check_nat(&network);
    assert!(!network.log().contains("removed the EIP"));

    network
        .router
        .sh(&format!("ip link set gateway address {PEER_MAC}; ip address add 10.0.0.3/24 dev gateway"));
    eventually("the EIPs are given back", || !network.gateway.sh("ip address").contains("192.0.2.10/"));
}
