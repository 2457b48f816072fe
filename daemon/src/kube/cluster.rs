//! The kinds that the daemon watches, and their selectors.

use std::sync::Arc;

use kube::core::ApiResource;
use kube::runtime::watcher;
use kube::{Api, Client};
use tokio_util::sync::CancellationToken;

use super::Subscriptions;
use super::reflect::{AnyReflector, Reflector, Unknown, WatchStatus};
use super::underlay::{
    ExternalGatewayView, OvnEipView, OwnNodeView, ProviderNetworkView, ServiceView, VlanView,
};
use super::views::{BANDWIDTH, IpView, NodeView, PodView, ServiceCidrView, SubnetView};

/// Everything that the daemon watches.
#[derive(Debug)]
pub struct Cluster {
    /// This node's pods, except those on the host network.
    pub pods: Reflector<PodView>,
    /// IP objects labelled with this node.
    pub ips: Reflector<IpView>,
    /// IP objects of this node's pods that had to be fetched by name, such as that of a VM migrating here. Not watched.
    pub(crate) fetched_ips: Reflector<IpView>,
    /// All nodes.
    pub nodes: Reflector<NodeView>,
    /// All subnets.
    pub subnets: Reflector<SubnetView>,
    /// Service CIDRs of the API, where it has them.
    pub service_cidrs: Reflector<ServiceCidrView>,
    /// ProviderNetworks.
    pub provider_networks: Reflector<ProviderNetworkView>,
    /// Vlans.
    pub vlans: Reflector<VlanView>,
    /// This node with all its labels.
    pub own_node: Reflector<OwnNodeView>,
    /// The external gateway's configuration.
    pub external_gateway: Reflector<ExternalGatewayView>,
    /// OvnEips of routers' and nodes' ports.
    pub ovn_eips: Reflector<OvnEipView>,
    /// Services of type LoadBalancer.
    pub services: Reflector<ServiceView>,
}

impl Default for Cluster {
    fn default() -> Self {
        Self {
            pods: Reflector::new("pods"),
            ips: Reflector::new("ips").selector_optional(),
            fetched_ips: Reflector::new("ips"),
            nodes: Reflector::new("nodes"),
            subnets: Reflector::new("subnets"),
            service_cidrs: Reflector::new("servicecidrs").optional(),
            provider_networks: Reflector::new("provider-networks").optional(),
            vlans: Reflector::new("vlans").optional(),
            own_node: Reflector::new("own-node"),
            external_gateway: Reflector::new("configmaps").optional(),
            ovn_eips: Reflector::new("ovn-eips").optional(),
            services: Reflector::new("services").optional().selector_optional(),
        }
    }
}

impl Cluster {
    /// Hides Kubernetes' bandwidth annotations from the daemon, because a chained plugin acts on them.
    #[must_use]
    pub(crate) fn without_bandwidth(self) -> Self {
        let hide =
            |pod: &mut PodView, _: &str| pod.annotations.retain(|key, _| !BANDWIDTH.contains(&key.as_str()));
        Self { pods: self.pods.edited(hide, ""), ..self }
    }

    fn all(&self) -> [&dyn AnyReflector; 11] {
        [
            &self.pods,
            &self.ips,
            &self.nodes,
            &self.subnets,
            &self.service_cidrs,
            &self.provider_networks,
            &self.vlans,
            &self.own_node,
            &self.external_gateway,
            &self.ovn_eips,
            &self.services,
        ]
    }

    /// Kinds that have not been listed yet.
    pub(crate) fn unknown(&self) -> Vec<Unknown> {
        self.all().into_iter().filter_map(AnyReflector::unknown).collect()
    }

    /// Kinds that the API server forbids the daemon to see.
    pub(crate) fn forbidden(&self) -> Vec<&'static str> {
        self.all().into_iter().filter_map(AnyReflector::forbidden).collect()
    }

    /// Wakes on every change of every kind.
    pub(crate) fn objects(&self) -> Subscriptions {
        self.all().into_iter().fold(Subscriptions::default(), |objects, kind| kind.add_to(objects))
    }

    /// The status of all watches. Visits every object, so it is for diagnostics only.
    pub fn status(&self) -> Vec<WatchStatus> {
        self.all().into_iter().map(AnyReflector::status).collect()
    }
}

pub(super) fn resource(group: &str, version: &str, kind: &str, plural: &str) -> ApiResource {
    ApiResource::from_gvk_with_plural(&kube::core::GroupVersionKind::gvk(group, version, kind), plural)
}

/// Names that restrict the watches.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WatchScope<'a> {
    /// This node.
    pub(crate) node: &'a str,
    /// Namespace of the external gateway's ConfigMap.
    pub(crate) external_gateway_namespace: &'a str,
}

/// Name of the external gateway's ConfigMap.
const EXTERNAL_GATEWAY_CONFIG: &str = "ovn-external-gw-config";

/// Starts the watches; they run until `cancel`.
pub(crate) fn spawn_watches(
    client: &Client,
    scope: WatchScope<'_>,
    cluster: &Arc<Cluster>,
    cancel: &CancellationToken,
) -> tokio::task::JoinSet<()> {
    let mut tasks = tokio::task::JoinSet::new();
    let node = scope.node;
    let all = watcher::Config::default();
    let mine = watcher::Config::default().fields(&format!("spec.nodeName={node},spec.hostNetwork=false"));
    macro_rules! follow {
        ($field:ident, $resource:expr, $config:expr) => {{
            let api = Api::all_with(client.clone(), &$resource);
            let (cluster, config, cancel) = (cluster.clone(), $config, cancel.clone());
            tasks.spawn(async move { cluster.$field.follow(api, config, cancel).await });
        }};
    }
    follow!(pods, resource("", "v1", "Pod", "pods"), mine);
    // A node name of more than 63 characters is not a valid label value; all IP objects are watched then.
    let local = watcher::Config::default().labels(&format!("{}={node}", crds::keys::NODE_NAME_LABEL));
    follow!(ips, resource(crds::GROUP, "v1", "IP", "ips"), local);
    follow!(nodes, resource("", "v1", "Node", "nodes"), all.clone());
    follow!(subnets, resource(crds::GROUP, "v1", "Subnet", "subnets"), all.clone());
    follow!(service_cidrs, resource("networking.k8s.io", "v1", "ServiceCIDR", "servicecidrs"), all.clone());
    let networks = resource(crds::GROUP, "v1", "ProviderNetwork", "provider-networks");
    follow!(provider_networks, networks, all.clone());
    follow!(vlans, resource(crds::GROUP, "v1", "Vlan", "vlans"), all);
    let own = watcher::Config::default().fields(&format!("metadata.name={node}"));
    follow!(own_node, resource("", "v1", "Node", "nodes"), own);
    let config = watcher::Config::default().fields(&format!(
        "metadata.name={EXTERNAL_GATEWAY_CONFIG},metadata.namespace={}",
        scope.external_gateway_namespace
    ));
    follow!(external_gateway, resource("", "v1", "ConfigMap", "configmaps"), config);
    // Skip the OvnEips of NAT rules: there are many, and nodes do not need them.
    let ports = format!("{} in (lrp,lsp)", crds::keys::OVN_EIP_TYPE_LABEL);
    let ports = watcher::Config::default().labels(&ports);
    follow!(ovn_eips, resource(crds::GROUP, "v1", "OvnEip", "ovn-eips"), ports);
    // Only this type has addresses in its status. Selecting by type needs Kubernetes 1.31.
    let outside = watcher::Config::default().fields("spec.type=LoadBalancer");
    follow!(services, resource("", "v1", "Service", "services"), outside);
    tasks
}
