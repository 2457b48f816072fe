//! The external addresses of routers, which a backup keeps in an annotation.
//!
//! A Vpc records its own. Those of a TenantNetwork are recorded on its Namespace, because a tenant must not choose an
//! address that others may trust.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use crds::net::{self, DualIps};
use crds::{keys, names};

use crate::compile::build::rows;
use crate::compile::service::pools::Pool;
use crate::compile::view::View;
use crate::model::compiled::{Facts, Fields, Gate, Kind, ObjectRef};
use crate::model::reasons::ADDRESS_REPLACED;
use crate::model::settings::Modes;
use crate::model::watched::TenantNetwork;

/// How many networks that do not exist a namespace remembers.
const MOST_ABSENT: usize = 16;

/// Addresses by external Subnet, or by TenantNetwork.
type Record = BTreeMap<String, String>;

fn read(view: &dyn View, object: &ObjectRef) -> Record {
    let text = view.stores().object(object).and_then(|it| it.meta().annotations.get(keys::ROUTER_ADDRESSES));
    text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
}

fn write(object: &ObjectRef, uid: &Arc<str>, record: &Record, facts: &mut Facts) {
    let text = (!record.is_empty()).then(|| serde_json::json!(record).to_string().into());
    rows::kube(
        facts,
        object,
        uid,
        Gate::Now,
        Fields::Annotations([(keys::ROUTER_ADDRESSES.into(), text)].into()),
    );
}

/// Records the addresses of a Vpc that an administrator wrote, in the external `subnets` that it asks for.
pub(in crate::compile) fn record_vpc<'a>(
    view: &dyn View,
    (router, uid): (&Arc<str>, &Arc<str>),
    subnets: impl Iterator<Item = &'a Arc<str>>,
    facts: &mut Facts,
) {
    if view.stores().tenant_of(Kind::Vpc, router).is_some() {
        return;
    }

    let object = ObjectRef::cluster(Kind::Vpc, router.clone());
    let mut former = read(view, &object);
    let entry = |subnet: &Arc<str>| {
        let lease = view.ovn_eip(&names::router_port(router, subnet)).and_then(|eip| eip.lease.clone());
        let ips = lease.map(|it| it.joined(",")).or_else(|| former.remove(&**subnet))?;
        Some((subnet.to_string(), ips))
    };
    write(&object, uid, &subnets.filter_map(entry).collect(), facts);
}

/// Records the addresses of a namespace's networks. A restore may bring a network back after its namespace.
pub(in crate::compile) fn record_namespace(
    view: &dyn View,
    namespace: &ObjectRef,
    uid: &Arc<str>,
    facts: &mut Facts,
) {
    if !view.stores().is_restricted(&namespace.name) {
        return;
    }

    let mut absent = read(view, namespace);
    let mut record = Record::new();
    for network in view.stores().oldest::<TenantNetwork>(Some(&namespace.name)) {
        let name = network.meta.name.to_string();
        let former = absent.remove(&name).filter(|_| network.spec.external || network.spec.nat_outgoing);
        let current = Some(network.status.external_ips.clone()).filter(|ips| !ips.is_empty());
        record.extend(current.or(former).map(|ips| (name, ips)));
    }
    record.extend(absent.into_iter().take(MOST_ABSENT));
    write(namespace, uid, &record, facts);
}

/// The recorded addresses that a router's new port in a subnet can have again. An event names the others.
pub(in crate::compile) fn reclaim(
    view: &dyn View,
    router: &Arc<str>,
    subnet: &Arc<str>,
    facts: &mut Facts,
) -> DualIps {
    let stores = view.stores();
    let vpc = ObjectRef::cluster(Kind::Vpc, router.clone());
    let (owner, keeper, key) = match stores.tenant_of(Kind::Vpc, router) {
        Some(it) => (stores.owner(&it), ObjectRef::cluster(Kind::Namespace, it.namespace), it.name),
        None => (stores.object(&vpc), vpc, &**subnet),
    };
    let text = read(view, &keeper).remove(key);
    let former = text.and_then(|text| net::parse_dual_ips(&text).ok()).unwrap_or_default();

    let pool = stores.object(&ObjectRef::cluster(Kind::Subnet, subnet.clone()));
    let pool = pool.and_then(|subnet| Pool::new(view, subnet, Modes::default()));
    let is_free = |ip: IpAddr| {
        pool.as_ref().is_some_and(|pool| pool.contains(view, ip, false)) && view.holder(subnet, ip).is_none()
    };

    if let Some((owner, ip)) = owner.zip(former.iter().find(|ip| !is_free(*ip))) {
        let message = format!(
            "its router gets another address in Subnet {subnet}, where its former one, {ip}, is not free; to return to \
             it, free it, delete this object, and create it again with that address in the annotation {} of {keeper}",
            keys::ROUTER_ADDRESSES
        );
        rows::warning(facts, &owner.reference(), &owner.meta().uid, ADDRESS_REPLACED, &message);
    }
    DualIps {
        v4: former.v4.filter(|ip| is_free((*ip).into())),
        v6: former.v6.filter(|ip| is_free((*ip).into())),
    }
}
