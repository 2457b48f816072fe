//! The `externalSubnets` of a NAT gateway after the first. Each gets an interface, and its EIPs use that.

use crds::gateway::networks::{self, CONFIG_KEY, MAX_NETWORKS, Network};
use crds::{keys, net};
use serde_json::json;

use super::workload::{Workload, attachment};
use crate::compile::build::report::{self, Outcome, invalid};
use crate::compile::view::View;
use crate::model::watched::VpcNatGateway;

/// A subnet that cannot be attached is reported, and does not hold up the others.
pub(super) fn attach(view: &dyn View, gateway: &VpcNatGateway, workload: &mut Workload<'_>) -> Outcome {
    let subnets = &gateway.spec.external_subnets;
    let mut outcome = Ok(());
    if subnets.len() > MAX_NETWORKS {
        outcome = invalid(format!("externalSubnets has more than {MAX_NETWORKS} entries"));
    }
    let mut attached: Vec<(String, Network)> = Vec::new();
    for name in subnets.iter().take(MAX_NETWORKS).skip(1) {
        let found = report::subnet(view, name)
            .and_then(|subnet| Ok((attachment(view, name, &subnet.spec.provider)?, subnet)));
        let ((definition, provider, _), subnet) = match found {
            Ok(found) => found,
            Err(problem) => {
                outcome = outcome.and(Err(problem));
                continue;
            }
        };
        // Subnets of one provider are on one network, and share its interface and gateway.
        if provider == workload.provider {
            continue;
        }
        if let Some((_, network)) = attached.iter_mut().find(|(other, _)| *other == provider) {
            network.cidrs.extend(super::cidrs(view, name));
            continue;
        }
        let interface = networks::interface(attached.len());
        workload.add_network(&format!("{definition}@{interface}"));
        workload.annotate(&keys::pod_key(&provider, "logical_switch"), name);
        workload.annotate(&keys::pod_key(&provider, "port_security"), "false");
        let network = Network {
            cidrs: super::cidrs(view, name),
            gateways: net::parse_dual_ips(subnet.gateway()).unwrap_or_default().iter().collect(),
        };
        workload.containers.forwards_ipv6 |= network.gateways.iter().any(|gateway| gateway.is_ipv6());
        attached.push((provider, network));
    }
    if !attached.is_empty() {
        workload.add_file(CONFIG_KEY, &attached.iter().map(|(_, network)| json!(network)).collect());
    }
    outcome
}
