//! The released types lose nothing on the way to the core.

use std::sync::Arc;

use rstest::rstest;
use serde_json::{Value, json};

use super::compile::compile;
use super::desired::Desired;
use super::engine::{Engine, SchemaFacts};
use super::keys::ReadKey;
use super::objects::Object;
use crate::model::decode::Decoder;
use crate::model::facts::{Facts, Kind, ObjectRef, RowKey, Table};
use crate::model::update::Decoded;
use crate::model::view::UnitKey;
use crate::tests::sim::config;
use crate::world::World;

#[rstest]
#[case(Kind::Subnet, json!({ "cidrBlock": "10.0.0.0/24", "allocation": { "closed": true } }))]
#[case(Kind::VpcNatGateway, json!({ "routeFilters": { "export": [] } }))]
#[case(Kind::BGP_CONF, json!({ "localASN": 1, "pasword": "x", "access": { "vpcs": ["red"] } }))]
#[case(Kind::TENANT_NETWORK, json!({ "cidr": "10.0.0.0/24" }))]
#[case(Kind::Pod, json!({ "containers": [{
    "ports": [{ "name": "web", "containerPort": 80, "hostPort": 8080 }], "readinessProbe": { "tcpSocket": { "port": 80 } },
}] }))]
#[case(Kind::VirtualMachineInstance, json!({
    "networks": [{ "name": "a" }], "domain": { "devices": { "interfaces": [{ "name": "a", "macAddress": "02:00:00:00:00:01" }] } },
}))]
fn later_kinds_and_fields_survive_the_released_form(#[case] kind: Kind, #[case] spec: Value) {
    let text = json!({ "metadata": { "name": "a", "uid": "u" }, "spec": spec }).to_string();
    let decoded = Decoder::new(kind).decode(&text).unwrap();
    let released = Object::from(decoded.clone());
    assert_eq!(released.reference(), decoded.reference());
    assert_eq!(Decoded::from(released), decoded);
}

#[test]
fn the_released_stages_work_together() {
    let mut world = World::new(Arc::new(config()));
    let vpc = json!({ "metadata": { "name": "blue", "uid": "u" } }).to_string();
    world.apply(0, Decoder::new(Kind::Vpc).object(&vpc).unwrap());
    // A function of the caller's, whose facts are converted in both directions.
    let mut engine = Engine::new(|view, unit| Facts { events: Vec::new(), ..compile(view, unit) });
    let mut desired = Desired::default();
    let router = RowKey::new(Table::LogicalRouter, "blue");
    let unit = UnitKey::Vpc("blue".into());
    for exists in [true, false] {
        for key in world.take_changed() {
            engine.changed(&world, &key);
        }
        while let Some(changes) = engine.run(&world, &SchemaFacts::default()) {
            for change in changes {
                desired.update(&change);
            }
        }
        assert_eq!(desired.keys().any(|key| *key == router), exists);
        assert_eq!(engine.reads(&unit).contains(&&ReadKey::Vpc("blue".into())), exists);
        world.delete(&ObjectRef::cluster(Kind::Vpc, "blue"));
    }
}
