//! Settings validated from flags and the environment.
//!
//! Nothing reads either later, except that the Kubernetes client reads its own variables.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;

use super::addresses::{DualCidr, excludes, gateway};
use super::{Flags, database};
use crate::kube::leader_election::Timing;
use controller_core::model::io::{Config, DefaultUnderlay};

/// An invalid flag or environment variable.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{name}: {problem}; {remedy}")]
pub struct SettingError {
    /// The flag (`--default-cidr`) or variable (`OVN_DB_IPS`).
    pub name: String,
    /// What is wrong.
    pub problem: String,
    /// How to fix it.
    pub remedy: String,
}

pub(super) fn invalid(name: &str, problem: impl Into<String>, remedy: impl Into<String>) -> SettingError {
    SettingError { name: name.to_owned(), problem: problem.into(), remedy: remedy.into() }
}

/// The process configuration.
#[derive(Clone, Debug)]
pub struct Settings {
    /// For the pipeline core.
    pub core: Config,
    /// Northbound database: `tcp:…`, `ssl:…` or `unix:…`, comma separated.
    pub nb_endpoints: String,
    /// Certificate files, when an endpoint is `ssl:`.
    pub nb_tls: Option<ovsdb::TlsFiles>,
    /// Southbound database, for chassis; `None` if not configured.
    pub sb_endpoints: Option<String>,
    /// Its certificate files.
    pub sb_tls: Option<ovsdb::TlsFiles>,
    /// How long connecting to the database may take.
    pub nb_connect_timeout: Duration,
    /// How long one request to the database may take.
    pub nb_request_timeout: Duration,
    /// Idle time after which the database connection is probed.
    pub nb_probe_interval: Duration,
    /// Kubeconfig file, or the pod's service account.
    pub kubeconfig: Option<PathBuf>,
    /// Namespace of the Lease and of this pod.
    pub namespace: String,
    /// This pod's name (host name outside a pod).
    pub pod_name: String,
    /// This pod's UID, when the environment has it.
    pub pod_uid: Option<String>,
    /// Leadership timings.
    pub lease: Timing,
    /// Stay out of the leader election.
    pub standby: bool,
    /// Addresses of the HTTP server for probes and metrics.
    pub listen: Vec<SocketAddr>,
    /// Serve `/metrics`.
    pub metrics: bool,
    /// TLS configuration for `/metrics`, if enabled.
    pub secure: Option<Arc<rustls::ServerConfig>>,
    /// Unix socket of the diagnostics API.
    pub diagnostics_socket: PathBuf,
}

impl Settings {
    /// Validates flags and the environment. `env` reads a variable; empty values count as unset.
    ///
    /// # Errors
    /// The first invalid setting.
    pub fn new(flags: &Flags, env: impl Fn(&str) -> Option<String>) -> Result<Self, SettingError> {
        let env = |name: &str| env(name).map(|v| v.trim().to_owned()).filter(|v| !v.is_empty());
        let truthy =
            |name: &str| env(name).is_some_and(|v| matches!(v.as_str(), "true" | "1" | "True" | "TRUE"));
        let pod_name =
            env("POD_NAME").or_else(|| env("HOSTNAME")).unwrap_or_else(|| "kube-ovn-controller".to_owned());
        let namespace = env("POD_NAMESPACE").unwrap_or_else(|| "kube-system".to_owned());
        let ssl = truthy("ENABLE_SSL");
        let nb_endpoints = database::nb_endpoints(flags.text("ovn-nb-addr"), &env, ssl)?;
        let sb_endpoints = database::sb_endpoints(flags.text("ovn-sb-addr"), &env, ssl)?;
        Ok(Self {
            core: core_config(flags, &namespace)?,
            nb_tls: database::tls(&nb_endpoints, &env),
            nb_endpoints,
            sb_tls: sb_endpoints.as_deref().and_then(|endpoints| database::tls(endpoints, &env)),
            sb_endpoints,
            nb_connect_timeout: positive(flags, "ovsdb-con-timeout")?,
            nb_request_timeout: positive(flags, "ovn-timeout")?,
            nb_probe_interval: probe_interval(flags)?,
            kubeconfig: Some(flags.text("kubeconfig")).filter(|path| !path.is_empty()).map(PathBuf::from),
            namespace,
            pod_name: pod_name.clone(),
            pod_uid: env("POD_UID"),
            lease: timing(flags)?,
            standby: flags.bool("standby"),
            listen: listen(flags, &env, truthy("ENABLE_BIND_LOCAL_IP"))?,
            metrics: flags.bool("enable-metrics"),
            secure: tls_config(flags, &pod_name)?,
            diagnostics_socket: env("WEIR_DIAGNOSTICS_SOCKET")
                .unwrap_or_else(|| flags.text("diagnostics-socket").to_owned())
                .into(),
        })
    }
}

fn core_config(flags: &Flags, namespace: &str) -> Result<Config, SettingError> {
    let default = DualCidr::parse("--default-cidr", flags.text("default-cidr"))?;
    let join = DualCidr::parse("--node-switch-cidr", flags.text("node-switch-cidr"))?;
    let service = DualCidr::parse("--service-cluster-ip-range", flags.text("service-cluster-ip-range"))?;
    let named = [
        ("--default-cidr", &default),
        ("--node-switch-cidr", &join),
        ("--service-cluster-ip-range", &service),
    ];
    for (index, (name, cidr)) in named.iter().enumerate() {
        for (other_name, other) in named.iter().skip(index + 1) {
            if cidr.overlaps(other) {
                let remedy =
                    "choose ranges that do not overlap (the Service range must match the API server's)";
                return Err(invalid(name, format!("{cidr} overlaps {other_name}={other}"), remedy));
            }
        }
    }
    if default.families() != join.families() {
        let problem = format!("{join} does not match the IP families of --default-cidr={default}");
        return Err(invalid("--node-switch-cidr", problem, "specify one CIDR per IP family in both flags"));
    }
    let network_type = flags.text("network-type");
    match network_type {
        "geneve" | "vxlan" | "stt" | "vlan" => {}
        other => {
            return Err(invalid(
                "--network-type",
                format!("`{other}` is unknown"),
                "use geneve, vxlan, stt or vlan",
            ));
        }
    }
    let pod_nic_type = flags.text("pod-nic-type");
    if !matches!(pod_nic_type, "veth-pair" | "internal-port") {
        let problem = format!("`{pod_nic_type}` is not supported");
        return Err(invalid("--pod-nic-type", problem, "use veth-pair or internal-port"));
    }
    let underlay_names =
        if network_type == "vlan" { &["default-provider-name", "default-vlan-name"][..] } else { &[] };
    for name in ["default-ls", "node-switch", "cluster-router"].iter().chain(underlay_names) {
        let value = flags.text(name);
        let valid =
            !value.is_empty() && value.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-' | '.'));
        if !valid {
            let problem = format!("`{value}` is not a valid object name");
            return Err(invalid(
                &format!("--{name}"),
                problem,
                "use lower-case letters, digits, `-` and `.`",
            ));
        }
    }
    if flags.text("default-ls") == flags.text("node-switch") {
        let remedy = "use a different name for the join subnet (default: join)";
        return Err(invalid("--node-switch", "is the same as --default-ls", remedy));
    }
    excludes("--default-exclude-ips", flags.text("default-exclude-ips"))?;
    for part in flags.text("node-local-dns-ip").split(',').filter(|part| !part.is_empty()) {
        if part.trim().parse::<IpAddr>().is_err() {
            let problem = format!("`{part}` is not an IP address");
            return Err(invalid("--node-local-dns-ip", problem, "specify IP addresses separated by commas"));
        }
    }
    for part in flags.text("skip-conntrack-dst-cidrs").split(',').filter(|part| !part.is_empty()) {
        if part.trim().parse::<ipnet::IpNet>().is_err() {
            let problem = format!("`{part}` is not a CIDR");
            return Err(invalid("--skip-conntrack-dst-cidrs", problem, "specify CIDRs separated by commas"));
        }
    }
    let backoff = flags.number("northd-backoff-interval-ms");
    let northd_backoff_ms = u32::try_from(backoff).ok().filter(|ms| *ms <= 10_000).ok_or_else(|| {
        invalid(
            "--northd-backoff-interval-ms",
            format!("{backoff} ms is too long"),
            "use 0 to 10000 (default: 100)",
        )
    })?;
    let enforcement = flags.text("np-enforcement");
    if !matches!(enforcement, "standard" | "lax") {
        return Err(invalid(
            "--np-enforcement",
            format!("`{enforcement}` is unknown"),
            "use standard or lax",
        ));
    }
    let bfd = |name: &str, max: u32| {
        let value = flags.number(name);
        u32::try_from(value).ok().filter(|value| (1..=max).contains(value)).ok_or_else(|| {
            invalid(&format!("--{name}"), format!("{value} is out of range"), format!("use 1 to {max}"))
        })
    };
    let text = |name: &str| -> Arc<str> { flags.text(name).into() };
    Ok(Config {
        cluster_router: text("cluster-router"),
        node_switch: text("node-switch"),
        node_switch_cidr: join.to_string().into(),
        node_switch_gateway: gateway("--node-switch-gateway", flags.text("node-switch-gateway"), &join)?
            .into(),
        default_ls: text("default-ls"),
        default_cidr: default.to_string().into(),
        default_gateway: gateway("--default-gateway", flags.text("default-gateway"), &default)?.into(),
        default_exclude_ips: text("default-exclude-ips"),
        default_gateway_check: flags.bool("default-gateway-check"),
        external_gateway_switch: text("external-gateway-switch"),
        external_gateway_net: text("external-gateway-net"),
        external_gateway_vlan: vlan_id(flags, "external-gateway-vlanid")?,
        external_gateway_config_ns: text("external-gateway-config-ns"),
        enable_eip_snat: flags.bool("enable-eip-snat"),
        namespace: namespace.into(),
        image: text("image"),
        bfd_min_tx: bfd("bfd-min-tx", 60_000)?,
        bfd_min_rx: bfd("bfd-min-rx", 60_000)?,
        bfd_detect_mult: bfd("detect-mult", 255)?,
        service_cluster_ip_range: service.to_string().into(),
        network_type: text("network-type"),
        pod_nic_type: text("pod-nic-type"),
        enable_lb: flags.bool("enable-lb"),
        cluster_load_balancers: ["", "-session"].map(|session| {
            ["tcp", "udp", "sctp"].map(|protocol| text(&format!("cluster-{protocol}{session}-loadbalancer")))
        }),
        lb_prefer_local: flags.bool("enable-ovn-lb-prefer-local"),
        drop_invalid: flags.bool("drop-invalid-packets"),
        enable_np: flags.bool("enable-np"),
        enable_anp: flags.bool("enable-anp"),
        np_lax: enforcement == "lax",
        underlay: default_underlay(flags)?,
        enable_ecmp: flags.bool("enable-ecmp"),
        keep_vm_ip: flags.bool("keep-vm-ip"),
        live_migration: flags.bool("enable-live-migration-optimize"),
        port_security: flags.bool("enable-port-security"),
        ls_dnat_mod_dl_dst: flags.bool("ls-dnat-mod-dl-dst"),
        ls_ct_skip_dst_lport_ips: flags.bool("ls-ct-skip-dst-lport-ips"),
        node_local_dns_ip: text("node-local-dns-ip"),
        skip_conntrack_dst_cidrs: text("skip-conntrack-dst-cidrs"),
        northd_backoff_ms,
        seed: rand::random(),
        version: format!("v{}", env!("CARGO_PKG_VERSION")).into(),
    })
}

fn vlan_id(flags: &Flags, name: &str) -> Result<u16, SettingError> {
    let id = flags.number(name);
    u16::try_from(id).ok().filter(|id| *id <= 4095).ok_or_else(|| {
        invalid(&format!("--{name}"), format!("{id} is not a VLAN ID"), "use 0 (untagged) to 4095")
    })
}

fn default_underlay(flags: &Flags) -> Result<DefaultUnderlay, SettingError> {
    let provider = flags.text("default-provider-name").into();
    if flags.text("network-type") != "vlan" {
        return Ok(DefaultUnderlay { provider, ..DefaultUnderlay::default() });
    }
    let (logical_gateway, u2o) =
        (flags.bool("default-logical-gateway"), flags.bool("default-u2o-interconnection"));
    if logical_gateway && u2o {
        return Err(invalid(
            "--default-logical-gateway",
            "conflicts with --default-u2o-interconnection",
            "set only one of them",
        ));
    }
    let interface = flags.text("default-interface-name");
    if interface.is_empty() {
        return Err(invalid(
            "--network-type",
            "vlan requires --default-interface-name",
            "specify the nodes' NIC on the physical network",
        ));
    }
    Ok(DefaultUnderlay {
        provider,
        interface: interface.into(),
        exchange_link_name: flags.bool("default-exchange-link-name"),
        vlan: flags.text("default-vlan-name").into(),
        vlan_id: vlan_id(flags, "default-vlan-id")?,
        logical_gateway,
        u2o,
    })
}

fn positive(flags: &Flags, name: &str) -> Result<Duration, SettingError> {
    let value = flags.duration(name);
    if value.is_zero() {
        return Err(invalid(&format!("--{name}"), "zero is no time limit", "must not be zero"));
    }
    Ok(value)
}

fn probe_interval(flags: &Flags) -> Result<Duration, SettingError> {
    let probe = positive(flags, "ovsdb-inactivity-timeout")?;
    let connect = positive(flags, "ovsdb-con-timeout")?;
    if probe <= connect {
        let problem = format!("{probe:?} does not exceed --ovsdb-con-timeout={connect:?}");
        return Err(invalid(
            "--ovsdb-inactivity-timeout",
            problem,
            "increase it (the defaults are 10 and 3)",
        ));
    }
    Ok(probe)
}

fn timing(flags: &Flags) -> Result<Timing, SettingError> {
    let lease = positive(flags, "leader-elect-lease-duration")?;
    let renew = positive(flags, "leader-elect-renew-deadline")?;
    let retry = positive(flags, "leader-elect-retry-period")?;
    if lease <= renew {
        let problem = format!("{renew:?} is not shorter than --leader-elect-lease-duration={lease:?}");
        let remedy = "lower it so that a leader stops before another takes over (defaults: 15s, 10s, 2s)";
        return Err(invalid("--leader-elect-renew-deadline", problem, remedy));
    }
    if renew <= retry.mul_f64(1.2) {
        let problem =
            format!("{retry:?} leaves no second attempt before --leader-elect-renew-deadline={renew:?}");
        return Err(invalid("--leader-elect-retry-period", problem, "lower it (defaults: 15s, 10s, 2s)"));
    }
    if lease < Duration::from_secs(1) {
        let problem = format!("{lease:?} is below one second, the minimum for a Lease");
        return Err(invalid("--leader-elect-lease-duration", problem, "specify whole seconds"));
    }
    Ok(Timing { lease, renew, retry })
}

fn tls_config(flags: &Flags, pod_name: &str) -> Result<Option<Arc<rustls::ServerConfig>>, SettingError> {
    let suites: Vec<String> = flags.text("tls-cipher-suites").split(',').map(str::to_owned).collect();
    let terms = secure::Terms {
        min_version: flags.text("tls-min-version"),
        max_version: flags.text("tls-max-version"),
        cipher_suites: &suites,
    };
    let wanted = flags.bool("secure-serving").then(|| secure::server_config(terms, pod_name));
    wanted.transpose().map_err(|error| {
        let remedy = "fix the --tls-* flags, or remove them to use TLS 1.2 and 1.3 with default ciphers";
        invalid("--secure-serving", error.to_string(), remedy)
    })
}

fn listen(
    flags: &Flags,
    env: &impl Fn(&str) -> Option<String>,
    local: bool,
) -> Result<Vec<SocketAddr>, SettingError> {
    let port = u16::try_from(flags.number("pprof-port"))
        .map_err(|_| invalid("--pprof-port", "is not a valid port", "use 0 to 65535 (default: 10660)"))?;
    let ips = env("POD_IPS").or_else(|| env("POD_IP"));
    match ips.filter(|_| local) {
        None => {
            // One socket for both families; IPv4 alone where the kernel has no IPv6.
            let any = if std::path::Path::new("/proc/net/if_inet6").exists() {
                IpAddr::V6(Ipv6Addr::UNSPECIFIED)
            } else {
                IpAddr::V4(Ipv4Addr::UNSPECIFIED)
            };
            Ok(vec![SocketAddr::new(any, port)])
        }
        Some(ips) => ips
            .split(',')
            .map(|ip| {
                ip.trim().parse().map(|ip| SocketAddr::new(ip, port)).map_err(|_| {
                    let remedy = "fill it from status.podIPs, or set ENABLE_BIND_LOCAL_IP=false";
                    invalid("POD_IPS", format!("`{ip}` is not an IP address"), remedy)
                })
            })
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    fn build(arguments: &[&str], env: &[(&str, &str)]) -> Result<Settings, SettingError> {
        let flags =
            Flags::parse_from(std::iter::once("kube-ovn-controller").chain(arguments.iter().copied()))
                .unwrap();
        Settings::new(&flags, |name| env.iter().find(|(n, _)| *n == name).map(|(_, v)| (*v).to_owned()))
    }

    const NB: (&str, &str) = ("OVN_NB_ADDR", "tcp:127.0.0.1:6641");

    #[test]
    fn defaults_match_kube_ovn() {
        let settings = build(&[], &[NB]).unwrap();
        assert_eq!(&*settings.core.default_cidr, "10.16.0.0/16");
        assert_eq!(&*settings.core.node_switch, "join");
        assert_eq!(settings.namespace, "kube-system");
        assert_eq!(settings.listen[0].port(), 10660);
        assert_eq!(settings.lease.lease, Duration::from_secs(15));
        assert!(settings.metrics && settings.core.enable_lb);
    }

    #[rstest]
    #[case(&["--default-cidr=10.96.1.0/24"], "--default-cidr")]
    #[case(&["--node-switch-cidr=10.16.3.0/24"], "--default-cidr")]
    #[case(&["--service-cluster-ip-range=100.64.0.0/10"], "--node-switch-cidr")]
    #[case(&["--default-cidr=10.16.0.0/16,fd00:10:16::/112"], "--node-switch-cidr")]
    #[case(&["--default-cidr=nonsense"], "--default-cidr")]
    #[case(&["--default-cidr=10.1.0.0/16,10.2.0.0/16"], "--default-cidr")]
    #[case(&["--default-gateway=10.17.0.1"], "--default-gateway")]
    #[case(&["--default-gateway=10.16.0.1,10.16.0.2"], "--default-gateway")]
    #[case(&["--node-switch-gateway=x"], "--node-switch-gateway")]
    #[case(&["--default-exclude-ips=10.16.0.9..10.16.0.3"], "--default-exclude-ips")]
    #[case(&["--network-type=vlan"], "--network-type")]
    #[case(&["--network-type=gre"], "--network-type")]
    #[case(&["--pod-nic-type=dpdk-port"], "--pod-nic-type")]
    #[case(&["--default-ls=Bad_Name"], "--default-ls")]
    #[case(&["--default-ls=join"], "--node-switch")]
    #[case(&["--node-local-dns-ip=dns"], "--node-local-dns-ip")]
    #[case(&["--skip-conntrack-dst-cidrs=1.2.3.4/40"], "--skip-conntrack-dst-cidrs")]
    #[case(&["--ovsdb-inactivity-timeout=3"], "--ovsdb-inactivity-timeout")]
    #[case(&["--ovn-timeout=0"], "--ovn-timeout")]
    #[case(&["--leader-elect-renew-deadline=15s"], "--leader-elect-renew-deadline")]
    #[case(&["--leader-elect-retry-period=9s"], "--leader-elect-retry-period")]
    #[case(&["--pprof-port=99999"], "--pprof-port")]
    #[case(&["--northd-backoff-interval-ms=99999999999"], "--northd-backoff-interval-ms")]
    fn errors_name_the_flag_and_the_remedy(#[case] arguments: &[&str], #[case] name: &str) {
        let error = build(arguments, &[NB]).unwrap_err();
        assert_eq!(error.name, name, "{error}");
        assert!(!error.remedy.is_empty());
    }

    #[test]
    fn dual_stack_is_normalised() {
        let settings = build(
            &[
                "--default-cidr=FD00:10:16::5/112,10.16.0.0/16",
                "--node-switch-cidr=100.64.0.0/16,fd00:100:64::/112",
                "--service-cluster-ip-range=10.96.0.0/12,fd00:10:96::/112",
                "--default-gateway=fd00:10:16::1,10.16.0.1",
            ],
            &[NB],
        )
        .unwrap();
        assert_eq!(&*settings.core.default_cidr, "10.16.0.0/16,fd00:10:16::/112");
        assert_eq!(&*settings.core.default_gateway, "10.16.0.1,fd00:10:16::1");
    }

    #[rstest]
    #[case(&[], &[NB], None)]
    #[case(&["--ovn-sb-addr=tcp:192.0.2.9:6642"], &[NB], Some("tcp:192.0.2.9:6642"))]
    #[case(&[], &[NB, ("OVN_SB_ADDR", "tcp:127.0.0.1:6642")], Some("tcp:127.0.0.1:6642"))]
    #[case(&[], &[("OVN_DB_IPS", "1.1.1.1, fd00::1")], Some("tcp:1.1.1.1:6642,tcp:[fd00::1]:6642"))]
    #[case(&[], &[NB, ("OVN_SB_SERVICE_HOST", "10.96.0.9")], Some("tcp:10.96.0.9:6642"))]
    fn southbound_endpoints_are_optional(
        #[case] arguments: &[&str],
        #[case] env: &[(&str, &str)],
        #[case] expected: Option<&str>,
    ) {
        assert_eq!(build(arguments, env).unwrap().sb_endpoints.as_deref(), expected);
        let tls = build(&["--ovn-sb-addr=ssl:1.1.1.1:6642"], &[NB]).unwrap();
        assert!(tls.sb_tls.is_some() && tls.nb_tls.is_none());
    }

    #[rstest]
    #[case(&["--ovn-nb-addr=tcp:9.9.9.9:1"], &[NB], "tcp:9.9.9.9:1")]
    #[case(&[], &[NB, ("OVN_DB_IPS", "1.1.1.1")], "tcp:127.0.0.1:6641")]
    #[case(&[], &[("OVN_DB_IPS", "1.1.1.1, fd00::1")], "tcp:1.1.1.1:6641,tcp:[fd00::1]:6641")]
    #[case(&[], &[("OVN_NB_SERVICE_HOST", "10.96.0.9")], "tcp:10.96.0.9:6641")]
    #[case(&[], &[("OVN_NB_SERVICE_HOST", "fd00::9"), ("OVN_NB_SERVICE_PORT", "7")], "tcp:[fd00::9]:7")]
    fn northbound_endpoints_are_resolved_in_order(
        #[case] arguments: &[&str],
        #[case] env: &[(&str, &str)],
        #[case] expected: &str,
    ) {
        assert_eq!(build(arguments, env).unwrap().nb_endpoints, expected);
    }

    #[test]
    fn missing_or_invalid_database_settings_are_errors() {
        assert_eq!(build(&[], &[]).unwrap_err().name, "--ovn-nb-addr");
        assert_eq!(build(&[], &[NB, ("ENABLE_SSL", "true")]).unwrap_err().name, "ENABLE_SSL");
        assert!(build(&[], &[NB, ("ENABLE_SSL", "false")]).is_ok());
        assert_eq!(build(&[], &[("OVN_DB_IPS", "db.example")]).unwrap_err().name, "OVN_DB_IPS");
    }

    #[test]
    fn probes_listen_where_kube_ovn_does() {
        let env = [NB, ("ENABLE_BIND_LOCAL_IP", "true"), ("POD_IPS", "192.0.2.1,2001:db8::1")];
        let listen = build(&[], &env).unwrap().listen;
        assert_eq!(
            listen.iter().map(ToString::to_string).collect::<Vec<_>>(),
            ["192.0.2.1:10660", "[2001:db8::1]:10660"]
        );
        assert!(build(&[], &[NB, ("POD_IPS", "192.0.2.1")]).unwrap().listen[0].ip().is_unspecified());
    }
}
