//! The compile stage: one pure function per kind of unit, from views of Kubernetes objects to facts.
//!
//! A function reads a [`View`], whose reads the engine records, and returns [`Facts`]. It must not use a
//! clock or I/O, depend on order, panic, or iterate over pods. Names, priorities and external_ids match
//! Kube-OVN's.
//!
//! | Unit | Output |
//! |---|---|
//! | globals | `NB_Global` options, the default Vpc and Subnet objects |
//! | vpc | router, static and policy routes, its side of peerings, BFD port, status |
//! | subnet | switch, router ports, ACLs, DHCP, router policies, virtual ports, defaults, status |
//! | node | join port, router policies, port groups, annotations |
//! | namespace | annotations, log meter, isolation for policies beyond its budget |
//! | pod | port, memberships, IP object, annotations |
//! | ip | deletion of an IP object that outlived its port |
//! | ippool | address set, status and finalizer of an IPPool |
//! | vip | port, status and finalizer of a Vip |
//! | provider | status of a ProviderNetwork |
//! | eip | port, labels, status and finalizer of an OvnEip |
//! | vlan | status of a Vlan |
//! | service | VIPs |
//! | policy | port group, ACLs and meters of a NetworkPolicy |
//! | admin_policy | port group, ACLs and status of a cluster-wide policy |
//! | security_group | port group, ACLs and address sets |
//! | lb_rule | load balancers, Service and health check Vips of a SwitchLBRule or RouterLBRule |
//! | vpc_dns | Deployment and SwitchLBRule |
//! | nat | NAT rows and load balancers of OvnFip, OvnSnatRule and OvnDnatRule |
//! | gateway | workload, ConfigMap and policies of a NAT or egress gateway; status of its rules |
//! | shared | address sets, load balancers and routing that other units need |
//! | retained | port and IP object of a retained address |
//! | other | a condition or event on objects of unsupported kinds |

mod acl;
pub(crate) mod admin_policy;
pub(crate) mod balancer;
pub(crate) mod dhcp;
mod eip;
pub(crate) mod gateway;
mod generated;
pub(crate) mod globals;
mod ip;
mod ippool;
mod lb_rule;
pub mod meters;
mod namespace;
mod nat;
mod node;
mod other;
mod own_node;
mod pod;
pub(crate) mod policy;
mod policy_gaps;
mod provider;
mod report;
mod restricted;
mod retained;
pub(crate) mod rows;
mod security_group;
mod selected;
mod service;
mod steering;
mod subnet;
#[cfg(test)]
pub(crate) mod tests;
mod view;
pub(crate) mod vip;
mod vlan;
mod vpc;
mod vpc_dns;

pub use globals::unhonoured as unhonoured_options;
pub use subnet::gateway::listed as gateway_nodes;
pub(crate) use subnet::{querier, u2o};
pub use view::{Compile, View};
pub(crate) use vpc::{bfd, routes};

use crate::model::facts::{Facts, Kind, ObjectRef};
use crate::model::objects::Object;
use crate::model::view::{SharedUnit, UnitKey};

/// Compiles one unit. A unit whose object is gone has no facts.
pub fn compile(view: &dyn View, key: &UnitKey) -> Facts {
    let mut facts = unit(view, key);
    // IP objects are written by Weir and not kept in the object store.
    if let Some(object) = key.object().filter(|object| object.kind != Kind::Ip && object.kind.is_custom())
        && let Some(found) = view.stores().object(&object)
        && let Some(warning) = found.payload().unknown_fields()
    {
        rows::warning(&mut facts, &object, &found.meta().uid, "UnknownField", warning);
    }
    facts
}

fn unit(view: &dyn View, key: &UnitKey) -> Facts {
    match key {
        UnitKey::Globals => globals::compile(view),
        UnitKey::Vpc(name) => vpc::compile(view, name),
        UnitKey::Subnet(name) => subnet::compile(view, name),
        UnitKey::Node(name) => node::compile(view, name),
        UnitKey::Namespace(name) => namespace::compile(view, name),
        UnitKey::Pod(namespace, name) => pod::compile(view, namespace, name),
        UnitKey::Ip(name) => ip::compile(view, name),
        UnitKey::IpPool(name) => ippool::compile(view, name),
        UnitKey::Vip(name) => vip::compile(view, name),
        UnitKey::ProviderNetwork(name) => provider::compile(view, name),
        UnitKey::OvnEip(name) => eip::compile(view, name),
        UnitKey::Vlan(name) => vlan::compile(view, name),
        UnitKey::Kept(port) => retained::compile(view, port),
        UnitKey::Object(reference) => object(view, reference),
        UnitKey::Shared(unit) => shared(view, unit),
        UnitKey::Other(plural, namespace, name) => other::compile(view, plural, namespace, name),
    }
}

fn object(view: &dyn View, reference: &ObjectRef) -> Facts {
    let mut all = Facts::default();
    let facts = &mut all;
    match view.stores().object(reference) {
        Some(Object::Service(_)) => return service::compile(view, &reference.namespace, &reference.name),
        Some(Object::NetworkPolicy(_)) => {
            return policy::compile(view, &reference.namespace, &reference.name);
        }
        Some(Object::AdminPolicy(_, policy)) => admin_policy::compile(view, reference, policy, facts),
        Some(Object::SecurityGroup(group)) => security_group::compile(view, group, facts),
        Some(Object::SwitchLbRule(rule)) => lb_rule::switch(view, rule, facts),
        Some(Object::RouterLbRule(rule)) => lb_rule::router(view, rule, facts),
        Some(Object::VpcDns(dns)) => vpc_dns::compile(view, dns, facts),
        Some(Object::OvnFip(rule)) => nat::rules::fip(view, rule, facts),
        Some(Object::OvnSnatRule(rule)) => nat::rules::snat(view, rule, facts),
        Some(Object::OvnDnatRule(rule)) => nat::rules::dnat(view, rule, facts),
        Some(Object::VpcNatGateway(object)) => gateway::nat::compile(view, object, facts),
        Some(Object::IptablesEip(eip)) => gateway::rules::eip(view, eip, facts),
        Some(Object::IptablesFipRule(rule)) => gateway::rules::fip(view, rule, facts),
        Some(Object::IptablesDnatRule(rule)) => gateway::rules::dnat(view, rule, facts),
        Some(Object::IptablesSnatRule(rule)) => gateway::rules::snat(view, rule, facts),
        Some(Object::QosPolicy(policy)) => gateway::qos::compile(view, policy, facts),
        Some(Object::VpcEgressGateway(object)) => gateway::egress::compile(view, object, facts),
        _ => {}
    }
    all
}

fn shared(view: &dyn View, unit: &SharedUnit) -> Facts {
    let mut facts = Facts::default();
    match unit {
        SharedUnit::LoadBalancer(extra) => balancer::extra(view, extra, &mut facts),
        SharedUnit::ClusterIps(vpc) => balancer::cluster_ips(view, vpc, &mut facts),
        SharedUnit::ChassisVariables(chassis) => balancer::chassis_variables(chassis, &mut facts),
        SharedUnit::AddressSets(name) => acl::address_sets(name, &mut facts),
        SharedUnit::U2o(subnet) => u2o::routing(view, subnet, &mut facts),
        SharedUnit::DenyAll => security_group::deny_all(&mut facts),
        SharedUnit::FloatingIps(vpc) => nat::hairpin(view, vpc, &mut facts),
        SharedUnit::Announce(vpc, subnet) => nat::announcements(vpc, subnet, &mut facts),
    }
    facts
}
