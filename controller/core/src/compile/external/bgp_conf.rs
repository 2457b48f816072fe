//! Events about BgpConfs and EvpnConfs, which have no status.

use crds::bgp::{Evpn, Peering};

use crate::compile::build::{report, rows};
use crate::model::compiled::Facts;
use crate::model::settings::{Setting, access, route_filters};
use crate::model::watched::{BgpConf, EvpnConf};

pub(in crate::compile) fn peering(conf: &BgpConf) -> Result<Peering, String> {
    Peering::new(&conf.spec)?.with_secret(conf.spec.password_secret_ref.as_ref())
}

pub(super) fn vpn(conf: &EvpnConf) -> Result<Evpn, String> {
    Evpn::new(&conf.spec)?.with_trusted_endpoints(&conf.spec.trusted_endpoints)
}

pub(in crate::compile) fn compile(conf: &BgpConf, facts: &mut Facts) {
    let meta = &conf.meta;
    let object = report::reference(conf);
    let filters = route_filters::of(meta, &conf.spec.route_filters);
    let nodes = access::bgp_nodes(conf);
    let problems =
        [peering(conf).err(), nodes.problem()].into_iter().chain(filters.iter().map(Setting::problem));
    for message in problems.flatten() {
        rows::warning(facts, &object, &meta.uid, "InvalidSpec", &message);
    }
    let has_filter = filters.iter().any(|filter| filter.get().is_some());
    if nodes.get().is_some() && (has_filter || !conf.spec.router_id.is_empty()) {
        let message = "routerId and route filters have no effect on the nodes' speakers";
        rows::warning(facts, &object, &meta.uid, rows::NO_EFFECT, message);
    }
}

pub(in crate::compile) fn evpn(conf: &EvpnConf, facts: &mut Facts) {
    if let Err(message) = vpn(conf) {
        rows::warning(facts, &report::reference(conf), &conf.meta.uid, "InvalidSpec", &message);
    }
}
