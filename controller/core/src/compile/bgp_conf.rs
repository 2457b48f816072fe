//! Events about BgpConfs and EvpnConfs, which have no status, and the route filters in annotations.

use crds::bgp::{Evpn, Peering};
use crds::keys;
use ipnet::IpNet;

use super::report::{self, Outcome, invalid};
use super::rows;
use crate::model::extensions::{BgpConf, EvpnConf};
use crate::model::facts::Facts;
use crate::model::objects::Meta;
use crate::model::pool_settings;

const MAX_FILTER: usize = 256;

/// The CIDRs in an annotation; `None` without it. One that cannot be read has none, and so lets nothing pass.
pub(super) fn filter(meta: &Meta, key: &str) -> Option<Outcome<Vec<IpNet>>> {
    let entries = meta.annotations.get(key)?.split(',').map(str::trim).filter(|text| !text.is_empty());
    if entries.clone().count() > MAX_FILTER {
        return Some(invalid(format!(
            "annotation {key} has more than {MAX_FILTER} CIDRs, and lets no route pass"
        )));
    }
    let parse = |text| match rows::parse_net(text) {
        Some(net) => Ok(net),
        None => invalid(format!("annotation {key} lets no route pass: {text:?} is not a CIDR")),
    };
    Some(entries.map(parse).collect())
}

pub(super) fn compile(conf: &BgpConf, facts: &mut Facts) {
    let (meta, object) = (&conf.meta, report::reference(conf));
    let filters = [keys::BGP_IMPORT, keys::BGP_EXPORT].map(|key| Some(filter(meta, key)?.err()?.message));
    let settings = [Peering::new(&conf.spec).err(), pool_settings::node_requirements(meta).err()];
    for message in settings.into_iter().chain(filters).flatten() {
        rows::warning(facts, &object, &meta.uid, "InvalidSpec", &message);
    }
    let has = |key| meta.annotations.contains_key(key);
    if has(keys::NODE_SELECTOR)
        && (has(keys::BGP_IMPORT) || has(keys::BGP_EXPORT) || !conf.spec.router_id.is_empty())
    {
        let message = "routerId and route filters have no effect on the nodes' speakers";
        rows::warning(facts, &object, &meta.uid, rows::NO_EFFECT, message);
    }
}

pub(super) fn evpn(conf: &EvpnConf, facts: &mut Facts) {
    if let Err(message) = Evpn::new(&conf.spec) {
        rows::warning(facts, &report::reference(conf), &conf.meta.uid, "InvalidSpec", &message);
    }
}
