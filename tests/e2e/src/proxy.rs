//! The counting proxy between the controller and the northbound database.

use std::fs;
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use lab::progress::{Look, wait_for};
use lab::{netns, node, plan};
use serde_json::Value;

use crate::cluster::{Cluster, SYSTEM};

const PORT: u16 = 16641;

/// A running proxy; the controller goes through it until it is dropped.
pub struct Proxy<'a> {
    cluster: &'a Cluster,
    child: Child,
    log: PathBuf,
}

impl<'a> Proxy<'a> {
    /// Starts the proxy on the database node and restarts the controller to use it.
    pub fn start(cluster: &'a Cluster) -> Result<Self> {
        let master = cluster.master()?;
        let address = cluster.lab.plan.primary(plan::Net::Management, master.host());
        let log = cluster.lab.path("run/transactions");
        let _ = fs::remove_file(&log);
        let program = std::env::current_exe()?
            .ancestors()
            .map(|folder| folder.join("nb-proxy"))
            .find(|path| path.is_file())
            .context("nb-proxy is not built; run `make e2e`")?;
        let child = lab::run::command(
            "nsenter",
            [format!("--net={}", netns::path(&cluster.lab.plan.netns(&master.name)).display())],
        )
        .arg(program)
        .arg(plan::socket(address, PORT))
        .arg(node::path_in(&cluster.lab, &master, "/run/ovn/ovnnb_db.sock")?)
        .arg(&log)
        .stdout(Stdio::null())
        .spawn()?;
        let proxy = Self { cluster, child, log };
        wait_for("the proxy", Duration::from_secs(10), || {
            Ok(if proxy.log.is_file() { Look::Ready(()) } else { Look::NotYet("not listening".into()) })
        })?;
        // The proxy has to read the traffic, so this connection is not encrypted.
        let through = format!("OVN_NB_ADDR=tcp:{}", plan::socket(address, PORT));
        let southbound = format!("OVN_SB_ADDR=ssl:{}", plan::socket(address, 6642));
        set_environment(cluster, &[&through, &southbound, "ENABLE_SSL=false"])?;
        Ok(proxy)
    }

    /// Transactions so far: arrival (ms since 1970) and parameters.
    pub fn transactions(&self) -> Result<Vec<(u64, Value)>> {
        let text = fs::read_to_string(&self.log)?;
        let lines = text.lines().filter_map(|line| {
            let (time, parameters) = line.split_once(' ')?;
            Some((time.parse().ok()?, serde_json::from_str(parameters).ok()?))
        });
        Ok(lines.collect())
    }

    /// Operations of a transaction that may change something.
    pub fn changes(parameters: &Value) -> Vec<&Value> {
        let operations = parameters.as_array().into_iter().flatten().skip(1);
        operations
            .filter(|operation| {
                matches!(operation["op"].as_str(), Some("insert" | "update" | "mutate" | "delete"))
            })
            .collect()
    }

    /// Whether a transaction does nothing but write the epoch token of a new leader.
    pub fn is_epoch_token(parameters: &Value) -> bool {
        let changes = Self::changes(parameters);
        !changes.is_empty()
            && changes.iter().all(|operation| operation["table"] == "NB_Global")
            && parameters.to_string().contains("weir-epoch")
    }
}

/// Changes the controller's environment, which restarts it.
fn set_environment(cluster: &Cluster, changes: &[&str]) -> Result<()> {
    cluster
        .kubectl(&[&["-n", SYSTEM, "set", "env", "deployment/kube-ovn-controller"], changes].concat())
        .map(drop)
}

impl Drop for Proxy<'_> {
    fn drop(&mut self) {
        // Connect the controller directly again.
        let direct = set_environment(self.cluster, &["OVN_NB_ADDR-", "OVN_SB_ADDR-", "ENABLE_SSL=true"]);
        let restore = direct.and_then(|()| {
            // Otherwise the old pod would count as ready.
            lab::install::wait_rollout(&self.cluster.lab, "deployment", "kube-ovn-controller")?;
            self.cluster.wait_system("kube-ovn-controller", 1)
        });
        if let Err(error) = restore {
            eprintln!("failed to restore the controller's database address: {error:#}");
        }
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::Proxy;

    #[test]
    fn only_a_written_token_is_a_token() {
        let fence = json!({"op": "wait", "table": "NB_Global", "where": [["external_ids", "includes",
            ["map", [["weir-epoch", "t"]]]]]});
        let token = json!({"op": "mutate", "table": "NB_Global", "mutations": [["external_ids", "insert",
            ["map", [["weir-epoch", "t"]]]]]});
        let port = json!({"op": "insert", "table": "Logical_Switch_Port", "row": {}});
        assert!(Proxy::is_epoch_token(&json!(["OVN_Northbound", token])));
        assert!(!Proxy::is_epoch_token(&json!(["OVN_Northbound", fence])), "nothing is written");
        assert!(!Proxy::is_epoch_token(&json!(["OVN_Northbound", fence, port])));
    }
}
