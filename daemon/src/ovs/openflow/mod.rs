//! A minimal OpenFlow 1.4 client for local bridges (ONF OpenFlow Switch Specification 1.4.0).
//!
//! It lists flows by cookie, applies a difference as one atomic bundle and monitors changes. Flows with other
//! cookies are never written.

pub mod flow;
mod session;
mod wire;

pub use flow::{Flow, Protocol};
pub use session::Session;

/// An OpenFlow failure.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A socket error.
    #[error("bridge {bridge}: {source}")]
    Socket {
        /// The bridge.
        bridge: String,
        /// The OS error.
        source: std::io::Error,
    },
    /// The bridge does not support OpenFlow 1.4.
    #[error(
        "bridge {bridge} does not support OpenFlow 1.4; add OpenFlow14 to its `protocols` column, or \
         clear the column"
    )]
    Version {
        /// The bridge.
        bridge: String,
    },
    /// The bridge returned an OpenFlow error.
    #[error("bridge {bridge} returned OpenFlow error type {kind} code {code}")]
    Refused {
        /// The bridge.
        bridge: String,
        /// Type of the error.
        kind: u16,
        /// Its code.
        code: u16,
    },
    /// The request timed out.
    #[error("bridge {bridge} timed out; is ovs-vswitchd busy?")]
    Silent {
        /// The bridge.
        bridge: String,
    },
    /// A message could not be parsed.
    #[error("bridge {bridge}: failed to parse {what}")]
    Malformed {
        /// The bridge.
        bridge: String,
        /// What it was.
        what: &'static str,
    },
}
