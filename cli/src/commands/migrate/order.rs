//! Chooses whether the nodes or the databases switch first.
//!
//! Kube-OVN's `ovn-controller` stops following an `ovn-northd` of another release, and so learns no new pods.
//! Weir's can follow an older one. Where it can, Kube-OVN's `ovn-central` runs until the last node is switched.

use anyhow::{Context, Result};
use crds::ovn_release;
use serde::{Deserialize, Serialize};

use super::checks::Unsupported;
use super::plan::Plan;
use crate::cluster::Api;
use crate::commands::upgrade::order::DATABASES_FIRST;

pub(super) const DATABASES_CONFIG: &str = "ConfigMap/ovn-databases";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Order {
    #[default]
    DatabasesFirst,
    NodesFirst {
        /// The release of Kube-OVN's `ovn-northd`.
        northd: String,
    },
}

/// The OVN releases of the two images.
#[derive(Debug, Default)]
pub(super) struct Releases {
    pub(super) old: String,
    pub(super) new: String,
}

impl Releases {
    pub(super) fn order(&self, plan: &Plan) -> Order {
        if self.obstacle(plan).is_some() {
            return Order::DatabasesFirst;
        }
        Order::NodesFirst { northd: self.old.clone() }
    }

    /// What the operator must accept if the nodes will stop following the databases.
    pub(super) fn unsupported(&self, plan: &Plan) -> Option<Unsupported> {
        let obstacle = self.obstacle(plan).filter(|_| self.old != self.new)?;
        Some(Unsupported {
            name: DATABASES_FIRST.to_owned(),
            consequence: format!(
                "the databases switch first, because {obstacle}; until its turn, a node misses all changes, and new pods \
                 on other nodes cannot reach its pods"
            ),
            objects: vec![format!("OVN {} to {}", self.old, self.new)],
        })
    }

    /// Why the nodes cannot go first.
    fn obstacle(&self, plan: &Plan) -> Option<&'static str> {
        if !ovn_release::is_rolling_upgrade(&self.old, &self.new) {
            return Some("OVN supports no rolling upgrade between these releases");
        }

        plan.ipsec().map(|_| "IPsec needs Weir's ovn-central")
    }
}

/// The OVN release in a container.
pub(super) fn release(api: &Api, pod: &str, container: &'static str) -> Result<String> {
    let output = api.exec(pod, container, &["ovn-nbctl", "--version"])?;
    let output = String::from_utf8_lossy(&output);

    let version = output.split_whitespace().nth(1);
    version.map(str::to_owned).with_context(|| format!("ovn-nbctl in pod {pod} printed no version"))
}
