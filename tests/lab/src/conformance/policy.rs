//! The network policy suites that are Go tests: cyclonus and network-policy-api.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::cache::{Cache, Key};
use crate::images::{busybox_root, copy_program, import_into};
use crate::oci::{Image, write_archive};
use crate::progress::{say, scaled};
use crate::run::{command, find_program};
use crate::state::Lab;
use crate::{api, policy_crds, programs, workspace_folder};

/// How long the controller may take to notice a new CRD.
const CRD_DISCOVERY: Duration = Duration::from_secs(30);

/// A module in `tests/lab/go` whose `TestConformance` has one subtest per case.
pub(super) struct Suite {
    name: &'static str,
    /// The image of its pods.
    image: &'static str,
    /// Programs in that image besides `agnhost`, with their Go packages.
    programs: &'static [(&'static str, &'static str)],
    /// The namespaces that it creates.
    namespaces: &'static [&'static str],
    needs_crds: bool,
}

pub(super) const CYCLONUS: Suite = Suite {
    name: "cyclonus",
    image: "docker.io/mfenwick100/cyclonus-worker:latest",
    programs: &[("worker", "github.com/mattfenwick/cyclonus/cmd/worker")],
    namespaces: &["x", "y", "z", "y-2"],
    needs_crds: false,
};

pub(super) const CNP: Suite = Suite {
    name: "cnp",
    image: "registry.k8s.io/e2e-test-images/agnhost:2.45",
    programs: &[],
    namespaces: &[
        "network-policy-conformance-gryffindor",
        "network-policy-conformance-slytherin",
        "network-policy-conformance-hufflepuff",
        "network-policy-conformance-ravenclaw",
        "network-policy-conformance-forbidden-forrest",
    ],
    needs_crds: true,
};

pub(super) const ANP: Suite = Suite { name: "anp", ..CNP };

impl Suite {
    /// Runs the cases whose names match `focus`, or all, and prints the counts. A failed case or an empty
    /// selection is an error.
    pub(super) fn run(&self, lab: &Lab, focus: Option<&str>) -> Result<()> {
        let name = self.name;
        let mut ready = Instant::now();
        if self.needs_crds {
            policy_crds::install(lab)?;
            ready = Instant::now() + CRD_DISCOVERY;
        }
        let outputs = [&[("suite.test", ".")], self.programs].concat();
        let built = programs::module(&lab.cache, name, "-s -w", &outputs)?;
        let archive = [self.archive(&lab.cache, &built)?];
        lab.nodes()?.iter().try_for_each(|node| import_into(lab, node, &archive))?;

        let folder = workspace_folder().join("target/conformance");
        fs::create_dir_all(&folder)?;
        let log = folder.join(format!("{}-{name}.log", lab.plan.name));
        say(format!("running {name}; the log is {}", log.display()));
        let mut test = command("bash", ["-o", "pipefail", "-c", r#""$@" 2>&1 | tee -i "$0""#]);
        // From the control plane's namespace, the suite can reach nothing but the lab.
        test.arg(&log).args(["ip", "netns", "exec", &lab.plan.netns("cp")]).arg(built.join("suite.test"));
        test.arg("-test.v").arg(format!("-test.timeout={}s", scaled(Duration::from_mins(44)).as_secs()));
        test.arg(format!("-test.run=TestConformance/({})", focus.unwrap_or(".")));
        test.env("KUBECONFIG", lab.kubeconfig()).env("NO_PROXY", "*");

        self.delete_namespaces(lab, "--wait=true")?;
        std::thread::sleep(ready.saturating_duration_since(Instant::now()));
        let started = Instant::now();
        let status = test.status().with_context(|| format!("cannot run {name}"))?;
        let [passed, failed, skipped] = counts(&String::from_utf8_lossy(&fs::read(&log)?));
        let (seconds, log) = (started.elapsed().as_secs(), log.display());
        println!("{name}: {passed} passed, {failed} failed, {skipped} skipped in {seconds} s; log: {log}");
        self.delete_namespaces(lab, "--wait=false")?;
        ensure!(status.success(), "the {name} suite failed");
        ensure!(passed > 0, "no case of the {name} suite was selected");
        Ok(())
    }

    fn delete_namespaces(&self, lab: &Lab, wait: &str) -> Result<()> {
        let delete = ["delete", "namespace", "--ignore-not-found", "--timeout=5m", wait];
        api::kubectl(lab, delete.iter().chain(self.namespaces).copied()).map(drop)
    }

    /// The stand-in for the suite's image.
    fn archive(&self, cache: &Cache, built: &Path) -> Result<PathBuf> {
        let agnhost = programs::module(cache, "agnhost", "-s -w", &[("agnhost", ".")])?;
        let mut files = vec![agnhost.join("agnhost")];
        files.extend(self.programs.iter().map(|(program, _)| built.join(program)));
        let key = Key::default().text("image", self.image).text("files", &format!("{files:?}")).finish();
        cache.get("image-policy", &format!("{key}.tar"), |draft| {
            let root = tempfile::tempdir()?;
            busybox_root(root.path(), &find_program("busybox").context("busybox is missing")?)?;
            copy_program(root.path(), &find_program("bash").context("bash is missing")?, "bash")?;
            for file in &files {
                fs::copy(file, root.path().join(file.file_name().unwrap_or_default()))?;
            }
            let image = Image { entrypoint: &["/agnhost"], command: &["pause"], ..Image::default() };
            write_archive(draft, root.path(), &Image { names: &[self.image], ..image })
        })
    }
}

/// The passed, failed and skipped cases in the output of `go test -v`, which indents each level by four.
fn counts(log: &str) -> [usize; 3] {
    let results = || log.lines().filter_map(|line| line.strip_prefix("    --- "));
    ["PASS", "FAIL", "SKIP"].map(|result| results().filter(|line| line.starts_with(result)).count())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cases_are_counted_without_their_steps() {
        let log = "--- FAIL: T (3s)\n    --- PASS: T/a (1s)\n        --- PASS: T/a/step (1s)\n    \
                   --- FAIL: T/b (1s)\n        --- FAIL: T/b/step (1s)\n    --- PASS: T/c (1s)\n";
        assert_eq!(counts(log), [2, 1, 0]);
    }
}
