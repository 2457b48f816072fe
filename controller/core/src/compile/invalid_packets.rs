//! Whether OVN drops the packets that conntrack finds invalid.
//!
//! An invalid packet keeps its backend's address, and the client's answer resets the connection. But OVN's option is
//! global, and valid packets look invalid at a port that sees only one direction of their connection. That concerns the
//! ports that carry others' traffic, and pods with several interfaces, which may answer on another one.

use crate::compile::view::View;
use crate::model::compiled::Kind;
use crate::model::links::Link;

pub(super) fn are_dropped(view: &dyn View) -> bool {
    let stores = view.stores();
    let has_underlay = stores
        .linked_objects(Kind::Subnet, Link::WithVlan)
        .any(|subnet| view.subnet(&subnet.meta().name).is_some_and(|it| !it.never_accepted));
    let routes_one_way = |kind| stores.linked_objects(kind, Link::OneWayRoutes).next().is_some();
    let has_attachments = stores.names(Kind::Nad).next().is_some();

    !has_underlay && !has_attachments && !routes_one_way(Kind::Vpc) && !routes_one_way(Kind::VpcEgressGateway)
}
