//! Inputs and outputs of the pipeline. The same core runs under tokio and in the deterministic simulator.

use std::collections::BTreeSet;
use std::sync::Arc;

use ovsdb::{Operation, OperationResult, Replica, RowChange, Schema, TransactError};

use crate::model::compiled::{EventFact, Kind, ObjectRef};
use crate::model::watched::Object;

/// The gateway nodes that do not answer probes.
pub type UnreachableNodes = Arc<BTreeSet<Arc<str>>>;

/// An input of the pipeline.
#[derive(Clone, Debug)]
pub enum Input {
    /// A watch delivered an object (added or changed).
    Applied(Object),
    /// A watch delivered a deletion.
    Deleted(ObjectRef),
    /// A watch (re)listed: exactly these objects exist; all others of the kind are gone.
    Listed(Kind, Vec<Object>),
    /// In place of a kind's first list: it cannot be listed. The pipeline starts without it, and keeps the rows that may
    /// belong to its objects.
    Unreadable(Kind),
    /// The database session is connected and loaded (first time or after a resync).
    NbLoaded {
        /// Replica after the load.
        replica: Replica,
        /// What differs from the replica before (everything, the first time).
        changes: Vec<RowChange>,
        /// The server's schema.
        schema: Arc<Schema>,
    },
    /// The database changed.
    NbChanged {
        /// Replica after the change.
        replica: Replica,
        /// The change.
        changes: Vec<RowChange>,
    },
    /// The session is lost: transactions in flight have an unknown outcome.
    NbLost,
    /// A transaction was answered. Its own updates came before.
    NbReply {
        /// The tag given in [`Output::Transact`].
        tag: u64,
        /// The answer.
        result: Result<Vec<OperationResult>, TransactError>,
    },
    /// This replica is the leader. It fences the database by writing the token to
    /// `NB_Global.external_ids:weir-epoch`.
    Elected {
        /// A token that is unique per term.
        epoch: Arc<str>,
    },
    /// The list that [`Output::Refresh`] requested under this number has been delivered.
    Fresh(Kind, u64),
    /// Leadership is lost or given up: nothing may be written any more.
    Deposed,
    /// A Kubernetes write was answered.
    KubeReply {
        /// The id given in [`Output::Kube`].
        id: u64,
        /// Outcome.
        result: Result<(), KubeError>,
    },
    /// The complete set of gateway nodes that fail probes.
    Silent(UnreachableNodes),
    /// Time passed (the deadline asked for by [`Output::WakeAt`]).
    Tick,
}

/// Why a Kubernetes write failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KubeError {
    /// The object is gone, or another one has its name (UID precondition).
    Gone,
    /// It exists already (create).
    Exists,
    /// A transient failure: conflict, throttling, network or timeout.
    Retry(String),
    /// The API server refuses this content.
    Invalid(String),
}

/// A write to Kubernetes.
#[derive(Clone, Debug, PartialEq)]
pub enum KubeWrite {
    /// Merge patch of metadata/spec (`status` = false) or of the status subresource.
    Patch {
        /// The object.
        object: ObjectRef,
        /// UID that must match (`metadata.uid` is put into the patch).
        uid: Arc<str>,
        /// Patch the status subresource.
        status: bool,
        /// The merge patch without `metadata.uid`.
        patch: serde_json::Value,
    },
    /// Create an object (cluster-scoped kubeovn.io kinds).
    Create {
        /// The object.
        object: ObjectRef,
        /// Its content.
        body: serde_json::Value,
    },
    /// Server-side apply.
    Apply {
        /// The object.
        object: ObjectRef,
        /// UID that must match; `None` for a new object.
        uid: Option<Arc<str>>,
        /// Its content.
        body: serde_json::Value,
    },
    /// Delete with a UID precondition.
    Delete {
        /// The object.
        object: ObjectRef,
        /// UID that must match.
        uid: Arc<str>,
    },
}

/// What the core asks for.
#[derive(Clone, Debug)]
pub enum Output {
    /// Send a transaction to the northbound database. The first operation is the
    /// epoch fence.
    Transact {
        /// Comes back in [`Input::NbReply`].
        tag: u64,
        /// The operations.
        operations: Vec<Operation>,
    },
    /// Send a write to Kubernetes. A bounded number is in flight.
    Kube {
        /// Comes back in [`Input::KubeReply`].
        id: u64,
        /// The write.
        write: KubeWrite,
    },
    /// Record an event (best effort, never answered).
    Event(EventFact),
    /// Call again with [`Input::Tick`] at this time (milliseconds since the start).
    WakeAt(u64),
    /// Relist a kind, then send [`Input::Fresh`] with this increasing number.
    Refresh(Kind, u64),
    /// Another leader has fenced the database: stop writing and exit.
    Fenced,
}
