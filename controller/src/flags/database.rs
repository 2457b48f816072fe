//! OVN database endpoints and TLS files, from flags and the environment variables that Kube-OVN's start
//! script reads.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use ovsdb::TlsFiles;

use super::settings::{SettingError, invalid};

/// Where Kube-OVN mounts the Secret `kube-ovn-tls` (keys `cacert`, `cert`, `key`).
const TLS_DIRECTORY: &str = "/var/run/tls";
/// How often the files are checked for changes. A Secret takes up to a minute to reach a pod.
const TLS_RELOAD_INTERVAL: Duration = Duration::from_secs(10);

/// The flag and environment variables that locate a database.
struct Database {
    flag: &'static str,
    variable: &'static str,
    /// Host and port of its Service.
    service: (&'static str, &'static str),
    /// The default port for `OVN_DB_IPS`, and the variable that overrides it.
    port: (u16, &'static str),
}

const NORTHBOUND: Database = Database {
    flag: "--ovn-nb-addr",
    variable: "OVN_NB_ADDR",
    service: ("OVN_NB_SERVICE_HOST", "OVN_NB_SERVICE_PORT"),
    port: (6641, "KUBE_OVN_NB_PORT"),
};
const SOUTHBOUND: Database = Database {
    flag: "--ovn-sb-addr",
    variable: "OVN_SB_ADDR",
    service: ("OVN_SB_SERVICE_HOST", "OVN_SB_SERVICE_PORT"),
    port: (6642, "KUBE_OVN_SB_PORT"),
};

/// The northbound endpoints, which are required.
pub(super) fn nb_endpoints(
    flag: &str,
    env: &impl Fn(&str) -> Option<String>,
    ssl: bool,
) -> Result<String, SettingError> {
    endpoints(&NORTHBOUND, flag, env, ssl)?.ok_or_else(|| {
        let remedy =
            "specify --ovn-nb-addr=tcp:HOST:6641, or set OVN_DB_IPS to the addresses of the ovn-central nodes";
        invalid(NORTHBOUND.flag, "no northbound database is configured", remedy)
    })
}

/// The southbound endpoints, if configured.
pub(super) fn sb_endpoints(
    flag: &str,
    env: &impl Fn(&str) -> Option<String>,
    ssl: bool,
) -> Result<Option<String>, SettingError> {
    endpoints(&SOUTHBOUND, flag, env, ssl)
}

/// Resolves endpoints in the order of Kube-OVN's start script: the flag, `OVN_*_ADDR`, `OVN_DB_IPS`, the
/// Service's variables. With `ENABLE_SSL`, derived endpoints use `ssl:` and explicit `tcp:` is rejected.
fn endpoints(
    database: &Database,
    flag: &str,
    env: &impl Fn(&str) -> Option<String>,
    ssl: bool,
) -> Result<Option<String>, SettingError> {
    let scheme = if ssl { "ssl" } else { "tcp" };
    let endpoints = if !flag.is_empty() {
        flag.to_owned()
    } else if let Some(given) = env(database.variable) {
        given
    } else if let Some(ips) = env("OVN_DB_IPS") {
        let (default, variable) = database.port;
        let port = env(variable).map_or(Ok(default), |text| {
            text.parse().map_err(|_| invalid(variable, format!("`{text}` is not a port"), "specify a number"))
        })?;
        let mut list = Vec::new();
        for ip in ips.split(',').map(|ip| ip.trim().trim_matches(['[', ']'])) {
            let ip: IpAddr = ip.parse().map_err(|_| {
                invalid(
                    "OVN_DB_IPS",
                    format!("`{ip}` is not an IP address"),
                    "specify the members' IP addresses, separated by commas",
                )
            })?;
            list.push(format!("{scheme}:{}", SocketAddr::new(ip, port)));
        }
        list.join(",")
    } else if let Some(host) = env(database.service.0) {
        let port = env(database.service.1).unwrap_or_else(|| database.port.0.to_string());
        if host.contains(':') {
            format!("{scheme}:[{host}]:{port}")
        } else {
            format!("{scheme}:{host}:{port}")
        }
    } else {
        return Ok(None);
    };
    // Never fall back to plaintext because of a configuration mistake.
    if ssl && let Some(clear) = endpoints.split(',').map(str::trim).find(|e| e.starts_with("tcp:")) {
        return Err(invalid(
            "ENABLE_SSL",
            format!("TLS is enabled, but `{clear}` is not encrypted"),
            "specify ssl:HOST:PORT, or run ovn-central with ENABLE_SSL=false",
        ));
    }
    Ok(Some(endpoints))
}

/// The certificate files, if an endpoint needs them.
pub(super) fn tls(endpoints: &str, directory: &str) -> Option<TlsFiles> {
    endpoints.split(',').any(|e| e.trim().starts_with("ssl:")).then(|| {
        let directory = PathBuf::from(if directory.is_empty() { TLS_DIRECTORY } else { directory });
        TlsFiles::new(directory.join("cacert"))
            .identity(directory.join("cert"), directory.join("key"))
            .reconnect_when_changed(TLS_RELOAD_INTERVAL)
    })
}

#[cfg(test)]
mod tests {
    use rstest::rstest;

    use super::*;

    fn settings(
        flag: &str,
        env: &[(&str, &str)],
        ssl: bool,
    ) -> Result<(String, Option<TlsFiles>), SettingError> {
        let env = |name: &str| env.iter().find(|(n, _)| *n == name).map(|(_, v)| (*v).to_owned());
        let endpoints = nb_endpoints(flag, &env, ssl)?;
        let tls = tls(&endpoints, &env("WEIR_TLS_DIRECTORY").unwrap_or_default());
        Ok((endpoints, tls))
    }

    #[rstest]
    #[case("ssl:9.9.9.9:1", &[], false, "ssl:9.9.9.9:1")]
    #[case("ssl:9.9.9.9:1,unix:/s", &[], true, "ssl:9.9.9.9:1,unix:/s")]
    #[case("", &[("OVN_DB_IPS", "1.1.1.1,fd00::1")], true, "ssl:1.1.1.1:6641,ssl:[fd00::1]:6641")]
    #[case("", &[("OVN_DB_IPS", "1.1.1.1"), ("KUBE_OVN_NB_PORT", "7641")], true, "ssl:1.1.1.1:7641")]
    #[case("", &[("OVN_NB_SERVICE_HOST", "10.96.0.9")], true, "ssl:10.96.0.9:6641")]
    #[case("", &[("OVN_NB_SERVICE_HOST", "fd00::9")], true, "ssl:[fd00::9]:6641")]
    fn ssl_endpoints_use_the_mounted_certificates(
        #[case] flag: &str,
        #[case] env: &[(&str, &str)],
        #[case] ssl: bool,
        #[case] expected: &str,
    ) {
        let (endpoints, files) = settings(flag, env, ssl).unwrap();
        assert_eq!(endpoints, expected);
        let files = files.unwrap();
        assert_eq!(files.ca, PathBuf::from("/var/run/tls/cacert"));
        assert_eq!(files.identity, Some(("/var/run/tls/cert".into(), "/var/run/tls/key".into())));
    }

    #[test]
    fn other_endpoints_need_no_certificates() {
        assert_eq!(settings("tcp:1.1.1.1:1", &[], false).unwrap().1, None);
        assert_eq!(settings("unix:/s", &[], true).unwrap().1, None);
    }

    #[test]
    fn tcp_endpoints_are_rejected_with_enable_ssl() {
        let error = settings("ssl:1.1.1.1:1, tcp:1.1.1.2:1", &[], true).unwrap_err();
        assert_eq!(error.name, "ENABLE_SSL");
        assert!(error.to_string().contains("tcp:1.1.1.2:1"), "{error}");
    }

    #[test]
    fn tls_directory_can_be_overridden() {
        let files = settings("ssl:h:1", &[("WEIR_TLS_DIRECTORY", "/certs")], false).unwrap().1.unwrap();
        assert_eq!(files.ca, PathBuf::from("/certs/cacert"));
    }
}
