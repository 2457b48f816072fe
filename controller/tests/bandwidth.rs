//! Bandwidth limits on a real switch.

use serde_json::json;

use crate::costs::with_external_network;
use crate::rig::chassis::Chassis;
use crate::rig::eventually;
use crate::rig::ovn::Ovn;

/// Where the target's address is in an ARP frame.
const ARP_TARGET: std::ops::Range<usize> = 38..42;

#[tokio::test(flavor = "multi_thread")]
async fn a_ping_to_a_limited_router_does_not_hang_the_switch() {
    let rig = with_external_network().await;
    let spec =
        json!({ "extraExternalSubnets": ["wan"], "externalBandwidth": { "ingress": 20, "egress": 10 } });
    rig.apply(json!({ "kind": "Vpc", "metadata": { "name": "blue" }, "spec": spec }));
    let controller = rig.start(&[]).await;
    rig.settled(&controller).await;

    let ovn = Ovn::start(&rig.database);
    let chassis = Chassis::start(&ovn, "n0", "192.0.2.1", &[]);
    chassis.connect("wire");
    chassis.record("wire");
    eventually("the limits apply", async || chassis.flows().iter().any(|flow| flow.contains("meter:"))).await;

    let router = ovn.router_mac("blue-wan");
    let ping = format!(
        "icmp,dl_src=02:00:00:00:00:09,dl_dst={router},nw_src=172.18.0.9,nw_dst=172.18.0.2,nw_ttl=64,icmp_type=8"
    );
    eventually("the router resolves the sender for its answer", async || {
        chassis.execute(&ping);
        chassis.recorded("wire").iter().any(|frame| frame.get(ARP_TARGET) == Some(&[172, 18, 0, 9]))
    })
    .await;
}
