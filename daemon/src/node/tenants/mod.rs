//! What a node does for tenants: routed classes, exported Services, and fair shares of its resources.

pub(crate) mod conntrack_limits;
pub(crate) mod conntrack_size;
pub(crate) mod forwarding;
pub(crate) mod routed;
pub(crate) mod service_links;
pub(crate) mod shared_meters;
