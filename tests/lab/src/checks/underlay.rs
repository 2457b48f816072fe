//! Checks `examples/underlay.yaml`: a pod answers on VLAN 100, with one 802.1Q header, and not on VLAN 200.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Result, ensure};

use super::example::{CONVERGENCE, ready_pod};
use super::probe::{self, Source};
use super::show::{PORT, label};
use super::{Check, Outcome, ask_all};
use crate::progress::{Look, wait_for};
use crate::state::{Lab, Node};
use crate::vlan::{Vlan, with_prefix};
use crate::{api, capture, netns, node};

const NAMESPACE: &str = "example-underlay";
const PROVIDER: &str = "example";

pub(super) fn check(lab: &Lab) -> Result<Vec<Outcome>> {
    // The pod of an earlier run had the same address and another MAC.
    for host in [Source::Gateway, Source::Vlan(Vlan::V100)] {
        host.shell(lab, "ip neighbour flush all")?;
    }
    let pod = ready_pod(lab, NAMESPACE, "web")?;
    let node = &lab.node(&pod.node)?;
    let (mut right, mut wrong) = (Vec::new(), Vec::new());
    for v4 in lab.plan.family.select(true, false) {
        let (family, pod) = (label(v4), pod.address(v4)?);
        let name = format!("{family} outside host to pod on VLAN 100: HTTP");
        right.push(Check::new(name, move || same_vlan(lab, node, pod)).within(CONVERGENCE));
        let name = format!("{family} that pod is unreachable on VLAN 200");
        wrong.push(Check::new(name, move || wrong_vlan(lab, node, pod)).within(Duration::ZERO));
    }
    Ok([ask_all(&right), ask_all(&wrong)].concat())
}

fn same_vlan(lab: &Lab, node: &Node, pod: IpAddr) -> Result<String> {
    let fetch = || probe::fetch_blob(lab, &Source::Vlan(Vlan::V100), pod, PORT);
    let mut frames = capture::trunk(lab, node, fetch)?;
    frames.retain(|frame| frame.source == pod || frame.destination == pod);
    ensure!(frames.iter().any(|frame| frame.source == pod), "no frame from {pod} on the trunk");
    for frame in &frames {
        ensure!(frame.tags == [Vlan::V100.id()], "wrong tags: {frame:?}");
    }
    Ok(format!("64 KiB; {} frames captured, each with one 802.1Q header, id 100", frames.len()))
}

/// Gives the host on VLAN 200 an address of the pod's subnet, so that it bypasses the gateway.
/// A reply would leave on VLAN 100 and never reach that host, so only the capture can show a leak.
fn wrong_vlan(lab: &Lab, node: &Node, pod: IpAddr) -> Result<String> {
    let host = Source::Vlan(Vlan::V200);
    let source = Vlan::V100.address(pod.is_ipv4(), 3);
    let address = with_prefix(source);
    host.shell(lab, &format!("ip address replace {address} dev eth0{}", netns::nodad(&address)))?;
    let frames =
        capture::trunk(lab, node, || host.shell(lab, &format!("! ping -c 1 -W 2 -I {source} {pod}")));
    host.shell(lab, &format!("ip address del {address} dev eth0; ip neighbour flush to {pod}"))?;
    let frames = frames?;
    let requests = frames.iter().filter(|frame| frame.source == source && frame.tags == [Vlan::V200.id()]);
    let requests = requests.count();
    ensure!(requests > 0, "no request from {source} reached {}", node.name);
    let reply = frames.iter().find(|frame| frame.source == pod && frame.destination == source);
    ensure!(reply.is_none(), "the pod replied: {reply:?}");
    Ok(format!("{requests} requests from {source} reached {} with id 200, no reply", node.name))
}

/// Waits until no node has the ProviderNetwork's bridge or labels, so that eth2 is free again.
pub(super) fn wait_released(lab: &Lab) -> Result<()> {
    wait_for("the nodes to release eth2", Duration::from_secs(60), || {
        for node in lab.nodes()? {
            let links = node::exec(lab, &node, ["ip", "-o", "link"])?;
            ensure!(!links.contains(&format!("br-{PROVIDER}:")), "{} has the bridge", node.name);
            let object = api::get(lab, &format!("/api/v1/nodes/{}", node.name))?;
            let labels = object["metadata"]["labels"].to_string();
            ensure!(!labels.contains(&format!("\"{PROVIDER}.provider-network.")), "{}: {labels}", node.name);
        }
        Ok(Look::Ready(()))
    })
}
