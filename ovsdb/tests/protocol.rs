//! The whole protocol from the client's side, against a real ovsdb-server.

use std::collections::BTreeSet;

use ovsdb::testing::northbound;
use ovsdb::testing::real::Server;
use ovsdb::{Condition, Event, EventStream, Filter, Function, Operation, Options, Session, Uuid, Value};
use serde_json::json;

use crate::support::fake::Fake;
use crate::support::{Generator, Model, disconnected, next, replaced};

const SWITCH: &str = "Logical_Switch";

fn options(server: &Server) -> Options {
    Options::new(vec![server.endpoint()], "OVN_Northbound").table(SWITCH, ["name", "other_config"])
}

fn switch(name: &str) -> Operation {
    Operation::insert(SWITCH).column("name", name).build()
}

/// For every column and comparison: the rows that a monitor with that condition has are
/// those that a `select` with it finds, at first and through changes.
#[tokio::test]
async fn conditions_on_every_column_follow_what_a_select_finds() {
    let server = Server::northbound().unwrap();
    let schema = northbound();
    let mut generator = Generator::new(schema.clone(), 11);
    let table = &schema.tables["Logical_Switch_Port"];
    let mut filters = Vec::new();
    for (name, column) in &table.columns {
        for function in [Function::Equal, Function::NotEqual, Function::Includes, Function::Excludes] {
            let value = generator.value(&column.ty);
            let condition = Condition::new(name.as_str(), function, value);
            if Filter::any([condition.clone()]).check(table).is_ok() {
                filters.push(condition);
            }
        }
    }
    let (writer, _) = Session::connect(Options::new(vec![server.endpoint()], "OVN_Northbound"));
    writer.transact(vec![switch("parent")]).await.unwrap();
    let mut ports = Vec::new();
    let (mut some, mut all) = (0, 0);
    for (round, condition) in filters.iter().enumerate() {
        let options = Options::new(vec![server.endpoint()], "OVN_Northbound")
            .table("Logical_Switch_Port", [])
            .filter("Logical_Switch_Port", Filter::any([condition.clone()]));
        let mut follower = Session::connect(options);
        let mut model = Model::default();
        model.apply(&replaced(&mut follower.1).await.1);
        for step in 0..3 {
            // A new port, and another that changes. Some are refused, by constraints.
            let uuid = Uuid::from_u128((round * 3 + step + 1) as u128);
            let mut insert = Operation::insert("Logical_Switch_Port").uuid(uuid);
            for (name, column) in &table.columns {
                if column.ty.key.reference.is_none() {
                    insert = insert.column(name.as_str(), generator.value(&column.ty));
                }
            }
            let name = format!("{round}.{step}");
            let insert = insert.column("name", name).column("type", "").build();
            let adopt =
                Operation::mutate(SWITCH).by("name", "parent").insert_set("ports", Value::uuids([uuid]));
            let _ = writer.transact(vec![insert, adopt.build()]).await;
            ports.push(uuid);
            let other = ports[(round * 7 + step) % ports.len()];
            let again = Operation::update("Logical_Switch_Port").by_uuid(other);
            let again = again
                .column(condition.column.clone(), generator.value(&table.columns[&*condition.column].ty));
            let _ = writer.transact(vec![again.build()]).await;
        }
        let select = Operation::select("Logical_Switch_Port")
            .filter(condition.column.clone(), condition.function, condition.value.clone())
            .columns(["_uuid"])
            .build();
        some += usize::from(assert_follows(&mut follower, &mut model, select).await > 0);
        all += 1;
    }
    println!("{all} conditions, {some} with rows");
    assert!(all > 30 && some > 5, "{all} {some}");
}

/// Asserts that a session's replica has the rows that a `select` of `_uuid` finds, and returns their number.
/// The reply follows the updates of all earlier transactions, which are applied to `model`.
pub(crate) async fn assert_follows(
    (session, events): &mut (Session, EventStream),
    model: &mut Model,
    select: Operation,
) -> usize {
    session.submit(0, vec![select.clone()]);
    let results = loop {
        match next(events).await {
            Event::Updated { replica, changes } | Event::Replaced { replica, changes } => {
                model.apply(&changes);
                model.assert_matches(&replica);
            }
            Event::Reply { result: Ok(results), .. } => break results,
            Event::Reply { result: Err(error), .. } => {
                assert_eq!(error.kind, ovsdb::TransactErrorKind::Disconnected);
                assert!(session.synced().await);
                session.submit(0, vec![select.clone()]);
            }
            _ => {}
        }
    };

    let found: BTreeSet<Uuid> =
        results[0].rows.iter().flatten().filter_map(|row| row["_uuid"].as_uuid()).collect();
    let held: BTreeSet<Uuid> = model.0.keys().map(|(_, uuid)| *uuid).collect();
    assert_eq!(held, found, "{select:?}");
    assert_eq!(session.state().resyncs, 0);
    found.len()
}

#[tokio::test]
async fn a_filter_survives_a_reconnect_and_a_conversion() {
    let mut server = Server::northbound().unwrap();
    let (session, mut events) =
        Session::connect(options(&server).filter(SWITCH, Filter::equals("name", "b")));
    replaced(&mut events).await;
    session.transact(vec![switch("a"), switch("b"), switch("c")]).await.unwrap();
    server.resume().unwrap();
    disconnected(&mut events).await;
    let names = |replica: &ovsdb::Replica| -> Vec<String> {
        replica.table(SWITCH).unwrap().rows().map(|r| r.str("name").unwrap().to_owned()).collect()
    };
    let (replica, changes) = replaced(&mut events).await;
    assert_eq!((names(&replica), changes.len()), (vec!["b".to_owned()], 0));
    convert(&server, |schema| {
        schema["version"] = json!("7.99.0");
        let columns = schema["tables"][SWITCH]["columns"].as_object_mut().unwrap();
        columns.remove("other_config");
        columns.insert("colour".into(), json!({"type": "string"}));
    });
    let (present, absent) = loop {
        if let Event::SchemaChanged { schema, present, absent } = next(&mut events).await {
            assert_eq!(schema.version, "7.99.0");
            break (present, absent);
        }
    };
    assert_eq!((present, absent), (vec![], vec![(SWITCH.to_owned(), "other_config".to_owned())]));
    let (replica, changes) = replaced(&mut events).await;
    assert_eq!(names(&replica), ["b"]);
    // The row has lost a column: that is its difference.
    assert_eq!(changes.len(), 1);
}

#[tokio::test]
async fn columns_come_and_go_with_conversions_on_one_connection() {
    let server = Server::northbound().unwrap();
    let wanted = options(&server).table(SWITCH, ["colour"]);
    let (session, mut events) = Session::connect(wanted);
    let Event::Connected { missing, .. } = next(&mut events).await else { panic!("not connected") };
    let colour = (SWITCH.to_owned(), "colour".to_owned());
    assert_eq!(missing, std::slice::from_ref(&colour));
    let mut model = Model::default();
    model.apply(&replaced(&mut events).await.1);
    session.transact(vec![switch("s")]).await.unwrap();
    for round in 0..4 {
        let adding = round % 2 == 0;
        convert(&server, |schema| {
            schema["version"] = json!(format!("7.99.{round}"));
            if adding {
                schema["tables"][SWITCH]["columns"]["colour"] = json!({"type": "string"});
            }
        });
        let mut reported = None;
        let replica = loop {
            match next(&mut events).await {
                Event::SchemaChanged { present, absent, .. } => reported = Some((present, absent)),
                Event::Disconnected { reason } => panic!("disconnected: {reason}"),
                Event::Updated { changes, .. } => model.apply(&changes),
                Event::Replaced { replica, changes } => {
                    model.apply(&changes);
                    break replica;
                }
                _ => {}
            }
        };
        let one = vec![colour.clone()];
        assert_eq!(reported, Some(if adding { (one, vec![]) } else { (vec![], one) }));
        model.assert_matches(&replica);
        let row = replica.table(SWITCH).unwrap().rows().next().unwrap().clone();
        assert_eq!(row.get("colour").is_some(), adding);
    }
    assert_eq!(session.state().connections, 1);
}

/// Converts the database as an administrator would.
fn convert(server: &Server, change: impl FnOnce(&mut serde_json::Value)) {
    let text = std::fs::read_to_string(server.root().northbound_schema().unwrap()).unwrap();
    let mut schema: serde_json::Value = serde_json::from_str(&text).unwrap();
    change(&mut schema);
    let file = server.directory().join("new.ovsschema");
    std::fs::write(&file, schema.to_string()).unwrap();
    let remote = format!("unix:{}", server.socket().display());
    let args = ["convert", &remote, &file.display().to_string()];
    server.root().run("usr/bin/ovsdb-client", server.directory(), &args).unwrap();
}

#[tokio::test]
async fn a_server_that_knows_only_rfc_7047_will_do() {
    let fake = Fake::new();
    let options = Options::new(vec![fake.endpoint()], "Db").table("T", ["name", "tags", "one", "ids"]);
    let (_session, mut events) = Session::connect(options.filter("T", Filter::equals("name", "a")));
    let mut server = fake.accept().await;
    let (id, _) = server.greet("monitor_cond_since").await;
    server.error(&id, json!("unknown method")).await;
    let (id, _) = server.expect("monitor_cond").await;
    server.error(&id, json!("unknown method")).await;
    let (id, params) = server.expect("monitor").await;
    assert!(params[2]["T"][0].get("where").is_none(), "{params}");
    let row = Uuid::from_u128(1).to_string();
    server
        .result(
            &id,
            json!({"T": {&row: {"new": {"name": "a", "tags": ["set", []], "one": 3, "ids": ["map", []]}}}}),
        )
        .await;
    let mut model = Model::default();
    let (replica, changes) = replaced(&mut events).await;
    model.apply(&changes);
    assert_eq!(replica.row("T", &Uuid::from_u128(1)).unwrap().i64("one"), Some(3));
    let update =
        |row: serde_json::Value| json!({"id": null, "method": "update", "params": [params[1], {"T": row}]});
    server
        .send(update(json!({&row: {"old": {"name": "a"}, "new": {"name": "b", "tags": "x", "one": 3, "ids": ["map", []]}}})))
        .await;
    let Event::Updated { replica, changes } = next(&mut events).await else { panic!("no update") };
    model.apply(&changes);
    model.assert_matches(&replica);
}
