//! Packet loss while a subnet's gateway type, node or ECMP members change under traffic.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, PATIENCE};
use e2e::flow::{Flow, Loss};
use e2e::loss::{bring_back, controller_elsewhere, ensure_ready, wait_not_ready, while_cut};
use e2e::network::{Made, outside_address, reaches, shell_pod, views, wait_seen_as};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::checks::probe::{self, PodView};
use lab::node;
use lab::plan::Net;
use lab::progress::{Look, say, wait_for};
use lab::state::Node;
use serde_json::{Value, json};

const SUBNET: &str = "turning";
/// The longest allowed outage for a planned change. Nodes apply it one by one, which typically loses 0 to 2
/// packets.
const PLANNED: Duration = Duration::from_millis(250);
/// The deadline for removing a dead ECMP member: three missed probes at one per second, plus slack for a busy
/// machine.
const PROBED: Duration = Duration::from_secs(15);

fn families(cluster: &Cluster) -> Vec<bool> {
    cluster.lab.plan.family.select(true, false)
}

fn patch(cluster: &Cluster, spec: Value) -> Result<()> {
    let patch = json!({"spec": spec}).to_string();
    cluster.kubectl(&["patch", "subnet", SUBNET, "--type=merge", "-p", &patch]).map(drop)
}

/// Creates a subnet with these fields, and the given number of pods on each of the first nodes.
fn pods<'a>(
    cluster: &'a Cluster,
    made: &mut Made<'a>,
    spec: Value,
    counts: &[usize],
) -> Result<Namespace<'a>> {
    let cidr = cluster.lab.plan.family.join("10.125.0.0/24", "fd00:10:125::/64");
    let mut all = json!({"cidrBlock": cidr, "natOutgoing": true});
    for (key, value) in spec.as_object().into_iter().flatten() {
        all[key] = value.clone();
    }
    made.subnet(SUBNET, all)?;
    let namespace = Namespace::create(cluster, "turning")?;
    let annotations = json!({"ovn.kubernetes.io/logical_switch": SUBNET});
    let mut pods = Vec::new();
    for (node, count) in cluster.nodes()?.iter().zip(counts) {
        for i in 0..*count {
            pods.push(shell_pod(&namespace, &format!("{}-{i}", node.name), &node.name, &annotations));
        }
    }
    namespace.apply(&pods)?;
    namespace.wait_ready(pods.len(), PATIENCE)?;
    Ok(namespace)
}

/// Pings from pods to the outside host, in every family.
fn to_the_world(cluster: &Cluster, pods: &[PodView]) -> Result<Vec<Flow>> {
    let mut flows = Vec::new();
    for pod in pods {
        for v4 in families(cluster) {
            flows.push(Flow::start(cluster, pod, outside_address(cluster, v4)?)?);
        }
    }
    std::thread::sleep(Duration::from_secs(1));
    Ok(flows)
}

fn end(flows: Vec<Flow>, what: &str) -> Result<Vec<Loss>> {
    let losses = flows.into_iter().map(Flow::end).collect::<Result<Vec<_>>>()?;
    losses.iter().for_each(|loss| say(format!("{what}: {loss}")));
    Ok(losses)
}

fn planned(losses: &[Loss], what: &str) -> Result<()> {
    let wrong: Vec<_> = losses.iter().filter(|loss| loss.outage > PLANNED).map(Loss::to_string).collect();
    ensure!(wrong.is_empty(), "{what} interrupted traffic: {}", wrong.join("; "));
    Ok(())
}

/// Waits until each pod leaves through the node that `through` gives it, in every family.
fn wait_exits(cluster: &Cluster, pods: &[PodView], through: &dyn Fn(&PodView) -> Result<Node>) -> Result<()> {
    for pod in pods {
        for v4 in families(cluster) {
            wait_seen_as(cluster, &pod.source(), v4, &through(pod)?)?;
        }
    }
    Ok(())
}

#[apply(cluster_test)]
fn type_and_node_of_a_gateway_change_under_traffic(cluster: &Cluster) -> Result<()> {
    let nodes = cluster.nodes()?;
    let mut made = Made::new(cluster);
    let namespace = pods(cluster, &mut made, json!({"gatewayType": "distributed"}), &[1, 1])?;
    let views = views(&namespace)?;
    let own = |pod: &PodView| cluster.lab.node(&pod.node);
    wait_exits(cluster, &views, &own)?;
    let mut wrong = Vec::new();
    let steps = [
        (
            "distributed to centralized",
            json!({"gatewayType": "centralized", "gatewayNode": nodes[1].name}),
            Some(1),
        ),
        ("another node", json!({"gatewayNode": nodes[0].name}), Some(0)),
        ("back", json!({"gatewayNode": nodes[1].name}), Some(1)),
        ("centralized to distributed", json!({"gatewayType": "distributed", "gatewayNode": ""}), None),
    ];
    for (what, change, through) in steps {
        let flows = to_the_world(cluster, &views)?;
        patch(cluster, change)?;
        let exit = |pod: &PodView| match through {
            Some(number) => Ok(nodes[number].clone()),
            None => own(pod),
        };
        wait_exits(cluster, &views, &exit)?;
        std::thread::sleep(Duration::from_secs(1));
        if let Err(error) = planned(&end(flows, what)?, what) {
            wrong.push(error.to_string());
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    namespace.delete_pods(true)
}

/// Waits until the subnet's policies have exactly this many next hops.
fn wait_members(cluster: &Cluster, count: usize) -> Result<()> {
    let condition = format!("external_ids:subnet={SUBNET}");
    let args = ["ovn-nbctl", "--bare", "--columns=nexthops", "find", "Logical_Router_Policy", &condition];
    wait_for(&format!("{count} members of the gateway"), PATIENCE, || {
        let text = cluster.in_central(&args)?;
        let policies: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
        let well = policies.len() == families(cluster).len() * count
            && policies.iter().all(|hops| hops.split_whitespace().count() == 1);
        Ok(if well { Look::Ready(()) } else { Look::NotYet(text) })
    })
}

/// Whether a pod's outbound traffic in the primary family leaves through that node.
fn through(cluster: &Cluster, pod: &PodView, node: &Node) -> Result<bool> {
    let v4 = families(cluster)[0];
    let target = outside_address(cluster, v4)?;
    ensure!(reaches(cluster, &pod.source(), target)?, "{} is cut off", pod.name);
    let (family, source) = (if v4 { "ipv4" } else { "ipv6" }, pod.address(v4)?);
    let known = cluster.sh(node, &format!("conntrack -L -f {family} -s {source} -d {target} 2>/dev/null"))?;
    // The reply goes to the address of the node that masqueraded.
    let own = probe::node_address(&cluster.lab, node, v4);
    Ok(known.contains(&format!("dst={own} ")))
}

#[apply(cluster_test)]
fn ecmp_gateways_survive_member_removal_and_failure(cluster: &Cluster) -> Result<()> {
    let nodes = cluster.nodes()?;
    let (first, second) = (nodes[0].clone(), nodes[1].clone());
    controller_elsewhere(cluster, &second)?;
    let mut made = Made::new(cluster);
    let both = format!("{},{}", first.name, second.name);
    let spec = json!({"gatewayType": "centralized", "gatewayNode": both, "enableEcmp": true});
    // ECMP hashes addresses, so several pods are needed to use each path.
    let namespace = pods(cluster, &mut made, spec, &[10])?;
    let all = views(&namespace)?;
    wait_members(cluster, 2)?;
    cluster.settle_flows()?;
    let (near, far): (Vec<_>, Vec<_>) = {
        let mut ways = Vec::new();
        for pod in &all {
            ways.push((pod.clone(), through(cluster, pod, &second)?));
        }
        ways.into_iter().partition(|(_, far)| !far)
    };
    say(format!("{} pods leave by {}, {} by {}", near.len(), first.name, far.len(), second.name));
    ensure!(!near.is_empty() && !far.is_empty(), "all pods use the same gateway");
    // A flow from every pod would overload the machine.
    let staying: Vec<PodView> =
        near.into_iter().take(2).chain(far.into_iter().take(2)).map(|(pod, _)| pod).collect();
    let flows = to_the_world(cluster, &staying)?;
    patch(cluster, json!({"gatewayNode": first.name}))?;
    wait_members(cluster, 1)?;
    cluster.settle_flows()?;
    std::thread::sleep(Duration::from_secs(1));
    planned(&end(flows, "a member leaves")?, "a member that leaves")?;
    let flows = to_the_world(cluster, &staying)?;
    patch(cluster, json!({"gatewayNode": both}))?;
    wait_members(cluster, 2)?;
    cluster.settle_flows()?;
    std::thread::sleep(Duration::from_secs(1));
    planned(&end(flows, "a member joins")?, "a member that joins")?;

    let flows = to_the_world(cluster, &staying)?;
    let killed = Instant::now();
    node::stop(&cluster.lab, &second, true)?;
    let left = (|| -> Result<Duration> {
        wait_members(cluster, 1)?;
        let after = killed.elapsed();
        std::thread::sleep(Duration::from_secs(3));
        Ok(after)
    })();
    let losses = end(flows, "a member's node dies");
    // Wait for NotReady, so that its return is a change.
    let dead = wait_not_ready(cluster, &second);
    bring_back(cluster, &second)?;
    let (after, losses) = (left?, losses?);
    dead?;
    say(format!("removed {:.1} s after its node died", after.as_secs_f64()));
    let cut: Vec<&Loss> = losses.iter().filter(|loss| loss.outage > PLANNED).collect();
    say(format!("{} of {} paths used it", cut.len(), losses.len()));
    let longest = cut.iter().map(|loss| loss.outage).max().context("no path used the dead node")?;
    ensure!(longest <= PROBED, "{longest:?} without an answer");
    wait_members(cluster, 2)?;
    for pod in &staying {
        for v4 in families(cluster) {
            let target = probe::node_address(&cluster.lab, &second, v4);
            ensure!(reaches(cluster, &pod.source(), target)?, "{} does not reach {target}", pod.name);
        }
    }
    namespace.delete_pods(true)
}

#[apply(cluster_test)]
fn a_standby_fails_over_when_the_leader_is_lost_with_the_gateway(cluster: &Cluster) -> Result<()> {
    let nodes = cluster.nodes()?;
    let (first, second) = (&nodes[0], &nodes[1]);
    controller_elsewhere(cluster, first)?;
    cluster.scale_controller(2)?;
    let mut made = Made::new(cluster);
    let both = format!("{},{}", second.name, first.name);
    let spec = json!({"gatewayType": "centralized", "gatewayNode": both});
    let namespace = pods(cluster, &mut made, spec, &[1])?;
    let views = views(&namespace)?;
    wait_exits(cluster, &views, &|_| Ok(second.clone()))?;
    let flows = to_the_world(cluster, &views)?;
    while_cut(cluster, second, &Net::ALL, || {
        wait_exits(cluster, &views, &|_| Ok(first.clone()))?;
        ensure_ready(cluster, second)
    })?;
    end(flows, "the leader is cut off with the gateway")?;

    let on_members = r#"{"spec": {"template": {"spec": {"nodeSelector": {"kube-ovn/role": "master"}}}}}"#;
    cluster.kubectl(&[
        "-n",
        e2e::cluster::SYSTEM,
        "patch",
        "deployment/kube-ovn-controller",
        "-p",
        on_members,
    ])?;
    cluster.scale_controller(1)
}
