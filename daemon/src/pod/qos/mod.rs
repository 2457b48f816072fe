//! Rate limits for pods and nodes.
//!
//! ```text
//! annotations ─▶ limits ─▶ ovs::qos (rows, always) ─▶ ovs-vswitchd ─▶ kernel
//!                   │                                                   │ read back by netlink
//!                   └──────────────────▶ effect (tbf in the pod) ◀──────┘
//! ```
//!
//! A limit counts as enforced only when the kernel shows it. [`Effect`] names the mechanism in each direction, or
//! why there is none.

mod effect;
pub mod limits;
mod pod_end;
mod reconciler;
mod status;

pub use effect::{Effect, End, Enforcement, PodEnd, settle};
pub(crate) use effect::{NODE_SHAPER, NODE_SHAPER_ALIAS};
pub use reconciler::QosReconciler;
pub(crate) use status::QosStatus;
