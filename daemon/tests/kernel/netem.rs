//! Delays and losses that a pod asks for.

use std::time::{Duration, Instant};

use daemon::pod::plug::names;
use daemon::pod::qos::Enforcement;

use crate::icmp::ping;
use crate::support::rates::{annotate, effect, keep, until};
use crate::support::underlay::sh;
use crate::support::{Node, new_namespace, request, routed_pod};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make test-kernel"]
async fn delays_and_losses_reach_the_kernel_change_and_end() {
    let node = Node::start().await;
    let _controller = node.play_ovn_controller();
    let _keeper = keep(&node.plugger, &[]);
    let (mut pod, namespace) = (routed_pod(1), new_namespace());
    annotate(&mut pod, &[("latency", "200")]);
    node.route_pod(&pod);
    let request = request(&pod, &namespace, 1);
    let name = names::host_nic(&request.container_id, "eth0");
    node.plugger.add(&request).await.unwrap();
    let shown = || sh(&node.namespace, &format!("tc qdisc show dev {name}"));
    let held = || effect(&node, &name).map(|effect| effect.ingress);
    assert_eq!(held(), Some(Enforcement::Netem), "{}", shown());
    let begin = Instant::now();
    assert_eq!(ping(&namespace, "10.16.0.1", 3), 3);
    assert!(begin.elapsed() >= Duration::from_millis(600));

    for (annotations, words, hold) in [
        (
            &[("latency", "30"), ("jitter", "5"), ("limit", "77")][..],
            "limit 77 delay 30ms  5ms",
            Enforcement::Netem,
        ),
        (&[("loss", "7")], "loss 7%", Enforcement::Netem),
        (&[("ingress_rate", "5")], "htb", Enforcement::Htb),
        (&[("latency", "5000")], "delay 5s", Enforcement::Netem),
        (&[("loss", "100")], "loss 100%", Enforcement::Netem),
    ] {
        let before = node.plugger.limits.get(&name).unwrap().wanted;
        let mut pod = routed_pod(1);
        annotate(&mut pod, annotations);
        node.route_pod(&pod);
        until(words, async || node.plugger.limits.get(&name).is_some_and(|now| now.wanted != before)).await;
        assert_eq!(held(), Some(hold), "{}", shown());
        assert!(shown().contains(words), "{annotations:?}: {}", shown());
    }
    assert_eq!(ping(&namespace, "10.16.0.1", 1), 0);

    node.route_pod(&routed_pod(1));
    until("the end of netem", async || held().is_none() && !shown().contains("netem")).await;
    super::assert_reaches(&namespace, &["10.16.0.1"], "without losses");
}
