//! A subnet's status: address counts and ranges, and the rows and nodes that serve it.

use std::collections::BTreeMap;
use std::sync::Arc;

use crds::{Count, NatOutgoingPolicyRule};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::super::dhcp;
use super::querier::Querier;
use crate::compile::view::View;
use crate::model::projected::{SubnetView, Usage};

/// Counts and ranges of addresses.
pub(super) fn counters(usage: &Usage) -> BTreeMap<Arc<str>, serde_json::Value> {
    let count = |n: u128| Count::new(n).to_json();
    BTreeMap::from([
        ("v4availableIPs".into(), count(usage.v4_available)),
        ("v4usingIPs".into(), count(usage.v4_using)),
        ("v6availableIPs".into(), count(usage.v6_available)),
        ("v6usingIPs".into(), count(usage.v6_using)),
        ("v4availableIPrange".into(), json!(usage.v4_available_range)),
        ("v4usingIPrange".into(), json!(usage.v4_using_range)),
        ("v6availableIPrange".into(), json!(usage.v6_available_range)),
        ("v6usingIPrange".into(), json!(usage.v6_using_range)),
    ])
}

/// Condition reason: deletion is waiting for addresses to be released.
pub(super) const IN_USE: &str = "AddressesInUse";

/// Describes who uses the subnet's addresses. `None` if none are in use.
pub(super) fn held(usage: &Usage) -> Option<String> {
    let count = usage.v4_using.max(usage.v6_using).max(usage.holders.len() as u128);
    let first = usage.holders.iter().map(|holder| &**holder).collect::<Vec<_>>().join(", ");
    (count > 0).then(|| {
        format!(
            "Subnet deletion is waiting for {count} addresses in use by {first}{}; delete the objects \
             that use them",
            if count > usage.holders.len() as u128 { " and others" } else { "" }
        )
    })
}

/// The status fields for DHCP rows, the active gateway, the multicast querier and the ids of NAT rules.
pub(super) fn network(
    view: &dyn View,
    name: &Arc<str>,
    subnet: &SubnetView,
    active: Option<&str>,
    querier: &Querier,
) -> BTreeMap<Arc<str>, Value> {
    let uuid = |v4| {
        let row = subnet.spec.enable_dhcp.then(|| view.row_uuid(&dhcp::subnet_row(name, v4))).flatten();
        json!(row.as_deref().unwrap_or_default())
    };
    let rules = subnet.spec.nat_outgoing_policy_rules.iter().enumerate();
    let rules: Vec<Value> = rules.map(|(index, rule)| nat_rule(name, index, rule)).collect();
    let mut status = BTreeMap::from([
        ("activateGateway".into(), json!(active.unwrap_or_default())),
        ("dhcpV4OptionsUUID".into(), uuid(true)),
        ("dhcpV6OptionsUUID".into(), uuid(false)),
        ("natOutgoingPolicyRules".into(), json!(rules)),
    ]);
    if let Some((ip, mac)) = &querier.status {
        status.insert("mcastQuerierIP".into(), json!(ip));
        status.insert("mcastQuerierMAC".into(), json!(mac));
    }
    status
}

/// A rule with its id: the first 12 hex digits of the SHA-256 of the subnet's name, the rule's index and its
/// JSON.
fn nat_rule(subnet: &str, index: usize, rule: &NatOutgoingPolicyRule) -> Value {
    // Serializing this type cannot fail.
    let text = serde_json::to_string(rule).unwrap_or_default();
    let digest = Sha256::digest(format!("{subnet}{index}{text}"));
    let id: String = digest.iter().take(6).map(|byte| format!("{byte:02x}")).collect();
    json!({ "ruleID": id, "match": rule.r#match, "action": rule.action })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nat_rule_ids_depend_on_name_index_and_content() {
        let rule: NatOutgoingPolicyRule =
            serde_json::from_value(json!({ "match": { "srcIPs": "10.16.0.0/24" }, "action": "forward" }))
                .unwrap();
        assert_eq!(
            serde_json::to_string(&rule).unwrap(),
            r#"{"match":{"srcIPs":"10.16.0.0/24"},"action":"forward"}"#,
            "nodes of the original compute it from this text"
        );
        let id = |subnet: &str, index| nat_rule(subnet, index, &rule)["ruleID"].as_str().unwrap().to_owned();
        assert_eq!(id("s", 0).len(), 12);
        assert_ne!(id("s", 0), id("s", 1));
        assert_ne!(id("s", 0), id("t", 0));
    }
}
