//! Tests of the whole pipeline.

mod golden;
pub(crate) mod sim;
