//! The released form of the stage that merges the facts of all units.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use super::engine::Recompiled;
use super::facts::{Keep, MemberFact, RowFact, RowKey};
use super::mirror::{Mirror, released};
use crate::model::verify::Differences;
use crate::model::view::UnitKey;
use crate::reconcile::desired as own;

/// A set column of a row.
pub type Group = (RowKey, &'static str);

mirror_struct! {
    /// Two units want different values in one column. The smaller unit key wins.
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
    Conflict {
        row: RowKey,
        column: &'static str,
        winner: UnitKey,
    }
}

mirror_struct! {
    /// What an update touched.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    Touched {
        rows: BTreeSet<RowKey>,
        members: BTreeSet<MemberFact>,
        keeps: BTreeSet<Keep>,
        entries: BTreeSet<(RowKey, Arc<str>)>,
    }
}

/// The rows and memberships that the units want.
#[derive(Default)]
pub struct Desired {
    pub(super) own: own::Desired,
    borrowed: OnceLock<Borrowed>,
}

/// The released form of what callers borrow, computed on demand after a change.
#[derive(Default)]
struct Borrowed {
    owners: BTreeMap<RowKey, Vec<UnitKey>>,
    member_owners: BTreeMap<MemberFact, Vec<UnitKey>>,
    elements: BTreeMap<Group, Vec<RowKey>>,
    groups: BTreeMap<RowKey, Vec<Group>>,
    conflicts: BTreeMap<UnitKey, BTreeSet<Conflict>>,
}

impl Desired {
    /// Applies a unit's new facts.
    pub fn update(&mut self, change: &Recompiled) -> Touched {
        released(&self.own_mut().update(&change.own()))
    }

    /// Adds or removes one request to protect rows from garbage collection.
    pub fn keep(&mut self, keep: &Keep, wanted: bool) {
        self.own_mut().keep(&keep.own(), wanted);
    }

    /// Whether a row is protected from garbage collection. `marks` are its external_ids.
    pub fn kept<'a>(&self, key: &RowKey, marks: impl Iterator<Item = (&'a str, &'a str)>) -> bool {
        self.own.kept(&key.own(), marks)
    }

    /// The merged row. The smallest unit key wins each column, and map keys are united.
    pub fn row(&self, key: &RowKey) -> Option<Cow<'_, RowFact>> {
        RowFact::released(&*self.own.row(&key.own())?).map(Cow::Owned)
    }

    /// The unit that owns a row: the smallest of those that want it.
    pub fn owner(&self, key: &RowKey) -> Option<&UnitKey> {
        self.borrowed().owners.get(key)?.iter().min()
    }

    /// Whether any unit wants the row.
    pub fn states(&self, key: &RowKey) -> bool {
        self.own.states(&key.own())
    }

    /// Whether any unit wants gateway chassis for this router port.
    pub fn has_gateways(&self, port: &str) -> bool {
        self.own.has_gateways(port)
    }

    /// All units that state a row.
    pub fn owners(&self, key: &RowKey) -> impl Iterator<Item = &UnitKey> {
        self.borrowed().owners.get(key).into_iter().flatten()
    }

    /// The units that want a membership.
    pub fn member_owners(&self, member: &MemberFact) -> &[UnitKey] {
        self.borrowed().member_owners.get(member).map_or(&[], Vec::as_slice)
    }

    /// All memberships that are wanted.
    pub fn members(&self) -> impl Iterator<Item = MemberFact> + '_ {
        self.own.members().filter_map(|member| MemberFact::released(&member))
    }

    /// The elements wanted in a set column.
    pub fn elements(&self, row: &RowKey, column: &'static str) -> impl Iterator<Item = &RowKey> {
        self.borrowed().elements.get(&(row.clone(), column)).into_iter().flatten()
    }

    /// The set columns that an element is wanted in.
    pub fn groups_of(&self, element: &RowKey) -> impl Iterator<Item = &Group> {
        self.borrowed().groups.get(element).into_iter().flatten()
    }

    /// All rows that are wanted, by key.
    pub fn keys(&self) -> impl Iterator<Item = &RowKey> {
        self.borrowed().owners.keys()
    }

    /// The conflicts that each unit lost.
    pub fn conflicts(&self) -> &BTreeMap<UnitKey, BTreeSet<Conflict>> {
        &self.borrowed().conflicts
    }

    /// Rows and memberships wanted.
    pub fn size(&self) -> (usize, usize) {
        self.own.size()
    }

    /// Compares with a union of the same facts that was built in another order.
    pub fn verify(&self, fresh: &Desired, found: &mut Differences) {
        self.own.verify(&fresh.own, found);
    }

    fn own_mut(&mut self) -> &mut own::Desired {
        self.borrowed.take();
        &mut self.own
    }

    pub(super) fn wrap(own: own::Desired) -> Self {
        Self { own, borrowed: OnceLock::new() }
    }

    fn borrowed(&self) -> &Borrowed {
        self.borrowed.get_or_init(|| {
            let mut all = Borrowed::default();
            for key in self.own.keys() {
                let owners = self.own.owners(key).filter_map(UnitKey::released).collect();
                all.owners.extend(RowKey::released(key).map(|key| (key, owners)));
            }
            for (unit, lost) in self.own.conflicts() {
                all.conflicts.extend(UnitKey::released(unit).map(|unit| (unit, released(lost))));
            }
            for member in self.members() {
                let owners = released(&self.own.member_owners(&member.own()).to_vec());
                all.member_owners.insert(member.clone(), owners);
                let MemberFact { row, column, element } = member;
                all.elements.entry((row.clone(), column)).or_default().push(element.clone());
                all.groups.entry(element).or_default().push((row, column));
            }
            all
        })
    }
}
