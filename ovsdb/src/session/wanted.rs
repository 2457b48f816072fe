//! Fits the tables, columns and filters of a session's options to the server's schema.

use serde_json::{Value as Json, json};

use super::Options;
use super::filter::Filter;
use crate::replica::Replica;
use crate::schema::Schema;

impl Options {
    /// Filters that a schema does not allow, as text.
    pub(super) fn unfit(&self, schema: &Schema) -> Vec<String> {
        let problem = |(table, filter): (&String, &Filter)| {
            let error = filter.check(schema.tables.get(table)?).err()?;
            Some(format!("table {table}: {error}"))
        };
        self.filters.iter().filter_map(problem).collect()
    }

    /// The filter of a table as far as a schema allows it: one that it does not allow
    /// lets everything through, since too much is better than too little.
    fn usable(&self, table: &str, schema: &Schema) -> Option<&Filter> {
        let filter = self.filters.get(table)?;
        filter.check(schema.tables.get(table)?).is_ok().then_some(filter)
    }

    /// Monitor requests for the tables and columns that a replica holds; without
    /// conditions for servers that know none.
    pub(super) fn requests(&self, replica: &Replica, conditions: bool) -> serde_json::Map<String, Json> {
        let mut requests = serde_json::Map::new();
        for table in replica.tables().filter(|t| !t.layout().columns().is_empty()) {
            let columns: Vec<&str> = table.layout().columns().iter().map(|(name, _)| &**name).collect();
            let mut request = json!({"columns": columns});
            if let (true, Some(filter)) = (conditions, self.usable(table.name(), replica.schema())) {
                request["where"] = json!(filter);
            }
            requests.insert(table.name().to_string(), json!([request]));
        }
        requests
    }

    /// Wanted columns (and columns of filters) that a schema lacks; an empty column
    /// name for a table without which everything of it is wanted.
    pub(super) fn missing(&self, schema: &Schema) -> Vec<(String, String)> {
        let mut missing = Vec::new();
        for (table, columns) in &self.tables {
            if columns.is_empty() && !schema.tables.contains_key(table) {
                missing.push((table.clone(), String::new()));
            }
            for column in columns {
                if schema.column(table, column).is_none() {
                    missing.push((table.clone(), column.clone()));
                }
            }
        }
        missing
    }

    /// Wanted columns that `new` has and `old` has not, or has with another type.
    pub(super) fn gained(&self, old: &Schema, new: &Schema) -> Vec<(String, String)> {
        let mut gained = Vec::new();
        for (table, columns) in &self.tables {
            let Some(schema) = new.tables.get(table) else { continue };
            for (column, content) in &schema.columns {
                let wanted = columns.is_empty() || columns.contains(column);
                if wanted && old.column(table, column).is_none_or(|was| was.ty != content.ty) {
                    gained.push((table.clone(), column.clone()));
                }
            }
        }
        gained
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::testing::northbound;

    fn wanted() -> Options {
        Options::new(Vec::new(), "OVN_Northbound")
            .table("Logical_Switch", ["name", "colour"])
            .table("DNS", ["records"])
            .filter("Logical_Switch", Filter::equals("name", "a"))
    }

    #[test]
    fn requests_hold_what_the_schema_has() {
        let (schema, wanted) = (Arc::new(northbound()), wanted());
        let replica = Replica::new(schema.clone(), &wanted.tables, &[]);
        let with = |conditions| wanted.requests(&replica, conditions)["Logical_Switch"].to_string();
        assert_eq!(with(true), r#"[{"columns":["name"],"where":[["name","==","a"]]}]"#);
        assert_eq!(with(false), r#"[{"columns":["name"]}]"#);
        let colour = ("Logical_Switch".to_owned(), "colour".to_owned());
        assert!(wanted.missing(&schema).contains(&colour));
        // A filter that does not fit follows everything, and says so.
        let odd = wanted.filter("Logical_Switch", Filter::equals("colour", "red"));
        assert_eq!(odd.requests(&replica, true)["Logical_Switch"].to_string(), r#"[{"columns":["name"]}]"#);
        assert_eq!(odd.unfit(&schema).len(), 1);
    }

    #[test]
    fn columns_come_and_go_with_the_schema() {
        let (old, wanted) = (northbound(), wanted());
        let mut new = old.clone();
        let columns = &mut new.tables.get_mut("Logical_Switch").unwrap().columns;
        let name = columns.remove("name").unwrap();
        columns.insert("colour".into(), name);
        let pair = |c: &str| vec![("Logical_Switch".to_owned(), c.to_owned())];
        assert_eq!(wanted.gained(&old, &new), pair("colour"));
        assert_eq!(wanted.gained(&new, &old), pair("name"));
        assert_eq!(wanted.gained(&old, &old), []);
    }
}
