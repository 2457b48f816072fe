//! The route filters of a BgpConf or a VpcNatGateway. A filter that cannot be read lets no route pass.

use std::net::IpAddr;

use crds::RouteFilters;
use crds::keys;
use ipnet::IpNet;

use super::Setting;
use crate::model::watched::Meta;

const MAX_CIDRS: usize = 256;

/// The import filter and the export filter.
pub(crate) type Filters = [Setting<Vec<IpNet>>; 2];

pub(crate) fn of(meta: &Meta, fields: &RouteFilters) -> Filters {
    [
        Setting::list(meta, ("routeFilters.import", keys::BGP_IMPORT), fields.import.as_deref(), parse),
        Setting::list(meta, ("routeFilters.export", keys::BGP_EXPORT), fields.export.as_deref(), parse),
    ]
}

fn parse(entries: Vec<&str>) -> Result<Vec<IpNet>, String> {
    if entries.len() > MAX_CIDRS {
        return Err(format!("it has more than {MAX_CIDRS} CIDRs, and lets no route pass"));
    }
    let cidr = |text: &str| {
        let net = text.parse::<IpNet>().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
        net.map(|net| net.trunc())
            .map_err(|_| format!("{text:?} is not a CIDR, so the filter lets no route pass"))
    };
    entries.into_iter().map(cidr).collect()
}
