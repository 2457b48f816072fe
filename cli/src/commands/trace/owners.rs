//! The objects behind switches and port groups. A cluster has thousands, so each is read only when a trace needs it.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::rc::Rc;

use anyhow::Result;
use crds::{Subnet, Vpc, net, routed};

use super::tenants;
use crate::cluster::{Cluster, MetaExt};

/// The kind and name of a NetworkPolicy, a cluster-wide policy or a SecurityGroup.
type Policy = (&'static str, String);

pub(super) struct Owners<'a> {
    pub(super) cluster: &'a Cluster,
    subnets: RefCell<BTreeMap<String, Option<Rc<Subnet>>>>,
    /// By port group.
    policies: OnceCell<BTreeMap<String, Policy>>,
}

impl<'a> Owners<'a> {
    pub(super) fn new(cluster: &'a Cluster) -> Self {
        Self { cluster, subnets: RefCell::default(), policies: OnceCell::new() }
    }

    pub(super) fn subnet(&self, switch: &str) -> Result<Option<Rc<Subnet>>> {
        let mut subnets = self.subnets.borrow_mut();
        if !subnets.contains_key(switch) {
            subnets.insert(switch.to_owned(), self.cluster.find("", switch)?.map(Rc::new));
        }
        Ok(subnets[switch].clone())
    }

    /// Empty for a switch that is no Subnet.
    pub(super) fn cidrs(&self, switch: &str) -> Result<String> {
        Ok(self.subnet(switch)?.map(|subnet| subnet.spec.cidr_block.clone()).unwrap_or_default())
    }

    /// The TenantNetwork for which a Vpc was generated.
    pub(super) fn network_of(&self, vpc: &str) -> Result<Option<String>> {
        Ok(self.cluster.find::<Vpc>("", vpc)?.and_then(|vpc| Some(vpc.metadata.generated_for()?.1)))
    }

    /// Whether an address is in a Subnet of any routed class.
    pub(super) fn is_routed(&self, ip: IpAddr) -> Result<bool> {
        Ok(self.cluster.list_all::<Subnet>()?.iter().any(|subnet| {
            routed::is_segment(subnet.metadata.name())
                && net::parse_dual_cidrs(&subnet.spec.cidr_block).is_ok_and(|nets| nets.contains(&ip))
        }))
    }

    pub(super) fn policy(&self, group: &str) -> Result<Option<&Policy>> {
        if group.is_empty() {
            return Ok(None);
        }

        if self.policies.get().is_none() {
            let groups = tenants::query(self.cluster, "name,external_ids", &["list", "Port_Group"])?;
            self.policies.get_or_init(|| groups.lines().filter_map(policy_of).collect());
        }
        Ok(self.policies.get().and_then(|policies| policies.get(group)))
    }
}

/// Reads a port group's name and external IDs.
fn policy_of(row: &str) -> Option<(String, Policy)> {
    // Groups of nodes have the key `np` too.
    let (group, ids) = row.split_once(',').filter(|_| !row.contains("node="))?;
    let owner = ids.split(' ').find_map(|id| match id.split_once('=')? {
        ("np", name) => Some(("NetworkPolicy", name.to_owned())),
        ("sg", name) => Some(("SecurityGroup", name.to_owned())),
        _ => None,
    });
    Some((group.to_owned(), owner.or_else(|| crds::names::admin_policy(group))?))
}
