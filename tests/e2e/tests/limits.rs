//! Measures a pod's rate limits with iperf3 across nodes: in both directions and families, and after a
//! change.

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, PATIENCE};
use e2e::flow::netns;
use e2e::network::{two_pods, views};
use e2e::{apply, cluster_test};
use lab::progress::{Look, say, wait_for};
use lab::state::Node;
use serde_json::Value;

/// Runs the node's programs in a pod's network namespace.
struct Inside<'a> {
    cluster: &'a Cluster,
    node: &'a Node,
    netns: String,
}

impl Inside<'_> {
    fn run(&self, command: &str) -> Result<String> {
        self.cluster.sh(self.node, &format!("nsenter --net={} {command}", self.netns))
    }

    fn wait_output(&self, command: &str, wanted: &str) -> Result<()> {
        wait_for(&format!("{wanted} in the output of `{command}`"), PATIENCE, || {
            let printed = self.run(command)?;
            Ok(if printed.contains(wanted) { Look::Ready(()) } else { Look::NotYet(printed) })
        })
    }
}

/// Mbit/s that arrive over one TCP connection once the burst is spent.
fn mbits(client: &Inside<'_>, server: &Inside<'_>, to: std::net::IpAddr) -> Result<f64> {
    server.run("iperf3 --server --one-off --daemon --idle-timeout 60")?;
    server.wait_output("ss -ltn", ":5201")?;
    let report = client.run(&format!("timeout 60 iperf3 --json --omit 2 --time 5 --client {to}"))?;
    let bits = serde_json::from_str::<Value>(&report)?["end"]["sum_received"]["bits_per_second"].as_f64();
    Ok(bits.with_context(|| format!("no rate in {report}"))? / 1e6)
}

#[apply(cluster_test)]
fn rate_limits_hold_within_ten_percent(cluster: &Cluster) -> Result<()> {
    let nodes = cluster.nodes()?;
    let namespace = two_pods(cluster, "limits")?;
    let pods = views(&namespace)?;
    let inside = |n: usize| {
        netns(cluster, &nodes[n], &pods[n]).map(|netns| Inside { cluster, node: &nodes[n], netns })
    };
    let (limited, free) = (inside(0)?, inside(1)?);
    for (ingress, egress) in [(20.0, 10.0), (8.0, 30.0)] {
        let annotation = |key, rate| format!("{}={rate}", crds::keys::pod_key("ovn", key));
        let (into, out) = (annotation("ingress_rate", ingress), annotation("egress_rate", egress));
        cluster.kubectl(&["-n", &namespace.name, "annotate", "--overwrite", "pod", "a", &into, &out])?;
        limited.wait_output("tc qdisc show dev eth0", &format!("rate {egress}Mbit"))?;
        for v4 in cluster.lab.plan.family.select(true, false) {
            for (client, server, to, asked) in [
                (&free, &limited, pods[0].address(v4)?, ingress),
                (&limited, &free, pods[1].address(v4)?, egress),
            ] {
                let got = mbits(client, server, to)?;
                say(format!("to {to}: {got:.2} of {asked} Mbit/s"));
                ensure!((got - asked).abs() <= asked / 10.0, "to {to}: {got:.2} of {asked} Mbit/s");
            }
        }
    }
    namespace.delete_pods(true)
}
