//! The `access` blocks, which say who may use an object.

use crds::keys;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelectorRequirement;

use super::{Setting, name_list, node_selector};
use crate::model::watched::{BgpConf, EvpnConf, SecurityGroup};

pub(crate) fn bgp_vpcs(conf: &BgpConf) -> Setting<Vec<String>> {
    name_list(&conf.meta, ("access.vpcs", keys::VPC), conf.spec.access.vpcs.as_deref())
}

pub(crate) fn bgp_nodes(conf: &BgpConf) -> Setting<Vec<LabelSelectorRequirement>> {
    node_selector(&conf.meta, "access.nodeSelector", conf.spec.access.node_selector.as_ref())
}

pub(crate) fn evpn_vpcs(conf: &EvpnConf) -> Setting<Vec<String>> {
    name_list(&conf.meta, ("access.vpcs", keys::VPC), conf.spec.access.vpcs.as_deref())
}

pub(crate) fn group_namespaces(group: &SecurityGroup) -> Setting<Vec<String>> {
    let field = group.spec.access.namespaces.as_deref();
    name_list(&group.meta, ("access.namespaces", keys::GRANTED_NAMESPACES), field)
}
