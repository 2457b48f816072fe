//! What the agent knows of the cluster, and what it tells the API server.
//!
//! In: watches of this node's pods and IP objects, all nodes, subnets and Service CIDRs,
//! decoded into projected facts that hold only the fields used. Out: snapshots
//! behind watch channels ([`Reflection`]), which requests wait on; and small
//! merge patches.

mod client;
mod cluster;
mod events;
mod lookup;
mod paced;
mod patch;
mod projection;
mod reflect;
mod refusal;
mod subscriptions;
mod underlay;
mod views;
mod watched;

pub use client::client;
pub use cluster::{Cluster, WatchScope, spawn_watches};
pub use events::{EventSink, EventType, ObjectRef, Recorder};
pub use lookup::{FoundPod, PodLookup};
pub use patch::{KubeError, annotate_node, annotate_pod, label_node, ovn_eip_ready, set_network_unavailable};
pub use projection::Fact;
pub use reflect::{Loaded, Reflection, Unknown, WatchStatus};
pub use subscriptions::Subscriptions;
pub use underlay::{
    ExternalGatewayFacts, OvnEipFacts, OwnNodeFacts, ProviderNetworkFacts, ServiceFacts, VlanFacts,
};
pub use views::{
    Acceptance, BANDWIDTH, IpFacts, Kept, NatPolicyRule, NodeFacts, PodFacts, PodKey, ServiceCidrFacts,
    SubnetFacts, UnavailableCondition, is_ovn_provider, node_networks,
};
