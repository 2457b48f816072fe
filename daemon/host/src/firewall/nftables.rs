//! Keeps a table of the kernel's nftables equal to a script.

use super::{Result, Tools};
use crate::netlink::Netfilter;

const DORMANT: &str = "flags dormant";

/// The wanted content of a table. Counters and the elements of dynamic sets are not compared.
#[derive(Debug)]
pub struct NftTable {
    name: String,
    script: String,
    /// How `nft` lists the table when it is right.
    listing: String,
    /// The generation of the ruleset at which it was last seen to be right.
    verified: Option<u32>,
}

impl NftTable {
    /// Loads a dormant copy of the table. That proves that the kernel accepts it, and gives a listing to compare with,
    /// even for a table that an earlier process wrote.
    ///
    /// `name` includes the family. The script adds the table, deletes it, and then defines it.
    ///
    /// # Errors
    /// If `nft` or the kernel refuses the script.
    pub async fn prepare(name: &str, script: String) -> Result<Self> {
        const LOAD: &str = r#"nft -f - && nft --stateless "list table $0" && nft "delete table $0""#;
        let scratch = format!("{name}-scratch");
        let copy = script.replace(name, &scratch).replacen("{\n", &format!("{{\n{DORMANT}\n"), 1);
        let listing = Tools::system().run("sh", &["-c", LOAD, &scratch], Some(&copy)).await?;
        let listing = without_state(&listing.replace(&scratch, name).replace(DORMANT, ""));
        Ok(Self { name: name.into(), script, listing, verified: None })
    }

    /// The script that it was prepared from.
    pub fn script(&self) -> &str {
        &self.script
    }

    /// Writes the table if it differs, and returns whether it did. Starts no process while the ruleset is untouched.
    ///
    /// # Errors
    /// If `nft` fails.
    pub async fn reconcile(&mut self, netfilter: &Netfilter) -> Result<bool> {
        let generation = netfilter.generation().ok();
        if (generation.is_some() && self.verified == generation) || self.is_right().await {
            self.verified = generation;
            return Ok(false);
        }
        if !self.replace_rules().await {
            Tools::system().run("nft", &["-f", "-"], Some(&self.script)).await?;
        }
        // If another transaction came in between, the next pass compares again.
        self.verified = generation.map(|generation| generation.wrapping_add(1));
        tracing::info!(table = self.name, "wrote the nftables table");
        Ok(true)
    }

    /// Tries to correct a table without emptying its dynamic sets, and returns whether that was enough.
    async fn replace_rules(&self) -> bool {
        if !self.script.contains("flags dynamic") {
            return false;
        }
        let script = self.script.replacen("delete table", "flush table", 1);
        Tools::system().run("nft", &["-f", "-"], Some(&script)).await.is_ok() && self.is_right().await
    }

    async fn is_right(&self) -> bool {
        let command = format!("list table {}", self.name);
        let found = Tools::system().run("nft", &["--stateless", &command], None).await;
        found.is_ok_and(|found| without_state(&found) == self.listing)
    }
}

/// The words of a listing, without the elements of dynamic sets and their number.
fn without_state(listing: &str) -> String {
    let mut words = Vec::new();
    let mut dynamic = false;
    let mut in_elements = false;
    for line in listing.lines().map(str::trim) {
        if in_elements || (dynamic && line.starts_with("elements = {")) {
            in_elements = !line.ends_with('}');
            continue;
        }
        dynamic = line != "}" && (dynamic || (line.starts_with("flags ") && line.contains("dynamic")));
        words.extend(line.split_once("# count ").map_or(line, |(before, _)| before).split_whitespace());
    }
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_elements_of_dynamic_sets_are_ignored() {
        let empty = "set a {\nsize 8\nflags dynamic\n}\nset b {\nelements = { 1 }\n}";
        let filled = "set a {\nsize 8\t# count 2\nflags dynamic\nelements = { 7,\n9 }\n}\nset b {\nelements = { 1 }\n}";
        assert_eq!(without_state(empty), without_state(filled));
        assert_ne!(without_state(empty), without_state(&filled.replace("{ 1 }", "{ 2 }")));
    }
}
