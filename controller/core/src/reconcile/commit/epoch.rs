//! The epoch fence, which keeps a former leader from writing.
//!
//! A new leader writes its token to `NB_Global.external_ids:weir-epoch` by compare-and-swap. Every
//! transaction starts with a zero-timeout `wait` for that token, so the database itself rejects a leader that
//! was paused and resumes after a handover.

use std::sync::Arc;

use ovsdb::{Condition, Function, Mutator, Operation, Row, Uuid, Value};

use crate::model::compiled::Table;

/// Key of the token in `NB_Global.external_ids`.
pub const EPOCH_KEY: &str = "weir-epoch";

const COLUMN: &str = "external_ids";

/// This controller's write permission.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Epoch {
    /// Not the leader.
    #[default]
    Follower,
    /// Elected, but the token is not in the database yet.
    Elected(Arc<str>),
    /// The token is being written: tag of the transaction, token, and the token
    /// that it replaces.
    Writing(u64, Arc<str>, Option<Arc<str>>),
    /// The token is in the database, so writes are allowed.
    Held(Arc<str>),
    /// Another leader's token replaced this one. Final until the next election.
    Fenced,
}

/// The token in the replica.
pub(super) fn token(row: Option<&Arc<Row>>) -> Option<&str> {
    row?.map_get(COLUMN, EPOCH_KEY)
}

/// The first operation of every transaction, which fails unless the database has this token. It waits for a
/// non-empty selection, so other keys of the column do not matter.
pub fn fence(token: &str) -> Operation {
    holds(vec![includes(token)])
}

fn includes(token: &str) -> Condition {
    Condition::new(COLUMN, Function::Includes, Value::string_map([(EPOCH_KEY, token)]))
}

fn holds(where_: Vec<Condition>) -> Operation {
    Operation::Wait {
        table: Table::NbGlobal.name().into(),
        where_,
        columns: vec![COLUMN.into()],
        equal: false,
        rows: Vec::new(),
        timeout: Some(0),
    }
}

/// The transaction that writes the token, provided that the database still matches the replica.
pub(super) fn take_over(row: Option<&Arc<Row>>, token_: &str, fresh: Uuid) -> Vec<Operation> {
    let table = Table::NbGlobal.name();
    let own_epoch = Value::string_map([(EPOCH_KEY, token_)]);
    let Some(row) = row else {
        return vec![Operation::insert(table).uuid(fresh).column(COLUMN, own_epoch).build()];
    };
    let unchanged = match token(Some(row)) {
        Some(old) => holds(vec![Condition::uuid(row.uuid), includes(old)]),
        // A condition cannot test that a key is absent, so compare the whole column.
        None => {
            let column = row.get(COLUMN).cloned().unwrap_or_else(Value::empty_map);
            Operation::wait(table).by_uuid(row.uuid).column_equals(COLUMN, column).timeout(0).build()
        }
    };
    let write = Operation::mutate(table)
        .by_uuid(row.uuid)
        .mutation(COLUMN, Mutator::Delete, Value::strings([EPOCH_KEY]))
        .insert_map(COLUMN, own_epoch);
    vec![unchanged, write.build()]
}
