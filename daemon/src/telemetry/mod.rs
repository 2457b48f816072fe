//! Prometheus metrics and logging.

pub mod logs;
pub mod metrics;
