//! Loads the gateway's nftables table.

use anyhow::{Context, Result};
use host::firewall::{NftTable, Tools};

use crate::ruleset::{FORWARD_HOOK, TABLE};

/// Drops forwarded packets until the agent writes its table. An existing table is not changed.
pub(crate) async fn close() -> Result<()> {
    let script = format!("table {TABLE} {{\nchain forward {{\n{FORWARD_HOOK}\n}}\n}}\n");
    Tools::system().run("nft", &["-f", "-"], Some(&script)).await.context("cannot load the filter").map(drop)
}

/// Checks a rendered table, without putting it into effect.
pub(crate) async fn prepare(script: String) -> Result<NftTable> {
    NftTable::prepare(TABLE, script).await.context("cannot load the rules")
}
