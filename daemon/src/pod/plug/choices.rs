//! The pure parts of ADD: request validation and building the response.

use std::net::IpAddr;

use cni::api::{CniRequest, CniResponse, IpConfig, PLUGIN_TYPE};
use cni::error::code;
use ipnet::IpNet;

use super::desired::DesiredInterface;
use super::error::{PlugError, Stage};
use super::{names, vhost};

/// Validates the request fields that become names and paths.
pub(super) fn validate(request: &CniRequest) -> Result<(), PlugError> {
    let invalid =
        |message: &str| Err(PlugError::new(Stage::ValidateRequest, message).code(code::INVALID_ENVIRONMENT));
    if !is_container_id(&request.container_id) {
        return invalid("container_id is empty or has characters other than letters, digits, '_', '.', '-'");
    }
    if request.pod_name.is_empty() || request.pod_namespace.is_empty() {
        return invalid("pod_name and pod_namespace are required");
    }
    if request.net_ns.is_empty() {
        return invalid("net_ns is required");
    }
    if request.if_name.len() > 15
        || request.if_name.contains(|c: char| !c.is_ascii_graphic() || matches!(c, '/' | ':' | '%'))
        || request.if_name.starts_with('.')
    {
        return invalid("if_name is not a valid interface name");
    }
    let managed = request.cni_type == PLUGIN_TYPE || request.cni_type.is_empty();
    if !managed {
        return Ok(());
    }
    if !request.device_id.is_empty() || !request.vf_driver.is_empty() {
        let message = "hardware offload of SR-IOV virtual functions (deviceID, vf_driver) is not supported";
        return Err(PlugError::new(Stage::ValidateRequest, message).code(code::INVALID_CONFIG).remedy(
            "remove deviceID and vf_driver, or use the plugin sriov or host-device with kube-ovn as its IPAM",
        ));
    }
    vhost::Socket::of(request).map(drop)
}

/// As the CNI specification defines it.
pub(super) fn is_container_id(id: &str) -> bool {
    id.starts_with(|c: char| c.is_ascii_alphanumeric())
        && id.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-'))
}

/// Redacts sandbox-specific names, which would prevent events from being aggregated.
pub(super) fn redact(message: &str, request: &CniRequest) -> String {
    names::all(&request.container_id, &request.if_name)
        .iter()
        .chain([&request.container_id, &request.net_ns, &request.device_id])
        .filter(|secret| !secret.is_empty())
        .fold(message.to_owned(), |text, secret| text.replace(secret.as_str(), "<redacted>"))
}

pub(super) fn api_routes(routes: &[(Option<IpNet>, Option<IpAddr>)]) -> Vec<cni::api::Route> {
    routes
        .iter()
        .map(|(dst, gw)| cni::api::Route {
            dst: dst.map(|net| net.to_string()).unwrap_or_default(),
            gw: gw.map(|ip| ip.to_string()).unwrap_or_default(),
        })
        .collect()
}

pub(super) fn answer(
    wanted: &DesiredInterface,
    nic: &str,
    mtu: i64,
    routes: Vec<cni::api::Route>,
) -> CniResponse {
    let ips = wanted
        .addresses
        .iter()
        .zip(&wanted.cidrs)
        .map(|(net, cidr)| {
            let gateway = wanted.gateways.iter().find(|ip| ip.is_ipv6() == net.addr().is_ipv6());
            IpConfig {
                protocol: if net.addr().is_ipv6() { "IPv6" } else { "IPv4" }.to_owned(),
                ip: net.addr().to_string(),
                cidr: cidr.to_string(),
                gateway: gateway
                    .filter(|_| wanted.default_route)
                    .map(|gateway| gateway.to_string())
                    .unwrap_or_default(),
            }
        })
        .collect();
    CniResponse {
        ips,
        mac_address: wanted.mac.to_string(),
        nicname: nic.to_owned(),
        routes,
        mtu,
        ..CniResponse::default()
    }
    .with_joined()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn container_ids_follow_the_specification() {
        assert!(is_container_id("abc-1.2_3"));
        for bad in ["", "-a", "a/b", "a b", "é"] {
            assert!(!is_container_id(bad), "{bad}");
        }
    }

    fn plain() -> CniRequest {
        CniRequest {
            cni_type: PLUGIN_TYPE.into(),
            container_id: "c".into(),
            pod_name: "p".into(),
            pod_namespace: "n".into(),
            net_ns: "/run/netns/x".into(),
            if_name: "eth0".into(),
            ..CniRequest::default()
        }
    }

    /// The fields are parsed, but rejected if Weir would have to create such a device.
    #[test]
    fn hardware_offload_is_rejected_with_a_remedy() {
        validate(&plain()).unwrap();
        let requests = [
            CniRequest { device_id: "0000:01:00.2".into(), ..plain() },
            CniRequest { vf_driver: "vfio-pci".into(), ..plain() },
        ];
        for request in requests {
            let error = validate(&request).unwrap_err();
            assert_eq!((error.code, error.stage), (7, Stage::ValidateRequest));
            assert!(error.message.contains("not supported") && !error.remedy.is_empty(), "{error}");
            // They are accepted when Weir only does IPAM.
            validate(&CniRequest { cni_type: "sriov".into(), ..request }).unwrap();
        }
    }

    #[test]
    fn events_carry_nothing_that_is_unique_to_a_sandbox() {
        let request = CniRequest {
            container_id: "0123456789abcdef".into(),
            if_name: "eth0".into(),
            net_ns: "/run/netns/cni-1".into(),
            ..CniRequest::default()
        };
        let text = redact("create veth 0123456789ab_h in /run/netns/cni-1 of 0123456789abcdef", &request);
        assert_eq!(text, "create veth <redacted> in <redacted> of <redacted>");
    }
}
