//! Which Subnets the nodes serve: those of OVN in the default VPC, by their spec or because they stay there.
//!
//! A Subnet whose spec names another VPC (D110) or another CNI's provider (D149) is left where it is while addresses of it
//! are in use. The controller says so ([`Kept`]); until it has, the agent goes by what it knew or finds. Pure.
//! None of this is needed for a Subnet with an accepted spec, which names the place where it is.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use ipnet::IpNet;

use super::inputs::prefixes;
use crate::kube::is_ovn_provider;
use crate::kube::{Acceptance, Kept, SubnetFacts};

/// So long after an agent's start the controller may not have judged a spec that was edited before. What names another
/// VPC as validated after that has moved while no agent was there, and its route is a leftover.
const VERDICT: Duration = Duration::from_secs(600);

/// Whether a Subnet is OVN's in the VPC of router `cluster_router`, the default one: what the controller says of it, else its
/// spec.
pub(super) fn is_here(subnet: &SubnetFacts, cluster_router: &str) -> bool {
    match subnet.kept {
        _ if !subnet.in_force() => false,
        Some(kept) => kept == Kept::InDefaultVpc,
        None => subnet.in_default_vpc(cluster_router) && is_ovn_provider(&subnet.provider),
    }
}

/// What this agent has seen of where Subnets are.
#[derive(Debug)]
pub struct Home {
    /// UIDs of those that it has found here and that have not been judged since.
    known: BTreeSet<String>,
    /// Since when it looks.
    since: Instant,
}

impl Home {
    /// Of an agent that begins to look now.
    pub fn new(now: Instant) -> Self {
        Self { known: BTreeSet::new(), since: now }
    }

    /// Whether it depends on the host's routes which Subnets stay.
    pub fn depends_on_routes(&self, subnets: &[&SubnetFacts], cluster_router: &str, now: Instant) -> bool {
        let doubtful = |subnet: &SubnetFacts| {
            !self.known.contains(&subnet.uid) && (self.is_early(now) || !subnet.validated)
        };
        unjudged(subnets, cluster_router).any(doubtful)
    }

    fn is_early(&self, now: Instant) -> bool {
        now.duration_since(self.since) < VERDICT
    }

    /// UIDs of Subnets that stay here although nobody has said so yet. `routed`: destinations of the host's routes to pods.
    pub fn staying(
        &mut self,
        subnets: &[&SubnetFacts],
        cluster_router: &str,
        routed: &BTreeSet<IpNet>,
        now: Instant,
    ) -> BTreeSet<String> {
        let here: Vec<_> = subnets.iter().filter(|subnet| is_here(subnet, cluster_router)).collect();
        // A tenant may have the prefix of a Subnet here; the route is that one's.
        let taken: BTreeSet<IpNet> = here.iter().flat_map(|subnet| prefixes(&subnet.cidr_block)).collect();
        let found = |subnet: &&SubnetFacts| {
            let cidrs = prefixes(&subnet.cidr_block);
            let there = cidrs.iter().any(|cidr| routed.contains(cidr) && !taken.contains(cidr));
            there && (self.is_early(now) || !subnet.validated)
        };
        let (known, others): (Vec<_>, Vec<_>) =
            unjudged(subnets, cluster_router).partition(|subnet| self.known.contains(&subnet.uid));
        let uid = |subnet: &SubnetFacts| subnet.uid.clone();
        let staying = known.iter().copied().chain(others.into_iter().filter(found)).map(uid).collect();
        // Once it is judged the controller's word counts.
        let named = here.into_iter().copied().filter(|subnet| subnet.kept.is_none());
        self.known = named.chain(known).map(uid).collect();
        staying
    }
}

/// Those in use whose spec names another place, and of which the controller has not said where they stay.
fn unjudged<'a>(subnets: &[&'a SubnetFacts], cluster_router: &str) -> impl Iterator<Item = &'a SubnetFacts> {
    let elsewhere = |subnet: &&SubnetFacts| {
        let judged = subnet.acceptance != Acceptance::Unrecorded || subnet.kept.is_some();
        subnet.in_use && !judged && !is_here(subnet, cluster_router)
    };
    subnets.iter().copied().filter(elsewhere)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subnet(vpc: &str, provider: &str) -> SubnetFacts {
        SubnetFacts {
            uid: "u".into(),
            vpc: vpc.into(),
            provider: provider.into(),
            cidr_block: "10.25.0.0/16".into(),
            in_use: true,
            validated: true,
            ..SubnetFacts::default()
        }
    }

    #[test]
    fn a_subnet_stays_where_it_is_used() {
        let start = Instant::now();
        let routes = BTreeSet::from(["10.25.0.0/16".parse().unwrap()]);
        let none = BTreeSet::new();
        let here = subnet("ovn-cluster", "ovn");
        for moved in [subnet("tenant", "ovn"), subnet("ovn-cluster", "vlan.web"), subnet("", "vlan.web")] {
            let stays = |home: &mut Home, subnet: &SubnetFacts, routed: &BTreeSet<IpNet>, seconds| {
                let now = start + Duration::from_secs(seconds);
                let stays = home.staying(&[subnet], "ovn-cluster", routed, now).contains("u");
                stays || is_here(subnet, "ovn-cluster")
            };
            let refused = SubnetFacts { validated: false, ..moved.clone() };
            let kept = SubnetFacts { kept: Some(Kept::InDefaultVpc), ..refused.clone() };
            let free = SubnetFacts { in_use: false, ..moved.clone() };
            // An agent that was there when the spec was edited.
            let mut seeing = Home::new(start);
            assert!(stays(&mut seeing, &here, &none, 0));
            assert!(stays(&mut seeing, &moved, &none, 9_000), "the controller has yet to say so");
            assert!(stays(&mut seeing, &moved, &none, 9_001), "however long");
            assert!(stays(&mut seeing, &refused, &none, 9_002), "an older controller");
            assert!(stays(&mut seeing, &kept, &none, 9_003));
            assert!(!stays(&mut seeing, &moved, &none, 9_004), "it moved, and is used again");
            let mut seeing = Home::new(start);
            assert!(
                stays(&mut seeing, &here, &none, 0) && !stays(&mut seeing, &free, &routes, 1),
                "nobody uses it"
            );
            // One that has started since.
            let mut new = Home::new(start);
            assert!(stays(&mut new, &kept, &none, 1), "a new node, or the route is lost");
            assert!(stays(&mut new, &moved, &routes, 2), "the controller has yet to say so");
            assert!(stays(&mut new, &refused, &routes, 9_000), "an older controller");
            assert!(!stays(&mut new, &moved, &none, 3), "it was never here");
            assert!(!stays(&mut new, &moved, &routes, 9_001), "the route is a leftover");
        }
        // An accepted move is final.
        let moved = SubnetFacts { acceptance: Acceptance::Accepted, ..subnet("tenant", "ovn") };
        let mut home = Home::new(start);
        home.staying(&[&here], "ovn-cluster", &routes, start);
        assert!(home.staying(&[&moved], "ovn-cluster", &routes, start).is_empty());
        // A tenant's Subnet may have the prefix of one here.
        let (tenant, twin) = (subnet("tenant", "ovn"), SubnetFacts { uid: "twin".into(), ..here.clone() });
        let staying = Home::new(start).staying(&[&tenant, &twin], "ovn-cluster", &routes, start);
        assert_eq!(staying, BTreeSet::new());
        // One of a tenant's whose spec names the default VPC.
        let elsewhere = SubnetFacts { kept: Some(Kept::Elsewhere), ..here };
        assert!(!is_here(&elsewhere, "ovn-cluster"));
    }

    #[test]
    fn the_controllers_word_is_read_from_the_conditions_reason() {
        let of = |reason: &str| {
            let conditions = serde_json::json!([{"type": "Validated", "status": "False", "reason": reason}]);
            let object = serde_json::json!({"metadata": {"name": "s"}, "status": {"conditions": conditions}});
            <SubnetFacts as crate::kube::Fact>::decode(&object).unwrap().kept
        };
        let said = ["KeptInDefaultVpc", "KeptInOtherVpc", "ValidateLogicalSwitchFailed"].map(of);
        assert_eq!(said, [Some(Kept::InDefaultVpc), Some(Kept::Elsewhere), None]);
    }
}
