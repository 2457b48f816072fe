//! Keeps the kernel's nftables table equal to the rendered one.

use anyhow::{Context, Result};
use host::firewall::Tools;
use host::netlink::Netfilter;

use crate::ruleset::{FORWARD_HOOK, TABLE};

const SCRATCH: &str = "inet weir-scratch";
const DORMANT: &str = "flags dormant";

/// Drops forwarded packets until the agent writes its table. An existing table is not changed.
pub(crate) async fn close() -> Result<()> {
    let script = format!("table {TABLE} {{\nchain forward {{\n{FORWARD_HOOK}\n}}\n}}\n");
    Tools::system().run("nft", &["-f", "-"], Some(&script)).await.context("cannot load the filter").map(drop)
}

pub(crate) struct Table {
    script: String,
    /// How `nft` lists the table when it is right.
    listing: String,
    /// The generation of the ruleset at which it was last seen to be right.
    verified: Option<u32>,
}

impl Table {
    /// Loads a dormant copy of the table. That proves that the kernel accepts it, and gives a listing to
    /// compare with, even for a table that an earlier process wrote.
    pub(crate) async fn prepare(script: String) -> Result<Self> {
        let copy = script.replace(TABLE, SCRATCH).replacen("{\n", &format!("{{\n{DORMANT}\n"), 1);
        let load = format!("nft -f - && nft list table {SCRATCH} && nft delete table {SCRATCH}");
        let listing = Tools::system().run("sh", &["-c", &load], Some(&copy)).await;
        let listing = listing.context("cannot load the rules")?.replace(SCRATCH, TABLE).replace(DORMANT, "");
        Ok(Self { script, listing, verified: None })
    }

    /// Returns whether it wrote. Starts no process while the ruleset is untouched.
    pub(crate) async fn reconcile(&mut self, netfilter: &Netfilter) -> Result<bool> {
        let generation = netfilter.generation()?;
        if self.verified == Some(generation) {
            return Ok(false);
        }
        let tools = Tools::system();
        let found = tools.run("nft", &[&format!("list table {TABLE}")], None).await;
        if found.is_ok_and(|found| found.split_whitespace().eq(self.listing.split_whitespace())) {
            self.verified = Some(generation);
            return Ok(false);
        }
        tools.run("nft", &["-f", "-"], Some(&self.script)).await?;
        // If another transaction came in between, the next pass compares again.
        self.verified = Some(generation.wrapping_add(1));
        tracing::info!("wrote the nftables table");
        Ok(true)
    }
}
