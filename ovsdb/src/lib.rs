//! An OVSDB client with a live replica, plus the control socket protocol of OVS and OVN daemons. It depends
//! on no particular schema, nor on Kubernetes. Start with the [`guide`].
//!
//! # Overview
//!
//! - A [`Session`] connects to one database. It rotates through endpoints, can follow a cluster's leader,
//!   and catches up after a disconnect. [`Options`] select what to monitor; columns that the server lacks
//!   are reported, not fatal.
//! - The [`EventStream`] delivers each new [`Replica`] with its [`RowChange`]s. Cloning a replica takes a
//!   cheap snapshot. Rows can be indexed by one or more columns.
//! - A transaction is a list of [`Operation`]s. [`Session::transact`] waits for the result;
//!   [`Session::submit`] pipelines and delivers an [`Event::Reply`]. [`TransactError::retry`] says how to
//!   handle a [`TransactError`].
//! - A [`Filter`] monitors part of a table.
//! - `ssl:` endpoints need [`TlsFiles`], which are reread for each connection.
//! - [`testing::Database`] is an in-memory database that matches a real server; [`testing::real`] starts
//!   real ones.
//! - [`unixctl`] replaces `ovs-appctl`.
//!
//! Incoming bytes pass through [`framer`], [`session`] and [`delta`] into a [`replica`]. [`notation`] reads
//! and writes [`value`]s according to the [`schema`], and [`op`] builds operations.
//!
//! # Cost
//!
//! An OVN port takes about 1.1 KB (`examples/memory.rs`). Updating one row takes about 10 µs with 3,000 or
//! 30,000 ports, however many snapshots are held (`examples/measure.rs`). The repository's
//! `tests/bench/README.md` compares the crate with `ovn-nbctl` and OVS's Python binding.
//!
//! # Tests
//!
//! - Random transactions run on `ovsdb-server` and in memory, and the results and contents are compared.
//! - Each class of error is provoked on a real server, including a full disk.
//! - Control sockets are tested on `ovsdb-server`, `ovn-northd`, `ovn-controller` and a Raft cluster.
//! - `make fuzz` checks framing, value notation and updates against models. The tests replay its corpus.
//!
//! # Server behavior
//!
//! - A transaction's own update arrives before its reply.
//! - Standalone databases have no transaction IDs, so a reconnect reloads everything and reports one
//!   difference. Clustered ones resume.
//! - A weak reference to a missing row is dropped, and the transaction succeeds. A row's references to
//!   itself are not counted.
//! - A default value that violates a constraint fails the insert, so mandatory enumerations must be set.
//! - A map `insert` does not overwrite existing keys; delete them first.
//! - One transaction cannot delete a row and insert another with the same UUID.
//! - A lock belongs to one server, so clients of two cluster members can hold it at once. To fence writers
//!   in a cluster, store a token in a row and start each transaction with a zero-timeout `wait` for it.
//!   That also works across leader changes (`tests/facts.rs`).
//! - The clauses of a monitor condition are ORed; those of a `where` are ANDed.
//! - In a cluster, a cancelled transaction may already have been replicated. Contrary to RFC 7047,
//!   ovsdb-server 3.5 sends no reply to the cancelled request.
//! - In a cluster, a transaction with an unknown outcome may commit after the next connection has loaded,
//!   because a stalled server can still forward it to the new leader. That happened once in 1,737 such
//!   outcomes over 200 leader changes. Make retries idempotent with client-chosen UUIDs, an index or a
//!   `wait`.
//! - A server that exits cleanly first cancels all monitors, as it does for a schema change.
//! - A leader with a full disk returns "I/O error" until another is elected. Clients do not notice a
//!   follower's full disk.
//! - `select` merges rows that are equal in the selected columns.
//! - Two requests crash ovsdb-server 3.5.0: `*= 0` on a negative integer (SIGFPE), and `monitor` with fewer
//!   than three parameters. This crate sends the first only on request, and never the second.

#![deny(missing_docs)]

pub mod collections;
pub mod delta;
pub mod endpoint;
pub mod error;
pub mod framer;
pub mod guide;
pub mod notation;
pub mod op;
pub mod replica;
pub mod schema;
pub mod session;
mod sorted;
pub mod testing;
pub mod tls;
pub mod unixctl;
pub mod value;

pub use endpoint::{Endpoint, EndpointError};
pub use error::{OperationResult, Retry, TransactError, TransactErrorKind};
pub use op::{Condition, Function, Mutation, Mutator, Operation, RowValues, TransactionBuilder};
pub use replica::{Replica, Row, RowChange, Table};
pub use schema::{BaseType, ColumnSchema, ColumnType, Schema, TableSchema};
pub use session::{Event, EventStream, Filter, FilterError, Options, Session, SessionState};
pub use tls::TlsFiles;
pub use uuid::Uuid;
pub use value::{Atom, AtomMap, AtomSet, OrderedReal, Value};
