//! The checked spec of an EgressIP.

use std::net::IpAddr;

use crds::EgressIpSpec;
use crds::net::{self, DualIps};
use ipnet::IpNet;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use serde::Deserialize;

use super::labels::Labels;
use super::selector::{PodSelector, Scope};
use super::watched::EgressIp;

/// Leaves room in the names of the generated Vips.
const MAX_NAME: usize = 200;

pub(crate) struct EgressSettings {
    pub(crate) pool: String,
    pub(crate) requested: DualIps,
    pub(crate) pods: PodSelector,
    /// Empty for all destinations.
    pub(crate) destinations: Vec<IpNet>,
    pub(crate) nodes: Labels,
}

impl EgressSettings {
    /// Those of the spec, or of the last valid one.
    pub(crate) fn in_effect(egress: &EgressIp) -> Option<Self> {
        if egress.meta.deleting_at.is_some() {
            return None;
        }
        Self::of(egress).ok().or_else(|| {
            let accepted = EgressIpSpec::deserialize(egress.status.accepted_spec.as_ref()?).ok()?;
            Self::parse(&accepted).ok()
        })
    }

    pub(crate) fn of(egress: &EgressIp) -> Result<Self, String> {
        if egress.meta.name.len() > MAX_NAME {
            return Err(format!("the name has more than {MAX_NAME} characters"));
        }
        Self::parse(&egress.spec)
    }

    fn parse(spec: &EgressIpSpec) -> Result<Self, String> {
        let pool = spec.pool.trim();
        if pool.is_empty() {
            return Err("pool is empty; name an IPPool or a Subnet".into());
        }
        // Whoever creates a pod chooses its labels, so those alone must not grant an address by accident.
        if spec.namespace_selector.is_none() {
            return Err("namespaceSelector is missing; use {} for all namespaces".into());
        }

        let mut requested = DualIps::default();
        if !spec.egress_ips.is_empty() {
            requested = net::parse_dual_ips(&spec.egress_ips.join(","))
                .map_err(|error| format!("egressIPs: {error}"))?;
        }

        let destinations: Vec<IpNet> =
            spec.destination_cidrs.iter().map(|text| destination(text)).collect::<Result<_, _>>()?;
        let pods = PodSelector {
            scope: Scope::Namespaces(labels("namespaceSelector", spec.namespace_selector.as_ref())?),
            labels: labels("podSelector", spec.pod_selector.as_ref())?,
            ..PodSelector::all()
        };
        let nodes = labels("nodeSelector", spec.node_selector.as_ref())?;

        Ok(Self { pool: pool.into(), requested, pods, destinations: IpNet::aggregate(&destinations), nodes })
    }

    /// Whether both claim a destination with the same rank. Listed destinations outrank the default.
    pub(crate) fn competes_with(&self, other: &Self) -> bool {
        let is_shared = |own: &IpNet| other.destinations.iter().any(|theirs| net::overlap(own, theirs));
        (self.destinations.is_empty() && other.destinations.is_empty())
            || self.destinations.iter().any(is_shared)
    }
}

fn destination(text: &str) -> Result<IpNet, String> {
    let text = text.trim();
    let parsed = text.parse::<IpNet>().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
    parsed.map(|net| net.trunc()).map_err(|_| format!("destinationCIDRs: {text:?} is not a CIDR"))
}

fn labels(field: &str, selector: Option<&LabelSelector>) -> Result<Labels, String> {
    let Some(selector) = selector else { return Ok(Labels::default()) };
    crds::selector::requirements(selector).map_err(|error| format!("{field}: {error}"))?;
    Ok(selector.into())
}
