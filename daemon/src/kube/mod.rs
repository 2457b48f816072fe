//! The Kubernetes side of the daemon: watches, patches and events.
//!
//! Watched objects are decoded into views that hold only the fields in use, and published as snapshots behind watch
//! channels ([`Reflector`]).
//!
//! If ServiceCIDRs, ProviderNetworks, Vlans, OvnEips, Services or the gateway ConfigMap are forbidden, the daemon is
//! unready for 20 s and then serves pods without them. What it has already set up for them stays.
//!
//! The daemon watches the IP objects labelled `ovn.kubernetes.io/node-name=<node>`. It fetches one by name if the
//! watch has not delivered it after 0.5 s, or at once for the target pod of a VM migration. Kubernetes 1.29 and 1.30
//! cannot select Services by type, so there the daemon watches all Services.

mod client;
mod cluster;
pub(crate) mod domains;
mod events;
pub(crate) mod firewalls;
pub(crate) mod ipsec;
pub(crate) mod load_balancers;
mod lookup;
pub(crate) mod namespaces;
mod northd;
mod paced;
mod patch;
mod probes;
mod projection;
mod reflect;
mod refusal;
pub(crate) mod routed;
pub(crate) mod rules;
pub(crate) mod service_links;
pub(crate) mod services;
mod subscriptions;
mod underlay;
mod views;
mod watched;

pub use client::client;
pub(crate) use client::{is_reachable, load_config};
pub use cluster::{Cluster, WatchScope, spawn_watches};
pub use events::{EventSink, EventType, ObjectRef, Recorder};
pub use lookup::{FoundPod, PodLookup};
pub use northd::NorthdView;
pub(crate) use patch::patch_node_annotation;
pub(crate) use patch::report_bgp;
pub use patch::{KubeError, annotate_node, annotate_pod, label_node, ovn_eip_ready, set_network_unavailable};
pub use probes::{Probe, ProbeRequest};
pub use projection::Projection;
pub use reflect::{Reflector, Snapshot, Unknown, WatchStatus};
pub use subscriptions::Subscriptions;
pub use underlay::{
    ExternalGatewayView, OvnEipView, OwnNodeView, ProviderNetworkView, ServiceView, VlanView,
};
pub use views::{
    Acceptance, BANDWIDTH, IpView, NatPolicyRule, NodeView, Pinning, PodKey, PodView, ServiceCidrView,
    SubnetView, UnavailableCondition, is_ovn_provider, node_networks,
};

#[doc(hidden)]
pub use crate::compat::in_kube::*;
