//! The I/O around [`controller_core`]: the API server, the OVN databases, probes and metrics.
//!
//! A module imports only those declared before it.
//!
//! Flow records never affect a decision. A session of its own attaches samples to the ACLs, and the daemons keep the
//! records. The controller names their ends when they are read, from a bounded history of pods, and evaluates the
//! policies in audit mode then, since these have no ACLs.
//!
//! # Differences from Kube-OVN
//!
//! These add to `docs/reference/compatibility.md`.
//!
//! - A refused request is retried when something relevant changes, not on a timer.
//! - A node's stale chassis is deleted at any time, with the event `DuplicateChassis` if it keeps returning. Two
//!   nodes with one chassis ID give the event `ChassisConflict`. The ID is read from the OVS database, not
//!   `system-id.conf`.
//! - Leader election uses 15/10/2 s instead of 30/20/6 s. Database writes are fenced, so a short Lease is safe.
//! - `/readyz` passes only once all watches have loaded and the database is connected.
//! - With `ENABLE_SSL=true`, the database's certificate chain is verified against `cacert`, though not its name, and
//!   `tcp:` endpoints are refused. Changed certificate files are picked up within 10 s, so
//!   `KUBE_OVN_TLS_ROTATION_INTERVAL` is not used.
//! - The controller's `OVS_DATAPATH_TYPE`, `system` or `netdev`, selects the rows for that datapath. Unset, it keeps
//!   the workarounds for `netdev`.
//! - Its `OVERLAY_MTU` is the MTU that DHCP announces in overlay subnets without their own.
//! - `KUBE_OVN_NB_PORT` and `KUBE_OVN_SB_PORT` set the ports for `OVN_DB_IPS`, as in Kube-OVN.
//! - `--secure-serving` uses an ECDSA P-256 certificate and TLS 1.2 or 1.3. The daemon does not compress responses
//!   and closes connections idle for 3 s.

pub mod telemetry;

pub mod kube;

pub mod flags;

pub mod ovn;

pub mod api;

mod questions;

mod webhook;

mod flows;

pub mod run;
