//! Decides what this cluster imports.

use std::collections::{BTreeMap, BTreeSet};

use crds::interconnection::Routing;

use super::exports::{self, Export};
use super::local::Local;
use super::merge::Merged;
use super::model::{Key, Problem};
use super::objects::{self, Import};
use super::peers::{Peer, Peers};

/// What is wrong with one of this cluster's ServiceExports.
#[derive(Default)]
pub(super) struct Verdict {
    pub(super) invalid: Option<Problem>,
    pub(super) not_imported: Option<Problem>,
    pub(super) conflict: Option<Problem>,
}

#[derive(Default)]
pub(super) struct Plan {
    pub(super) imports: Vec<Import>,
    pub(super) verdicts: BTreeMap<Key, Verdict>,
    /// The problems that may have no object in this cluster.
    pub(super) warnings: BTreeSet<String>,
}

pub(super) fn make(local: &Local, peers: &Peers, routing: &Routing) -> Plan {
    let mut plan = Plan::default();
    let mut by_service = BTreeMap::<Key, Vec<Export>>::new();

    let mut own = local.exports(routing);
    exports::limit(&mut own, &local.imported_from(&routing.zone));
    for (key, export) in own {
        let invalid = export.as_ref().err().cloned();
        plan.verdicts.insert(key.clone(), Verdict { invalid, ..Verdict::default() });
        by_service.entry(key).or_default().extend(export);
    }

    for (name, peer) in &peers.by_name {
        for (key, export) in of_peer(local, name, peer, routing, &mut plan.warnings) {
            by_service.entry(key).or_default().push(export);
        }
    }

    for (key, exports) in by_service {
        let Some(merged) = Merged::new(exports).filter(|_| local.has_namespace(&key.namespace)) else {
            continue;
        };
        let refusal = admit(local, &key, routing).err();
        if let Some(verdict) = plan.verdicts.get_mut(&key) {
            verdict.conflict.clone_from(&merged.conflict);
            verdict.not_imported.clone_from(&refusal);
        }
        if let Some(problem) = refusal {
            plan.warnings.insert(format!("{key} is not imported: {}", problem.message));
            continue;
        }

        let service = local.source.services.get(&key);
        let prefers_local = service.is_some_and(|it| it.definition.traffic_distribution.is_some());
        let preferred = (prefers_local && !merged.definition.is_headless).then(|| routing.zone.clone());
        plan.imports.push(Import { key, merged, preferred });
    }
    plan
}

/// The part of a peer's exports that this cluster accepts.
fn of_peer(
    local: &Local,
    name: &str,
    peer: &Peer,
    routing: &Routing,
    warnings: &mut BTreeSet<String>,
) -> BTreeMap<Key, Export> {
    warnings
        .extend(peer.health.error.as_ref().map(|error| format!("failed to follow the peer {name}: {error}")));
    let prefixes: BTreeSet<_> = routing.prefixes.get(name).into_iter().flatten().copied().collect();
    if prefixes.is_empty() {
        warnings.insert(format!("no route leads to the peer {name}; it needs that az-name, and auto-route"));
    }

    let imported = local.imported_from(name);
    let mut all = peer.exports(name).unwrap_or_else(|| imported.clone());
    exports::limit(&mut all, &imported);

    let mut accepted = BTreeMap::new();
    for (key, export) in all {
        match export {
            Ok(mut export) => {
                export.confine(&prefixes);
                if peer.health.is_lost {
                    export.withdraw();
                }
                accepted.insert(key, export);
            }
            Err(problem) => {
                warnings.insert(format!("some exports of the peer {name} are refused: {}", problem.message));
            }
        }
    }
    accepted
}

/// Checks that the namespace may import, and that nobody else's object has one of the import's names.
fn admit(local: &Local, key: &Key, routing: &Routing) -> Result<(), Problem> {
    local.admit_namespace(&key.namespace, routing)?;

    let taken =
        |object: String| Err(Problem::new("Failed", format!("{object} exists and does not belong to Weir")));
    let service = objects::service_key(key);
    if local.source.services.get(&service).is_some_and(|service| service.own_version.is_none()) {
        return taken(format!("Service {service}"));
    }
    if local.imports.get(key).is_some_and(|import| import.own_version.is_none()) {
        return taken(format!("ServiceImport {key}"));
    }
    Ok(())
}
