//! External networks (`docs/tasks/external.md`): a VPC's traffic leaves through the nodes that answer BFD, and
//! avoids a node while its physical link is down.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, PATIENCE};
use e2e::flow::{Flow, Loss};
use e2e::network::{Made, shell_pod, view, views, wait_condition};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::checks::probe::{PodView, Source, outside};
use lab::plan::{HOST_OUTSIDE, Net};
use lab::progress::{Look, say, wait_for};
use lab::state::Node;
use lab::{api, netns};
use serde_json::{Value, json};

const WIRES: &str = "out-wires";
const WAN: &str = "e2e-wan";
const VPC: &str = "e2e-out";
const INSIDE: &str = "e2e-out-inside";
const BLOCKS: [&str; 2] = ["10.199.0.0/24", "fd00:10:199::/64"];
/// The longest allowed outage after a link failure: BFD detects it within a second, then the router port may
/// move.
const CUT: Duration = Duration::from_secs(15);

/// Restores node labels, the outside host's routes and links on drop.
struct Restored<'a> {
    cluster: &'a Cluster,
    nodes: Vec<Node>,
}

impl Drop for Restored<'_> {
    fn drop(&mut self) {
        for node in &self.nodes {
            let healed = netns::heal(&self.cluster.lab.plan, &node.member(), &[Net::Physical]);
            let label = format!("{}-", crds::keys::EXTERNAL_GW_LABEL);
            let label = self.cluster.kubectl(&["label", "node", &node.name, &label]);
            if let Err(error) = healed.and(label.map(drop)) {
                eprintln!("failed to restore {}: {error:#}", node.name);
            }
        }
        let routes = BLOCKS.map(|block| format!("ip route del {block} 2>/dev/null")).join("; ");
        let _ = Source::Outside.shell(&self.cluster.lab, &format!("{routes}; true"));
    }
}

/// Peers and states of the routers' BFD sessions.
fn sessions(cluster: &Cluster) -> Result<BTreeMap<IpAddr, String>> {
    let args = [
        "ovn-nbctl",
        "--format=csv",
        "--data=bare",
        "--no-headings",
        "--columns=dst_ip,status",
        "list",
        "BFD",
    ];
    let text = cluster.in_central(&args)?;
    let rows = text.lines().filter_map(|line| line.trim().split_once(','));
    rows.map(|(peer, status)| Ok((peer.parse()?, status.to_owned()))).collect()
}

fn wait_sessions(cluster: &Cluster, wanted: &BTreeMap<IpAddr, String>) -> Result<Duration> {
    let began = Instant::now();
    wait_for(&format!("BFD {wanted:?}"), PATIENCE, || {
        let now = sessions(cluster)?;
        Ok(if now == *wanted { Look::Ready(()) } else { Look::NotYet(format!("{now:?}")) })
    })?;
    Ok(began.elapsed())
}

/// Addresses of an OvnEip that is ready.
fn wait_eip(cluster: &Cluster, name: &str) -> Result<Vec<IpAddr>> {
    wait_for(&format!("OvnEip {name} to be ready"), PATIENCE, || {
        let eip = api::get(&cluster.lab, &format!("/apis/kubeovn.io/v1/ovn-eips/{name}"))?;
        let addresses = ["/status/v4Ip", "/status/v6Ip"].map(|at| api::text(&eip, at).parse::<IpAddr>());
        let addresses: Vec<IpAddr> = addresses.into_iter().flatten().collect();
        let families = cluster.lab.plan.family.select((), ()).len();
        let ready = eip["status"]["ready"] == json!(true) && addresses.len() == families;
        Ok(if ready { Look::Ready(addresses) } else { Look::NotYet(eip["status"].to_string()) })
    })
}

fn flows(cluster: &Cluster, pods: &[PodView], world: &[IpAddr]) -> Result<Vec<Flow>> {
    let pairs = pods.iter().flat_map(|pod| world.iter().map(move |to| (pod, *to)));
    pairs.map(|(pod, to)| Flow::start(cluster, pod, to)).collect()
}

/// Stops the flows and prints their losses.
fn end(flows: Vec<Flow>, what: &str) -> Result<Vec<Loss>> {
    let losses = flows.into_iter().map(Flow::end).collect::<Result<Vec<_>>>()?;
    losses.iter().for_each(|loss| say(format!("{what}: {loss}")));
    Ok(losses)
}

fn within(losses: &[Loss], limit: Duration) -> Result<()> {
    let longest = losses.iter().max_by_key(|loss| loss.outage).context("no flow")?;
    ensure!(longest.outage <= limit, "more than {limit:?}: {longest}");
    Ok(())
}

/// Creates a provider network, an external network, a VPC that uses it, and a pod on each node.
fn build<'a>(cluster: &'a Cluster, nodes: &[Node], namespace: &Namespace<'_>) -> Result<Made<'a>> {
    let plan = &cluster.lab.plan;
    let family = plan.family;
    let label = format!("{}=true", crds::keys::EXTERNAL_GW_LABEL);
    let mut made = Made::new(cluster);
    made.object("ProviderNetwork", "provider-networks", WIRES, json!({"defaultInterface": "eth2"}))?;
    for node in nodes {
        cluster.kubectl(&["label", "node", &node.name, &label, "--overwrite"])?;
    }
    made.object("Vlan", "vlans", WIRES, json!({"id": 0, "provider": WIRES}))?;
    // The physical network's hosts have the first addresses of its CIDR.
    let (v4, v6) = (plan.v4(Net::Physical, 0).octets(), plan.v6(Net::Physical, 0).segments());
    let v4 = format!("{}.{}.{}.", v4[0], v4[1], v4[2]);
    let v6 = format!("{:x}:{:x}:{:x}:{:x}::", v6[0], v6[1], v6[2], v6[3]);
    let world: Vec<String> =
        plan.addresses(Net::Physical, HOST_OUTSIDE).iter().map(ToString::to_string).collect();
    let taken = family.select(format!("{v4}1..{v4}99"), format!("{v6}1..{v6}ff"));
    let wan = json!({
        "protocol": family.select("IPv4", "IPv6").join(",").replace("IPv4,IPv6", "Dual"),
        "cidrBlock": family.select(format!("{v4}0/24"), format!("{v6}/64")).join(","),
        "gateway": world.join(","), "excludeIps": taken, "vlan": WIRES,
    });
    made.object("Subnet", "subnets", WAN, wan)?;
    for node in nodes {
        made.object("OvnEip", "ovn-eips", &node.name, json!({"externalSubnet": WAN, "type": "lsp"}))?;
    }
    made.vpc(VPC, json!({"extraExternalSubnets": [WAN], "enableBfd": true}))?;
    let block = family.select(BLOCKS[0], BLOCKS[1]).join(",");
    made.subnet(INSIDE, json!({"vpc": VPC, "cidrBlock": block, "enableEcmp": true}))?;
    let annotations = json!({"ovn.kubernetes.io/logical_switch": INSIDE});
    let pods: Vec<Value> = nodes
        .iter()
        .map(|node| shell_pod(namespace, &format!("on-{}", node.name), &node.name, &annotations))
        .collect();
    namespace.apply(&pods)?;
    Ok(made)
}

#[apply(cluster_test)]
fn vpc_egress_uses_the_nodes_that_answer_bfd(cluster: &Cluster) -> Result<()> {
    let nodes = cluster.nodes()?;
    let restored = Restored { cluster, nodes: nodes.clone() };
    let namespace = Namespace::create(cluster, "e2e-external")?;
    // In this order, so that after a failure the pods go before their subnet.
    let (made, namespace) = (build(cluster, &nodes, &namespace)?, namespace);
    namespace.wait_ready(nodes.len(), PATIENCE)?;
    let pods = views(&namespace)?;

    // Every node has an external port, and the router has a BFD session with each.
    let port = wait_eip(cluster, &format!("{VPC}-{WAN}"))?;
    let mut up = BTreeMap::new();
    for node in &nodes {
        let addresses = wait_eip(cluster, &node.name)?;
        up.extend(addresses.into_iter().map(|address| (address, "up".to_owned())));
    }
    say(format!("all sessions are up after {:?}", wait_sessions(cluster, &up)?));
    wait_condition(cluster, "vpcs", VPC, "Ready", "True")?;

    // Add return routes on the outside host.
    for (block, via) in cluster.lab.plan.family.select(BLOCKS[0], BLOCKS[1]).iter().zip(&port) {
        Source::Outside.shell(&cluster.lab, &format!("ip route replace {block} via {via}"))?;
    }
    // It may have a stale neighbor entry for this address.
    Source::Outside.shell(&cluster.lab, "ip neigh flush dev eth2")?;
    let world = cluster.lab.plan.addresses(Net::Physical, HOST_OUTSIDE);
    for pod in &pods {
        for to in &world {
            let seen = wait_for(&format!("{} to reach {to}", pod.name), PATIENCE, || {
                Ok(match outside(&cluster.lab, &pod.source(), *to) {
                    Ok(seen) => Look::Ready(seen),
                    Err(error) => Look::NotYet(format!("{error:#}")),
                })
            })?;
            ensure!(
                seen == pod.address(to.is_ipv4())?,
                "{} is seen as {seen}, but no NAT is expected",
                pod.name
            );
        }
    }
    let quiet = flows(cluster, &pods, &world)?;
    std::thread::sleep(Duration::from_secs(5));
    within(&end(quiet, "nothing happens")?, Duration::from_millis(200))?;

    // Cut and restore each node's link in turn: one hosts the router port, the other is only a next hop.
    for cut in &nodes {
        let mut left = up.clone();
        for address in wait_eip(cluster, &cut.name)? {
            left.insert(address, "down".to_owned());
        }
        let running = flows(cluster, &pods, &world)?;
        std::thread::sleep(Duration::from_secs(2));
        netns::cut(&cluster.lab.plan, &cut.member(), &[Net::Physical])?;
        say(format!(
            "{} is disconnected; only its sessions are down after {:?}",
            cut.name,
            wait_sessions(cluster, &left)?
        ));
        within(&end(running, "a node is cut")?, CUT)?;
        let running = flows(cluster, &pods, &world)?;
        std::thread::sleep(Duration::from_secs(2));
        within(&end(running, "by the other node")?, Duration::from_millis(200))?;
        let running = flows(cluster, &pods, &world)?;
        std::thread::sleep(Duration::from_secs(1));
        netns::heal(&cluster.lab.plan, &cut.member(), &[Net::Physical])?;
        say(format!("{} is back; its sessions are up after {:?}", cut.name, wait_sessions(cluster, &up)?));
        within(&end(running, "a node is back")?, Duration::from_secs(2))?;
    }

    // Delete in the wrong order: objects in use report it and wait.
    cluster.kubectl(&["delete", "provider-network", WIRES, "--wait=false"])?;
    wait_for("the ProviderNetwork to report what blocks its deletion", PATIENCE, || {
        let network = api::get(&cluster.lab, &format!("/apis/kubeovn.io/v1/provider-networks/{WIRES}"))?;
        let conditions = network["status"]["conditions"].to_string();
        let says = conditions.contains("InUse") && conditions.contains(&format!("Vlan {WIRES}"));
        Ok(if says { Look::Ready(()) } else { Look::NotYet(conditions) })
    })?;
    ensure!(view(&pods, &pods[0].name)?.node == pods[0].node);
    outside(&cluster.lab, &pods[0].source(), *world.first().context("no world")?)?;
    drop(namespace);
    drop(made);
    for node in &nodes {
        let bridges = cluster.in_switch(node, &["ovs-vsctl", "list-br"])?;
        wait_for(&format!("{} to have its NIC again", node.name), PATIENCE, || {
            let there = cluster.sh(node, "ip -o addr show dev eth2")?;
            Ok(if there.contains("inet") { Look::Ready(()) } else { Look::NotYet(bridges.clone()) })
        })?;
        let left = cluster.sh(node, "ip netns list")?;
        ensure!(!left.contains("ovnext"), "{}: {left}", node.name);
    }
    drop(restored);
    Ok(())
}
