//! Builds transactions operation by operation.

use uuid::Uuid;

use super::{InsertBuilder, Operation};

/// Collects the operations of a transaction. All of them are committed, or none.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TransactionBuilder {
    operations: Vec<Operation>,
}

impl TransactionBuilder {
    /// No operation yet.
    pub fn new() -> Self {
        Self::default()
    }
    /// Adds any operation.
    pub fn push(&mut self, operation: impl Into<Operation>) {
        self.operations.push(operation.into());
    }
    /// Adds an insert; the row's UUID, chosen here unless the builder names one.
    pub fn insert(&mut self, insert: InsertBuilder) -> Uuid {
        let mut operation = insert.build();
        let chosen = match &mut operation {
            Operation::Insert { uuid, .. } => *uuid.get_or_insert_with(Uuid::new_v4),
            _ => Uuid::nil(),
        };
        self.push(operation);
        chosen
    }
    /// The operations, for [`Session::transact`](crate::Session::transact).
    pub fn build(self) -> Vec<Operation> {
        self.operations
    }
}
