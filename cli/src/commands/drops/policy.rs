//! Finds the policy and the rule behind an ACL's name.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::{Deserialize, Serialize};

use super::owners::only;
use crate::cluster::MetaExt;

/// The first part of an ACL's name, the kind and its resource.
const ADMIN_KINDS: [(&str, &str, &str); 3] = [
    ("anp", "AdminNetworkPolicy", "adminnetworkpolicies.policy.networking.k8s.io"),
    ("banp", "BaselineAdminNetworkPolicy", "baselineadminnetworkpolicies.policy.networking.k8s.io"),
    ("cnp", "ClusterNetworkPolicy", "clusternetworkpolicies.policy.networking.k8s.io"),
];
/// OVN's limit on an ACL's name. Longer names end in `...`.
const ACL_NAME: usize = 63;
/// What is kept of an admin policy's name, so that the rule's index fits.
const SHORT_NAME: usize = 40;

/// A policy of any kind, or a Subnet, as far as an ACL's name can refer to it.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct Candidate {
    metadata: ObjectMeta,
    spec: Rules,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
struct Rules {
    ingress: Vec<Rule>,
    egress: Vec<Rule>,
}

#[derive(Clone, Deserialize)]
struct Rule {
    name: Option<String>,
}

/// What denied a packet.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Policy {
    pub(super) kind: &'static str,
    pub(super) name: String,
    /// The position in `spec.ingress` or `spec.egress`. Only admin policies have rules that deny.
    pub(super) rule_index: Option<usize>,
    pub(super) rule: Option<String>,
}

impl Policy {
    /// `list` returns the objects of a resource. Without the object, the name stays as it was logged.
    pub(super) fn of(acl: &str, mut list: impl FnMut(&'static str) -> Vec<Candidate>) -> Self {
        let plain = |kind, name: &str| Self { kind, name: name.into(), rule_index: None, rule: None };
        if let Some(policy) = Self::admin(acl, &mut list) {
            return policy;
        }
        if let Some(start) = acl.strip_suffix("...") {
            for (kind, resource) in [("NetworkPolicy", "networkpolicies"), ("Subnet", "subnets.kubeovn.io")] {
                let names = list(resource).into_iter().map(|object| object.metadata.full_name());
                if let Some(name) = only(names.filter(|it| it.len() > ACL_NAME && it.starts_with(start))) {
                    return plain(kind, &name);
                }
            }
        }
        match acl.matches('/').count() {
            0 if acl != "<unnamed>" => plain("Subnet", acl),
            1 => plain("NetworkPolicy", acl),
            _ => plain("ACL", acl),
        }
    }

    /// Reads `KIND/NAME/DIRECTION/INDEX`.
    fn admin(acl: &str, list: impl FnOnce(&'static str) -> Vec<Candidate>) -> Option<Self> {
        let [prefix, name, direction, index] = *acl.split('/').collect::<Vec<_>>() else { return None };
        let (_, kind, resource) = ADMIN_KINDS.into_iter().find(|it| it.0 == prefix)?;
        let index: usize = index.parse().ok()?;
        let objects = list(resource);
        let object = only(objects.iter().filter(|object| {
            let full = object.metadata.name();
            full == name || full.get(..SHORT_NAME) == Some(name)
        }));
        let rule = object.and_then(|it| match direction {
            "ingress" => it.spec.ingress.get(index),
            "egress" => it.spec.egress.get(index),
            _ => None,
        });
        let name = object.map_or_else(|| name.into(), |it| it.metadata.full_name());
        Some(Self { kind, name, rule_index: Some(index), rule: rule.and_then(|rule| rule.name.clone()) })
    }
}
