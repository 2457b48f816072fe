//! Settings validated from flags and the environment.
//!
//! Nothing reads either later, except that the Kubernetes client reads its own variables.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;

use super::config::core_config;
use super::table::Values;
use super::{Flags, database};
use crate::kube::leader_election::Timing;
use controller_core::model::config::Config;

/// An invalid flag or environment variable.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{name}: {problem}; {remedy}")]
pub struct SettingError {
    /// The flag (`--default-cidr`) or variable (`OVN_DB_IPS`).
    pub name: String,
    /// What is wrong.
    pub problem: String,
    /// How to fix it.
    pub(crate) remedy: String,
}

pub(super) fn invalid(name: &str, problem: impl Into<String>, remedy: impl Into<String>) -> SettingError {
    SettingError { name: name.to_owned(), problem: problem.into(), remedy: remedy.into() }
}

/// The text of a flag, or if that is empty, of the variable behind it. The chart passes variables, because it may be used
/// with an older image, which would reject a new flag.
pub(super) fn or_variable(flag: &str, variable: &str, env: &impl Fn(&str) -> Option<String>) -> String {
    if flag.is_empty() { env(variable).unwrap_or_default() } else { flag.to_owned() }
}

/// Reads a boolean variable as the daemon does.
pub(super) fn switch(name: &str, env: &impl Fn(&str) -> Option<String>) -> Result<bool, SettingError> {
    let text = env(name).unwrap_or_default();
    crds::spelling::switch(&text)
        .map_err(|_| invalid(name, format!("`{text}` is not a boolean"), "give true or false"))
}

/// Where the admission webhook listens.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Webhook {
    pub(crate) ip: IpAddr,
    pub(crate) port: u16,
    /// Whether the route through a Service is tried before the direct one.
    pub(crate) via_service: bool,
}

/// The process configuration.
#[derive(Clone, Debug)]
pub struct Settings {
    /// For the pipeline core.
    pub core: Config,
    /// Northbound database: `tcp:…`, `ssl:…` or `unix:…`, comma separated.
    pub(crate) nb_endpoints: String,
    /// Certificate files, when an endpoint is `ssl:`.
    pub(crate) nb_tls: Option<ovsdb::TlsFiles>,
    /// Southbound database, for chassis; `None` if not configured.
    pub(crate) sb_endpoints: Option<String>,
    /// The databases are the chart's own, which may still be moving to TLS.
    pub(crate) follows_members: bool,
    /// Its certificate files.
    pub(crate) sb_tls: Option<ovsdb::TlsFiles>,
    /// How long connecting to the database may take.
    pub(crate) nb_connect_timeout: Duration,
    /// How long one request to the database may take.
    pub(crate) nb_request_timeout: Duration,
    /// Idle time after which the database connection is probed.
    pub(crate) nb_probe_interval: Duration,
    /// Kubeconfig file, or the pod's service account.
    pub kubeconfig: Option<PathBuf>,
    /// Namespace of the Lease and of this pod.
    pub namespace: String,
    /// This pod's name (host name outside a pod).
    pub pod_name: String,
    /// This pod's UID, when the environment has it.
    pub(crate) pod_uid: Option<String>,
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
    pub(crate) diagnostics_socket: PathBuf,
    /// `None` if the webhook is off.
    pub(crate) webhook: Option<Webhook>,
    /// `--enable-external-vpc`.
    pub(crate) external_vpcs: bool,
}

impl Settings {
    /// Validates flags and the environment. `env` reads a variable; empty values count as unset.
    ///
    /// # Errors
    /// The first invalid setting.
    pub fn new(flags: &Flags, env: impl Fn(&str) -> Option<String>) -> Result<Self, SettingError> {
        let env = |name: &str| env(name).map(|v| v.trim().to_owned()).filter(|v| !v.is_empty());
        let pod_name =
            env("POD_NAME").or_else(|| env("HOSTNAME")).unwrap_or_else(|| "kube-ovn-controller".to_owned());
        let namespace = env("POD_NAMESPACE").unwrap_or_else(|| "kube-system".to_owned());
        let core = core_config(flags, &namespace, &env)?;

        let flags = &flags.values;
        let ssl = switch("ENABLE_SSL", &env)?;
        let nb_endpoints = database::nb_endpoints(&flags.ovn_nb_addr, &env, ssl)?;
        let sb_endpoints = database::sb_endpoints(&flags.ovn_sb_addr, &env, ssl)?;
        let tls_directory = or_variable(&flags.tls_directory, "WEIR_TLS_DIRECTORY", &env);

        Ok(Self {
            core,
            nb_tls: database::tls(&nb_endpoints, &tls_directory),
            nb_endpoints,
            sb_tls: sb_endpoints.as_deref().and_then(|endpoints| database::tls(endpoints, &tls_directory)),
            sb_endpoints,
            follows_members: ssl && switch("OVN_NODE_CERTIFICATES", &env)?,
            nb_connect_timeout: positive("--ovsdb-con-timeout", flags.ovsdb_con_timeout)?,
            nb_request_timeout: positive("--ovn-timeout", flags.ovn_timeout)?,
            nb_probe_interval: probe_interval(flags)?,
            kubeconfig: Some(&flags.kubeconfig).filter(|path| !path.is_empty()).map(PathBuf::from),
            namespace,
            pod_name: pod_name.clone(),
            pod_uid: env("POD_UID"),
            lease: timing(flags)?,
            standby: flags.standby,
            listen: listen(flags, &env, switch("ENABLE_BIND_LOCAL_IP", &env)?)?,
            metrics: flags.enable_metrics,
            secure: tls_config(flags, &pod_name)?,
            diagnostics_socket: env("WEIR_DIAGNOSTICS_SOCKET")
                .unwrap_or_else(|| flags.diagnostics_socket.clone())
                .into(),
            webhook: webhook(flags, &env)?,
            external_vpcs: flags.enable_external_vpc,
        })
    }
}

fn webhook(flags: &Values, env: &impl Fn(&str) -> Option<String>) -> Result<Option<Webhook>, SettingError> {
    let via_service = match &*or_variable(&flags.webhook_route, "WEIR_WEBHOOK_ROUTE", env).to_lowercase() {
        "" | "direct" => false,
        "service" => true,
        other => {
            return Err(invalid("--webhook-route", format!("`{other}` is unknown"), "use direct or service"));
        }
    };

    let port = or_variable(&flags.webhook_port, "WEIR_WEBHOOK_PORT", env);
    if port.is_empty() {
        return Ok(None);
    }
    let port = port
        .parse()
        .map_err(|_| invalid("--webhook-port", format!("`{port}` is not a port"), "give a number"))?;

    let ip = env("POD_IP").and_then(|ip| ip.parse().ok());
    let ip =
        ip.ok_or_else(|| invalid("POD_IP", "the webhook needs an address", "set it from status.podIP"))?;
    Ok(Some(Webhook { ip, port, via_service }))
}

fn positive(flag: &str, value: Duration) -> Result<Duration, SettingError> {
    if value.is_zero() {
        return Err(invalid(flag, "zero is no time limit", "must not be zero"));
    }
    Ok(value)
}

fn probe_interval(flags: &Values) -> Result<Duration, SettingError> {
    let probe = positive("--ovsdb-inactivity-timeout", flags.ovsdb_inactivity_timeout)?;
    let connect = positive("--ovsdb-con-timeout", flags.ovsdb_con_timeout)?;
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

fn timing(flags: &Values) -> Result<Timing, SettingError> {
    let lease = positive("--leader-elect-lease-duration", flags.leader_elect_lease_duration)?;
    let renew = positive("--leader-elect-renew-deadline", flags.leader_elect_renew_deadline)?;
    let retry = positive("--leader-elect-retry-period", flags.leader_elect_retry_period)?;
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

fn tls_config(flags: &Values, pod_name: &str) -> Result<Option<Arc<rustls::ServerConfig>>, SettingError> {
    let suites: Vec<String> = flags.tls_cipher_suites.split(',').map(str::to_owned).collect();
    let terms = runtime::serve::Terms {
        min_version: &flags.tls_min_version,
        max_version: &flags.tls_max_version,
        cipher_suites: &suites,
    };
    let wanted = flags.secure_serving.then(|| runtime::serve::server_config(terms, pod_name));
    wanted.transpose().map_err(|error| {
        let remedy = "fix the --tls-* flags, or remove them to use TLS 1.2 and 1.3 with default ciphers";
        invalid("--secure-serving", error.to_string(), remedy)
    })
}

fn listen(
    flags: &Values,
    env: &impl Fn(&str) -> Option<String>,
    local: bool,
) -> Result<Vec<SocketAddr>, SettingError> {
    let port = u16::try_from(flags.pprof_port)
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
    #[case(&["--skip-conntrack-dst-cidrs=10.0.0.0/8"], "--skip-conntrack-dst-cidrs")]
    #[case(&["--cert-manager-ipsec-cert"], "--cert-manager-ipsec-cert")]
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
    fn a_switch_is_read_as_the_daemon_reads_it() {
        let flows = |value| build(&[], &[NB, ("WEIR_FLOWS", value)]).ok().map(|settings| settings.core.flows);
        assert_eq!(
            ["1", "True", "0", "", "on"].map(flows),
            [Some(true), Some(true), Some(false), Some(false), None]
        );
    }

    #[test]
    fn a_flag_wins_over_its_variable() {
        let env = [
            NB,
            ("WEIR_FLOWS", "true"),
            ("OVERLAY_MTU", "1400"),
            ("WEIR_WEBHOOK_PORT", "1"),
            ("POD_IP", "::1"),
        ];
        let read = |arguments: &[&str]| {
            let settings = build(arguments, &env).ok()?;
            Some((settings.core.flows, settings.core.mtu?, settings.webhook?.port))
        };

        assert_eq!(read(&[]), Some((true, 1400, 1)));
        let flags = [
            "--enable-flow-records=false",
            "--overlay-mtu=1300",
            "--webhook-port=2",
            "--webhook-ordering=Any",
        ];
        assert_eq!(read(&flags), Some((false, 1300, 2)));
        assert_eq!(read(&["--webhook-route=tunnel"]), None);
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
