//! Compile functions that return released facts.

use std::sync::Arc;

use super::facts::{Facts, RowKey, Table};
use super::mirror::{Mirror, released};
use super::reader::{ForCaller, ForCore, View};
use crate::compile::{Compiler, facts_of, meters};
use crate::model::io::Config;
use crate::model::view::UnitKey;
use crate::pipeline::Core;
use crate::world::World;

/// The signature of a compile function.
pub type Compile = fn(&dyn View, &UnitKey) -> Facts;

/// Compiles one unit. A unit whose object is gone has no facts.
// Without inlining, all crates see the one address that `compiler` compares.
#[inline(never)]
pub fn compile(view: &dyn View, key: &UnitKey) -> Facts {
    released(&facts_of(&ForCore::new(view), &key.own()))
}

/// Weir's own function runs without conversions, and so can state rows of any table.
pub(super) fn compiler(function: Compile) -> Compiler {
    if std::ptr::fn_addr_eq(function, compile as Compile) {
        return Arc::new(facts_of);
    }
    Arc::new(move |view, key| match UnitKey::released(key) {
        Some(key) => function(&ForCaller { view }, &key).own(),
        None => facts_of(view, key),
    })
}

/// The name of the `Copp` row of a switch or router.
pub fn copp_name(table: Table, name: &str) -> String {
    meters::copp_row_name(table.own(), name)
}

impl Core {
    /// An empty core. `compile` is [`crate::compile::compile`] in production.
    pub fn new(config: Config, compile: Compile) -> Self {
        Self::with_config(config.into(), compile)
    }

    /// Like [`Self::new`], with all flags.
    pub fn with_config(config: crate::model::config::Config, compile: Compile) -> Self {
        Self::with_compiler(config, compiler(compile))
    }
}

impl World {
    /// See [`View::row_uuid`].
    pub fn row_uuid(&self, row: &RowKey) -> Option<Arc<str>> {
        self.uuid_of(&row.own())
    }

    /// Records the UUID of a row that a status names.
    pub fn note_row(&mut self, row: &RowKey, uuid: Option<ovsdb::Uuid>) {
        self.set_uuid(&row.own(), uuid);
    }
}
