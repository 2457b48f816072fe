//! `make kind` on the real Docker and kind.

use anyhow::{Context, Result, ensure};
use e2e::document::{Step, agrees};
use e2e::lifecycle::with_lab;
use lab::progress::{Look, step, wait_for};
use lab::run::capture;
use lab::state::Lab;

use super::{getting_started, readme_example};

/// A terminal, in which a variable that one step exports stays set.
struct Terminal<'a> {
    lab: &'a Lab,
    exports: String,
}

impl Terminal<'_> {
    fn enter(&self, script: &str) -> Result<String> {
        capture(&mut lab::kind::shell(self.lab, &format!("{}{script}", self.exports))?)
    }

    fn run(&mut self, Step { script, printed: expected, .. }: &Step) -> Result<()> {
        let first = script.lines().next().unwrap_or_default();
        let printed = step(first, || self.enter(script))?;
        if let Some(expected) = expected {
            ensure!(agrees(expected, &printed), "{first}: got\n{printed}expected\n{expected}");
        }

        let exports = script.lines().filter(|line| line.starts_with("export "));
        self.exports.extend(exports.flat_map(|line| [line, "\n"]));
        Ok(())
    }

    /// A transfer from a pod on one node to a pod on the other, which must arrive intact.
    fn expect_traffic_between_nodes(&self) -> Result<()> {
        let script = r#"
            place() { echo "--overrides={\"spec\": {\"nodeName\": \"$1\", \"terminationGracePeriodSeconds\": 0}}"; }
            kubectl delete pods sender receiver --ignore-not-found
            kubectl run sender --image=busybox:1.37 "$(place weir-control-plane)" -- \
                sh -c 'head -c 3000000 /dev/zero >/tmp/data; httpd -f -h /tmp'
            kubectl run receiver --image=busybox:1.37 "$(place weir-worker)" -- tail -f /dev/null
            kubectl wait --for=condition=Ready pods sender receiver --timeout=2m
            kubectl exec receiver -- timeout 30 wget -qO- "$(kubectl get pod sender -o jsonpath='{.status.podIP}')/data" | wc -c"#;

        let printed = self.enter(script)?;
        ensure!(printed.ends_with("\n3000000\n"), "{printed}");
        Ok(())
    }
}

#[test]
fn make_kind_works_as_documented_and_survives_a_restart() -> Result<()> {
    let steps = getting_started("kind")?;
    let (clean_up, steps) = steps.split_last().context("no steps")?;

    with_lab("kind", lab::kind::up, |cluster| {
        let mut terminal = Terminal { lab: &cluster.lab, exports: String::new() };
        steps.iter().try_for_each(|step| terminal.run(step))?;
        terminal.run(&readme_example()?)?;
        terminal.expect_traffic_between_nodes()?;

        // In this order, Docker would swap the addresses of kind's nodes.
        let restart = "docker stop weir-control-plane weir-worker; docker start weir-worker; docker start weir-control-plane";
        step("restart the nodes", || terminal.enter(restart))?;
        wait_for("the tenants to answer again", std::time::Duration::from_secs(420), || {
            let fetch = "kubectl -n infra exec deploy/client -- timeout 5 wget -qO- web.team-a web.team-b";
            let printed = terminal.enter(fetch)?;
            Ok(if printed == "team-a\nteam-b\n" { Look::Ready(()) } else { Look::NotYet(printed) })
        })?;
        step("weir status --wait", || terminal.enter("weir status --wait"))?;
        terminal.expect_traffic_between_nodes()?;

        terminal.run(clean_up)?;
        if std::env::var_os("KEEP").is_none() {
            let left = terminal.enter("make --silent kind-down; docker ps --all --quiet")?;
            ensure!(left.is_empty(), "containers are left: {left}");
        }
        Ok(())
    })
}
