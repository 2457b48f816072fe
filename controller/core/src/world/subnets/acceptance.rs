//! Which spec of each Subnet is in effect.
//!
//! Accepted specs take their CIDRs and names first. A new or edited spec replaces the accepted one
//! only if it is valid and conflicts with none of the others, so it never disturbs a network in use.
//! Among specs of equal standing the older object wins. The loser names the winner, and is accepted
//! when that one is gone.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use crds::SubnetSpec;

use super::conflicts::{Taken, claims, collision, overlay_of_default};
use super::defaults::{self, Invalid};
use super::networks::has_finalizer;
use super::rivals::{Rivals, Seen};
use crate::model::config::Config;
use crate::model::projected::{SubnetView, VpcView};
use crate::model::validate::subnet::INVALID;
use crate::model::validate::{self, Problem, accepted};
use crate::model::watched::Subnet;
use crate::stores::{Relation, StoreReader};

type ByName<T> = BTreeMap<Arc<str>, T>;

/// The inputs of subnet validation.
pub(in crate::world) struct Context<'a> {
    pub config: &'a Config,
    pub(crate) stores: StoreReader<'a>,
    pub subnets: &'a ByName<Arc<Subnet>>,
    /// Of a Vpc by name.
    pub vpc: &'a dyn Fn(&str) -> Option<Arc<VpcView>>,
    /// InternalIPs of nodes, with their nodes.
    pub nodes: &'a BTreeMap<IpAddr, Arc<str>>,
    /// Names of all nodes.
    pub(crate) node_names: &'a BTreeSet<Arc<str>>,
    /// What was decided last.
    pub before: Option<&'a ByName<Arc<SubnetView>>>,
    /// The VPC to which a subnet is pinned although it names another: the one whose status lists it, while it
    /// has addresses in use.
    pub(crate) pinned_vpc: &'a dyn Fn(&Subnet, &str) -> Option<Arc<str>>,
    /// The OVN provider to which a subnet is pinned although it names another CNI's, while it has addresses
    /// in use.
    pub(crate) pinned_provider: &'a dyn Fn(&Subnet) -> Option<Arc<str>>,
    /// Subnets that are named as external networks.
    pub(crate) externals: &'a ByName<usize>,
}

/// A normalised spec, with what is wrong with it by itself.
#[derive(Clone)]
struct Checked {
    spec: Arc<SubnetSpec>,
    problems: Arc<[Problem]>,
}

impl Checked {
    fn new(name: &str, spec: SubnetSpec) -> Self {
        Self { problems: validate::subnet::problems(name, &spec).into(), spec: Arc::new(spec) }
    }
}

/// One Subnet under validation.
struct Candidate<'a> {
    subnet: &'a Subnet,
    requested: Checked,
    /// Why the requested spec can't be normalised.
    unreadable: Option<Invalid>,
    /// Why its VPC or provider can't change.
    stays: Option<String>,
    accepted: Option<Checked>,
    /// What is wrong with the accepted spec in view of other objects.
    problem: Option<String>,
    /// Why the requested spec is not accepted.
    rejected: Option<Invalid>,
}

/// Which subnets need validating, and what they depend on.
#[derive(Default)]
pub(in crate::world) struct Acceptance {
    pub(in crate::world) stale: BTreeSet<Arc<str>>,
    rivals: Rivals,
    /// The Vpcs of each subnet's requested and accepted spec.
    vpcs: Relation<Arc<str>, Arc<str>>,
    /// Subnets whose result a node's name or address can change.
    near_nodes: BTreeSet<Arc<str>>,
}

impl Acceptance {
    pub(super) fn vpc_changed(&mut self, vpc: &str) {
        self.stale.extend(self.vpcs.owners(vpc).cloned());
    }

    pub(in crate::world) fn nodes_changed(&mut self) {
        self.stale.extend(self.near_nodes.iter().cloned());
    }

    /// Why an object that is not stored yet would be rejected, and whether only an edit of its Vpc is missing. It does
    /// not conflict with a terminating subnet, whose place it would take.
    pub(in crate::world) fn try_out(
        &self,
        around: &Context<'_>,
        subnet: &Subnet,
    ) -> Option<(Arc<str>, bool)> {
        let (name, mut candidate) = (&subnet.meta.name, Candidate::new(around, subnet));
        let (spec, mut taken) = (candidate.requested.spec.clone(), Taken::default());
        let claims = claims(around.config, name, &spec);
        for rival in claims.iter().flat_map(|claim| self.rivals.of(claim)).collect::<BTreeSet<_>>() {
            if let Some(view) = around.before?.get(rival).filter(|it| it.invalid.is_none() && !it.deleting) {
                taken.take(around.config, rival, &view.spec);
            }
        }
        candidate.review(around, &mut taken);
        let by_itself = candidate.unreadable.is_some() || !candidate.requested.problems.is_empty();
        let awaits_vpc = ovn(&spec)
            && *spec.vpc != *around.config.cluster_router
            && ((around.vpc)(&spec.vpc).is_none()
                || misfit(around, &Taken::default(), name, &spec).is_some());
        Some((candidate.rejected?.1, awaits_vpc && !by_itself))
    }

    /// The views of the stale subnets and of their former and present rivals; `None` for a deleted one.
    pub(in crate::world) fn project(&mut self, around: &Context<'_>) -> ByName<Option<SubnetView>> {
        let (mut views, mut candidates) = (ByName::new(), ByName::new());
        let (stale, mut seen) = (std::mem::take(&mut self.stale), Seen::default());
        let mut affected: Vec<_> = stale.iter().flat_map(|name| self.rivals.group(name, &mut seen)).collect();
        // New claims can bring in further subnets.
        let groups = loop {
            for name in &affected {
                let candidate = around.subnets.get(name).map(|subnet| Candidate::new(around, subnet));
                let specs = || candidate.iter().flat_map(|it| it.accepted.iter().chain([&it.requested]));
                self.rivals.set(name, specs().flat_map(|it| claims(around.config, name, &it.spec)));
                self.vpcs.set(name, specs().map(|it| it.spec.vpc.as_str().into()));
                self.near_nodes.remove(name);
                candidates.extend(candidate.map(|candidate| (name.clone(), candidate)));
                views.insert(name.clone(), None);
            }
            let mut seen = Seen::default();
            let groups: Vec<_> = candidates.keys().map(|name| self.rivals.group(name, &mut seen)).collect();
            affected = groups.iter().flatten().filter(|name| !views.contains_key(*name)).cloned().collect();
            if affected.is_empty() {
                break groups;
            }
        };
        for mut group in groups {
            group.sort();
            for (name, view) in
                decide(around, group.iter().filter_map(|name| candidates.remove(name)).collect())
            {
                let refused = view.invalid.is_some() || view.rejected.is_some();
                // Without `before`, the nodes may not be listed yet.
                if refused || group.len() > 1 || name.starts_with("node") || around.before.is_none() {
                    self.near_nodes.insert(name.clone());
                }
                views.insert(name, Some(view));
            }
        }
        views
    }
}

/// Decides which of a group of conflicting subnets are accepted, and returns their views.
fn decide(around: &Context<'_>, mut candidates: Vec<Candidate<'_>>) -> ByName<SubnetView> {
    candidates.sort_by_key(|Candidate { subnet, .. }| {
        let meta = &subnet.meta;
        (!is_fixed(around.config, &meta.name), !is_validated(subnet), meta.created_at, &meta.uid)
    });
    // An accepted edit may free what an earlier candidate was waiting for.
    loop {
        let mut taken = Taken::default();
        candidates.iter_mut().for_each(|candidate| candidate.reserve(around, &mut taken));
        let mut changed = false;
        candidates.iter_mut().for_each(|candidate| changed |= candidate.review(around, &mut taken));
        if !changed {
            return candidates
                .into_iter()
                .map(|one| (one.subnet.meta.name.clone(), one.view(around)))
                .collect();
        }
    }
}

impl<'a> Candidate<'a> {
    fn new(around: &Context<'_>, subnet: &'a Subnet) -> Self {
        let name = &subnet.meta.name;
        let (spec, unreadable, stays) = requested(around, subnet);
        let before = around.before.and_then(|views| views.get(name));
        let before = before.filter(|view| view.invalid.is_none() && view.uid == subnet.meta.uid);
        let before = before.map(|view| Checked { spec: view.spec.clone(), problems: view.tolerated.clone() });
        let same = before.clone().filter(|before| *before.spec == spec);
        let requested = same.unwrap_or_else(|| Checked::new(name, spec));
        let accepted = before.or_else(|| match &subnet.status.accepted_spec {
            Some(record) => {
                let spec = accepted::restore(record, &*requested.spec).filter(|_| was_accepted(subnet))?;
                let (spec, unreadable) = defaults::normalise(around.config, name, &spec);
                unreadable.is_none().then(|| Checked::new(name, spec))
            }
            None => {
                // An earlier release, or Kube-OVN, served it.
                let inherited =
                    was_accepted(subnet) || (has_finalizer(subnet) && !subnet.status.conditions.is_empty());
                let fixed = is_fixed(around.config, name)
                    && collision(around, &Taken::default(), name, &requested.spec, false).is_none();
                (unreadable.is_none() && (inherited || fixed)).then(|| requested.clone())
            }
        });
        Self { subnet, requested, unreadable, stays, accepted, problem: None, rejected: None }
    }

    /// Takes the CIDRs and names of the accepted spec.
    fn reserve(&mut self, around: &Context<'_>, taken: &mut Taken) {
        let name = &self.subnet.meta.name;
        self.accepted
            .take_if(|own| ovn(&own.spec) && collision(around, taken, name, &own.spec, true).is_some());
        let Some(Checked { spec, .. }) = &self.accepted else { return };
        let grouped = ovn(spec) && overlay_of_default(around.config, spec);
        self.problem = misfit(around, taken, name, spec)
            .or_else(|| grouped.then(|| taken.shared_group(name, around.node_names)).flatten());
        taken.take(around.config, name, spec);
    }

    /// Accepts the requested spec if it is new and good, and says whether it did.
    fn review(&mut self, around: &Context<'_>, taken: &mut Taken) -> bool {
        let name = &self.subnet.meta.name;
        self.rejected = None;
        if self.unreadable.is_none()
            && self.accepted.as_ref().is_some_and(|own| own.spec == self.requested.spec)
        {
            return false;
        }
        taken.release(name);
        self.rejected = self.unreadable.clone().or_else(|| self.objection(around, taken));
        if self.rejected.is_none() {
            self.accepted = Some(self.requested.clone());
        }
        if let Some(accepted) = &self.accepted {
            taken.take(around.config, name, &accepted.spec);
        }
        self.rejected.is_none()
    }

    fn objection(&self, around: &Context<'_>, taken: &Taken) -> Option<Invalid> {
        let (name, spec, accepted) = (&self.subnet.meta.name, &self.requested.spec, self.accepted.as_ref());
        if let Some(stays) = self.stays.as_ref().filter(|_| accepted.is_some()) {
            return Some(defaults::invalid(name, INVALID, stays));
        }
        let added = validate::added(&self.requested.problems, accepted.map_or(&[], |own| &own.problems));
        if let Some((first, message)) = added.first().zip(validate::summary(&added)) {
            return Some(defaults::invalid(name, validate::subnet::reason(first), message));
        }
        let unmoved = accepted.is_some_and(|Checked { spec: own, .. }| {
            (&own.cidr_block, &own.vpc, &own.vlan) == (&spec.cidr_block, &spec.vpc, &spec.vlan)
        });
        let conflict = ovn(spec).then(|| collision(around, taken, name, spec, unmoved)).flatten();
        let known = accepted.and_then(|own| misfit(around, taken, name, &own.spec));
        let misfit = misfit(around, taken, name, spec).filter(|text| known.as_ref() != Some(text));
        conflict.or(misfit).map(|text| defaults::invalid(name, INVALID, text))
    }

    fn view(self, around: &Context<'_>) -> SubnetView {
        let (meta, in_effect) = (&self.subnet.meta, self.accepted.is_some());
        let Checked { spec, problems } = self.accepted.unwrap_or(self.requested);
        let external =
            around.externals.contains_key(&meta.name) && defaults::external(around.config, &meta.name, &spec);
        let problem = self.stays.clone().or(self.problem).filter(|_| in_effect);
        let (rejected, invalid) = if in_effect { (self.rejected, None) } else { (None, self.rejected) };
        SubnetView {
            uid: meta.uid.clone(),
            deleting: meta.deleting_at.is_some(),
            supported: !external || !spec.vlan.is_empty(),
            external,
            spec,
            invalid,
            problem: problem.map(|text| defaults::invalid(&meta.name, INVALID, text).1),
            rejected,
            tolerated: problems,
            never_accepted: !in_effect && !was_accepted(self.subnet),
            stays: self.stays.is_some(),
            serving: None,
        }
    }
}

/// The object's spec, normalised. While it has addresses in use it keeps its VPC and stays in OVN;
/// the last value then says so.
fn requested(around: &Context<'_>, subnet: &Subnet) -> (SubnetSpec, Option<Invalid>, Option<String>) {
    let provider = (around.pinned_provider)(subnet);
    let given = provider
        .as_ref()
        .map(|provider| SubnetSpec { provider: provider.to_string(), ..subnet.spec.clone() });
    let (mut spec, unreadable) =
        defaults::normalise(around.config, &subnet.meta.name, given.as_ref().unwrap_or(&subnet.spec));
    let provider = provider.map(|provider| {
        let asked = &subnet.spec.provider;
        format!(
            "provider cannot change to {asked} while the subnet has addresses in use in OVN; restore \
             {provider} or release them first"
        )
    });
    let vpc = ovn(&spec).then(|| (around.pinned_vpc)(subnet, &spec.vpc)).flatten().map(|home| {
        let asked = std::mem::replace(&mut spec.vpc, home.to_string());
        format!(
            "vpc cannot change to {asked} while the subnet has addresses in use in Vpc {home}; restore \
             that value or release them first"
        )
    });
    (spec, unreadable, vpc.or(provider))
}

/// What rejects an edit, but is only reported if another object's change brings it about.
fn misfit(around: &Context<'_>, taken: &Taken, name: &Arc<str>, spec: &SubnetSpec) -> Option<String> {
    let vpc = (around.vpc)(&spec.vpc).filter(|_| *spec.vpc != *around.config.cluster_router);
    let allowed = vpc.as_ref().map(|vpc| &vpc.spec.namespaces).filter(|allowed| !allowed.is_empty());
    let foreign =
        allowed.and_then(|allowed| spec.namespaces.iter().find(|namespace| !allowed.contains(namespace)));
    let foreign = foreign.map(|namespace| {
        format!(
            "namespace {namespace} is not in spec.namespaces of Vpc {}; add it there, or remove it here",
            spec.vpc
        )
    });
    foreign.or_else(|| taken.table(name, spec))
}

/// The controller's flags name it.
fn is_fixed(config: &Config, name: &str) -> bool {
    *name == *config.node_switch || *name == *config.default_ls
}

/// Its status says that some spec of it has been in effect.
pub(super) fn was_accepted(subnet: &Subnet) -> bool {
    let status = &subnet.status;
    match &status.accepted_spec {
        Some(record) => record.as_object().is_some_and(|fields| !fields.is_empty()),
        None => is_validated(subnet) || status.v4_using_ips.get() > 0 || status.v6_using_ips.get() > 0,
    }
}

fn ovn(spec: &SubnetSpec) -> bool {
    crate::model::projected::is_ovn_provider(&spec.provider)
}

/// Its condition says that it was found good.
pub(super) fn is_validated(subnet: &Subnet) -> bool {
    subnet.status.conditions.iter().any(|c| c.r#type == "Validated" && c.status == "True")
}
