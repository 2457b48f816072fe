//! Every name in the text snapshots still exists. New names pass.

use std::path::Path;

use anyhow::Result;
use interfaces::{Entries, annotations, commands, metrics, repository, schemas, snapshot};

fn programs() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_renew-snapshots").trim_end_matches("renew-snapshots"))
}

fn assert_kept(name: &str, current: &Entries) -> Result<()> {
    let released = snapshot(name)?;
    assert!(!released.is_empty(), "snapshots/{name} is empty");
    let gone: String = released.difference(current).map(|entry| format!("\n  {entry}")).collect();
    assert!(gone.is_empty(), "these released entries of snapshots/{name} are gone; restore them:{gone}");
    Ok(())
}

#[test]
fn commands_and_flags_are_kept() -> Result<()> {
    assert_kept("commands.txt", &commands::list(programs())?)
}

#[test]
fn hidden_commands_and_flags_are_kept() -> Result<()> {
    let mut accepted = snapshot("hidden.txt")?;
    accepted.retain(|entry| commands::accepts(programs(), entry).unwrap());
    assert_kept("hidden.txt", &accepted)
}

#[test]
fn crd_fields_are_kept() -> Result<()> {
    assert_kept("crds.txt", &schemas::crds(&repository())?)
}

#[test]
fn chart_values_are_kept() -> Result<()> {
    assert_kept("chart.txt", &schemas::chart(&repository())?)
}

#[test]
fn metric_names_are_kept() -> Result<()> {
    assert_kept("metrics.txt", &metrics::defined(&repository(), &snapshot("metrics.txt")?)?)
}

#[test]
fn annotations_are_kept() -> Result<()> {
    assert_kept("annotations.txt", &annotations::documented(&repository())?)
}

#[test]
fn routes_are_kept() -> Result<()> {
    assert_kept("routes.txt", &metrics::defined(&repository(), &snapshot("routes.txt")?)?)
}
