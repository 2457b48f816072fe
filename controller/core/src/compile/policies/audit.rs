//! Audit mode and flow records.
//!
//! A policy in audit mode has no ACLs, so it can neither deny nor open anything. What it would deny is worked out from
//! the records when they are read.

use std::sync::Arc;

use crds::{SubnetSpec, keys};

use crate::compile::admin_policy::LAST;
use crate::compile::build::acl::Direction;
use crate::compile::build::rows;
use crate::compile::view::View;
use crate::model::compiled::{Facts, ObjectRef, RowKey, Table};
use crate::model::watched::PolicySpec;

/// Whether a NetworkPolicy is in audit mode, which is then reported.
pub(in crate::compile) fn applies(
    view: &dyn View,
    (policy, spec): (&ObjectRef, &PolicySpec),
    facts: &mut Facts,
) -> bool {
    let audited = spec.audit || view.stores().is_audited(policy);
    if audited {
        announce(view, policy, &spec.uid, facts);
    } else if view.stores().profile(&policy.namespace).is_some_and(|profile| profile.audit == Some(Err(()))) {
        let message = format!(
            "the namespace's annotation {} is not true or false, so the policy is enforced",
            keys::AUDIT
        );
        rows::warning(facts, policy, &spec.uid, rows::NO_EFFECT, &message);
    }
    audited
}

pub(in crate::compile) fn announce(view: &dyn View, policy: &ObjectRef, uid: &Arc<str>, facts: &mut Facts) {
    let report = match view.config().flows {
        true => "`weir flows --verdict audited` shows what it would deny",
        false => "to see what it would deny, set the chart value flows.enabled",
    };
    rows::warning(
        facts,
        policy,
        uid,
        "AuditMode",
        &format!("this policy is in audit mode and is not enforced; {report}"),
    );
}

/// Adds the ACLs that record a subnet's other connections. They make OVN track connections, so they are left out
/// where the subnet avoids that, or where it would let replies past stateless ACLs.
pub(in crate::compile) fn record_defaults(view: &dyn View, name: &str, spec: &SubnetSpec, facts: &mut Facts) {
    let config = view.config();
    let stateless = !spec.acls.is_empty() && spec.acls.iter().all(|acl| acl.action != "allow-related");
    let untracked = config.enable_lb && spec.enable_lb == Some(false);
    if view.config().flows && *name != *config.node_switch && !stateless && !untracked {
        for direction in [Direction::Ingress, Direction::Egress] {
            direction.acl(&RowKey::new(Table::LogicalSwitch, name), LAST, "ip", "allow-related").add(facts);
        }
    }
}
