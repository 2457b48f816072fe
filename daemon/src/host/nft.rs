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

/// What `nft list` prints.
pub(crate) async fn list(what: &[&str]) -> Result<String> {
    Tools::system().run("nft", &[&["list"], what].concat(), None).await
}

/// Whether a table of this name exists in any family.
pub(crate) async fn has_table(name: &str) -> Result<bool> {
    is_listed(name, list(&["tables"]).await, kernel_lacks_nftables)
}

/// A failed listing proves nothing, unless the kernel cannot have any table.
fn is_listed(name: &str, tables: Result<String>, lacks_nftables: impl FnOnce() -> bool) -> Result<bool> {
    match tables {
        Ok(tables) => Ok(tables.lines().any(|line| line.ends_with(name))),
        Err(_) if lacks_nftables() => Ok(false),
        Err(error) => Err(error),
    }
}

/// Without nfnetlink the kernel refuses the socket, and without nf_tables the request.
fn kernel_lacks_nftables() -> bool {
    let refusal = Netfilter::open().and_then(|netfilter| netfilter.generation()).err();
    matches!(
        refusal.and_then(|error| error.errno()),
        Some(libc::EPROTONOSUPPORT | libc::EINVAL | libc::EOPNOTSUPP)
    )
}

/// Deletes a table of the family `inet`, and returns whether it existed.
pub(crate) async fn delete_table(name: &str) -> Result<bool> {
    let exists = has_table(name).await?;
    if exists {
        apply(&format!("delete table inet {name}\n")).await?;
    }
    Ok(exists)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::firewall::Error;

    #[test]
    fn a_failed_listing_means_no_table_only_without_nftables() {
        let failure = Error::Hangs { program: "nft".into() };
        assert_eq!(is_listed("weir-host", Err(failure.clone()), || false), Err(failure.clone()));
        assert_eq!(is_listed("weir-host", Err(failure), || true), Ok(false));
        assert_eq!(is_listed("weir-host", Ok("table inet weir-host\n".into()), || false), Ok(true));
        assert_eq!(is_listed("weir-host", Ok("table ip nat\n".into()), || false), Ok(false));
    }
}
