//! The real OVN as the reference: ovn-trace warns of every logical flow that it cannot parse.

use std::process::Stdio;

use ovsdb::testing::real::{Root, Server};
use serde_json::{Value, json};

const TRACE: &str = "usr/bin/ovn-trace";
const STABLE_TRACE: &str = "usr/bin/ovn-trace.stable";

/// A southbound database with a datapath named `switch`, once the test has made one.
pub(crate) struct Southbound(Server);

impl Southbound {
    pub(crate) fn start() -> Self {
        let schema = Root::from_env().unwrap().file("usr/share/ovn/ovn-sb.ovsschema").unwrap();
        Self(Server::start(&schema).unwrap())
    }

    /// What northd makes of these northbound rows.
    pub(crate) fn compiled_from(rows: Vec<Value>) -> Self {
        let (southbound, northbound) = (Self::start(), Server::northbound().unwrap());
        transact(&northbound, "OVN_Northbound", rows);
        let (root, directory) = (northbound.root(), northbound.directory());
        let address = format!("unix:{}", northbound.socket().display());
        let mut northd = root.command("usr/bin/ovn-northd", directory).unwrap();
        northd.args(["--ovnnb-db", &address, "--ovnsb-db", &southbound.address()]).stderr(Stdio::null());
        let mut northd = northd.spawn().unwrap();
        let synced = root.run(
            "usr/bin/ovn-nbctl",
            directory,
            &["--db", &address, "--timeout=60", "--wait=sb", "sync"],
        );
        northd.kill().unwrap();
        northd.wait().unwrap();
        synced.unwrap();
        southbound
    }

    pub(crate) fn insert(&self, rows: Vec<Value>) {
        transact(&self.0, "OVN_Southbound", rows);
    }

    /// One string column of every row of a table.
    pub(crate) fn column(&self, table: &str, column: &str) -> Vec<String> {
        let select = json!({ "op": "select", "table": table, "where": [], "columns": ["_uuid", column] });
        let results = transact(&self.0, "OVN_Southbound", vec![select]);
        results[0]["rows"]
            .as_array()
            .unwrap()
            .iter()
            .map(|row| row[column].as_str().unwrap().into())
            .collect()
    }

    /// One message for each flow that does not parse. It starts with the match or the actions.
    pub(crate) fn warnings(&self) -> Vec<String> {
        self.warnings_of(TRACE)
    }

    /// The same from the ovn-trace of Debian's stable suite, because that of 26.03 reports only invalid actions.
    pub(crate) fn match_warnings(&self) -> Vec<String> {
        self.warnings_of(if self.0.root().file(STABLE_TRACE).is_ok() { STABLE_TRACE } else { TRACE })
    }

    fn warnings_of(&self, program: &str) -> Vec<String> {
        let mut trace = self.0.root().command(program, self.0.directory()).unwrap();
        let output = trace.args(["--db", &self.address(), "switch", "inport == \"port\""]).output().unwrap();
        let log = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "ovn-trace: {}: {:?}", output.status, log.lines().last());
        let warnings = log.split("|WARN|").skip(1);
        warnings.filter(|warning| !warning.contains("unknown logical port")).map(str::to_owned).collect()
    }

    fn address(&self) -> String {
        format!("unix:{}", self.0.socket().display())
    }
}

/// An operation that inserts a row, which others refer to by `reference(id)`.
pub(crate) fn row(table: &str, id: &str, columns: Value) -> Value {
    json!({ "op": "insert", "table": table, "uuid-name": id, "row": columns })
}

pub(crate) fn reference(id: &str) -> Value {
    json!(["named-uuid", id])
}

fn transact(server: &Server, database: &str, mut operations: Vec<Value>) -> Value {
    operations.insert(0, database.into());
    let results = server.call("transact", &operations.into()).unwrap();
    assert_eq!(results.as_array().unwrap().iter().find(|result| result.get("error").is_some()), None);
    results
}
