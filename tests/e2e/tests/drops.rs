//! `kubectl ko drops`, with real denials.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use e2e::cluster::Cluster;
use e2e::databases::ko;
use e2e::servers::{PORT, blocked, eventually, policy, start};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::api;
use lab::progress::say;
use serde_json::{Value, json};

#[apply(cluster_test)]
fn denials_name_their_pods_and_policy(cluster: &Cluster) -> Result<()> {
    let namespace = Namespace::create(cluster, "drops")?;
    policy(&namespace, "web", json!({}))?;
    cluster.kubectl(&[
        "-n",
        "drops",
        "annotate",
        "networkpolicy/web",
        "ovn.kubernetes.io/enable_log=true",
    ])?;
    let [web, client] = start(&namespace, [("web", "n1", json!({})), ("client", "n2", json!({}))])?;

    for address in &web.addresses {
        let denial = eventually("the denial to be logged", || {
            blocked(cluster, &client.source(), &[*address], PORT)?;
            let lines = ko(cluster, "drops --no-follow --since 1m -o json")?;
            let denials = lines.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
            let ours = |it: &Value| {
                it["destination"]["address"] == json!(address) && it["destination"]["pod"] == "drops/web"
            };
            denials.into_iter().rfind(ours).with_context(|| format!("only these: {lines}"))
        })?;
        ensure!(denial["source"]["pod"] == "drops/client" && denial["node"] == "n1", "{denial}");
        ensure!(denial["protocol"] == "TCP" && denial["destination"]["port"] == PORT, "{denial}");
        ensure!(
            denial["policy"]["kind"] == "NetworkPolicy" && denial["policy"]["name"] == "drops/web",
            "{denial}"
        );
    }
    ensure!(!ko(cluster, "drops --no-follow --node n2")?.contains("drops/web"));

    // Following prints without waiting for the logs to end, and stops once its reader is gone.
    let mut follow = api::kubectl_command(&cluster.lab);
    let mut follow = follow.args(["ko", "drops", "--since", "10m"]).stdout(Stdio::piped()).spawn()?;
    let lines = BufReader::new(follow.stdout.take().context("no pipe")?).lines();
    let line = lines.map_while(Result::ok).find(|line| line.contains("TCP drops/client"));
    let line = line.context("the output ended")?;
    say(&line);
    eventually("the command to end", || {
        blocked(cluster, &client.source(), &web.addresses, PORT)?;
        follow.try_wait()?.context("it still runs")
    })?;
    ensure!(line.ends_with("NetworkPolicy drops/web, ingress"), "{line}");
    Ok(())
}
