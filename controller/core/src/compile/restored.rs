//! Corrects the annotations of a pod that came back from a backup. The world decides what it gets.

use std::sync::Arc;

use crds::keys;

use crate::compile::view::View;
use crate::model::compiled::{Fields, Kind};
use crate::model::owner::is_named_like_tenant_subnet;
use crate::model::projected::SubnetView;
use crate::model::reasons::{ADDRESS_REPLACED, MAC_REPLACED};

/// Removes the addresses that an interface cannot have again, if that is why it was refused.
pub(super) fn withdrawal(provider: &str, reason: &str) -> Option<Fields> {
    let names: &[&str] = match reason {
        ADDRESS_REPLACED => &["allocated", "routed", "mac_address", "ip_address"],
        MAC_REPLACED => &["allocated", "routed", "mac_address"],
        _ => return None,
    };
    Some(Fields::Annotations(names.iter().map(|name| (keys::pod_key(provider, name).into(), None)).collect()))
}

/// The annotations that describe a TenantNetwork. They are not written only once, since they may be a former network's.
pub(super) fn network(
    view: &dyn View,
    provider: &str,
    name: &Arc<str>,
    subnet: &SubnetView,
) -> Option<Fields> {
    if !is_named_like_tenant_subnet(name) || view.stores().tenant_of(Kind::Subnet, name).is_none() {
        return None;
    }

    let values: [(&str, Arc<str>); 4] = [
        ("logical_switch", name.clone()),
        ("logical_router", subnet.spec.vpc.as_str().into()),
        ("cidr", subnet.spec.cidr_block.as_str().into()),
        ("gateway", subnet.gateway().into()),
    ];
    let values = values.into_iter().map(|(key, value)| (keys::pod_key(provider, key).into(), Some(value)));
    Some(Fields::Annotations(values.collect()))
}
