//! Decides which Subnets the node serves: OVN subnets in the default VPC.
//!
//! A Subnet whose spec moves it to another VPC or another CNI's provider is pinned where it is while it has IPs in
//! use, so that running pods keep working. The controller reports this in a condition ([`Pinning`]); until it does, the
//! daemon relies on what it saw earlier or on the host's routes. A Subnet with an accepted spec needs none of this.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use ipnet::IpNet;

use super::inputs::prefixes;
use crate::kube::is_ovn_provider;
use crate::kube::{Acceptance, Pinning, SubnetView};

/// How long after startup the controller may still not have validated an earlier edit. After that, a validated
/// Subnet in another VPC is assumed to have moved while the daemon was down, and its route to be stale.
const VERDICT: Duration = Duration::from_secs(600);

/// Whether a Subnet is an OVN subnet in the default VPC (`cluster_router`), by its pinning or else its spec.
pub(crate) fn is_here(subnet: &SubnetView, cluster_router: &str) -> bool {
    match subnet.kept {
        _ if !subnet.in_force() => false,
        Some(kept) => kept == Pinning::InDefaultVpc,
        None => subnet.in_default_vpc(cluster_router) && is_ovn_provider(&subnet.provider),
    }
}

/// Remembers which Subnets were seen in the default VPC.
#[derive(Debug)]
pub(crate) struct DefaultVpcTracker {
    /// UIDs of those seen there that the controller has not pinned since.
    known: BTreeSet<String>,
    /// When tracking began.
    since: Instant,
}

impl DefaultVpcTracker {
    /// Starts tracking at `now`.
    pub(crate) fn new(now: Instant) -> Self {
        Self { known: BTreeSet::new(), since: now }
    }

    /// Whether [`Self::staying`] needs the host's routes.
    pub(crate) fn depends_on_routes(
        &self,
        subnets: &[&SubnetView],
        cluster_router: &str,
        now: Instant,
    ) -> bool {
        let doubtful = |subnet: &SubnetView| {
            !self.known.contains(&subnet.uid) && (self.is_early(now) || !subnet.validated)
        };
        unvalidated(subnets, cluster_router).any(doubtful)
    }

    fn is_early(&self, now: Instant) -> bool {
        now.duration_since(self.since) < VERDICT
    }

    /// UIDs of Subnets to keep serving although the controller has not pinned them yet. `routed` holds the
    /// destinations of the host's routes to pods.
    pub(crate) fn staying(
        &mut self,
        subnets: &[&SubnetView],
        cluster_router: &str,
        routed: &BTreeSet<IpNet>,
        now: Instant,
    ) -> BTreeSet<String> {
        let here: Vec<_> = subnets.iter().filter(|subnet| is_here(subnet, cluster_router)).collect();
        // A custom VPC may reuse the CIDR of a default VPC Subnet, which then owns the route.
        let taken: BTreeSet<IpNet> = here.iter().flat_map(|subnet| prefixes(&subnet.cidr_block)).collect();
        let found = |subnet: &&SubnetView| {
            let cidrs = prefixes(&subnet.cidr_block);
            let there = cidrs.iter().any(|cidr| routed.contains(cidr) && !taken.contains(cidr));
            there && (self.is_early(now) || !subnet.validated)
        };
        let (known, others): (Vec<_>, Vec<_>) =
            unvalidated(subnets, cluster_router).partition(|subnet| self.known.contains(&subnet.uid));
        let uid = |subnet: &SubnetView| subnet.uid.clone();
        let staying = known.iter().copied().chain(others.into_iter().filter(found)).map(uid).collect();
        // Once a Subnet is pinned, the controller's condition decides.
        let named = here.into_iter().copied().filter(|subnet| subnet.kept.is_none());
        self.known = named.chain(known).map(uid).collect();
        staying
    }
}

/// Subnets in use whose spec points elsewhere and that the controller has not pinned.
fn unvalidated<'a>(subnets: &[&'a SubnetView], cluster_router: &str) -> impl Iterator<Item = &'a SubnetView> {
    let elsewhere = |subnet: &&SubnetView| {
        let validated = subnet.acceptance != Acceptance::Unrecorded || subnet.kept.is_some();
        subnet.in_use && !validated && !is_here(subnet, cluster_router)
    };
    subnets.iter().copied().filter(elsewhere)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subnet(vpc: &str, provider: &str) -> SubnetView {
        SubnetView {
            uid: "u".into(),
            vpc: vpc.into(),
            provider: provider.into(),
            cidr_block: "10.25.0.0/16".into(),
            in_use: true,
            validated: true,
            ..SubnetView::default()
        }
    }

    #[test]
    fn a_subnet_stays_where_it_is_used() {
        let start = Instant::now();
        let routes = BTreeSet::from(["10.25.0.0/16".parse().unwrap()]);
        let none = BTreeSet::new();
        let here = subnet("ovn-cluster", "ovn");
        for moved in [subnet("tenant", "ovn"), subnet("ovn-cluster", "vlan.web"), subnet("", "vlan.web")] {
            let stays =
                |home: &mut DefaultVpcTracker, subnet: &SubnetView, routed: &BTreeSet<IpNet>, seconds| {
                    let now = start + Duration::from_secs(seconds);
                    let stays = home.staying(&[subnet], "ovn-cluster", routed, now).contains("u");
                    stays || is_here(subnet, "ovn-cluster")
                };
            let refused = SubnetView { validated: false, ..moved.clone() };
            let kept = SubnetView { kept: Some(Pinning::InDefaultVpc), ..refused.clone() };
            let free = SubnetView { in_use: false, ..moved.clone() };
            // A daemon that saw the edit.
            let mut seeing = DefaultVpcTracker::new(start);
            assert!(stays(&mut seeing, &here, &none, 0));
            assert!(stays(&mut seeing, &moved, &none, 9_000), "the controller has yet to say so");
            assert!(stays(&mut seeing, &moved, &none, 9_001), "however long");
            assert!(stays(&mut seeing, &refused, &none, 9_002), "an older controller");
            assert!(stays(&mut seeing, &kept, &none, 9_003));
            assert!(!stays(&mut seeing, &moved, &none, 9_004), "it moved, and is used again");
            let mut seeing = DefaultVpcTracker::new(start);
            assert!(
                stays(&mut seeing, &here, &none, 0) && !stays(&mut seeing, &free, &routes, 1),
                "nobody uses it"
            );
            // A daemon that started after it.
            let mut new = DefaultVpcTracker::new(start);
            assert!(stays(&mut new, &kept, &none, 1), "a new node, or the route is lost");
            assert!(stays(&mut new, &moved, &routes, 2), "the controller has yet to say so");
            assert!(stays(&mut new, &refused, &routes, 9_000), "an older controller");
            assert!(!stays(&mut new, &moved, &none, 3), "it was never here");
            assert!(!stays(&mut new, &moved, &routes, 9_001), "the route is a leftover");
        }
        // An accepted move is final.
        let moved = SubnetView { acceptance: Acceptance::Accepted, ..subnet("tenant", "ovn") };
        let mut home = DefaultVpcTracker::new(start);
        home.staying(&[&here], "ovn-cluster", &routes, start);
        assert!(home.staying(&[&moved], "ovn-cluster", &routes, start).is_empty());
        // A custom VPC's Subnet may reuse a CIDR of the default VPC.
        let (tenant, twin) = (subnet("tenant", "ovn"), SubnetView { uid: "twin".into(), ..here.clone() });
        let staying = DefaultVpcTracker::new(start).staying(&[&tenant, &twin], "ovn-cluster", &routes, start);
        assert_eq!(staying, BTreeSet::new());
        // A Subnet pinned in a custom VPC whose spec names the default VPC.
        let elsewhere = SubnetView { kept: Some(Pinning::Elsewhere), ..here };
        assert!(!is_here(&elsewhere, "ovn-cluster"));
    }

    #[test]
    fn pinning_is_read_from_the_condition_reason() {
        let of = |reason: &str| {
            let conditions = serde_json::json!([{"type": "Validated", "status": "False", "reason": reason}]);
            let object = serde_json::json!({"metadata": {"name": "s"}, "status": {"conditions": conditions}});
            <SubnetView as crate::kube::Projection>::decode(&object).unwrap().kept
        };
        let said = ["KeptInDefaultVpc", "KeptInOtherVpc", "ValidateLogicalSwitchFailed"].map(of);
        assert_eq!(said, [Some(Pinning::InDefaultVpc), Some(Pinning::Elsewhere), None]);
    }
}
