//! Load tests of the real process: a burst of pods in bounded memory, and a long series of ADD and DEL without
//! leaks.

use std::time::{Duration, Instant};

use cni::api::CniRequest;
use daemon::host::sys::Namespace;
use daemon::kube::PodView;
use test_support::{WAIT, procfs};

use crate::support;
use crate::support::process::TestNode;
use crate::support::{new_namespace, path_of};

/// Pod number `n` of many, in 10.16.0.0/16 from 10.16.1.0 on.
fn pod(n: u16) -> PodView {
    let [high, low] = n.to_be_bytes();
    let (third, fourth) = (1 + high, low);
    let annotations = [
        ("allocated", "true".to_owned()),
        ("routed", "true".to_owned()),
        ("ip_address", format!("10.16.{third}.{fourth}")),
        ("mac_address", format!("0a:58:0a:10:{third:02x}:{fourth:02x}")),
        ("cidr", "10.16.0.0/16".to_owned()),
        ("gateway", "10.16.0.1".to_owned()),
        ("logical_switch", support::SUBNET.to_owned()),
    ];
    PodView {
        namespace: "web".into(),
        name: format!("many-{n}"),
        uid: format!("uid-{n}"),
        annotations: annotations.map(|(key, value)| (crds::keys::pod_key("ovn", key), value)).into(),
        ..PodView::default()
    }
}

fn request(pod: &PodView, namespace: &Namespace, number: u32) -> CniRequest {
    CniRequest {
        cni_type: "kube-ovn".into(),
        pod_name: pod.name.clone(),
        pod_namespace: pod.namespace.clone(),
        container_id: format!("{number:012x}{:052x}", 0),
        net_ns: path_of(namespace),
        if_name: "eth0".into(),
        provider: "ovn".into(),
        network: "kube-ovn".into(),
        ..CniRequest::default()
    }
}

/// The resources that a process holds.
#[derive(Clone, Copy, Debug)]
struct Held {
    descriptors: usize,
    threads: usize,
    resident_kb: u64,
    peak_kb: u64,
    /// Page faults of child processes that ended: any program that was run left some.
    children: u64,
}

fn held(process: u32) -> Held {
    let number = |key| procfs::status(process, key).unwrap();
    Held {
        descriptors: procfs::descriptors(process).unwrap(),
        threads: usize::try_from(number("Threads")).unwrap(),
        resident_kb: number("VmRSS"),
        peak_kb: number("VmHWM"),
        children: procfs::stat(process).unwrap().children_faults,
    }
}

/// Waits until the daemon has no more than `least` descriptors: sockets of the last calls are closed by tasks.
async fn settled(process: u32, least: usize) -> Held {
    let closed = async || {
        let now = held(process);
        if now.descriptors <= least { Ok(now) } else { Err(now) }
    };
    WAIT.within(Duration::from_secs(10)).until_ok(closed).await.unwrap_or_else(|last| last)
}

/// Waits until no subprocess has run for a few seconds; the daemon's first writes trigger one more pass.
async fn resting(process: u32) -> Held {
    let (mut last, mut since) = (held(process), Instant::now());
    while since.elapsed() < Duration::from_secs(4) {
        tokio::time::sleep(Duration::from_millis(100)).await;
        let now = held(process);
        if now.children != last.children {
            since = Instant::now();
        }
        last = now;
    }
    last
}

async fn cycles(count: u32) {
    let machine = TestNode::boot().await;
    let agent = machine.start_daemon();
    machine.wait_ready().await;
    let namespace = new_namespace();
    let run = async |numbers: std::ops::Range<u32>| {
        for number in numbers {
            let pod = pod(u16::try_from(number % 200).unwrap());
            machine.route_pod(&pod);
            let request = request(&pod, &namespace, number);
            machine.add(&request).await;
            machine.del(&request).await;
            machine.api.delete("pods", &pod.namespace, &pod.name);
        }
    };
    // Pools and caches fill, and the first verification is over.
    run(0..50).await;
    let before = settled(agent.0.id(), 0).await;
    let begin = Instant::now();
    run(50..50 + count).await;
    let took = begin.elapsed();
    let after = settled(agent.0.id(), before.descriptors).await;
    println!("{count} cycles in {took:.1?}: {before:?} then {after:?}");
    assert!(after.descriptors <= before.descriptors + 2, "{before:?} {after:?}");
    assert!(after.threads <= before.threads + 2, "{before:?} {after:?}");
    // A leak of one kilobyte a cycle would be seen over a thousand of them.
    let allowed = 1024 + u64::from(count);
    // The first sample followed ten quiet seconds, in which the daemon returns its free pages.
    let returned = async || held(agent.0.id()).resident_kb <= before.resident_kb + allowed;
    assert!(WAIT.within(Duration::from_secs(15)).until(returned).await, "{before:?} {after:?}");
    assert!(machine.ovs.view().interfaces().all(|interface| !interface.is_pod_port()));
    // The periodic firewall resync is not caused by any call.
    if count < 500 {
        assert_eq!(before.children, after.children, "no program was run");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_adds_and_dels_leave_the_daemon_as_it_was() {
    cycles(150).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make soak"]
async fn soak_a_thousand_adds_and_dels_leak_nothing() {
    cycles(1000).await;
}

/// Hundreds of concurrent ADDs all succeed, with no subprocess and bounded memory.
async fn burst(count: u16) {
    let machine = TestNode::boot().await;
    let agent = machine.start_daemon();
    machine.wait_ready().await;
    machine.ask_gateway_alone();
    let pods: Vec<_> = (0..count).map(|n| (pod(n), new_namespace())).collect();
    let requests: Vec<_> =
        pods.iter().enumerate().map(|(n, (pod, namespace))| request(pod, namespace, n as u32)).collect();
    let before = resting(agent.0.id()).await;
    // The calls come first: all of them wait for the controller.
    let begin = Instant::now();
    let adds = futures::future::join_all(requests.iter().map(|request| machine.add(request)));
    let route = async {
        for (pod, _) in &pods {
            machine.route_pod(pod);
            tokio::task::yield_now().await;
        }
    };
    tokio::join!(adds, route);
    let added = begin.elapsed();
    let during = held(agent.0.id());
    let begin = Instant::now();
    futures::future::join_all(requests.iter().map(|request| machine.del(request))).await;
    println!("{count} pods: ADD {added:.1?}, DEL {:.1?}; {before:?} then {during:?}", begin.elapsed());
    assert_eq!(before.children, during.children, "no program was run");
    // 128 interfaces at a time, whatever the number of calls.
    assert!(during.peak_kb < before.resident_kb + 65_536, "{before:?} {during:?}");
    assert!(machine.ovs.view().interfaces().all(|interface| !interface.is_pod_port()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make soak"]
async fn soak_two_hundred_pods_at_once() {
    burst(200).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: make soak"]
async fn soak_five_hundred_pods_at_once() {
    burst(500).await;
}

/// Prints what the daemon holds with 110 pods, at rest. `WEIR_AGENT`: the executable that is measured, as
/// `target/dist/kube-ovn-daemon`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a measurement"]
async fn measure_the_memory_with_110_pods() {
    let machine = TestNode::boot().await;
    let agent = machine.start_daemon();
    machine.wait_ready().await;
    let pods: Vec<_> = (0..110).map(|n| (pod(n), new_namespace())).collect();
    for (n, (pod, namespace)) in pods.iter().enumerate() {
        machine.route_pod(pod);
        machine.add(&request(pod, namespace, n as u32)).await;
    }
    // It gives memory back ten seconds after the last change.
    tokio::time::sleep(Duration::from_secs(13)).await;
    let process = agent.0.id();
    for key in ["VmHWM", "VmRSS", "RssAnon", "RssFile"] {
        println!("{key}: {} kB", procfs::status(process, key).unwrap());
    }
    println!("Threads: {}", procfs::status(process, "Threads").unwrap());
    // File-backed memory, summed by mapping name.
    let held = procfs::resident_by_mapping(process).unwrap();
    for (name, kb) in held.iter().filter(|(_, kb)| **kb >= 256) {
        println!("{kb:>7} kB {name}");
    }
}
