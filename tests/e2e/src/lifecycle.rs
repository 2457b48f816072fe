//! Labs for tests that need a cluster of their own.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use anyhow::Result;
use lab::state::Lab;
use lab::{collect, life, workspace_folder};

use crate::cluster::Cluster;

/// Runs a test on the lab that `create` brings up under `name`, then takes the lab down unless `KEEP=1`.
/// After a failure, its logs are in `target/e2e-logs`.
pub fn with_lab(
    name: &str,
    create: impl FnOnce(&str) -> Result<Lab>,
    test: impl FnOnce(&Cluster) -> Result<()>,
) -> Result<()> {
    let outcome = catch_unwind(AssertUnwindSafe(|| test(&Cluster::of(create(name)?)?)));
    if !matches!(outcome, Ok(Ok(())))
        && let Ok(Some(lab)) = Lab::open(name)
        && let Err(error) = collect::collect(&lab, &workspace_folder().join("target/e2e-logs"))
    {
        eprintln!("failed to collect the logs: {error:#}");
    }
    let down = if std::env::var("KEEP").is_ok_and(|keep| keep == "1") { Ok(()) } else { life::down(name) };
    outcome.unwrap_or_else(|panic| resume_unwind(panic)).and(down)
}
