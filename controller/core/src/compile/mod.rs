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
//! | namespace | annotations |
//! | pod | port, memberships, IP object, annotations |
//! | ip | deletion of an IP object that outlived its port |
//! | ippool | address set, status and finalizer of an IPPool |
//! | vip | port, status and finalizer of a Vip |
//! | provider | status of a ProviderNetwork |
//! | eip | port, labels, status and finalizer of an OvnEip |
//! | vlan | status of a Vlan |
//! | service | VIPs |
//! | policy | port group, ACLs and meters of a NetworkPolicy |
//! | shared | address sets, load balancers and routing that other units need |
//! | retained | port and IP object of a retained address |
//! | other | a condition or event on objects of unsupported kinds |

mod acl;
pub(crate) mod balancer;
pub(crate) mod dhcp;
mod eip;
pub(crate) mod globals;
mod ip;
mod ippool;
mod namespace;
mod node;
mod other;
mod pod;
pub(crate) mod policy;
mod provider;
mod retained;
pub(crate) mod rows;
mod service;
mod subnet;
#[cfg(test)]
pub(crate) mod tests;
mod view;
pub(crate) mod vip;
mod vlan;
mod vpc;

pub use globals::unhonoured as unhonoured_options;
pub use subnet::gateway::listed as gateway_nodes;
pub(crate) use subnet::{querier, u2o};
pub use view::{Compile, View};
pub(crate) use vpc::{bfd, routes};

use crate::model::facts::{Facts, Kind, ObjectRef};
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
        UnitKey::Object(ObjectRef { kind, namespace, name }) => match kind {
            Kind::Service => service::compile(view, namespace, name),
            Kind::NetworkPolicy => policy::compile(view, namespace, name),
            _ => Facts::default(),
        },
        UnitKey::Shared(unit) => shared(view, unit),
        UnitKey::Other(plural, namespace, name) => other::compile(view, plural, namespace, name),
    }
}

fn shared(view: &dyn View, unit: &SharedUnit) -> Facts {
    let mut facts = Facts::default();
    match unit {
        SharedUnit::LoadBalancer(extra) => balancer::extra(view, extra, &mut facts),
        SharedUnit::ClusterIps(vpc) => balancer::cluster_ips(view, vpc, &mut facts),
        SharedUnit::ChassisVariables(chassis) => balancer::chassis_variables(chassis, &mut facts),
        SharedUnit::AddressSets(name) => acl::address_sets(name, &mut facts),
        SharedUnit::U2o(subnet) => u2o::routing(view, subnet, &mut facts),
    }
    facts
}
