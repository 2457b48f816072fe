//! The released types lose nothing on the way to the core.

use rstest::rstest;
use serde_json::{Value, json};

use super::objects::Object;
use crate::model::decode::Decoder;
use crate::model::facts::Kind;
use crate::model::update::Decoded;

#[rstest]
#[case(Kind::Subnet, json!({ "cidrBlock": "10.0.0.0/24", "allocation": { "closed": true } }))]
#[case(Kind::VpcNatGateway, json!({ "routeFilters": { "export": [] } }))]
#[case(Kind::BGP_CONF, json!({ "localASN": 1, "pasword": "x", "access": { "vpcs": ["red"] } }))]
#[case(Kind::TENANT_NETWORK, json!({ "cidr": "10.0.0.0/24" }))]
fn later_kinds_and_fields_survive_the_released_form(#[case] kind: Kind, #[case] spec: Value) {
    let text = json!({ "metadata": { "name": "a", "uid": "u" }, "spec": spec }).to_string();
    let decoded = Decoder::new(kind).decode(&text).unwrap();
    let released = Object::from(decoded.clone());
    assert_eq!(released.reference(), decoded.reference());
    assert_eq!(Decoded::from(released), decoded);
}
