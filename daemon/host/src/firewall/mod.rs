//! Declarative ipsets and iptables rules, applied with `ipset restore` and `iptables-restore --noflush`.
//!
//! Computes the smallest batch that brings the host to the desired sets ([`SetSpec`]) and chains ([`DesiredTable`]).
//! Only [`Tools`], [`Probe`] and [`NftTable`] do I/O. Subprocesses are acceptable here because no CNI command waits for them.
//! Other programs' rules and sets are never moved, rewritten or flushed.

mod backend;
mod command;
mod counts;
mod diff;
mod ipset;
mod nftables;
mod probe;
mod ruleset;

pub use backend::{Backend, legacy_tables_in_use};
pub use command::{Error, Result, Tools};
pub use counts::ipset_counts;
pub use diff::{Learned, TableChange, diff, render};
pub use ipset::{SavedSets, SetPlan, SetSpec, parse_save, plan_sets};
pub use nftables::NftTable;
pub use probe::{Fingerprint, Probe};
pub(crate) use ruleset::is_kept;
pub use ruleset::{DesiredTable, Jump, Obsolete, Rule, Saved, Table, parse_rules};

pub use crds::net::Family;
