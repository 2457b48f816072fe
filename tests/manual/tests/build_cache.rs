//! A clone that starts from the build of another one, with the real Cargo.
#![allow(clippy::unwrap_used)]

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use serde_json::Value;

const SCRIPT: &str = include_str!("../../../tests/tools/build-cache.sh");
const MANIFEST: &str = "[package]\nname = \"sample\"\nedition = \"2024\"\n[workspace]\n";

/// A package with the programs `same`, `edited` and `located`.
struct Checkout(PathBuf);

impl Checkout {
    /// `edited` prints the checkout's name, and `located` its path.
    fn new(machine: &Path, name: &str) -> Self {
        let checkout = Self(machine.canonicalize().unwrap().join(name));
        let printing = |text: &str| format!("fn main() {{ print!({text}) }}");

        checkout.write("tests/tools/build-cache.sh", SCRIPT);
        checkout.write("Cargo.toml", MANIFEST);
        checkout.write("clippy.toml", "");
        checkout.write("src/bin/same.rs", &printing("\"same\""));
        checkout.write("src/bin/edited.rs", &printing(&format!("{name:?}")));
        checkout.write("src/bin/located.rs", &printing("env!(\"CARGO_MANIFEST_DIR\")"));
        checkout
    }

    fn write(&self, path: &str, text: &str) {
        let file = self.0.join(path);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, text).unwrap();
    }

    fn run(&self, script: &str) -> String {
        let mut bash = Command::new("bash");
        bash.args(["-c", script]).current_dir(&self.0);
        bash.env("WEIR_CACHE", self.0.with_file_name("cache")).env_remove("CARGO_TARGET_DIR");

        let output = bash.output().unwrap();
        assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    /// Builds as `make build` does, and returns the names of the programs that had to be compiled.
    fn build(&self) -> Vec<String> {
        self.run("bash tests/tools/build-cache.sh restore");
        let messages = self.run("cargo build --offline --message-format json");
        self.run("bash tests/tools/build-cache.sh save");

        let mut compiled: Vec<_> = messages
            .lines()
            .map(|line| serde_json::from_str::<Value>(line).unwrap())
            .filter(|message| message["fresh"] == false)
            .map(|message| message["target"]["name"].as_str().unwrap().to_owned())
            .collect();
        compiled.sort();
        compiled
    }
}

#[test]
fn another_clone_compiles_only_what_differs() {
    let machine = tempfile::tempdir().unwrap();
    let first = Checkout::new(machine.path(), "first");
    assert_eq!(first.build(), ["edited", "located", "same"]);

    // By their times, the unchanged file would be compiled again, and the edited one would not.
    let second = Checkout::new(machine.path(), "second");
    let edited = File::open(second.0.join("src/bin/edited.rs")).unwrap();
    edited.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    assert_eq!(second.build(), ["edited", "located"]);

    for (checkout, name) in [(first, "first"), (second, "second")] {
        assert_eq!(checkout.run("target/debug/same"), "same");
        assert_eq!(checkout.run("target/debug/edited"), name);
        assert_eq!(Path::new(&checkout.run("target/debug/located")), checkout.0);
    }
}
