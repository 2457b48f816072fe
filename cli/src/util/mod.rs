//! Small helpers that need no access to the cluster.

pub(crate) mod flags;
pub(crate) mod json;
pub(crate) mod object;
pub(crate) mod output;
pub(crate) mod text;
