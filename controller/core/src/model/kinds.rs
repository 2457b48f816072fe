//! The watched kinds, one line each. [`Kind`], [`Object`], decoding and the watches follow from it.

use std::sync::Arc;

use ipnet::IpNet;

use super::decode::{BadObject, Decoder, Raw};
use super::objects::{
    AdminPolicy, ConfigMap, Endpoints, Ip, IpPool, IptablesDnatRule, IptablesEip, IptablesFipRule,
    IptablesSnatRule, Meta, Migration, Nad, Namespace, Node, Other, OvnDnatRule, OvnEip, OvnFip, OvnSnatRule,
    Parsed, Payload, Pod, PolicySpec, ProviderNetwork, QosPolicy, RouterLbRule, SecurityGroup, ServiceSpec,
    Subnet, SwitchLbRule, Vip, Vlan, Vm, Vpc, VpcDns, VpcEgressGateway, VpcNatGateway, Workload,
};
use super::resource::{
    APPS, CORE, DISCOVERY, KUBEVIRT, MULTUS, NETWORKING, POLICY_ALPHA1, POLICY_ALPHA2, Resource,
    admin_policy, builtin, crd,
};

/// The payload of exactly one kind.
pub(crate) trait HasKind {
    const KIND: Kind;
}

/// A payload that a variant of [`Object`] holds.
pub(crate) trait Typed: HasKind + Sized {
    fn of(object: &Object) -> Option<&Arc<Self>>;
}

macro_rules! kinds {
    (
        typed { $($kind:ident($payload:ty, $decode:ident) = $resource:expr;)* }
        shared { $($sharer:ident($variant:ident, $decode_shared:ident) = $shared_resource:expr;)* }
    ) => {
        /// A kind of Kubernetes object.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize)]
        #[allow(missing_docs)]
        pub enum Kind {
            $($kind,)*
            $($sharer,)*
            /// A kubeovn.io kind that Weir does not implement, by plural name.
            Other(&'static str),
        }

        impl Kind {
            /// Every kind except [`Kind::Other`].
            pub(crate) const ALL: &[Kind] = &[$(Kind::$kind,)* $(Kind::$sharer,)*];
        }

        impl Resource {
            /// The API resource of a kind; `None` for a plural name that kubeovn.io does not have.
            pub fn of(kind: Kind) -> Option<Self> {
                let resource = match kind {
                    $(Kind::$kind => $resource,)*
                    $(Kind::$sharer => $shared_resource,)*
                    Kind::ENDPOINTS => builtin(CORE, "endpoints", "Endpoints").no_status().optional(),
                    Kind::Other(plural) => Self::custom(crds::KINDS.iter().find(|info| info.plural == plural)?),
                };
                Some(Self { kind, ..resource })
            }
        }

        /// Any watched object.
        #[derive(Clone, Debug, PartialEq)]
        #[allow(missing_docs)]
        pub enum Object {
            $($kind(Arc<$payload>),)*
            /// [`Kind::StatefulSet`] or [`Kind::Deployment`].
            Workload(Kind, Arc<Workload>),
            /// [`Kind::VirtualMachine`] or [`Kind::VirtualMachineInstance`].
            Machine(Kind, Arc<Vm>),
            /// One of [`Kind::ADMIN_POLICIES`].
            AdminPolicy(Kind, Arc<AdminPolicy>),
            Other(&'static str, Arc<Other>),
        }

        impl Object {
            /// The object's kind.
            pub fn kind(&self) -> Kind {
                match self {
                    $(Self::$kind(_) => Kind::$kind,)*
                    Self::Workload(kind, _) | Self::Machine(kind, _) | Self::AdminPolicy(kind, _) => *kind,
                    Self::Other(plural, _) => Kind::Other(plural),
                }
            }

            pub(crate) fn payload(&self) -> &dyn Payload {
                match self {
                    $(Self::$kind(object) => &**object,)*
                    Self::Workload(_, object) => &**object,
                    Self::Machine(_, object) => &**object,
                    Self::AdminPolicy(_, object) => &**object,
                    Self::Other(_, object) => &**object,
                }
            }

            /// See [`Payload::same_input`].
            pub(crate) fn same_input(&self, other: &Self) -> bool {
                self.meta().same_input(other.meta()) && match (self, other) {
                    $((Self::$kind(a), Self::$kind(b)) => a.same_input(b),)*
                    (Self::Workload(_, a), Self::Workload(_, b)) => a.same_input(b),
                    (Self::AdminPolicy(_, a), Self::AdminPolicy(_, b)) => a.same_input(b),
                    // The daemons write this status.
                    _ if [Kind::DNS_NAME_RESOLVER, Kind::TENANT_NETWORK].contains(&self.kind()) => {
                        let [a, b] = [self, other].map(|it| it.meta().annotations.get(super::extensions::STATUS));
                        a == b
                    }
                    _ => true,
                }
            }

            pub(super) fn decode(decoder: &mut Decoder, meta: Meta, raw: &Raw<'_>) -> Result<Self, BadObject> {
                Ok(match raw.kind {
                    $(Kind::$kind => Self::$kind(Arc::new(decoder.$decode(meta, raw)?)),)*
                    $(Kind::$sharer => Self::$variant(raw.kind, Arc::new(decoder.$decode_shared(meta, raw)?)),)*
                    Kind::Other(plural) => Self::Other(plural, Arc::new(decoder.other(plural, meta, raw)?)),
                })
            }
        }

        $(impl HasKind for $payload {
            const KIND: Kind = Kind::$kind;
        }

        impl Typed for $payload {
            fn of(object: &Object) -> Option<&Arc<Self>> {
                if let Object::$kind(payload) = object { Some(payload) } else { None }
            }
        })*
    };
}

kinds! {
    // Kind(payload type, method of Decoder) = API resource;
    typed {
        Pod(Pod, pod) = builtin(CORE, "pods", "Pod");
        Node(Node, node) = builtin(CORE, "nodes", "Node").cluster_scoped();
        Namespace(Namespace, namespace) = builtin(CORE, "namespaces", "Namespace").cluster_scoped();
        Subnet(Subnet, custom) = crd::<crds::Subnet>().required();
        Vpc(Vpc, custom) = crd::<crds::Vpc>().required();
        Ip(Ip, ip) = crd::<crds::Ip>().required();
        IpPool(IpPool, custom) = crd::<crds::IpPool>();
        Vip(Vip, custom) = crd::<crds::Vip>();
        ProviderNetwork(ProviderNetwork, custom) = crd::<crds::ProviderNetwork>();
        OvnEip(OvnEip, custom) = crd::<crds::OvnEip>();
        Vlan(Vlan, custom) = crd::<crds::Vlan>();
        Nad(Nad, nad) =
            builtin(MULTUS, "network-attachment-definitions", "NetworkAttachmentDefinition").no_status().optional();
        Migration(Migration, migration) =
            builtin(KUBEVIRT, "virtualmachineinstancemigrations", "VirtualMachineInstanceMigration").if_served();
        Service(Parsed<ServiceSpec>, service) = builtin(CORE, "services", "Service");
        EndpointSlice(Parsed<Endpoints>, endpoint_slice) =
            builtin(DISCOVERY, "endpointslices", "EndpointSlice").no_status();
        ServiceCidr(Parsed<Vec<IpNet>>, service_cidr) =
            builtin(NETWORKING, "servicecidrs", "ServiceCIDR").cluster_scoped().optional();
        NetworkPolicy(Parsed<PolicySpec>, network_policy) =
            builtin(NETWORKING, "networkpolicies", "NetworkPolicy").no_status();
        ConfigMap(ConfigMap, config_map) = builtin(CORE, "configmaps", "ConfigMap").no_status().optional();
        SecurityGroup(SecurityGroup, custom) = crd::<crds::SecurityGroup>();
        SwitchLbRule(SwitchLbRule, custom) = crd::<crds::SwitchLbRule>();
        RouterLbRule(RouterLbRule, custom) = crd::<crds::RouterLbRule>();
        VpcDns(VpcDns, custom) = crd::<crds::VpcDns>();
        OvnFip(OvnFip, custom) = crd::<crds::OvnFip>();
        OvnSnatRule(OvnSnatRule, custom) = crd::<crds::OvnSnatRule>();
        OvnDnatRule(OvnDnatRule, custom) = crd::<crds::OvnDnatRule>();
        VpcNatGateway(VpcNatGateway, custom) = crd::<crds::VpcNatGateway>();
        IptablesEip(IptablesEip, iptables_eip) = crd::<crds::IptablesEip>();
        IptablesFipRule(IptablesFipRule, custom) = crd::<crds::IptablesFipRule>();
        IptablesDnatRule(IptablesDnatRule, custom) = crd::<crds::IptablesDnatRule>();
        IptablesSnatRule(IptablesSnatRule, custom) = crd::<crds::IptablesSnatRule>();
        QosPolicy(QosPolicy, custom) = crd::<crds::QosPolicy>();
        VpcEgressGateway(VpcEgressGateway, custom) = crd::<crds::VpcEgressGateway>();
    }
    // Kind(variant of Object that it shares with another kind, method of Decoder) = API resource;
    shared {
        StatefulSet(Workload, workload) = builtin(APPS, "statefulsets", "StatefulSet").if_served();
        Deployment(Workload, workload) = builtin(APPS, "deployments", "Deployment").if_served();
        VirtualMachine(Machine, vm) = builtin(KUBEVIRT, "virtualmachines", "VirtualMachine").if_served();
        VirtualMachineInstance(Machine, vm) =
            builtin(KUBEVIRT, "virtualmachineinstances", "VirtualMachineInstance").if_served();
        AdminNetworkPolicy(AdminPolicy, admin_policy) =
            admin_policy(POLICY_ALPHA1, "adminnetworkpolicies", "AdminNetworkPolicy");
        BaselineAdminNetworkPolicy(AdminPolicy, admin_policy) =
            admin_policy(POLICY_ALPHA1, "baselineadminnetworkpolicies", "BaselineAdminNetworkPolicy");
        ClusterNetworkPolicy(AdminPolicy, admin_policy) =
            admin_policy(POLICY_ALPHA2, "clusternetworkpolicies", "ClusterNetworkPolicy");
    }
}

impl Kind {
    /// The Endpoints objects that Weir generates. They have no variant, since a released enum cannot grow.
    pub(crate) const ENDPOINTS: Self = Self::Other("endpoints");

    /// Whether Weir only reports that it does not implement this kind.
    pub(crate) fn is_unsupported(self) -> bool {
        matches!(self, Self::Other(_)) && self != Self::ENDPOINTS && !Self::EXTENSIONS.contains(&self)
    }

    /// The kinds of policy.networking.k8s.io.
    pub const ADMIN_POLICIES: [Self; 3] =
        [Self::AdminNetworkPolicy, Self::BaselineAdminNetworkPolicy, Self::ClusterNetworkPolicy];
}
