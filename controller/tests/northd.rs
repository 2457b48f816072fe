//! Changes that reach a real ovn-northd in one pass. `make test-ovn` runs these on a release that mishandles them.

use serde_json::{Value, json};

use crate::rig::ovn::{Ovn, end, packet};
use crate::rig::{Rig, eventually};

const POLICY: &str = "/apis/networking.k8s.io/v1/namespaces/shop/networkpolicies/closed";

/// Waits until a row exists or is gone, or the controller waits for the suspended northd.
async fn written(rig: &Rig, ovn: &Ovn<'_>, (table, name): (&str, &str), exists: bool) {
    let done = async || rig.has_row(table, name).await == exists || ovn.is_awaited();
    eventually(&format!("{table} {name} is written"), done).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_policy_that_is_deleted_and_created_again_is_enforced() {
    let rig = Rig::new().await;
    let ovn = Ovn::start(&rig.database);
    rig.node("n1", "192.0.2.1");
    let controller = rig.start(&[]).await;
    rig.pod("a", "n1");
    rig.pod("b", "n1");
    let (a, b) = (end("a.shop", &rig.routed("a").await), end("b.shop", &rig.routed("b").await));
    let delivered = async || {
        rig.settled(&controller).await;
        ovn.sync();
        ovn.delivers(&packet(&a, &b.mac, &b.ips[0]), &b.port)
    };
    let policy = |name: &str, selector: Value| {
        rig.apply(json!({
            "kind": "NetworkPolicy", "metadata": { "name": name },
            "spec": { "podSelector": selector, "policyTypes": ["Ingress"] },
        }));
    };
    // The first policy and the last one change other rows too, which makes northd start from scratch.
    policy("other", json!({ "matchLabels": { "app": "none" } }));
    assert!(delivered().await);
    policy("closed", json!({}));
    assert!(!delivered().await);
    ovn.in_one_pass(async {
        rig.api.delete(POLICY);
        rig.settled(&controller).await;
        policy("closed", json!({}));
        written(&rig, &ovn, ("Port_Group", "closed.shop"), true).await;
    })
    .await;
    assert!(!delivered().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn northd_survives_when_one_tenant_replaces_another() {
    let rig = Rig::new().await;
    let ovn = Ovn::start(&rig.database);
    // northd starts from scratch for a new switch that has its meters already, as it would after this suspension.
    let controller = rig.start(&["--control-plane-rate=0"]).await;
    let create = |name: &str| {
        let spec = json!({ "vpc": name, "cidrBlock": "10.50.0.0/24" });
        rig.apply(json!({ "kind": "Vpc", "metadata": { "name": name }, "spec": {} }));
        rig.apply(json!({ "kind": "Subnet", "metadata": { "name": format!("{name}-pods") }, "spec": spec }));
    };
    create("old");
    rig.settled(&controller).await;
    ovn.in_one_pass(async {
        rig.api.delete("/apis/kubeovn.io/v1/subnets/old-pods");
        rig.api.delete("/apis/kubeovn.io/v1/vpcs/old");
        written(&rig, &ovn, ("Logical_Router", "old"), false).await;
        create("new");
        written(&rig, &ovn, ("Logical_Switch", "new-pods"), true).await;
    })
    .await;
    rig.settled(&controller).await;
    ovn.sync();
    assert!(rig.has_router_port("new-new-pods").await && !rig.has_router_port("old-old-pods").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn northd_survives_the_deletion_of_a_router_whose_load_balancer_stays() {
    let rig = Rig::new().await;
    let ovn = Ovn::start(&rig.database);
    // northd starts from scratch for a deleted router that still has its meters.
    let controller = rig.start(&["--control-plane-rate=0"]).await;
    rig.apply(json!({ "kind": "Vpc", "metadata": { "name": "old" }, "spec": {} }));
    rig.settled(&controller).await;
    ovn.nbctl(&["lb-add", "shared", "192.0.2.10:80", "10.50.0.2:80", "--", "lr-lb-add", "old", "shared"]);
    ovn.in_one_pass(async {
        rig.api.delete("/apis/kubeovn.io/v1/vpcs/old");
        written(&rig, &ovn, ("Logical_Router", "old"), false).await;
    })
    .await;
    eventually("the router is deleted", async || !rig.has_row("Logical_Router", "old").await).await;
    ovn.sync();
    assert!(rig.has_row("Load_Balancer", "shared").await);
}

/// Debian's northd 26.03.1 fails this; the patch `count-datapath-groups` corrects it.
#[tokio::test(flavor = "multi_thread")]
async fn a_vip_that_two_networks_share_brings_no_other_vip_along() {
    let rig = Rig::new().await;
    let ovn = Ovn::start(&rig.database);
    ovn.apply("ls-add first -- ls-add second -- ls-add tenant");
    ovn.apply("lb-add cluster 10.96.0.10:53 10.16.0.10:53 udp");
    ovn.apply("lb-add cluster 10.96.0.20:53 10.16.0.20:53 udp");
    ovn.apply("lb-add own 10.96.0.30:53 10.50.0.30:53 udp");
    ovn.apply("ls-lb-add first cluster -- ls-lb-add second cluster -- ls-lb-add tenant own");

    ovn.apply("lb-add own 10.96.0.10:53 10.50.0.10:53 udp");
    let backends = |switch: &str| {
        let flows = ovn.logical_flows(switch);
        let known = ["10.16.0.10", "10.16.0.20", "10.50.0.10", "10.50.0.30"];
        Vec::from_iter(known.into_iter().filter(|backend| flows.contains(backend)))
    };
    assert_eq!(backends("tenant"), ["10.50.0.10", "10.50.0.30"]);
    assert_eq!(backends("first"), ["10.16.0.10", "10.16.0.20"]);
}

/// These are the rows of two DNAT rules on one EIP, of which one moves to another EIP. Debian's northd fails this;
/// the patch `keep-shared-router-ips` corrects it.
#[tokio::test(flavor = "multi_thread")]
async fn a_router_answers_for_an_ip_until_its_last_load_balancer_leaves_it() {
    let rig = Rig::new().await;
    let ovn = Ovn::start(&rig.database);
    ovn.apply("lr-add tenant -- lrp-add tenant uplink 02:00:00:00:00:01 192.0.2.1/24");
    ovn.apply("ls-add outside -- lsp-add outside peer -- lsp-set-type peer router");
    ovn.apply("lsp-set-addresses peer router -- lsp-set-options peer router-port=uplink");
    ovn.apply("lb-add web 192.0.2.10:80 10.50.0.2:80 -- lr-lb-add tenant web");
    ovn.apply("lb-add ssh 192.0.2.10:22 10.50.0.3:22 -- lr-lb-add tenant ssh");
    let answers = |ip: &str| {
        let request = format!(
            "inport == \"uplink\" && eth.src == 02:00:00:00:00:02 && eth.dst == ff:ff:ff:ff:ff:ff \
             && arp.op == 1 && arp.sha == 02:00:00:00:00:02 && arp.spa == 192.0.2.2 && arp.tpa == {ip}"
        );
        ovn.trace("tenant", &request).contains("arp.op = 2")
    };
    assert!(answers("192.0.2.10"));
    assert!(!answers("192.0.2.11"));

    ovn.apply(r#"set Load_Balancer ssh vips={"192.0.2.11:22"="10.50.0.3:22"}"#);
    // The northd of Debian's stable suite is not corrected, so it needs the manual's remedy.
    if !ovn.has_patch("keep-shared-router-ips") {
        ovn.recompute();
    }
    assert!(answers("192.0.2.10"));
    assert!(answers("192.0.2.11"));

    ovn.apply(r#"set Load_Balancer web vips={"192.0.2.11:80"="10.50.0.2:80"}"#);
    assert!(!answers("192.0.2.10"));
    assert!(answers("192.0.2.11"));
}

/// Debian's northd 26.03.1 aborts here; the patch `update-topology` corrects it.
#[tokio::test(flavor = "multi_thread")]
async fn northd_survives_the_deletion_of_a_router_that_has_just_lost_its_ports() {
    let rig = Rig::new().await;
    let ovn = Ovn::start(&rig.database);
    ovn.apply("lr-add old -- lrp-add old uplink 02:00:00:00:00:01 192.0.2.1/24");
    ovn.apply("lr-add other -- lrp-add other port 02:00:00:00:00:02 192.0.2.2/24");

    ovn.in_one_pass(async {
        ovn.nbctl(&["lrp-del", "uplink"]);
        ovn.nbctl(&["lr-del", "old"]);
    })
    .await;
    ovn.sync();

    ovn.apply("lr-policy-add other 100 ip4.dst==198.51.100.1 drop");
    assert!(ovn.logical_flows("other").contains("198.51.100.1"));
}
