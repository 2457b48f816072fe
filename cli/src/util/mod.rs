//! Small helpers that know nothing of the cluster.

pub(crate) mod json;
pub(crate) mod output;
pub(crate) mod text;
