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
pub use cluster::Cluster;
pub(crate) use cluster::{WatchScope, spawn_watches};
pub use events::{EventSink, Recorder};
pub(crate) use events::{EventType, ObjectRef};
pub(crate) use lookup::{FoundPod, PodLookup};
pub(crate) use northd::NorthdView;
pub(crate) use patch::patch_node_annotation;
pub(crate) use patch::report_bgp;
pub(crate) use patch::{annotate_node, annotate_pod, label_node, ovn_eip_ready, set_network_unavailable};
pub(crate) use probes::{Probe, ProbeRequest};
pub use projection::Projection;
pub(crate) use reflect::{Reflector, Snapshot, Unknown};
pub(crate) use subscriptions::Subscriptions;
pub use underlay::{
    ExternalGatewayView, OvnEipView, OwnNodeView, ProviderNetworkView, ServiceView, VlanView,
};
pub(crate) use views::{
    Acceptance, BANDWIDTH, NatPolicyRule, Pinning, PodKey, ServiceCidrView, is_ovn_provider, node_networks,
};
pub use views::{IpView, NodeView, PodView, SubnetView};
