//! Finds the policy and the rule behind an ACL's name.

use serde::Serialize;
use serde_json::Value;

use super::owners::only;
use crate::kubectl::field;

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

pub(super) const SUBNETS: &str = "subnets.kubeovn.io";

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
    pub(super) fn of(acl: &str, mut list: impl FnMut(&'static str) -> Vec<Value>) -> Self {
        let plain = |kind, name: &str| Self { kind, name: name.into(), rule_index: None, rule: None };
        if let Some(policy) = Self::admin(acl, &mut list) {
            return policy;
        }
        if let Some(start) = acl.strip_suffix("...") {
            for (kind, resource) in [("NetworkPolicy", "networkpolicies"), ("Subnet", SUBNETS)] {
                let names = list(resource).into_iter().map(|object| full_name(&object));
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
    fn admin(acl: &str, list: impl FnOnce(&'static str) -> Vec<Value>) -> Option<Self> {
        let [prefix, name, direction, index] = *acl.split('/').collect::<Vec<_>>() else { return None };
        let (_, kind, resource) = ADMIN_KINDS.into_iter().find(|it| it.0 == prefix)?;
        let index = index.parse().ok()?;
        let objects = list(resource);
        let object = only(objects.iter().filter(|object| {
            let full = field(object, "/metadata/name");
            full == name || full.get(..SHORT_NAME) == Some(name)
        }));
        let rule = object.and_then(|it| it.pointer(&format!("/spec/{direction}/{index}/name"))?.as_str());
        let name = object.map_or_else(|| name.into(), full_name);
        Some(Self { kind, name, rule_index: Some(index), rule: rule.map(Into::into) })
    }
}

fn full_name(object: &Value) -> String {
    match (field(object, "/metadata/namespace"), field(object, "/metadata/name")) {
        ("", name) => name.into(),
        (namespace, name) => format!("{namespace}/{name}"),
    }
}
