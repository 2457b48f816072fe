//! The node's gateway state: ipsets, iptables rules and routes to pods.
//!
//! ```text
//! watched objects ─▶ Inputs ─▶ HostState ───────┐
//! host: ipset save, iptables-save, route dump ──┴─▶ HostChanges ─▶ ipset restore, iptables-restore, netlink
//! ```
//!
//! Every pass reads the host and writes only the difference, so the same code handles object changes and drift. Sets
//! are created before the rules that use them and destroyed after.

mod counters;
mod database_clients;
mod default_vpc;
mod driver;
mod exclusions;
mod inputs;
mod matches;
mod objects;
mod obsolete;
pub mod policy;
mod previous_plugin;
pub(crate) mod probes;
mod replies;
mod routes;
mod rules;
mod sets;
mod source_ports;
mod state;

pub use counters::Counters;
pub(crate) use default_vpc::DefaultVpcTracker;
pub(crate) use default_vpc::is_here;
pub use driver::Gateway;
pub(crate) use exclusions::Exclusions;
pub(crate) use inputs::designated;
pub(crate) use inputs::prefixes;
pub use inputs::{Clamp, Config, Inputs, JoinInput, NatPolicy, SubnetInput, UnderlayInput};
pub(crate) use objects::Objects;
pub(crate) use objects::{selects, underlay};
pub(crate) use routes::HostRoute;
pub(crate) use state::HostState;

/// The kubelet's usual port.
pub(crate) const KUBELET_PORT: u16 = 10250;
