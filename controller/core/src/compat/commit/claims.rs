//! The released form of the rules that say which rows are Weir's.

use std::sync::Arc;

use ovsdb::Row;

use crate::compat::facts::Table;
use crate::compat::mirror::Mirror;
use crate::model::io::Config;
use crate::reconcile::commit::claims as own;
pub use crate::reconcile::commit::claims::Governor;

/// The parent of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Holder<'a> {
    /// Its table.
    pub table: Table,
    /// Its name.
    pub name: &'a str,
}

fn own_holder(holder: Holder<'_>) -> own::Holder<'_> {
    own::Holder { table: holder.table.own(), name: holder.name }
}

/// The identity of a row across databases.
pub fn natural_key(table: Table, row: &Row, holder: Option<Holder<'_>>) -> Option<Arc<str>> {
    own::natural_key(table.own(), row, holder.map(own_holder))
}

/// Whether Weir deletes the row when no unit wants it.
pub fn claim(config: &Config, table: Table, row: &Row, holder: Option<Holder<'_>>) -> bool {
    own::claim(config, table.own(), row, holder.map(own_holder))
}

/// What decides about a row that has no claim of its own.
pub fn governor(table: Table, row: &Row, holder: Option<Holder<'_>>) -> Option<Governor> {
    own::governor(table.own(), row, holder.map(own_holder))
}
