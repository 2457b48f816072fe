//! `ovnext0`, the node's port in an external network, through which VPC traffic leaves.
//!
//! The port lives in the namespace `ovnext`, which forwards traffic from VPC routers to the external gateway. The
//! routers monitor it with BFD and fail over to other nodes when it stops answering.
//!
//! The daemon itself answers BFD, so during a restart the node gets no new VPC traffic once the detection time has
//! passed; the port keeps forwarding. It also stops answering while the external gateway is unreachable.
//!
//! With the default timers, routers use the other nodes 0.3 s after the daemon dies, and at once after a clean stop.
//! When the external gateway misses its probes for 3.5 s, the node stops answering for that family and emits an event.
//! A node with the port has the label `ovn.kubernetes.io/node-ext-gw`. Deleting its `OvnEip` removes the port, the
//! namespace and the label.

mod desired;
mod gateway_probe;
mod netns;
pub(crate) mod packet;
pub(crate) mod responder;
mod run;
pub(crate) mod session;

pub use desired::{OVNEXT, OVNEXT0};
pub use netns::NetnsDir;
pub use run::ExternalPort;
