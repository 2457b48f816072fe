//! Validates the flags and variables that make up the core's configuration.

use std::net::IpAddr;
use std::str::FromStr;

use controller_core::model::config::{Config, DefaultUnderlay};

use super::Flags;
use super::addresses::{DualCidr, excludes, gateway};
use super::settings::{SettingError, invalid, or_variable, switch};
use super::table::Values;

const DATAPATH: &str = "OVS_DATAPATH_TYPE";
const MTU: &str = "OVERLAY_MTU";
const CLUSTER_DNS: &str = "WEIR_CLUSTER_DNS";

pub(super) fn core_config(
    given: &Flags,
    namespace: &str,
    env: &impl Fn(&str) -> Option<String>,
) -> Result<Config, SettingError> {
    let flags = &given.values;
    let default = DualCidr::parse("--default-cidr", &flags.default_cidr)?;
    let join = DualCidr::parse("--node-switch-cidr", &flags.node_switch_cidr)?;
    let service = DualCidr::parse("--service-cluster-ip-range", &flags.service_cluster_ip_range)?;
    check_ranges(&default, &join, &service)?;
    check_names_and_choices(flags)?;

    let backoff = flags.northd_backoff_interval_ms;
    let northd_backoff_ms = u32::try_from(backoff).ok().filter(|ms| *ms <= 10_000).ok_or_else(|| {
        invalid(
            "--northd-backoff-interval-ms",
            format!("{backoff} ms is too long"),
            "use 0 to 10000 (default: 100)",
        )
    })?;

    let enforcement = flags.np_enforcement.as_str();
    if !matches!(enforcement, "standard" | "lax") {
        return Err(invalid(
            "--np-enforcement",
            format!("`{enforcement}` is unknown"),
            "use standard or lax",
        ));
    }
    let bfd = |flag: &str, value: u64, max: u32| {
        u32::try_from(value)
            .ok()
            .filter(|value| (1..=max).contains(value))
            .ok_or_else(|| invalid(flag, format!("{value} is out of range"), format!("use 1 to {max}")))
    };

    let flows =
        if given.flows_given { flags.enable_flow_records } else { switch(crds::flows::ENABLED, env)? };

    let shards = shards(flags.service_shards.trim())?;
    let previous_pod_cidrs = or_variable(&flags.previous_pod_cidrs, "WEIR_PREVIOUS_POD_CIDRS", env);
    let pull_secrets = env("WEIR_IMAGE_PULL_SECRETS").unwrap_or_default();
    let nameservers = env(CLUSTER_DNS).unwrap_or_default();

    Ok(Config {
        cluster_router: flags.cluster_router.as_str().into(),
        node_switch: flags.node_switch.as_str().into(),
        node_switch_cidr: join.to_string().into(),
        node_switch_gateway: gateway("--node-switch-gateway", &flags.node_switch_gateway, &join)?.into(),
        default_ls: flags.default_ls.as_str().into(),
        default_cidr: default.to_string().into(),
        default_gateway: gateway("--default-gateway", &flags.default_gateway, &default)?.into(),
        default_exclude_ips: flags.default_exclude_ips.as_str().into(),
        default_gateway_check: flags.default_gateway_check,
        external_gateway_switch: flags.external_gateway_switch.as_str().into(),
        external_gateway_net: flags.external_gateway_net.as_str().into(),
        external_gateway_vlan: vlan_id("--external-gateway-vlanid", flags.external_gateway_vlanid)?,
        external_gateway_config_ns: flags.external_gateway_config_ns.as_str().into(),
        enable_eip_snat: flags.enable_eip_snat,
        namespace: namespace.into(),
        image: flags.image.as_str().into(),
        bfd_min_tx: bfd("--bfd-min-tx", flags.bfd_min_tx, 60_000)?,
        bfd_min_rx: bfd("--bfd-min-rx", flags.bfd_min_rx, 60_000)?,
        bfd_detect_mult: bfd("--detect-mult", flags.detect_mult, 255)?,
        service_cluster_ip_range: service.to_string().into(),
        network_type: flags.network_type.as_str().into(),
        pod_nic_type: flags.pod_nic_type.replace('_', "-").into(),
        enable_lb: flags.enable_lb,
        cluster_load_balancers: [
            [
                &flags.cluster_tcp_loadbalancer,
                &flags.cluster_udp_loadbalancer,
                &flags.cluster_sctp_loadbalancer,
            ],
            [
                &flags.cluster_tcp_session_loadbalancer,
                &flags.cluster_udp_session_loadbalancer,
                &flags.cluster_sctp_session_loadbalancer,
            ],
        ]
        .map(|names| names.map(|name| name.as_str().into())),
        lb_prefer_local: flags.enable_ovn_lb_prefer_local,
        enable_np: flags.enable_np,
        np_lax: enforcement == "lax",
        underlay: default_underlay(flags)?,
        enable_ecmp: flags.enable_ecmp,
        keep_vm_ip: flags.keep_vm_ip,
        ls_dnat_mod_dl_dst: flags.ls_dnat_mod_dl_dst,
        ls_ct_skip_dst_lport_ips: flags.ls_ct_skip_dst_lport_ips,
        node_local_dns_ip: flags.node_local_dns_ip.as_str().into(),
        northd_backoff_ms,
        userspace: userspace(&or_variable(&flags.datapath_type, DATAPATH, env))?,
        encrypted: flags.enable_ovn_ipsec,
        flow_based_tunnels: flags.flow_based_tunnels,
        secondary: flags.non_primary_cni_mode,
        previous_pod_cidrs: list(
            &previous_pod_cidrs,
            "--previous-pod-cidrs",
            "a CIDR",
            "give ADDRESS/LENGTH",
        )?,
        mtu: mtu(&or_variable(&flags.overlay_mtu, MTU, env))?,
        service_shards: shards.unwrap_or_default(),
        automatic_shards: shards.is_none(),
        provider_pools: flags.enable_lb_svc,
        flows,
        sample_percent: sample_percent(&or_variable(
            &flags.flow_sample_percent,
            "WEIR_FLOW_SAMPLE_PERCENT",
            env,
        ))?,
        pull_secrets: crds::spelling::entries(&pull_secrets).map(Into::into).collect(),
        nameservers: list(&nameservers, CLUSTER_DNS, "an IP address", "correct agent.clusterDNS")?,
        probe_sources: probe_sources(flags.probe_source_ips.trim())?,
        isolation: given.isolation()?,
        seed: rand::random(),
        version: format!("v{}", env!("CARGO_PKG_VERSION")).into(),
    })
}

fn check_ranges(default: &DualCidr, join: &DualCidr, service: &DualCidr) -> Result<(), SettingError> {
    let named =
        [("--default-cidr", default), ("--node-switch-cidr", join), ("--service-cluster-ip-range", service)];

    for (name, cidr) in [("--default-cidr", default), ("--node-switch-cidr", join)] {
        let nets = crds::net::parse_dual_cidrs(&cidr.to_string()).unwrap_or_default();
        if let Some(why) = nets.iter().find_map(crds::protected::unusable) {
            return Err(invalid(name, why, "choose another range"));
        }
    }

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
    Ok(())
}

fn check_names_and_choices(flags: &Values) -> Result<(), SettingError> {
    let network_type = flags.network_type.as_str();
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

    let pod_nic_type = flags.pod_nic_type.as_str();
    // Kubespray writes `veth_pair`.
    if !matches!(pod_nic_type, "veth-pair" | "veth_pair" | "internal-port") {
        let problem = format!("`{pod_nic_type}` is not supported");
        return Err(invalid("--pod-nic-type", problem, "use veth-pair or internal-port"));
    }

    let mut names = vec![
        ("--default-ls", &flags.default_ls),
        ("--node-switch", &flags.node_switch),
        ("--cluster-router", &flags.cluster_router),
    ];
    if network_type == "vlan" {
        names.push(("--default-provider-name", &flags.default_provider_name));
        names.push(("--default-vlan-name", &flags.default_vlan_name));
    }
    for (flag, value) in names {
        let valid =
            !value.is_empty() && value.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-' | '.'));
        if !valid {
            let problem = format!("`{value}` is not a valid object name");
            return Err(invalid(flag, problem, "use lower-case letters, digits, `-` and `.`"));
        }
    }
    if flags.default_ls == flags.node_switch {
        let remedy = "use a different name for the join subnet (default: join)";
        return Err(invalid("--node-switch", "is the same as --default-ls", remedy));
    }

    excludes("--default-exclude-ips", &flags.default_exclude_ips)?;
    for part in flags.node_local_dns_ip.split(',').filter(|part| !part.is_empty()) {
        if part.trim().parse::<IpAddr>().is_err() {
            let problem = format!("`{part}` is not an IP address");
            return Err(invalid("--node-local-dns-ip", problem, "specify IP addresses separated by commas"));
        }
    }

    if !flags.skip_conntrack_dst_cidrs.trim().is_empty() {
        return Err(invalid("--skip-conntrack-dst-cidrs", "OVN ignores it", "remove the flag"));
    }
    if flags.cert_manager_ipsec_cert {
        let remedy = "remove the flag, and put your CA into the Secret ovn-ipsec-ca";
        return Err(invalid("--cert-manager-ipsec-cert", "ovn-central signs the certificates", remedy));
    }
    Ok(())
}

fn list<T: FromStr>(text: &str, name: &str, expected: &str, remedy: &str) -> Result<Vec<T>, SettingError> {
    crds::spelling::entries(text)
        .map(|entry| entry.parse().map_err(|_| invalid(name, format!("`{entry}` is not {expected}"), remedy)))
        .collect()
}

fn userspace(datapath: &str) -> Result<Option<bool>, SettingError> {
    match datapath {
        "" => Ok(None),
        "system" => Ok(Some(false)),
        "netdev" => Ok(Some(true)),
        other => Err(invalid(DATAPATH, format!("`{other}` is unknown"), "use system or netdev")),
    }
}

fn mtu(text: &str) -> Result<Option<u16>, SettingError> {
    match text.parse() {
        Ok(0) => Ok(None),
        Ok(mtu) => Ok(Some(mtu)),
        Err(_) if text.is_empty() => Ok(None),
        Err(_) => Err(invalid(MTU, format!("`{text}` is not an MTU"), "give a number of bytes")),
    }
}

/// `None` for `auto`.
fn shards(text: &str) -> Result<Option<u8>, SettingError> {
    let number = (!text.eq_ignore_ascii_case("auto")).then(|| text.parse());
    number
        .transpose()
        .map_err(|_| invalid("--service-shards", format!("{text} is out of range"), "give 0 to 255, or auto"))
}

fn sample_percent(text: &str) -> Result<Option<u8>, SettingError> {
    match text.trim().trim_end_matches('%').parse() {
        Ok(100) => Ok(None),
        Ok(percent @ 1..100) => Ok(Some(percent)),
        _ if text.is_empty() => Ok(None),
        _ => Err(invalid("--flow-sample-percent", format!("`{text}` is out of range"), "give 1 to 100")),
    }
}

fn probe_sources(text: &str) -> Result<Vec<IpAddr>, SettingError> {
    let ips = crds::net::parse_dual_ips(text)
        .map_err(|error| invalid("--probe-source-ips", error.to_string(), "give one address per family"))?;
    Ok(ips.iter().collect())
}

fn vlan_id(flag: &str, id: u64) -> Result<u16, SettingError> {
    u16::try_from(id)
        .ok()
        .filter(|id| *id <= 4095)
        .ok_or_else(|| invalid(flag, format!("{id} is not a VLAN ID"), "use 0 (untagged) to 4095"))
}

fn default_underlay(flags: &Values) -> Result<DefaultUnderlay, SettingError> {
    let provider = flags.default_provider_name.as_str().into();
    if flags.network_type != "vlan" {
        return Ok(DefaultUnderlay { provider, ..DefaultUnderlay::default() });
    }
    let (logical_gateway, u2o) = (flags.default_logical_gateway, flags.default_u2o_interconnection);
    if logical_gateway && u2o {
        return Err(invalid(
            "--default-logical-gateway",
            "conflicts with --default-u2o-interconnection",
            "set only one of them",
        ));
    }
    let interface = flags.default_interface_name.as_str();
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
        exchange_link_name: flags.default_exchange_link_name,
        vlan: flags.default_vlan_name.as_str().into(),
        vlan_id: vlan_id("--default-vlan-id", flags.default_vlan_id)?,
        logical_gateway,
        u2o,
    })
}
