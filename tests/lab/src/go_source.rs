//! Builds programs inside their own downloaded Go module, whose `go.sum` and replacements then apply.

use std::fs;
use std::path::PathBuf;

use anyhow::Result;

use crate::api;
use crate::cache::{Cache, Key};
use crate::progress::step;
use crate::run::{capture, check, command};

/// Downloads a Go module, given as `PATH@VERSION`, and returns its folder.
pub(crate) fn download(cache: &Cache, module: &str) -> Result<PathBuf> {
    let answer = capture(command("go", ["mod", "download", "-json", module]).current_dir(cache.root()))?;
    Ok(api::text(&serde_json::from_str(&answer)?, "/Dir").into())
}

/// Programs of one module.
#[derive(Debug, Default)]
pub(crate) struct Build<'a> {
    pub(crate) name: &'a str,
    pub(crate) module: &'a str,
    pub(crate) packages: &'a [&'a str],
    pub(crate) tags: &'a str,
    pub(crate) link_flags: &'a str,
    pub(crate) cgo: bool,
}

impl Build<'_> {
    /// The cached folder with the programs, each named after its package.
    pub(crate) fn folder(&self, cache: &Cache) -> Result<PathBuf> {
        let key = Key::default().text("build", &format!("{self:?}")).finish();
        cache.get(self.name, &key, |draft| {
            fs::create_dir(draft)?;
            // Without inlining, it compiles faster.
            let mut go =
                command("go", ["build", "-trimpath", "-buildvcs=false", "-gcflags=all=-l -dwarf=false"]);
            go.args(["-mod=readonly", "-tags", self.tags, "-ldflags", &format!("-s -w {}", self.link_flags)]);
            go.arg("-o").arg(draft).args(self.packages).current_dir(download(cache, self.module)?);
            go.env("GOTOOLCHAIN", "local")
                .env("CGO_ENABLED", u8::from(self.cgo).to_string())
                .env("CGO_CFLAGS", "-O0");
            step(&format!("build {} (minutes, once per machine)", self.name), || check(&mut go))
        })
    }
}
