//! Who had an address when a connection was recorded.

use std::net::IpAddr;
use std::sync::Arc;

use crds::flows::Local;
use crds::keys::DEFAULT_PROVIDER;

use super::Core;
use crate::model::projected::SubnetView;
use crate::model::watched::{Node, Pod};
use crate::world::ends::{self, Holder};

/// A record's time may be this much later than its pod's end, because of clocks and of OVS's cache.
const SLACK_SECONDS: i64 = 5;

/// One end of a connection.
pub(super) struct Party<'a> {
    pub(super) ip: IpAddr,
    pub(super) pod: Option<&'a Arc<Pod>>,
    pub(super) node: Option<&'a Arc<Node>>,
    subnet: Option<Arc<SubnetView>>,
    /// It was a pod that is no longer known.
    pub(super) forgotten: bool,
}

impl<'a> Party<'a> {
    /// The end at which a node recorded the connection.
    pub(super) fn local(core: &'a Core, node: &str, local: &Local, ip: IpAddr, time: i64) -> Self {
        let world = &core.world;
        if local.pod.is_empty() {
            return Self { ip, pod: None, node: world.stores().named(node), subnet: None, forgotten: false };
        }
        let pod = ends::pod_at(world, &local.namespace, &local.pod, time).or_else(|| {
            let past = core.history.tenures(ip).map(|tenure| &tenure.pod);
            let named =
                past.filter(|pod| *pod.meta.namespace == local.namespace && *pod.meta.name == local.pod);
            named.filter(|pod| pod.meta.created_at <= time).max_by_key(|pod| pod.meta.created_at)
        });
        Self { ip, pod, node: None, subnet: world.subnet(&local.subnet), forgotten: pod.is_none() }
    }

    /// The other end, as seen from a VPC.
    pub(super) fn remote(core: &'a Core, vpc: &str, ip: IpAddr, time: i64) -> Self {
        let world = &core.world;
        let name = ends::subnet_of(world, vpc, ip).unwrap_or_default();
        let past = |until: i64| {
            let all =
                core.history.tenures(ip).filter(|it| it.subnet == name && it.pod.meta.created_at <= time);
            all.filter(|it| it.until >= until).min_by_key(|it| it.until).map(|it| &it.pod)
        };
        let mut party = Self { ip, pod: None, node: None, subnet: world.subnet(&name), forgotten: false };
        match past(time).map_or_else(|| ends::holder_at(world, &name, ip, time), Holder::Pod) {
            Holder::Pod(pod) => party.pod = Some(pod),
            Holder::Node(node) => party.node = Some(node),
            Holder::Other => {}
            Holder::Nobody => {
                party.pod = past(time - SLACK_SECONDS);
                // An underlay subnet also has other hosts.
                let is_for_pods = party.subnet.as_ref().is_some_and(|subnet| {
                    subnet.spec.vlan.is_empty()
                        && !subnet.spec.gateway.split(',').any(|gateway| gateway.parse() == Ok(ip))
                });
                party.forgotten = party.pod.is_none() && is_for_pods && name != world.config().node_switch;
            }
        }
        party
    }

    /// The provider of the pod's interface.
    pub(super) fn provider(&self) -> &str {
        let named = self.subnet.as_ref().map(|subnet| &*subnet.spec.provider);
        named.filter(|provider| !provider.is_empty()).unwrap_or(DEFAULT_PROVIDER)
    }
}
