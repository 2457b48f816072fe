//! What a southbound database means, without the choices that northd is free to make, such as its datapath groups.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result};
use serde::Deserialize;
use serde_json::{Map, Value};

use super::route_tables::{Names, Reference};
use crate::backup::select_all;
use crate::process::output;
use crate::settings::{Database, Paths};

const GROUPS: &str = "Logical_DP_Group";
/// Their rows have sequence numbers, or expire.
const IGNORED_TABLES: [&str; 3] = ["SB_Global", "MAC_Binding", "FDB"];
/// Their elements are compared one by one, so that a stale one is found while others change.
const MEMBER_COLUMNS: [&str; 8] = [
    "addresses",
    "ports",
    "datapaths",
    "datapath_group",
    "ls_datapath_group",
    "lr_datapath_group",
    "logical_datapath",
    "logical_dp_group",
];

/// The tables to compare.
pub(super) async fn tables(paths: &Paths) -> Result<Vec<String>> {
    let text =
        output("ovsdb-client", &["get-schema", &paths.socket(Database::Sb), Database::Sb.name()]).await?;
    let schema: Value = serde_json::from_str(&text)?;
    let names = schema["tables"].as_object().context("invalid schema")?.keys();
    Ok(names.filter(|name| !IGNORED_TABLES.contains(&name.as_str())).cloned().collect())
}

#[derive(Deserialize)]
#[serde(from = "Map<String, Value>")]
struct Row {
    uuid: String,
    members: Vec<String>,
    route_table: Option<Reference>,
    other_columns: String,
}

impl From<Map<String, Value>> for Row {
    fn from(mut columns: Map<String, Value>) -> Self {
        let uuid = columns.remove("_uuid").iter().flat_map(elements).collect();
        let values = MEMBER_COLUMNS.iter().filter_map(|name| columns.remove(*name));
        let members = values.flat_map(|value| elements(&value)).collect();

        columns.remove("_version");
        // A logical flow names the first of the northbound rows that caused it.
        if columns.contains_key("pipeline") {
            columns.remove("external_ids");
        }
        let route_table = Reference::extract(&mut columns);
        columns.retain(|_, value| !value[1].as_array().is_some_and(Vec::is_empty));
        columns.sort_keys();
        Self { uuid, members, route_table, other_columns: Value::Object(columns).to_string() }
    }
}

/// The atoms of a value in OVSDB's notation.
fn elements(value: &Value) -> Vec<String> {
    match (value[0].as_str(), &value[1]) {
        (Some("set"), Value::Array(atoms)) => atoms.iter().flat_map(elements).collect(),
        (Some("uuid"), uuid) => elements(uuid),
        _ => vec![value.as_str().map_or_else(|| value.to_string(), str::to_owned)],
    }
}

/// The members of each row, by its table and its other columns.
pub(super) struct Contents(BTreeMap<String, BTreeSet<String>>);

impl Contents {
    pub(super) async fn read(file: &str, names: &[String]) -> Result<Self> {
        let tables = select_all::<Row>(file, Database::Sb, names).await?;
        Ok(Self::new(names.iter().map(String::as_str).zip(tables).collect()))
    }

    fn new(mut tables: BTreeMap<&str, Vec<Row>>) -> Self {
        let references = tables.values().flatten().filter_map(|row| row.route_table.as_ref());
        let route_tables = Names::new(references);

        let groups = tables.remove(GROUPS).into_iter().flatten();
        let groups = BTreeMap::from_iter(groups.map(|group| (group.uuid, group.members)));
        let expand = |member: String| groups.get(&member).cloned().unwrap_or_else(|| vec![member]);

        let mut rows = BTreeMap::<_, BTreeSet<_>>::new();
        for (name, table) in tables {
            for row in table {
                // A switch keeps its flood group after its last port is deleted. Empty, it has no effect.
                if name == "Multicast_Group" && row.members.is_empty() {
                    continue;
                }

                let mut key = format!("{name} {}", row.other_columns);
                if let Some(reference) = &row.route_table {
                    key = format!("{key}, where TABLE is that of {}", route_tables.of(reference));
                }

                let members = rows.entry(key).or_default();
                members.extend(row.members.into_iter().flat_map(expand));
            }
        }
        Self(rows)
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// One line for each row or member that is stale or missing.
    pub(super) fn differences(&self, recomputed: &Self) -> BTreeSet<String> {
        let stale = self.without(recomputed).map(|line| format!("stale: {line}"));
        let missing = recomputed.without(self).map(|line| format!("missing: {line}"));
        stale.chain(missing).collect()
    }

    fn without(&self, other: &Self) -> impl Iterator<Item = String> {
        self.0.iter().flat_map(|(row, members)| match other.0.get(row) {
            Some(others) => members.difference(others).map(|member| format!("{member} in {row}")).collect(),
            None => vec![row.clone()],
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The flows of two ports and four routes, with the given table numbers.
    fn routing(ports: [u32; 2], routes: [u32; 4]) -> Contents {
        let flow = |condition: String, actions: String| -> Row {
            serde_json::from_value(json!({"pipeline": "ingress", "match": condition, "actions": actions}))
                .unwrap()
        };
        let selections = ["a", "b"]
            .into_iter()
            .zip(ports)
            .map(|(port, table)| flow(format!("inport == \"{port}\""), format!("reg7 = {table}; next;")));
        let routes = routes.into_iter().enumerate().map(|(hop, table)| {
            flow(format!("reg7 == {table} && ip6.dst == ::/0"), format!("xxreg0 = fd00::{hop}; next;"))
        });
        Contents::new(BTreeMap::from([("Logical_Flow", selections.chain(routes).collect())]))
    }

    #[test]
    fn renumbered_route_tables_are_no_difference() {
        let live = routing([1, 2], [1, 2, 3, 4]);
        for recomputed in [routing([1, 2], [1, 2, 4, 3]), routing([4, 3], [4, 3, 2, 1])] {
            assert_eq!(live.differences(&recomputed), BTreeSet::new());
        }
    }

    #[test]
    fn a_route_in_another_table_is_a_difference() {
        let live = routing([1, 2], [1, 2, 3, 4]);
        for routes in [[2, 2, 3, 4], [3, 2, 3, 4], [1, 2, 0, 4]] {
            assert_eq!(live.differences(&routing([1, 2], routes)).len(), 2, "{routes:?}");
        }
    }
}
