//! An application whose clients send requests without pause, and log them on their nodes.

use anyhow::{Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::servers::eventually;
use lab::checks::probe;
use lab::progress::say;
use lab::{api, kernel};
use serde_json::json;

pub(super) const OLD: bool = true;
pub(super) const NEW: bool = false;
pub(super) const EVERY_PATH: [(bool, bool); 4] = [(OLD, OLD), (OLD, NEW), (NEW, OLD), (NEW, NEW)];

pub(super) struct Shop<'a> {
    cluster: &'a Cluster,
    /// How the previous plugin's addresses begin.
    old_prefix: &'static str,
}

struct Request {
    line: String,
    is_from_old: bool,
    /// `None` if it failed.
    is_to_old: Option<bool>,
    kept_source: bool,
}

impl<'a> Shop<'a> {
    pub(super) fn open(cluster: &'a Cluster, old_prefix: &'static str) -> Result<Self> {
        let (pause, linger) = if kernel::is_used(&cluster.lab) { ("2", 15) } else { ("0.05", 4) };

        // As kubeadm installs it: two replicas, which keep answering for a while when they are stopped.
        let container = json!({"name": "coredns", "lifecycle": {"preStop": {"sleep": {"seconds": linger}}}});
        let pod = json!({"containers": [container], "terminationGracePeriodSeconds": 30});
        let patch = json!({"spec": {"replicas": 2, "template": {"spec": pod}}}).to_string();
        eventually("CoreDNS", || {
            cluster.kubectl(&["-n", SYSTEM, "patch", "deployment/coredns", "--patch", &patch])
        })?;

        let manifest =
            include_str!("shop.yaml").replace("@PAUSE@", pause).replace("@LINGER@", &linger.to_string());
        api::apply(&cluster.lab, &manifest)?;
        cluster.kubectl(&["-n", SYSTEM, "rollout", "status", "deployment/coredns", "--timeout=15m"])?;
        cluster.kubectl(&["-n", "shop", "rollout", "status", "deployments,daemonsets", "--timeout=15m"])?;

        let shop = Self { cluster, old_prefix };
        shop.expect_answers(&[(OLD, OLD)])?;
        Ok(shop)
    }

    /// Discards the requests so far.
    pub(super) fn forget(&self) -> Result<()> {
        self.cluster
            .lab
            .nodes()?
            .iter()
            .try_for_each(|node| self.cluster.sh(node, "rm -f /run/shop/*").map(drop))
    }

    /// The requests of `allowed` or `denied`.
    fn requests(&self, app: &str) -> Result<Vec<Request>> {
        let mut requests = Vec::new();
        for node in self.cluster.lab.nodes()? {
            for line in self.cluster.sh(&node, &format!("cat /run/shop/{app}"))?.lines() {
                let words: Vec<_> = line.split(' ').collect();
                let server = words.get(3).filter(|_| !line.ends_with("failed"));
                requests.push(Request {
                    line: format!("{} {line}", node.name),
                    is_from_old: words[1].starts_with(self.old_prefix),
                    is_to_old: server.map(|address| address.starts_with(self.old_prefix)),
                    kept_source: words.get(2) == Some(&words[1]),
                });
            }
        }
        Ok(requests)
    }

    /// Waits for a new answer between each pair of sides, given as the client's and the server's.
    pub(super) fn expect_answers(&self, paths: &[(bool, bool)]) -> Result<()> {
        for &(from, to) in paths {
            let count = || -> Result<usize> {
                let requests = self.requests("allowed")?;
                Ok(requests.iter().filter(|it| it.is_from_old == from && it.is_to_old == Some(to)).count())
            };
            let before = eventually("the clients' logs", count)?;
            eventually(&format!("an answer (old client: {from}, old server: {to})"), || {
                ensure!(count()? > before, "none");
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Checks that each node's host port leads to its present pod.
    pub(super) fn expect_host_ports(&self) -> Result<()> {
        let lab = &self.cluster.lab;
        for pod in probe::pods(lab, "shop", "allowed")? {
            let node = lab.node(&pod.node)?;
            let url = probe::url(probe::node_address(lab, &node, true), 8080, "/cgi-bin/ends");
            let answer = eventually("the host port", || {
                self.cluster.sh(&node, &format!("curl -sSm 5 --noproxy '*' {url}"))
            })?;
            ensure!(
                answer.trim().ends_with(&pod.addresses[0].to_string()),
                "{} answered {answer}",
                node.name
            );
        }
        Ok(())
    }

    /// Checks that each node's NodePort leads to the pods of all nodes, whichever plugin they use.
    pub(super) fn expect_node_ports(&self) -> Result<()> {
        let lab = &self.cluster.lab;
        let nodes = lab.nodes()?;
        let backends = probe::pods(lab, "shop", "allowed")?;

        for (node, client) in nodes.iter().zip(nodes.iter().cycle().skip(1)) {
            let url = probe::url(probe::node_address(lab, node, true), 30080, "/cgi-bin/ends");
            let script = format!("for _ in $(seq 30); do curl -sSm 5 --noproxy '*' {url} || exit; done");
            eventually(&format!("the NodePort of {}", node.name), || {
                let answers = self.cluster.sh(client, &script)?;
                for pod in &backends {
                    let address = format!(" {}", pod.addresses[0]);
                    ensure!(
                        answers.lines().any(|line| line.ends_with(&address)),
                        "{} never answered",
                        pod.name
                    );
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Prints the failed requests, and checks the source addresses and the policy. `was_enforced` says whether the
    /// previous plugin's pods must be protected too.
    pub(super) fn account(&self, was_enforced: bool) -> Result<()> {
        let allowed = self.requests("allowed")?;
        let (failed, answered): (Vec<_>, Vec<_>) =
            allowed.iter().partition(|request| request.is_to_old.is_none());
        say(format!("{} of {} allowed requests failed", failed.len(), allowed.len()));
        failed.iter().take(20).for_each(|request| say(&request.line));

        for request in answered {
            ensure!(request.kept_source, "the server saw another source: {}", request.line);
        }

        let denied = self.requests("denied")?;
        for request in &denied {
            let is_violation = request.is_to_old.is_some_and(|is_old| was_enforced || !is_old);
            ensure!(!is_violation, "a denied client got an answer: {}", request.line);
        }
        for side in [OLD, NEW] {
            let refused = denied.iter().filter(|it| it.is_from_old == side && it.is_to_old.is_none()).count();
            say(format!("{refused} requests of denied clients were refused (old client: {side})"));
            ensure!(refused > 0, "the denied clients did not try");
        }
        Ok(())
    }
}
