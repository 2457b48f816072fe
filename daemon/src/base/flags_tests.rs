use super::*;

fn parse(arguments: &[&str]) -> Flags {
    Flags::try_parse_from(std::iter::once("kube-ovn-daemon").chain(arguments.iter().copied())).unwrap()
}

#[test]
fn defaults_match_kube_ovn() {
    let flags = parse(&[]);
    assert!(!flags.install_cni_config);
    assert!(flags.encap_checksum && flags.enable_metrics && flags.enable_arp_detect_ip_conflict);
    assert_eq!(flags.pprof_port, 10665);
    assert_eq!(flags.dpdk_tunnel_iface, "br-phy");
    assert_eq!(flags.bind_socket, PathBuf::from("/run/openvswitch/kube-ovn-daemon.sock"));
    assert_eq!(flags.service_cluster_ip_range, "10.96.0.0/12");
    assert_eq!(flags.network_type, NetworkType::Geneve);
    assert!(flags.without_effect().is_empty());
}

#[test]
fn go_style_flags_parse() {
    let flags = parse(&[
        "--encap-checksum=false",
        "--enable-mirror",
        "--iface=eth1",
        "--mtu",
        "1300",
        "--network-type=vxlan",
        "--logtostderr=false",
        "--alsologtostderr=true",
        "--log_file=/var/log/kube-ovn/kube-ovn-cni.log",
        "--log_file_max_size=200",
        "-v=3",
    ]);
    assert!(!flags.encap_checksum && flags.enable_mirror);
    assert_eq!((flags.iface.as_str(), flags.mtu), ("eth1", 1300));
    assert_eq!(flags.network_type, NetworkType::Vxlan);
    assert_eq!(flags.klog.verbosity, 3);
    assert!(flags.without_effect().is_empty());
}

#[test]
fn the_last_of_a_repeated_flag_wins() {
    assert_eq!(parse(&["--mtu=1300", "--mtu=1400"]).mtu, 1400);
}

/// Kube-OVN's flags and their defaults.
const CONTRACT: [(&str, &str); 44] = [
    ("install-cni-config", "false"),
    ("cni-conf-dir", "/etc/cni/net.d"),
    ("cni-conf-file", "/kube-ovn/01-kube-ovn.conflist"),
    ("cni-conf-name", "01-kube-ovn.conflist"),
    ("iface", ""),
    ("host-tunnel-src", "false"),
    ("dpdk-tunnel-iface", "br-phy"),
    ("mtu", "0"),
    ("network-type", "geneve"),
    ("encap-checksum", "true"),
    ("enable-mirror", "false"),
    ("mirror-iface", "mirror0"),
    ("bind-socket", "/run/openvswitch/kube-ovn-daemon.sock"),
    ("ovs-socket", ""),
    ("kubeconfig", ""),
    ("service-cluster-ip-range", "10.96.0.0/12"),
    ("cluster-router", "ovn-cluster"),
    ("node-switch", "join"),
    ("default-provider-name", "provider"),
    ("default-interface-name", ""),
    ("external-gateway-config-ns", "kube-system"),
    ("external-gateway-switch", "external"),
    ("enable-pprof", "false"),
    ("pprof-port", "10665"),
    ("secure-serving", "false"),
    ("tls-min-version", ""),
    ("tls-max-version", ""),
    ("tls-cipher-suites", ""),
    ("enable-metrics", "true"),
    ("mac-learning-fallback", "false"),
    ("enable-arp-detect-ip-conflict", "true"),
    ("kubelet-dir", "/var/lib/kubelet"),
    ("enable-verbose-conn-check", "false"),
    ("tcp-conn-check-port", "8100"),
    ("udp-conn-check-port", "8101"),
    ("enable-tproxy", "true"),
    ("ovs-vsctl-concurrency", "100"),
    ("enable-ovn-ipsec", "false"),
    ("cert-manager-ipsec-cert", "false"),
    ("cert-manager-issuer-name", "kube-ovn"),
    ("ovn-ipsec-cert-duration", "63072000"),
    ("set-vxlan-tx-off", "false"),
    ("log-perm", "640"),
    ("non-primary-cni-mode", "false"),
];

#[test]
fn every_kube_ovn_flag_is_accepted_with_its_default() {
    let command = <Flags as clap::CommandFactory>::command();
    for (name, default) in CONTRACT {
        let argument = command.get_arguments().find(|argument| argument.get_long() == Some(name));
        let argument = argument.unwrap_or_else(|| panic!("--{name}"));
        let values: Vec<_> =
            argument.get_default_values().iter().map(|value| value.to_str().unwrap()).collect();
        assert_eq!(values.join(","), default, "--{name}");
        // In both Go syntaxes.
        let value = match default {
            "false" | "true" => "false",
            "" => "a",
            "geneve" => "stt",
            default => default,
        };
        parse(&[&format!("--{name}={value}")]);
        match default {
            // As in Go, a boolean's value after a space is a separate argument.
            "false" | "true" => parse(&[&format!("--{name}")]),
            _ => parse(&[&format!("--{name}"), value]),
        };
    }
}

/// No flag is silently ignored.
#[test]
fn flags_without_effect_are_reported() {
    let ineffective = |arguments: &[&str]| -> Vec<&str> {
        parse(arguments).without_effect().iter().map(|flag| flag.flag).collect()
    };
    for (name, value) in [
        ("default-interface-name", "eth1"),
        ("default-provider-name", "other"),
        ("enable-pprof", "true"),
        ("ovs-vsctl-concurrency", "5"),
        ("cert-manager-issuer-name", "other"),
        ("ovn-ipsec-cert-duration", "1"),
        // Set without the flag that they depend on.
        ("tls-min-version", "TLS12"),
        ("tls-max-version", "TLS13"),
        ("tls-cipher-suites", "TLS_AES_128_GCM_SHA256"),
        ("tcp-conn-check-port", "1"),
        ("udp-conn-check-port", "1"),
        ("log-perm", "600"),
        ("proxy-healthz-port", "1"),
    ] {
        let found = ineffective(&[&format!("--{name}={value}")]);
        assert!(found.len() == 1 && found[0].split(", ").any(|flag| flag == name), "--{name}: {found:?}");
    }
    assert_eq!(
        ineffective(&["--secure-serving", "--tls-min-version=TLS13", "--tls-cipher-suites=a"]),
        Vec::<&str>::new()
    );
    assert_eq!(ineffective(&["--enable-ovn-ipsec", "--ovn-ipsec-cert-duration=600"]), Vec::<&str>::new());
    assert_eq!(ineffective(&["--enable-verbose-conn-check", "--tcp-conn-check-port=1"]), Vec::<&str>::new());
    assert_eq!(ineffective(&["--log_file=/x", "--logtostderr=false", "--log-perm=600"]), Vec::<&str>::new());
}

/// The environment of Kube-OVN's kube-ovn-cni pod.
#[test]
fn every_kube_ovn_variable_is_read() {
    let command = <Flags as clap::CommandFactory>::command();
    let read: Vec<_> = command.get_arguments().filter_map(|argument| argument.get_env()?.to_str()).collect();
    for name in ["NODE_NAME", "POD_NAME", "POD_NAMESPACE", "POD_IP", "POD_IPS", "ENABLE_BIND_LOCAL_IP"] {
        assert!(read.contains(&name), "{name}");
    }
}

#[test]
fn overheads_match_kube_ovn() {
    assert_eq!(NetworkType::Geneve.overhead(false), 100);
    assert_eq!(NetworkType::Geneve.overhead(true), 120);
    assert_eq!(NetworkType::Vxlan.overhead(false), 50);
    assert_eq!(NetworkType::Stt.overhead(false), 72);
}

#[test]
fn a_bare_path_is_a_unix_endpoint() {
    assert_eq!(parse(&["--ovs-socket=/tmp/db.sock"]).ovs_endpoint(), "unix:/tmp/db.sock");
    assert_eq!(parse(&[]).ovs_endpoint(), "unix:/run/openvswitch/db.sock");
}

#[test]
fn refused_ports_are_ranges_and_can_be_none() {
    let flags = parse(&["--refused-tcp-ports=1-3, 80", "--refused-udp-ports="]);
    assert_eq!(flags.refused_tcp(), [(1, 3), (80, 80), (6641, 6649), (7471, 7471)]);
    assert_eq!(flags.refused_udp(), [(4789, 4789), (6081, 6081)], "an empty value opens nothing");
    assert_eq!(parse(&["--refused-tcp-ports=6641-6656,7471"]).refused_tcp(), [(6641, 6656), (7471, 7471)]);
    let encrypted = parse(&["--enable-ovn-ipsec", "--refused-udp-ports=6081"]);
    assert_eq!(encrypted.refused_udp(), [(500, 500), (4500, 4500), (4789, 4789), (6081, 6081)]);
    let default = crate::routing::Config::default();
    let flags = parse(&[]);
    assert_eq!((flags.refused_tcp(), flags.refused_udp()), (default.refused_tcp, default.refused_udp));
    for junk in ["x", "0", "70000", "3-1", "1-2-3"] {
        let argument = format!("--refused-tcp-ports={junk}");
        assert!(Flags::try_parse_from(["kube-ovn-daemon", argument.as_str()]).is_err(), "{junk}");
    }
}

#[test]
fn node_local_dns_ips_are_parsed() {
    let flags = parse(&["--node-local-dns-ip=169.254.20.10,fd00::10"]);
    assert_eq!(flags.node_local_dns_ip.0.len(), 2);
    assert!(parse(&["--node-local-dns-ip="]).node_local_dns_ip.0.is_empty());
    assert!(Flags::try_parse_from(["kube-ovn-daemon", "--node-local-dns-ip=x"]).is_err());
}

#[test]
fn the_node_is_named_by_either_variable() {
    let named = |arguments: &[&str]| parse(arguments).node_name();
    assert_eq!(named(&["--node-name=", "--kube-node-name=Older"]), "older");
    assert_eq!(named(&["--node-name=new", "--kube-node-name=older"]), "new");
    assert!(!named(&["--node-name=", "--kube-node-name="]).is_empty(), "the host's name");
}
