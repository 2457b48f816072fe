//! Reads the added fields of a spec, of which some may have the wrong type.
//!
//! The API server checks those types, but not in an object that it stored before the schema had the field. Such an
//! object must stay readable, and the controller reports the field.
//!
//! An unreadable field reads as its default. A type whose default would lift a restriction names another value, with
//! `#[schemars(extend("x-weir-unreadable" = ..))]`.

use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::object::null_as_default;
use crate::schema::derive;

/// Reads one field by itself, so that it can neither fail the spec nor reset another field.
pub(crate) fn added_field<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: DeserializeOwned + Default + JsonSchema,
{
    Ok(null_as_default(Value::deserialize(deserializer)?).unwrap_or_else(|_| {
        let denial = derive::<T>().remove("x-weir-unreadable");
        denial.and_then(|denial| T::deserialize(denial).ok()).unwrap_or_default()
    }))
}

#[cfg(test)]
mod tests {
    use rstest::rstest;
    use serde_json::json;

    use super::*;
    use crate::{
        BgpConfSpec, EvpnConfSpec, IpPoolSpec, SecurityGroupSpec, SubnetSpec, VpcNatGatewaySpec, VpcSpec,
    };

    fn read<S: DeserializeOwned + serde::Serialize>(spec: Value) -> Value {
        json!(serde_json::from_str::<S>(&spec.to_string()).unwrap())
    }

    #[test]
    fn an_unreadable_field_resets_no_other() {
        let bgp = read::<BgpConfSpec>(json!({ "access": { "vpcs": ["red"] }, "routeFilters": "none" }));
        assert_eq!(bgp["access"]["vpcs"], json!(["red"]));

        let vpc = read::<VpcSpec>(json!({ "serviceLink": 1, "externalBandwidth": { "egress": 5 } }));
        assert_eq!((&vpc["serviceLink"], &vpc["externalBandwidth"]["egress"]), (&Value::Null, &json!(5)));
    }

    #[rstest]
    #[case(read::<BgpConfSpec>, json!({ "access": { "vpcs": "red" } }), "/access/vpcs", json!([]))]
    #[case(read::<EvpnConfSpec>, json!({ "access": "red" }), "/access/vpcs", json!([]))]
    #[case(read::<VpcNatGatewaySpec>, json!({ "routeFilters": { "export": 1 } }), "/routeFilters/export", json!([]))]
    #[case(read::<SubnetSpec>, json!({ "allocation": { "closed": "yes" } }), "/allocation/closed", json!(true))]
    #[case(read::<IpPoolSpec>, json!({ "loadBalancer": { "namespaces": "a" } }), "/loadBalancer/namespaces", json!([]))]
    #[case(read::<SecurityGroupSpec>, json!({ "access": 1 }), "/access/namespaces", json!([]))]
    #[case(read::<VpcNatGatewaySpec>, json!({ "bgpPasswordSecretRef": 1 }), "/bgpPasswordSecretRef", json!({}))]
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
        let spec: BgpConfSpec = serde_json::from_value(spec).unwrap();
        assert!(!spec.password_secret_ref.unwrap().is_valid());
    }
}
