//! `ovnext0`, the node's port in an external network, through which VPC traffic leaves.
//!
//! The port lives in the namespace `ovnext`, which forwards traffic from VPC routers to the external gateway. The
//! routers monitor it with BFD and fail over to other nodes when it stops answering.
//!
//! The daemon itself answers BFD, so during a restart the node gets no new VPC traffic once the detection time has
//! passed; the port keeps forwarding. It also stops answering while the external gateway is unreachable.

mod desired;
mod gateway_probe;
mod netns;
pub mod packet;
pub mod responder;
mod run;
pub mod session;

pub use desired::{DesiredPort, OVNEXT, OVNEXT0};
pub use netns::NetnsDir;
pub use responder::Responder;
pub use run::ExternalPort;
