//! Runs `nft`.

use super::firewall::{NftTable, Result, Tools};
use super::netlink::Netfilter;

/// A table that is restored after any change by others.
#[derive(Default)]
pub(crate) struct KeptTable(Option<NftTable>);

impl KeptTable {
    /// Runs the script that replaces a table of the family `inet`, unless the table equals it. Returns whether it wrote.
    pub(crate) async fn ensure(&mut self, name: &str, script: &str) -> anyhow::Result<bool> {
        self.ensure_in("inet", name, script).await
    }

    /// The same in any family.
    pub(crate) async fn ensure_in(&mut self, family: &str, name: &str, script: &str) -> anyhow::Result<bool> {
        let table = match self.0.take().filter(|table| table.script() == script) {
            Some(table) => table,
            None => NftTable::prepare(&format!("{family} {name}"), script.into()).await?,
        };
        Ok(self.0.insert(table).reconcile(&Netfilter::open()?).await?)
    }
}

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

/// Deletes a table of the family `inet`, and returns whether it existed.
pub(crate) async fn delete_table(name: &str) -> Result<bool> {
    let exists = has_table(name).await;
    if exists {
        apply(&format!("delete table inet {name}\n")).await?;
    }
    Ok(exists)
}
