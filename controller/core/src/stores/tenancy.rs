//! Which namespaces are restricted, and which networks a namespace may use. The world asks before it allocates,
//! and compile asks the same about what is already running.

use std::collections::BTreeSet;
use std::sync::Arc;

use crds::SubnetSpec;

use super::{Store, StoreKey, StoreReader};
use crate::model::compiled::{Kind, ObjectRef};
use crate::model::config::Config;
use crate::model::isolation::Profile;
use crate::model::labels::Labels;
use crate::model::links::{self, Link};
use crate::model::owner::GeneratedFor;
use crate::model::verify::Differences;
use crate::model::watched::{
    DEFAULT_EXTERNAL_SUBNET, Pod, TenantNetwork, TenantNetworkClass, VpcEgressGateway, VpcNatGateway,
};

/// Stays in the default VPC, whichever Vpc lists it or does not.
pub(crate) const SYSTEM_NAMESPACE: &str = "kube-system";

/// The routing domain of a subnet: its VPC and all that are peered with it, directly or not. Only domains that
/// share addresses with another are recorded.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Domain {
    /// The first of its VPCs.
    pub(crate) name: Arc<str>,
    /// The subnet's own addresses also occur in another domain.
    pub(crate) overlaps: bool,
    /// For a TenantNetwork, which is a domain by itself: its Vpc and those of its peers.
    pub(crate) networks: Vec<Arc<str>>,
}

pub(crate) struct Tenancy {
    profiles: Store<Arc<str>, (), Profile>,
    pub(super) restricted: BTreeSet<Arc<str>>,
    any_restricted: Store<(), (), ()>,
    /// The accepted `namespaces` of the Vpcs that have any. Pods read these and not the whole Vpc.
    vpc_namespaces: Store<Arc<str>, (), BTreeSet<String>>,
    subnet_domains: Store<Arc<str>, (), Domain>,
    /// The domains whose Vpcs or Subnets list a namespace, and all of them under the empty name.
    namespace_domains: Store<Arc<str>, Arc<str>, Arc<str>>,
    any_domain: Store<(), (), ()>,
}

impl Tenancy {
    pub(super) fn new() -> Self {
        Self {
            profiles: Store::new(StoreKey::Profile),
            restricted: BTreeSet::new(),
            any_restricted: Store::new(|()| StoreKey::AnyRestricted),
            vpc_namespaces: Store::new(StoreKey::VpcNamespaces),
            subnet_domains: Store::new(StoreKey::SubnetDomain),
            namespace_domains: Store::new(StoreKey::NamespaceDomains),
            any_domain: Store::new(|()| StoreKey::AnyDomain),
        }
    }

    pub(super) fn set_profile(&mut self, namespace: &Arc<str>, profile: Profile) {
        match profile.restricted {
            Some(_) => self.restricted.insert(namespace.clone()),
            None => self.restricted.remove(namespace),
        };
        self.any_restricted.set((), (), self.restricted.first().map(drop));
        self.profiles.set(
            namespace.clone(),
            (),
            Some(profile).filter(|profile| *profile != Profile::default()),
        );
    }

    pub(crate) fn set_vpc_namespaces(&mut self, vpc: &Arc<str>, namespaces: &[String]) {
        let listed =
            (!namespaces.is_empty()).then(|| namespaces.iter().map(|name| name.trim().into()).collect());
        self.vpc_namespaces.set(vpc.clone(), (), listed);
    }

    pub(crate) fn set_domain(&mut self, subnet: &Arc<str>, domain: Option<Domain>) {
        self.subnet_domains.set(subnet.clone(), (), domain);
    }

    /// Records whether a domain lists a namespace.
    pub(crate) fn set_listed(&mut self, namespace: Arc<str>, domain: &Arc<str>, listed: bool) {
        self.namespace_domains.set(namespace, domain.clone(), listed.then(|| domain.clone()));
        self.any_domain.set((), (), self.namespace_domains.group(Arc::default()).next().map(drop));
    }

    pub(super) fn changed(&mut self) -> [&mut Vec<StoreKey>; 6] {
        [
            &mut self.profiles.changed,
            &mut self.any_restricted.changed,
            &mut self.vpc_namespaces.changed,
            &mut self.subnet_domains.changed,
            &mut self.namespace_domains.changed,
            &mut self.any_domain.changed,
        ]
    }

    pub(super) fn verify(&self, fresh: &Self, found: &mut Differences) {
        self.profiles.verify(&fresh.profiles, found);
        self.vpc_namespaces.verify(&fresh.vpc_namespaces, found);
        self.subnet_domains.verify(&fresh.subnet_domains, found);
        self.namespace_domains.verify(&fresh.namespace_domains, found);
    }
}

impl<'a> StoreReader<'a> {
    pub(crate) fn profile(self, namespace: &Arc<str>) -> Option<&'a Profile> {
        self.read(&self.stores.tenancy.profiles, namespace.clone()).next()
    }

    pub(crate) fn is_restricted(self, namespace: &Arc<str>) -> bool {
        self.profile(namespace).is_some_and(|profile| profile.restricted.is_some())
    }

    /// Whether a NetworkPolicy is in audit mode, by its own annotation or its namespace's.
    pub(crate) fn is_audited(self, policy: &ObjectRef) -> bool {
        let own = links::audited(&policy.namespace, &policy.name);
        self.profile(&policy.namespace).is_some_and(|profile| profile.audit == Some(Ok(true)))
            || self.linked_objects(Kind::NetworkPolicy, own).next().is_some()
    }

    pub(crate) fn any_restricted(self) -> bool {
        self.read(&self.stores.tenancy.any_restricted, ()).next().is_some()
    }

    /// `None` if the Vpc admits all.
    pub(crate) fn vpc_namespaces(self, vpc: &str) -> Option<&'a BTreeSet<String>> {
        self.read(&self.stores.tenancy.vpc_namespaces, vpc.into()).next()
    }

    pub(crate) fn domain(self, subnet: &Arc<str>) -> Option<&'a Domain> {
        self.read(&self.stores.tenancy.subnet_domains, subnet.clone()).next()
    }

    /// The domains that list a namespace, or all.
    pub(crate) fn domains(self, namespace: Option<&Arc<str>>) -> impl Iterator<Item = &'a Arc<str>> {
        self.read(&self.stores.tenancy.namespace_domains, namespace.cloned().unwrap_or_default())
    }

    /// Whether there is any domain. Its readers are not compiled again for each further one.
    pub(crate) fn any_domain(self) -> bool {
        self.read(&self.stores.tenancy.any_domain, ()).next().is_some()
    }

    /// Why a Vpc does not admit a namespace. Whoever can create pods in Weir's own controls the network anyway.
    pub(crate) fn vpc_refusal(self, config: &Config, namespace: &Arc<str>, vpc: &str) -> Option<String> {
        let admitted = self.vpc_namespaces(vpc)?.contains(&**namespace)
            || *namespace == config.namespace
            || (**namespace == *SYSTEM_NAMESPACE && *vpc == *config.cluster_router);
        (!admitted).then(|| format!("namespace {namespace} is not in spec.namespaces of Vpc {vpc}"))
    }

    /// The TenantNetwork that a Vpc or Subnet was generated for.
    pub(crate) fn tenant_of(self, kind: Kind, name: &str) -> Option<GeneratedFor<'a>> {
        GeneratedFor::of(self.object(&ObjectRef::cluster(kind, name))?.meta())
    }

    /// Why a subnet takes no new pods: its TenantNetwork is gone, and the controller is about to delete it.
    pub(crate) fn abandonment(self, subnet: &str) -> Option<String> {
        let owner = self.tenant_of(Kind::Subnet, subnet)?;
        if self.owner(&owner).is_some() || self.unreadable().any(|kind| kind == owner.kind) {
            return None;
        }
        Some(format!("TenantNetwork {}/{} was deleted", owner.namespace, owner.name))
    }

    /// The oldest class that selects a restricted namespace.
    pub(crate) fn class(self, namespace: &Arc<str>) -> Option<&'a TenantNetworkClass> {
        let labels = self.profile(namespace)?.restricted.as_ref()?;
        let classes = self.oldest::<TenantNetworkClass>(None);
        classes.into_iter().find(|class| Labels::from(&class.spec.namespace_selector).matches(labels))
    }

    /// Why a namespace's pods wait for a network of its own instead of using the default subnet.
    pub(crate) fn awaits_own_network(self, namespace: &Arc<str>) -> Option<String> {
        if self.is_restricted(namespace) && self.unreadable().any(Kind::is_tenant_kind) {
            return Some("the controller cannot list TenantNetworks and their classes".into());
        }
        match self.class(namespace) {
            Some(class) if class.spec.routed.is_some() => Some(format!(
                "namespace {namespace} has no block of TenantNetworkClass {} yet; see the class's conditions",
                class.meta.name
            )),
            Some(_) => self.needs_own_network(namespace),
            None => self.needs_own_network(namespace).or_else(|| self.lacks_class(namespace)),
        }
    }

    /// What a restricted namespace without a class needs, unless a Subnet is granted to it.
    pub(crate) fn lacks_class(self, namespace: &Arc<str>) -> Option<String> {
        (self.is_restricted(namespace) && self.class(namespace).is_none()).then(|| {
            format!(
                "no TenantNetworkClass selects the restricted namespace {namespace}; \
                 give it the label of a class, or add it to spec.namespaces of a Subnet"
            )
        })
    }

    /// Why they wait for a TenantNetwork, as far as those and their classes are known.
    pub(super) fn needs_own_network(self, namespace: &Arc<str>) -> Option<String> {
        if !self.is_restricted(namespace) {
            return None;
        }
        let networks = self.oldest::<TenantNetwork>(Some(namespace));
        if let Some(primary) = networks.iter().find(|network| network.spec.is_primary()) {
            let name = &primary.meta.name;
            return Some(format!("TenantNetwork {namespace}/{name} is not in use yet; see its conditions"));
        }
        let class = self
            .class(namespace)
            .filter(|class| !class.spec.allow_default_network && class.spec.routed.is_none())?;
        Some(format!(
            "namespace {namespace} has no primary TenantNetwork, which TenantNetworkClass {} requires",
            class.meta.name
        ))
    }

    /// Why a pod may not have a port in a subnet. `bound` gives the subnets that its namespace uses by default.
    pub(crate) fn pod_refusal(
        self,
        config: &Config,
        (namespace, pod): (&Arc<str>, &str),
        (name, subnet): (&Arc<str>, &SubnetSpec),
        bound: impl FnOnce() -> Arc<Vec<Arc<str>>>,
    ) -> Option<String> {
        if *name == config.node_switch {
            return Some(format!("subnet {name} is reserved for nodes"));
        }
        if **name == *crds::service_link::SUBNET {
            return Some(format!("subnet {name} is reserved for service links"));
        }
        if let Some(refusal) = self.vpc_refusal(config, namespace, &subnet.vpc) {
            return (!self.is_gateway(config, (namespace, pod), (name, subnet))).then_some(refusal);
        }
        if crds::routed::is_segment(name) {
            if self.is_restricted(namespace) && bound().contains(name) {
                return None;
            }
            return Some(format!("subnet {name} is reserved for the namespaces that have a block in it"));
        }
        if self.is_granted(namespace, subnet) {
            return None;
        }
        if bound().contains(name) {
            return (*name == config.default_ls).then(|| self.awaits_own_network(namespace))?;
        }
        Some(format!(
            "subnet {name} is not granted to the restricted namespace {namespace} by its spec.namespaces"
        ))
    }

    /// Whether a subnet is open to a namespace. One that names no namespaces is open to those of its Vpc.
    pub(crate) fn is_granted(self, namespace: &Arc<str>, subnet: &SubnetSpec) -> bool {
        let Some(labels) = self.profile(namespace).and_then(|profile| profile.restricted.as_ref()) else {
            return true;
        };
        if subnet.namespaces.is_empty() && subnet.namespace_selectors.is_empty() {
            return self.vpc_namespaces(&subnet.vpc).is_some_and(|listed| listed.contains(&**namespace));
        }
        subnet.namespaces.iter().any(|listed| **listed == **namespace)
            || subnet.namespace_selectors.iter().any(|selector| Labels::from(selector).matches(labels))
    }

    /// Whether the pod runs only Weir's agent, in the namespace of a gateway that uses the subnet.
    fn is_gateway(
        self,
        config: &Config,
        (namespace, pod): (&Arc<str>, &str),
        (name, subnet): (&str, &SubnetSpec),
    ) -> bool {
        let nat = self.list::<VpcNatGateway>().map(|it| {
            let subnets = &it.spec.external_subnets;
            let is_attached = subnets.iter().any(|subnet| subnet == name)
                || subnets.is_empty() && name == DEFAULT_EXTERNAL_SUBNET;
            (&it.meta.uid, &*it.spec.namespace, &*it.spec.vpc, is_attached)
        });
        let egress = self.list::<VpcEgressGateway>().map(|it| {
            let vpc = if it.spec.vpc.is_empty() { &*config.cluster_router } else { &it.spec.vpc };
            (&it.meta.uid, &*it.meta.namespace, vpc, it.spec.external_subnet == name)
        });
        nat.chain(egress)
            .filter(|(_, home, vpc, is_attached)| {
                **home == **namespace && (*vpc == subnet.vpc || *is_attached)
            })
            .flat_map(|(uid, ..)| self.linked::<Pod>(Link::Owner(uid.clone())))
            .filter(|it| it.meta.namespace == *namespace && *it.meta.name == *pod)
            .any(|it| it.agent_image.as_ref() == Some(&config.image))
    }
}
