//! The node's gateway state: ipsets, rules of the packet filter, routes to pods.
//!
//! ```text
//! watched objects ─▶ Inputs ─▶ HostState (wanted) ─┐
//! host: ipset save, iptables-save, route dump ─────┴▶ HostChanges ─▶ ipset restore, iptables-restore, netlink
//! ```
//!
//! Level-triggered: every pass reads the host, compares, and writes only a difference, in batches; so the same pass
//! serves a change of an object and the slow verification that puts back what somebody deleted. The order matters:
//! sets that rules are going to use come first, sets that rules have used go last.

mod counters;
mod default_vpc;
mod driver;
mod inputs;
mod matches;
mod objects;
mod obsolete;
pub mod policy;
mod routes;
mod rules;
mod sets;
mod state;

pub use crate::telemetry::metrics::Counted;
pub use counters::Counters;
pub use default_vpc::Home;
pub use driver::{Gateway, Report};
pub(crate) use inputs::prefixes;
pub use inputs::{Clamp, Config, Inputs, JoinInput, NatPolicy, SubnetInput, UnderlayInput};
pub use objects::Objects;
pub(crate) use objects::selects;
pub use routes::{HostRoute, RouteChanges};
pub use state::{FamilyRules, HostChanges, HostState, Observed};
