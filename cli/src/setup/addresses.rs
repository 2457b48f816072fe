//! Chooses the Service, pod and join CIDRs.

use anyhow::{Context, Result};
use crds::net::overlap;
use ipnet::IpNet;
use serde_json::{Value, json};

use super::Findings;
use super::found::{Found, cidrs};
use super::values::previous_cidrs;
use crate::cluster::service_links;
use crate::util::json::field;

/// The values below `networking`. Those in `given` stay.
pub(super) fn choose(found: &Found, given: &Value, findings: &mut Findings) -> Result<Value> {
    let given_cidrs = |key: &str| cidrs(field(given, &format!("/networking/{key}")));
    let first_known = |sources: Vec<Vec<IpNet>>| sources.into_iter().find(|cidrs| !cidrs.is_empty());

    let of_flag = found.cidr_flag("--service-cluster-ip-range");
    let services = first_known(vec![given_cidrs("serviceCIDR"), found.service_cidrs.clone(), of_flag])
        .context("failed to find the cluster's Service CIDR; add --set networking.serviceCIDR=CIDR")?;

    let of_nodes: Vec<_> = found.surveys.values().flat_map(|survey| survey.networks("network")).collect();
    // A VPN often replaces the default route with a few large ones.
    let routes = found.surveys.values().flat_map(|survey| survey.networks("route"));
    let mut taken: Vec<_> = routes.filter(|net| net.prefix_len() > 8).collect();
    taken.extend(of_nodes.iter().chain(&services).copied().chain(service_links::default_ranges()));

    // Beside another plugin, the cluster's pod CIDR is that plugin's.
    let previous = previous_cidrs(given);
    let mut of_cluster = found.pod_cidrs();
    if given["networking"]["secondary"] == true || !previous.is_empty() {
        taken.extend(previous);
        taken.append(&mut of_cluster);
    }

    let pods = match first_known(vec![given_cidrs("podCIDR"), of_cluster]) {
        Some(pods) => pods,
        None => free(&services, ("10", 16), &taken).context("no pod CIDR is free; set networking.podCIDR")?,
    };
    taken.extend(&pods);

    let join = match first_known(vec![given_cidrs("joinCIDR")]) {
        Some(join) => join,
        None => free(&pods, ("100", 64), &taken).context("no join CIDR is free; set networking.joinCIDR")?,
    };

    let is_underlay = field(given, "/networking/mode").trim().eq_ignore_ascii_case("underlay");
    if !is_underlay {
        check_nodes("podCIDR", &pods, &of_nodes, findings);
    }
    check_nodes("joinCIDR", &join, &of_nodes, findings);
    findings
        .warnings
        .extend(service_links::overlap_warning(&[&of_nodes[..], &services, &pods, &join].concat()));

    Ok(
        json!({"family": family(&pods), "serviceCIDR": text(&services), "podCIDR": text(&pods), "joinCIDR": text(&join)}),
    )
}

/// For each family of `like`, the chart's default range or else the next that is free.
fn free(like: &[IpNet], (first, second): (&str, u8), taken: &[IpNet]) -> Option<Vec<IpNet>> {
    let of_family = |like: &IpNet| {
        let candidates = (second..128).map(|number| match like {
            IpNet::V4(_) => format!("{first}.{number}.0.0/16"),
            IpNet::V6(_) => format!("fd00:{first}:{number}::/112"),
        });
        candidates.flat_map(|text| text.parse()).find(|net| !taken.iter().any(|other| overlap(net, other)))
    };
    like.iter().map(of_family).collect()
}

fn check_nodes(key: &str, ranges: &[IpNet], of_nodes: &[IpNet], findings: &mut Findings) {
    for range in ranges {
        if let Some(network) = of_nodes.iter().find(|network| overlap(range, network)) {
            findings.problems.push(format!(
                "networking.{key} {range} overlaps {network}, in which a node has an address; set another range"
            ));
        }
    }
}

fn family(ranges: &[IpNet]) -> &'static str {
    match ranges {
        [IpNet::V4(_)] => "ipv4",
        [IpNet::V6(_)] => "ipv6",
        _ => "dual",
    }
}

fn text(ranges: &[IpNet]) -> String {
    ranges.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}
