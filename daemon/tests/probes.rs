//! The probe proxy of the running daemon. The test plays the kubelet.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use daemon::host::sys::Namespace;
use serde_json::{Value, json};

use crate::support::process::{TestNode, pod_object, until};
use crate::support::services::sh;
use crate::support::{new_namespace, request, routed_pod};

const GRPC: &str = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const TLS: &str = "\x16\x03\x01";
const ADDRESSES: [&str; 2] = ["10.77.0.9", "fd77::9"];

/// Starts a pod in a VPC of its own. Its port 80 answers everything with the pod's name.
async fn start(
    machine: &TestNode,
    number: u8,
    cidr: &str,
    ips: &str,
    container: Value,
) -> (String, Namespace) {
    let (mut pod, namespace, vpc) = (routed_pod(number), new_namespace(), format!("vpc{number}"));
    let gateway = "10.77.0.1,fd77::1";
    let spec = json!({"vpc": vpc, "cidrBlock": cidr, "gateway": gateway, "disableGatewayCheck": true});
    let subnet = json!({"metadata": {"name": vpc}, "spec": spec, "status": {"acceptedSpec": spec}});
    machine.api.put("subnets", subnet);
    for (key, value) in
        [("logical_switch", vpc.as_str()), ("ip_address", ips), ("cidr", cidr), ("gateway", gateway)]
    {
        pod.annotations.insert(crds::keys::pod_key("ovn", key), value.into());
    }
    machine.route_pod(&pod);
    let mut object = pod_object(&pod);
    object["spec"]["containers"] = json!([container]);
    machine.api.put("pods", object);
    machine.add(&request(&pod, &namespace, 1)).await;
    sh(&namespace, "ip link set lo up");
    let (listener, name) =
        (namespace.run(|| TcpListener::bind("[::]:80").unwrap()).unwrap(), pod.name.clone());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let _ = stream.read(&mut [0; 1024]).and_then(|_| stream.write_all(name.as_bytes()));
        }
    });
    (pod.name, namespace)
}

fn ask(from: &Namespace, ip: &str, port: u16, request: &str) -> Result<String, ErrorKind> {
    let to = SocketAddr::new(ip.parse().unwrap(), port);
    let stream = from.run(move || TcpStream::connect_timeout(&to, Duration::from_secs(2))).unwrap();
    let (mut stream, mut answer) = (stream.map_err(|error| error.kind())?, String::new());
    stream.write_all(request.as_bytes()).and_then(|()| stream.shutdown(std::net::Shutdown::Write)).unwrap();
    stream.read_to_string(&mut answer).map_err(|error| error.kind())?;
    Ok(answer)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn probes_reach_only_the_pod_that_expects_them_and_only_with_the_flag() {
    let machine = TestNode::boot().await;
    let node = &machine.namespace;
    let daemon = machine.start_daemon_with(&["--enable-tproxy"]);
    machine.wait_ready().await;
    let (cidr, ips) = ("10.77.0.0/24,fd77::/64", ADDRESSES.join(","));
    let hook = json!({"preStop": {"httpGet": {"port": 80, "path": "/stop"}}});
    let red = json!({"livenessProbe": {"grpc": {"port": 80}}, "startupProbe": {"tcpSocket": {"port": 81}}, "lifecycle": hook});
    let blue = json!({"livenessProbe": {"httpGet": {"port": 80, "scheme": "HTTPS"}}, "lifecycle": hook});
    let (red, inside) = start(&machine, 1, cidr, &ips, red).await;
    let (blue, _inside) = start(&machine, 2, cidr, &ips, blue).await;

    for ip in ADDRESSES {
        until(&machine, "the rules", async || ask(node, ip, 80, GRPC) == Ok(red.clone())).await;
        assert_eq!(ask(node, ip, 80, TLS), Ok(blue.clone()));
        assert_eq!(ask(node, ip, 80, "GET /stop HTTP/1.1\r\n\r\n"), Ok(String::new()), "either pod's hook");
        assert_eq!(ask(node, ip, 81, ""), Err(ErrorKind::ConnectionRefused));
        let _listener = inside.run(|| TcpListener::bind("[::]:81").unwrap()).unwrap();
        assert_eq!(ask(node, ip, 81, ""), Ok(String::new()));
    }
    assert_eq!(ask(node, "127.0.0.1", 8102, GRPC), Ok(String::new()), "the proxy itself leads nowhere");
    sh(&machine.underlay, "ip route add 10.77.0.0/24 via 10.9.0.11");
    assert!(ask(&machine.underlay, ADDRESSES[0], 80, GRPC).is_err(), "another host reaches the pod");
    let reported = async |reason: &str| machine.api.reasons().contains(&reason.into());
    until(&machine, "the conflict", async || reported("ProbeConflict").await).await;
    assert!(!reported("ProbeUnreachable").await);

    // The node's own connections to an address of the default VPC stay as they are.
    let spec = json!({"cidrBlock": "10.77.0.0/24", "gateway": "10.77.0.1"});
    let overlapping =
        json!({"metadata": {"name": "overlap"}, "spec": spec, "status": {"acceptedSpec": spec}});
    machine.api.put("subnets", overlapping);
    until(&machine, "the overlap", async || reported("ProbeUnreachable").await).await;
    assert!(ask(node, ADDRESSES[0], 80, GRPC).is_err());
    machine.api.delete("subnets", "", "overlap");

    let has_rules = || {
        let rules = sh(node, "iptables-save; ip6tables-save");
        rules.contains("OVN-PROBES") || rules.contains("0x400000")
    };
    let warnings = || machine.api.reasons().iter().filter(|reason| *reason == "ProbeUnreachable").count();
    let before = warnings();
    drop(daemon);
    assert!(has_rules());
    let daemon = machine.start_daemon();
    until(&machine, "the rules to go", async || !has_rules()).await;
    until(&machine, "a warning about the flag", async || warnings() > before).await;

    drop(daemon);
    let daemon = machine.start_daemon_with(&["--enable-tproxy"]);
    until(&machine, "the proxy", async || ask(node, ADDRESSES[0], 80, GRPC) == Ok(red.clone())).await;
    drop(daemon);
    let (cleaned, output) = machine.run_daemon("--cleanup");
    assert!(cleaned && !has_rules(), "{output}");
}
