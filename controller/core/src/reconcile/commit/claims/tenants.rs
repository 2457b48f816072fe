//! The rows of SecurityGroups, NAT and load balancer rules, gateways, service links and routed classes.

use super::TaggedRow;
use crate::compile::build::rows::RULE_OWNER;
use crate::compile::external::gateway::{EGRESS_ID, NAT_ID};
use crate::compile::tenants::routed::isolation;
use crate::compile::tenants::service_link;
use crate::model::compiled::{SECURITY_GROUP, Table};

/// Kube-OVN's NAT rows look like those added by hand. They get Weir's mark when a rule adopts them.
pub(super) fn claim(table: Table, row: &TaggedRow<'_>, parent: Option<&str>) -> bool {
    let of_gateway = || row.vendor() && (row.id(EGRESS_ID).is_some() || row.id(NAT_ID).is_some());
    let of_group = || row.id("sg").is_some() && row.name().starts_with(SECURITY_GROUP);
    let of_rule = || row.is(RULE_OWNER.0, RULE_OWNER.1);
    match table {
        Table::PortGroup => of_gateway() || (of_group() && row.vendor() && row.is("type", "security_group")),
        Table::AddressSet => {
            of_gateway() || of_group() || of_rule() || row.is(service_link::OWNER.0, service_link::OWNER.1)
        }
        Table::Acl => {
            parent.is_some_and(|group| group.starts_with(SECURITY_GROUP) && row.is("parent", group))
                || row.is(isolation::OWNER.0, isolation::OWNER.1)
        }
        Table::Policy => of_gateway() || of_rule(),
        Table::Bfd => of_gateway(),
        Table::Nat | Table::LoadBalancer | Table::Qos => of_rule(),
        Table::HealthCheck => of_rule() || row.id("switch_lb_subnet").is_some(),
        _ => false,
    }
}
