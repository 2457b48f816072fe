//! `--enable-stateless-pods`: the pods of a subnet that no rule concerns reach each other without connection tracking.
//!
//! A pod leaves their port group in the transaction in which a rule selects it. The ACLs also rank below every drop.

use crds::SubnetSpec;

use crate::compile::admin_policy::LAST;
use crate::compile::build::acl::{self, Direction, FAMILIES};
use crate::compile::build::rows::{self, STATELESS_GROUP};
use crate::compile::view::View;
use crate::model::compiled::{Facts, ObjectRef, RowKey, Table};
use crate::model::projected::{Allocation, SubnetView};
use crate::model::strings::digest;

/// The port group, if the subnet has one. Beside another plugin, endpoints do not show which attachments are backends.
fn group(view: &dyn View, name: &str, spec: &SubnetSpec) -> Option<RowKey> {
    let config = view.config();
    let is_plain =
        spec.vlan.is_empty() && !spec.private && spec.acls.is_empty() && *name != *config.node_switch;
    (config.stateless_pods && !config.secondary && is_plain)
        .then(|| RowKey::new(Table::PortGroup, format!("{STATELESS_GROUP}{}", digest(&name))))
}

pub(super) fn rows(view: &dyn View, name: &str, spec: &SubnetSpec, facts: &mut Facts) {
    let Some(group) = group(view, name, spec) else { return };
    rows::root(Table::PortGroup, &group.key).ids(&[]).add(facts);
    for ip in FAMILIES.map(acl::ip) {
        for (direction, peer) in [(Direction::Egress, "dst"), (Direction::Ingress, "src")] {
            let matching = direction.of_group(&group, &format!("{ip}.{peer} == ${}_{ip}", group.key));
            acl::row(&group, direction.column(), LAST, &matching, "allow-stateless").add(facts);
        }
    }
}

/// Adds the port of an unrestricted pod without security groups, unless a policy, a gateway or a Service selects it.
pub(in crate::compile) fn join(
    view: &dyn View,
    pod: &ObjectRef,
    subnet: &SubnetView,
    allocation: &Allocation,
    facts: &mut Facts,
) {
    let Some(group) = group(view, &allocation.subnet, &subnet.spec) else { return };
    let stores = view.stores();
    let is_subject =
        stores.memberships(&pod.namespace, &pod.name).iter().any(|(target, _)| target.owner.is_some());
    let mut names = allocation.ips().map(|ip| ip.to_string().into()).chain([allocation.port.clone()]);
    if subnet.is_ovn()
        && subnet.invalid.is_none()
        && !is_subject
        && !names.any(|name| stores.is_balanced(name))
    {
        facts.members.push(rows::member(&group.key, &allocation.port));
    }
}
