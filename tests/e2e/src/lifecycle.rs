//! Labs for tests that need a cluster of their own.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use anyhow::Result;
use lab::life;
use lab::state::Lab;

use crate::cluster::Cluster;
use crate::crashes::Crashes;
use crate::evidence;

/// Runs a test on the lab that `create` brings up under `name`, then takes the lab down unless `KEEP=1`.
/// A crash fails the test. After a failure, its logs are in `target/e2e-logs`.
pub fn with_lab(
    name: &str,
    create: impl FnOnce(&str) -> Result<Lab>,
    test: impl FnOnce(&Cluster) -> Result<()>,
) -> Result<()> {
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        let cluster = Cluster::of(create(name)?)?;
        let crashes = Crashes::watch_from_boot(&cluster.lab);
        crashes.explain(test(&cluster))
    }));
    if let Ok(Some(lab)) = Lab::open(name) {
        evidence::finish(&lab, !matches!(outcome, Ok(Ok(()))));
    }
    let down = if std::env::var("KEEP").is_ok_and(|keep| keep == "1") { Ok(()) } else { life::down(name) };
    outcome.unwrap_or_else(|panic| resume_unwind(panic)).and(down)
}
