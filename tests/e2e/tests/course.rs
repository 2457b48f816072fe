//! Runs the commands in `cni/by-hand.md` and compares their output.

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::document;
use e2e::{apply, cluster_test};
use lab::progress::say;

/// Restores the daemons and the default CNI configuration, even after a failed step.
struct Restore<'a>(&'a Cluster);

impl Drop for Restore<'_> {
    fn drop(&mut self) {
        let back = r#"{"spec":{"template":{"spec":{"affinity":null}}}}"#;
        let restored = (|| -> Result<()> {
            self.0.kubectl(&[
                "-n",
                SYSTEM,
                "patch",
                "daemonset",
                "kube-ovn-cni",
                "--type=merge",
                "-p",
                back,
            ])?;
            let nodes = self.0.nodes()?;
            self.0.wait_system("kube-ovn-cni", nodes.len())?;
            // Delete the pods while their CNI configuration exists, or the runtime keeps their cached state.
            self.0.kubectl(&["delete", "namespace", "course", "--ignore-not-found", "--timeout=120s"])?;
            for node in &nodes {
                self.0.sh(node, "rm -rf /etc/cni/net.d/00-course.conflist /tmp/course")?;
                self.0.sh(node, "ip netns del course-nobody 2>/dev/null || true")?;
            }
            self.0
                .kubectl(&["delete", "namespace", "course", "--ignore-not-found", "--timeout=120s"])
                .map(drop)
        })();
        if let Err(error) = restored {
            eprintln!("failed to restore the cluster: {error:#}");
        }
    }
}

#[apply(cluster_test)]
fn the_cni_walkthrough_works_as_documented(cluster: &Cluster) -> Result<()> {
    let family = cluster.lab.plan.family;
    if !family.v4() {
        // The page's URLs and routes are IPv4; `families` and `lab show` cover IPv6.
        say("skipped: cni/by-hand.md needs IPv4");
        return Ok(());
    }
    let page = lab::workspace_folder().join("cni/by-hand.md");
    let page = std::fs::read_to_string(&page).with_context(|| format!("cannot read {}", page.display()))?;
    let steps = document::steps(&page)?;
    ensure!(steps.len() > 20, "only {} steps in the page", steps.len());
    let _restore = Restore(cluster);
    for step in &steps {
        document::run(cluster, step)?;
    }
    say(format!("ran {} steps of cni/by-hand.md", steps.len()));
    Ok(())
}
