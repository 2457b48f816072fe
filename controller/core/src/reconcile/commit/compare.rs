//! Compares the desired state with the replica.
//!
//! Each comparison takes one natural key or membership, opens or closes a pending item, and records the units
//! to notify. It is a pure function of the desired state and the replica, so [`Commit::verify`] can repeat it
//! in full.

use std::collections::BTreeSet;

use ovsdb::Uuid;

use super::pending::{Group, Item};
use super::{Commit, diff};
use crate::compile::build::rows;
use crate::model::compiled::{MemberFact, RowFact, RowKey, Table};
use crate::reconcile::commit::claims::Governor;
use crate::reconcile::desired::Desired;

impl Commit {
    pub(super) fn touch_row(&mut self, desired: &Desired, key: &RowKey) {
        let item = Item::Row(key.clone());
        let (clean, strays) = self.compared_row(desired, key);
        match (clean, desired.owner(key)) {
            (Some(false), Some(owner)) => self.pending.open(item, Group::Unit(owner.clone()), false),
            _ => self.close(&item),
        }
        // At startup every unit is checked anyway.
        if !self.starting {
            self.notify.extend(desired.owners(key).cloned());
        }
        if strays.is_empty() && self.strays.is_empty() {
            return;
        }
        let before = self.strays.remove(key).unwrap_or_default();
        for uuid in before.difference(&strays) {
            self.close(&Item::Stray(key.table, *uuid));
        }
        for uuid in &strays {
            self.pending.open(
                Item::Stray(key.table, *uuid),
                self.stray_group(desired, key.table, *uuid),
                true,
            );
        }
        if !strays.is_empty() {
            self.strays.insert(key.clone(), strays);
        }
    }

    /// An old ACL is deleted in the transaction that writes its replacements or deletes its parent, so no
    /// packet meets a mix of old and new rules. A meter must keep a band until it is deleted.
    fn stray_group(&self, desired: &Desired, table: Table, uuid: Uuid) -> Group {
        let parent = self.index.parent(&uuid).filter(|_| matches!(table, Table::Acl | Table::MeterBand));
        let Some((table, uuid)) = parent else { return Group::Stray(table, uuid) };
        let owner = self.index.key(&uuid).and_then(|key| desired.owner(&key));
        owner.map_or(Group::Stray(table, uuid), |unit| Group::Unit(unit.clone()))
    }

    /// Whether a row matches the desired state (`None` if no unit wants it), and the rows with that key to
    /// delete.
    pub(super) fn compared_row(&self, desired: &Desired, key: &RowKey) -> (Option<bool>, BTreeSet<Uuid>) {
        let fact = desired.row(key);
        let chosen = fact.as_deref().and_then(|fact| self.choose(fact));
        let clean =
            fact.as_deref().map(|fact| chosen.is_some_and(|uuid| self.row_holds(desired, fact, &uuid)));
        // Delete duplicates of a desired row, and claimed rows that are not desired.
        let strays = self
            .index
            .find(key)
            .filter(|uuid| Some(*uuid) != chosen)
            .filter(|uuid| self.index.claimed(uuid) || self.governed(desired, key, uuid))
            .filter(|uuid| !self.kept(desired, key, uuid))
            .collect();
        (clean, strays)
    }

    /// Whether a row without external_ids belongs to a desired row.
    fn governed(&self, desired: &Desired, key: &RowKey, uuid: &Uuid) -> bool {
        match self.index.governor(key.table, uuid) {
            // Desired, or kept while its physical network is unknown.
            Some(Governor::External(switch)) => {
                let wire = RowKey::new(Table::LogicalSwitchPort, crds::names::localnet_port(&switch));
                let kept = || desired.kept(&wire, std::iter::empty());
                desired.states(&wire)
                    || (desired.states(&RowKey::new(Table::LogicalSwitch, switch)) && kept())
            }
            Some(Governor::Gateways(port)) => desired.has_gateways(&port),
            None => false,
        }
    }

    /// Compares the rows without external_ids whose claim depends on this row.
    pub(super) fn touch_governed(&mut self, desired: &Desired, key: &RowKey) {
        match key.table {
            Table::LogicalSwitchPort => {
                if let Some(switch) = key.key.strip_prefix(crds::names::LOCALNET_PREFIX) {
                    self.touch_external(desired, &RowKey::new(Table::LogicalSwitch, switch));
                }
            }
            Table::GatewayChassis => self.touch_gateways(desired, key),
            _ => {}
        }
    }

    /// Compares the untagged gateway chassis and BFD sessions of the same router port.
    ///
    /// A gateway that is no longer desired has only its key, `PORT-CHASSIS`, and both parts can contain hyphens.
    fn touch_gateways(&mut self, desired: &Desired, gateway: &RowKey) {
        for (end, _) in gateway.key.match_indices('-') {
            let port = &gateway.key[..end];
            let mut governed = self.index.with_prefix(Table::Bfd, &format!("{port}|"));
            if self.find(&RowKey::new(Table::LogicalRouterPort, port)).is_some() {
                governed.extend(self.index.with_prefix(Table::GatewayChassis, &format!("{port}-")));
            }

            for key in governed {
                self.touch_row(desired, &key);
            }
        }
    }

    /// Compares the untagged ports of a switch that became, or stopped being, an external network.
    fn touch_external(&mut self, desired: &Desired, switch: &RowKey) {
        let rows = self.index.find(switch).filter_map(|uuid| self.index.row(switch.table, &uuid));
        let ports = rows.filter_map(|row| row.set("ports")).flatten().filter_map(|port| port.as_uuid());
        let without_marks = ports
            .filter(|port| {
                matches!(self.index.governor(Table::LogicalSwitchPort, port), Some(Governor::External(_)))
            })
            .filter_map(|port| self.index.key(&port));
        for key in without_marks.collect::<Vec<_>>() {
            self.touch_row(desired, &key);
        }
    }

    pub(super) fn touch_member(&mut self, desired: &Desired, member: MemberFact) {
        if !self.starting {
            self.notify.extend(desired.member_owners(&member).iter().cloned());
        }
        let retires = desired.member_owners(&member).is_empty();
        match self.compared_member(desired, &member) {
            Some((clean, group)) => self.record_comparison(Item::Member(member), clean, group, retires),
            None => self.close(&Item::Member(member)),
        }
    }

    /// Whether a membership matches the desired state, and the group that would change it. `None` if it is
    /// not managed.
    pub(super) fn compared_member(&self, desired: &Desired, member: &MemberFact) -> Option<(bool, Group)> {
        let owners = desired.member_owners(member);
        let present = self.member_present(desired, member);
        let group = match owners.first() {
            Some(owner) => Group::Unit(owner.clone()),
            // Remove only managed rows, and only from managed sets.
            None if present && self.is_managed(desired, member) => match desired.owner(&member.element) {
                Some(owner) => Group::Unit(owner.clone()),
                None => Group::Leftover(member.element.clone()),
            },
            None => return None,
        };
        Some((present != owners.is_empty(), group))
    }

    fn is_managed(&self, desired: &Desired, member: &MemberFact) -> bool {
        let key = &member.element;
        let managed = |uuid: &Uuid| {
            self.index.claimed(uuid)
                && !self.kept(desired, key, uuid)
                && !self.keeps_egress(desired, member, uuid)
        };
        desired.owner(&member.row).is_some() && self.index.find(key).any(|uuid| managed(&uuid))
    }

    /// A subnet that keeps its port groups also keeps its ports in the egress groups that all subnets share.
    fn keeps_egress(&self, desired: &Desired, member: &MemberFact, port: &Uuid) -> bool {
        let switch = || self.index.row(Table::LogicalSwitchPort, port)?.map_get("external_ids", "ls");
        member.row.key.starts_with(rows::ALL_DISTRIBUTED)
            && desired.kept(&member.row, switch().map(|name| ("subnet", name)).into_iter())
    }

    fn record_comparison(&mut self, item: Item, clean: bool, group: Group, retires: bool) {
        if clean {
            self.close(&item);
        } else {
            self.pending.open(item, group, retires);
        }
    }

    pub(super) fn close(&mut self, item: &Item) {
        if let Some(group) = self.pending.close(item) {
            self.settled(&group);
        }
    }

    /// Compares all items of a group again.
    pub(super) fn compare_again(&mut self, desired: &Desired, group: &Group) {
        for item in self.pending.items(group) {
            match item {
                Item::Row(key) => self.touch_row(desired, &key),
                Item::Member(member) => self.touch_member(desired, member),
                Item::Entry(row, key) => self.touch_entry(desired, &row, &key, None),
                Item::Stray(table, uuid) => match self.index.key(&uuid) {
                    Some(key) => self.touch_row(desired, &key),
                    None => self.close(&Item::Stray(table, uuid)),
                },
            }
        }
    }

    /// Records that a group has no work left.
    pub(super) fn settled(&mut self, group: &Group) {
        if let Some(back_off) = self.back_offs.remove(group) {
            self.due.remove(&(back_off.until_ms, group.clone()));
        }
        self.unconverged.remove(group);
        self.notify.extend(group.unit().cloned());
    }

    /// Chooses which duplicate to keep. Prefers a claimed row, then the right parent, then the fewest
    /// differences.
    pub(super) fn choose(&self, fact: &RowFact) -> Option<Uuid> {
        let mut rows = self.index.find(&fact.row);
        let first = rows.next()?;
        let Some(second) = rows.next() else { return Some(first) };
        let rank = |uuid: &Uuid| {
            let row = self.index.row(fact.row.table, uuid);
            let differences = match (&self.schema, row) {
                (Some(schema), Some(row)) => {
                    diff::columns(schema, fact, row, &mut |key| self.find(key)).len()
                }
                _ => usize::MAX,
            };
            (!self.index.claimed(uuid), !self.held_by(fact, uuid), differences, *uuid)
        };
        [first, second].into_iter().chain(rows).min_by_key(rank)
    }

    fn held_by(&self, fact: &RowFact, uuid: &Uuid) -> bool {
        let parents = self.index.parents(uuid);
        match &fact.parent {
            None => parents.is_empty(),
            Some((parent, _)) => {
                let wanted = self.index.find(parent).find(|p| parents.contains(&(parent.table, *p)));
                wanted.is_some() && parents.len() == 1
            }
        }
    }

    /// UUID of a row with that natural key.
    fn find(&self, key: &RowKey) -> Option<Uuid> {
        self.index.find(key).next()
    }

    /// Resolves a reference by natural key. Among duplicates it must choose the same row as the planner, or
    /// the referring row would never converge.
    pub(super) fn resolve_key(&self, desired: &Desired, key: &RowKey) -> Option<Uuid> {
        let mut rows = self.index.find(key);
        let first = rows.next()?;
        let Some(_) = rows.next() else { return Some(first) };
        match desired.row(key) {
            Some(fact) => self.choose(&fact),
            None => Some(first),
        }
    }

    fn row_holds(&self, desired: &Desired, fact: &RowFact, uuid: &Uuid) -> bool {
        let row = self.index.row(fact.row.table, uuid);
        let (Some(schema), Some(row)) = (&self.schema, row) else { return false };
        self.held_by(fact, uuid)
            && diff::columns(schema, fact, row, &mut |key| self.resolve_key(desired, key)).is_empty()
    }

    pub(super) fn member_present(&self, desired: &Desired, member: &MemberFact) -> bool {
        let element = self.resolve_key(desired, &member.element);
        let holder = self.resolve_key(desired, &member.row);
        let (Some(element), Some(holder)) = (element, holder) else { return false };
        self.index.has((member.row.table, &holder), member.column, element)
    }
}
