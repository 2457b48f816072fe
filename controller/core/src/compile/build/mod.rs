//! Builders for the facts of any unit: OVN rows, ACLs, conditions and generated objects.

pub(super) mod accepted_spec;
pub(super) mod acl;
pub(super) mod generated;
pub(super) mod report;
pub(crate) mod rows;
