//! Policy routes of a VPC's spec: one row per entry, with all its next hops.

use crds::VpcSpec;
use ovsdb::Value;

use super::tables;
use super::topology::Topology;
use crate::compile::build::rows;
use crate::compile::view::View;
use crate::model::compiled::{Facts, Keep, RowKey, Table};
use crate::model::validate;
use crate::model::validate::vpc::Policy;

/// Adds the policies, after the routes. Entries that OVN ignores are added to `inert`.
pub(super) fn rows(
    view: &dyn View,
    (router, spec): (&str, &VpcSpec),
    topology: &Topology,
    inert: &mut Vec<String>,
    facts: &mut Facts,
) {
    let adapted = facts.rows.iter().any(|row| row.row.table == Table::Policy);
    for (index, (entry, parsed)) in spec.policy_routes.iter().zip(validate::vpc::policies(spec)).enumerate() {
        let Ok(Policy { priority, matching, action, nexthops }) = parsed else {
            // An earlier release may have written it.
            let key = rows::policy_key(router, entry.priority.into(), entry.r#match.trim());
            facts.keeps.push(Keep::Row(RowKey::new(Table::Policy, key)));
            continue;
        };
        let unreachable = nexthops.iter().find_map(|hop| topology.unreachable(*hop));
        let shadowed = (adapted && priority <= tables::PRIORITY).then(|| {
            format!(
                "priority {priority} is not above that of the policies for this VPC's routes; use 2 or more"
            )
        });
        let why = unreachable.or(shadowed).or_else(|| rows::missing_set(view, &matching));
        inert.extend(why.map(|why| format!("policyRoutes[{index}]: {why}")));
        let key = rows::policy_key(router, priority, matching.as_str());
        rows::child(Table::Policy, &key, RowKey::new(Table::LogicalRouter, router), "policies")
            .whole("priority", Value::integer(priority))
            .whole("match", Value::string(matching.as_str()))
            .whole("action", Value::string(action))
            .whole("nexthops", Value::strings(nexthops.iter().map(ToString::to_string)))
            .ids(&[])
            .add(facts);
    }
}
