//! Reads the added fields of a spec, of which some may have the wrong type.
//!
//! The API server checks those types, but not in an object that it stored before the schema had the field. Such an
//! object must stay readable, and the controller reports the field.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value, json};

/// Reads each field by itself, so that an unreadable one resets no other.
pub(crate) fn added_fields<'de, D: Deserializer<'de>, A: DeserializeOwned + Default>(
    deserializer: D,
) -> Result<A, D::Error> {
    let mut fields = Map::deserialize(deserializer)?;
    if let Ok(added) = A::deserialize(&fields) {
        return Ok(added);
    }

    for (name, value) in std::mem::take(&mut fields) {
        let is_readable = A::deserialize(json!({ &name: value })).is_ok();
        if let Some(value) = if is_readable { Some(value) } else { denial(&name) } {
            fields.insert(name, value);
        }
    }
    Ok(A::deserialize(&fields).unwrap_or_default())
}

/// The value that replaces an unreadable field whose default would lift a restriction.
fn denial(field: &str) -> Option<Value> {
    Some(match field {
        "access" => json!({ "vpcs": [], "namespaces": [] }),
        "allocation" => json!({ "closed": true }),
        "loadBalancer" => json!({ "namespaces": [] }),
        "routeFilters" => json!({ "import": [], "export": [] }),
        // No Secret has this name, so no session starts without its password.
        "passwordSecretRef" | "bgpPasswordSecretRef" => json!({ "name": "" }),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use rstest::rstest;

    use super::*;
    use crate::VlanSpec;
    use crate::spec::{BgpConfFields, EvpnConfFields, Extended, NatGatewayFields, PoolFields, VpcFields};

    fn read<A: DeserializeOwned + Default + serde::Serialize>(spec: Value) -> Value {
        json!(serde_json::from_value::<Extended<VlanSpec, A>>(spec).unwrap().added)
    }

    #[test]
    fn an_unreadable_field_resets_no_other() {
        let bgp = read::<BgpConfFields>(json!({ "access": { "vpcs": ["red"] }, "routeFilters": "none" }));
        assert_eq!(bgp["access"]["vpcs"], json!(["red"]));

        let vpc = read::<VpcFields>(json!({ "serviceLink": 1, "externalBandwidth": { "egress": 5 } }));
        assert_eq!((&vpc["serviceLink"], &vpc["externalBandwidth"]["egress"]), (&Value::Null, &json!(5)));
    }

    #[rstest]
    #[case(read::<BgpConfFields>, json!({ "access": { "vpcs": "red" } }), "/access/vpcs", json!([]))]
    #[case(read::<EvpnConfFields>, json!({ "access": "red" }), "/access/vpcs", json!([]))]
    #[case(read::<NatGatewayFields>, json!({ "routeFilters": { "export": 1 } }), "/routeFilters/export", json!([]))]
    #[case(read::<PoolFields>, json!({ "allocation": { "closed": "yes" } }), "/allocation/closed", json!(true))]
    #[case(read::<PoolFields>, json!({ "loadBalancer": { "namespaces": "a" } }), "/loadBalancer/namespaces", json!([]))]
    fn an_unreadable_restriction_denies(
        #[case] read: fn(Value) -> Value,
        #[case] spec: Value,
        #[case] pointer: &str,
        #[case] expected: Value,
    ) {
        assert_eq!(read(spec).pointer(pointer), Some(&expected));
    }

    #[test]
    fn an_unreadable_secret_is_not_a_missing_password() {
        let spec = json!({ "passwordSecretRef": "bgp" });
        let added = serde_json::from_value::<Extended<VlanSpec, BgpConfFields>>(spec).unwrap().added;
        assert!(!added.password_secret_ref.unwrap().is_valid());
    }
}
