//! Runs `nft`.

use super::firewall::{Result, Tools};

/// Runs a script as one transaction.
pub(crate) async fn apply(script: &str) -> Result<()> {
    if !script.is_empty() {
        Tools::system().run("nft", &["-f", "-"], Some(script)).await?;
    }
    Ok(())
}

/// What `nft list` prints; empty if the object is missing or `nft` does not work on this node.
pub(crate) async fn list(what: &[&str]) -> String {
    Tools::system().run("nft", &[&["list"], what].concat(), None).await.unwrap_or_default()
}

/// Whether a table of this name exists in any family.
pub(crate) async fn has_table(name: &str) -> bool {
    list(&["tables"]).await.lines().any(|line| line.ends_with(name))
}
