//! Minimizes the memory of stored facts by trimming spare capacity and sharing equal strings, so that compile
//! functions need not.
//!
//! A port's name alone appears in its row key, its name column, memberships, the allocation and the IP
//! object. Names of switches and groups appear in thousands of units.

use std::sync::Arc;

use ovsdb::{Atom, Value};

use crate::model::compiled::{Column, Facts, ObjectRef, RowKey, Table};
use crate::model::strings::{Shared, StringMap};

/// The maximum number of strings shared between units.
const SHARED: usize = 32_768;
/// The maximum length of a column value that is shared.
const WORD: usize = 16;

pub(super) struct Compactor {
    /// Names of rows that others refer to.
    common: Shared<Arc<str>>,
    /// The `external_ids` and `options` of ACLs and address sets, which repeat.
    maps: Shared<StringMap>,
}

impl Default for Compactor {
    fn default() -> Self {
        Self { common: Shared::new(SHARED), maps: Shared::new(SHARED / 32) }
    }
}

impl Compactor {
    /// Compacts a unit's facts. `objects` are the objects that it writes to.
    pub(super) fn compact(&mut self, objects: &[ObjectRef], facts: &mut Facts) {
        for fact in &mut facts.rows {
            one_of(objects, &mut fact.row.key);
            if let Some((parent, _)) = &mut fact.parent {
                self.common(parent);
            }
            for (name, column) in fact.columns.iter_mut() {
                match column {
                    Column::Whole(Value::Atom(Atom::String(text)))
                        if name == "name" && *text == fact.row.key =>
                    {
                        *text = fact.row.key.clone();
                    }
                    // Actions and types have few distinct values, unlike names.
                    Column::Whole(Value::Atom(Atom::String(text)))
                        if name != "name" && text.len() <= WORD =>
                    {
                        *text = self.common.get(&**text);
                    }
                    Column::Keys(map) if matches!(fact.row.table, Table::Acl | Table::AddressSet) => {
                        *map = self.maps.one(map.clone());
                    }
                    _ => {}
                }
            }
        }
        for member in &mut facts.members {
            self.common(&mut member.row);
            one_of(objects, &mut member.element.key);
        }
        for entry in &mut facts.entries {
            self.common(&mut entry.row);
        }
        facts.entries.shrink_to_fit();
        facts.needs.shrink_to_fit();
        facts.rows.shrink_to_fit();
        facts.members.shrink_to_fit();
        facts.keeps.shrink_to_fit();
    }

    fn common(&mut self, key: &mut RowKey) {
        key.key = self.common.get(&*key.key);
    }
}

/// Shares the string with an object of the same name, such as a port's IP object.
fn one_of(objects: &[ObjectRef], text: &mut Arc<str>) {
    if let Some(object) = objects.iter().find(|object| object.name == *text) {
        *text = object.name.clone();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compile::build::rows;
    use crate::model::compiled::Kind;

    #[test]
    fn compaction_shares_names_and_preserves_facts() {
        let objects = [ObjectRef::cluster(Kind::Ip, "a-0.web")];
        let (mut compactor, mut made) = (Compactor::default(), Vec::new());
        for _ in 0..2 {
            let mut facts = Facts::default();
            let switch = RowKey::new(Table::LogicalSwitch, "ovn-default");
            rows::named(Table::LogicalSwitchPort, "a-0.web", switch, "ports").ids(&[]).add(&mut facts);
            facts.members.push(rows::member("node.n.1", "a-0.web"));
            let before = facts.clone();
            compactor.compact(&objects, &mut facts);
            assert_eq!(facts, before);
            assert_eq!((facts.rows.capacity(), facts.members.capacity()), (1, 1));
            let row = &facts.rows[0];
            assert!(Arc::ptr_eq(&row.row.key, &objects[0].name));
            assert!(Arc::ptr_eq(&facts.members[0].element.key, &objects[0].name));
            let Column::Whole(Value::Atom(Atom::String(name))) = &row.columns["name"] else { panic!() };
            assert!(Arc::ptr_eq(name, &objects[0].name));
            made.push(facts);
        }
        let parent = |facts: &Facts| facts.rows[0].parent.as_ref().unwrap().0.key.clone();
        assert!(Arc::ptr_eq(&parent(&made[0]), &parent(&made[1])));
        assert!(Arc::ptr_eq(&made[0].members[0].row.key, &made[1].members[0].row.key));
        assert_eq!(made[0].members[0].row, RowKey::new(Table::PortGroup, "node.n.1"));
    }
}
