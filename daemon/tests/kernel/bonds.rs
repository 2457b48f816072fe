//! A bond as the NIC of a provider network.

use rstest::rstest;

use super::assert_reaches;
use crate::support::underlay::{CONFIGURE, Reconciler, carried, plain, sh};
use crate::support::{Node, new_namespace, path_of};

const FAR: [&str; 2] = ["10.9.0.1", "fd09::1"];

#[rstest]
#[case::active_backup("active-backup", true)]
#[case::balance_alb("balance-alb", false)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make test-kernel"]
async fn a_bond_is_bridged_loses_a_member_and_is_restored(#[case] mode: &str, #[case] same_mac: bool) {
    let (node, wire) = (Node::start().await, new_namespace());
    let bond = format!(
        "ip link add bond1 type bond mode {mode} miimon 100
        for n in 1 2; do
            ip link add eth$n type veth peer name wire$n netns {}
            ip link set eth$n master bond1
        done
        ip link set bond1 up",
        path_of(&wire)
    );
    sh(&node.namespace, &bond);
    sh(
        &wire,
        "ip link add switch up type bridge
        for n in 1 2; do ip link set wire$n master switch up; done
        ip addr add 10.9.0.1/24 dev switch; ip addr add fd09::1/64 dev switch nodad",
    );
    sh(&node.namespace, &CONFIGURE.replace("NIC", "bond1"));
    assert_reaches(&node.namespace, &FAR, "before");
    let before = carried(&node.namespace, "bond1");
    let agent = Reconciler::new(&node);

    agent.want("net1", "eth1");
    assert!(!agent.start(&node).pass().await, "a member is refused");
    agent.want("net1", "bond1");
    assert!(agent.start(&node).pass().await);
    assert_eq!(plain(&carried(&node.namespace, "br-net1")), plain(&before));
    let mac = async |name| node.host.netlink.require_link(name).await.unwrap().mac;
    assert_eq!(mac("br-net1").await == mac("bond1").await, same_mac);
    assert_reaches(&node.namespace, &FAR, "in the bridge");
    sh(&wire, "ip link set wire1 down");
    assert!(agent.start(&node).pass().await);
    assert_reaches(&node.namespace, &FAR, "with one member");

    agent.drop("net1");
    assert!(agent.start(&node).pass().await);
    assert_eq!(carried(&node.namespace, "bond1"), before);
    assert_reaches(&node.namespace, &FAR, "home");
}
