//! The probe proxy of the running daemon. The test plays the kubelet.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cni::api::CniRequest;
use daemon::host::sys::Namespace;
use serde_json::{Value, json};

use crate::support::process::{TestNode, call, pod_object, until};
use crate::support::services::sh;
use crate::support::{delete_device, ip_objects, new_namespace, request, routed_pod};

const GRPC: &str = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const TLS: &str = "\x16\x03\x01";
const ADDRESSES: [&str; 2] = ["10.77.0.9", "fd77::9"];
const CIDR: &str = "10.77.0.0/24,fd77::/64";

/// Creates a pod with [`ADDRESSES`] in a VPC of its own, and returns the ADD that would start it.
fn create(machine: &TestNode, number: u8, container: Value) -> (CniRequest, Namespace) {
    let (cidr, ips) = (CIDR, &*ADDRESSES.join(","));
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
    ip_objects(&pod).into_iter().for_each(|ip| machine.api.put("ips", ip));
    let mut object = pod_object(&pod);
    object["spec"]["containers"] = json!([container]);
    machine.api.put("pods", object);
    sh(&namespace, "ip link set lo up");
    (request(&pod, &namespace, 1), namespace)
}

/// Starts a pod whose port 80 answers everything with the pod's name.
async fn start(machine: &TestNode, number: u8, container: Value) -> (String, Namespace) {
    let (add, namespace) = create(machine, number, container);
    machine.add(&add).await;
    let (listener, name) =
        (namespace.run(|| TcpListener::bind("[::]:80").unwrap()).unwrap(), add.pod_name.clone());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let _ = stream.read(&mut [0; 1024]).and_then(|_| stream.write_all(name.as_bytes()));
        }
    });
    (add.pod_name, namespace)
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
    // With the proxy on, the second of these pods would not start.
    let daemon = machine.start_daemon_with(&["--enable-tproxy=false"]);
    machine.wait_ready().await;
    let hook = json!({"preStop": {"httpGet": {"port": 80, "path": "/stop"}}});
    let red = json!({"livenessProbe": {"grpc": {"port": 80}}, "startupProbe": {"tcpSocket": {"port": 81}}, "lifecycle": hook});
    let blue = json!({"livenessProbe": {"httpGet": {"port": 80, "scheme": "HTTPS"}}, "lifecycle": hook});
    let (red, inside) = start(&machine, 1, red).await;
    let (blue, _inside) = start(&machine, 2, blue).await;
    let warnings = || machine.api.reasons().iter().filter(|reason| *reason == "ProbeUnreachable").count();
    until(&machine, "both warnings about the flag", async || warnings() == 2).await;
    drop(daemon);
    let daemon = machine.start_daemon();

    for ip in ADDRESSES {
        until(&machine, "the rules", async || ask(node, ip, 80, GRPC) == Ok(red.clone())).await;
        assert_eq!(ask(node, ip, 80, TLS), Ok(blue.clone()));
        assert!(
            ask(node, ip, 80, &get("/stop", "")).unwrap().starts_with("HTTP/1.1 503"),
            "either pod's hook"
        );
        assert_eq!(ask(node, ip, 81, ""), Err(ErrorKind::ConnectionRefused));
        let _listener = inside.run(|| TcpListener::bind("[::]:81").unwrap()).unwrap();
        assert_eq!(ask(node, ip, 81, ""), Ok(String::new()));
    }
    assert_eq!(ask(node, "127.0.0.1", 8102, GRPC), Ok(String::new()), "the proxy itself leads nowhere");
    sh(&machine.underlay, "ip route add 10.77.0.0/24 via 10.9.0.11");
    assert!(ask(&machine.underlay, ADDRESSES[0], 80, GRPC).is_err(), "another host reaches the pod");
    let reported = async |reason: &str| machine.api.reasons().contains(&reason.into());
    until(&machine, "the conflict", async || reported("ProbeConflict").await).await;
    assert_eq!(warnings(), 2);
    let deleting = json!({"metadata": {"deletionTimestamp": "2100-01-01T00:00:00Z"}});
    machine.api.edit("pods", "web", &red, &deleting);
    let stop = || ask(node, ADDRESSES[0], 80, &get("/stop", ""));
    until(&machine, "the older pod's hook", async || stop() == Ok(red.clone())).await;

    // The node's own connections to an address of the default VPC stay as they are.
    let spec = json!({"cidrBlock": "10.77.0.0/24", "gateway": "10.77.0.1"});
    let overlapping =
        json!({"metadata": {"name": "overlap"}, "spec": spec, "status": {"acceptedSpec": spec}});
    machine.api.put("subnets", overlapping);
    until(&machine, "the overlap", async || warnings() > 2).await;
    assert!(ask(node, ADDRESSES[0], 80, GRPC).is_err());
    machine.api.delete("subnets", "", "overlap");

    let has_rules = || {
        let rules = sh(node, "iptables-save; ip6tables-save");
        rules.contains("OVN-PROBES") || rules.contains("0x400000")
    };
    let before = warnings();
    drop(daemon);
    assert!(has_rules());
    let daemon = machine.start_daemon_with(&["--enable-tproxy=false"]);
    until(&machine, "the rules to go", async || !has_rules()).await;
    until(&machine, "a warning about the flag", async || warnings() > before).await;

    drop(daemon);
    let daemon = machine.start_daemon();
    until(&machine, "the proxy", async || ask(node, ADDRESSES[0], 80, GRPC) == Ok(red.clone())).await;
    drop(daemon);
    let (cleaned, output) = machine.run_daemon("--cleanup");
    assert!(cleaned && !has_rules(), "{output}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standby_answers_while_the_daemon_is_replaced() {
    let machine = TestNode::boot().await;
    let daemon = machine.start_daemon();
    machine.wait_ready().await;
    let (pod, _inside) = start(&machine, 1, json!({"livenessProbe": {"grpc": {"port": 80}}})).await;
    let is_answered = async || ask(&machine.namespace, ADDRESSES[0], 80, GRPC) == Ok(pod.clone());
    until(&machine, "the daemon's proxy", is_answered).await;

    let folder = tempfile::tempdir().unwrap();
    let ready = folder.path().join("ready");
    let standby = machine.start_daemon_with(&["--stand-by", ready.to_str().unwrap()]);
    until(&machine, "the standby", async || ready.exists()).await;

    drop(daemon);
    until(&machine, "the standby's proxy", is_answered).await;

    let _daemon = machine.start_daemon();
    machine.wait_ready().await;
    assert!(is_answered().await);
    drop(standby);
    until(&machine, "the new daemon's proxy", is_answered).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_endless_response_is_cut_off() {
    let machine = TestNode::boot().await;
    let _daemon = machine.start_daemon();
    machine.wait_ready().await;
    let (_, inside) = start(&machine, 1, json!({"livenessProbe": {"grpc": {"port": 81}}})).await;
    let listener = inside.run(|| TcpListener::bind("[::]:81").unwrap()).unwrap();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let _ = std::io::copy(&mut std::io::repeat(b'x'), &mut stream);
        }
    });
    let length = || ask(&machine.namespace, ADDRESSES[0], 81, GRPC).map(|answer| answer.len());
    until(&machine, "a response of 1 MiB", async || length() == Ok(1 << 20)).await;
}

fn get(path: &str, headers: &str) -> String {
    format!("GET {path} HTTP/1.1\r\n{headers}\r\n")
}

fn http(port: u16, path: &str) -> Value {
    json!({"httpGet": {"port": port, "path": path}})
}

/// Serves a port over connections that stay open, and returns all that it receives. `/to/URL` redirects to `URL`.
/// Anything else is answered with `name`, or never if that is empty.
fn serve(namespace: &Namespace, port: u16, name: &'static str) -> Arc<Mutex<String>> {
    let listener = namespace.run(move || TcpListener::bind(("::", port)).unwrap()).unwrap();
    let received = Arc::<Mutex<String>>::default();
    let log = received.clone();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut buffer = [0; 1024];
            while let Ok(length @ 1..) = stream.read(&mut buffer) {
                let request = String::from_utf8_lossy(&buffer[..length]);
                log.lock().unwrap().push_str(&request);
                let answer = match request.strip_prefix("GET /to/").and_then(|rest| rest.split_once(' ')) {
                    Some((url, _)) => format!("HTTP/1.1 302 Found\r\nLocation: {url}\r\n\r\n"),
                    None if name.is_empty() => continue,
                    None => format!("HTTP/1.1 200 OK\r\n\r\n{name}"),
                };
                let _ = stream.write_all(answer.as_bytes());
            }
        }
    });
    received
}

fn answers(machine: &TestNode, port: u16, request: &str, expected: &str) -> bool {
    ask(&machine.namespace, ADDRESSES[0], port, request).is_ok_and(|answer| answer.contains(expected))
}

/// The pods with a `ProbeConflict` event.
fn conflicts(machine: &TestNode) -> Vec<Value> {
    let events = machine.api.events().into_iter().filter(|event| event["reason"] == "ProbeConflict");
    let mut pods: Vec<Value> = events.map(|event| event["involvedObject"]["name"].clone()).collect();
    pods.dedup();
    pods
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn equal_probes_go_to_the_pod_that_was_attached_first() {
    let machine = TestNode::boot().await;
    let daemon = machine.start_daemon_with(&["--enable-tproxy=false"]);
    machine.wait_ready().await;
    let probes = json!({
        "startupProbe": {"httpGet": {"port": 80, "scheme": "HTTPS"}},
        "livenessProbe": {"grpc": {"port": 80}},
        "readinessProbe": http(80, "/ready"),
    });
    // The newer pod is created first, and never answers.
    let (newer, older) = (create(&machine, 1, probes.clone()), create(&machine, 2, probes));
    let closed = create(&machine, 3, json!({"livenessProbe": {"tcpSocket": {"port": 80}}}));
    for (add, _) in [&older, &newer, &closed] {
        machine.add(add).await;
    }
    serve(&older.1, 80, "older");
    let received = serve(&newer.1, 80, "");
    // Neither a repair, a repeated ADD nor a restart changes a pod's age.
    delete_device(&machine.namespace, &older.1, "eth0").await;
    until(&machine, "the repair", async || machine.api.reasons().contains(&"PodNetworkRestored".into()))
        .await;
    drop(daemon);
    let _daemon = machine.start_daemon();
    machine.wait_ready().await;
    machine.add(&older.0).await;

    until(&machine, "the older pod's answer", async || answers(&machine, 80, GRPC, "older")).await;
    assert!(answers(&machine, 80, TLS, "older") && answers(&machine, 80, &get("/ready", ""), "older"));
    assert_eq!(*received.lock().unwrap(), "");
    until(&machine, "the events", async || conflicts(&machine).len() >= 2).await;
    assert!(!conflicts(&machine).contains(&json!("pod-2")));

    machine.del(&older.0).await;
    assert!(!answers(&machine, 80, GRPC, "older"));
    assert_eq!(*received.lock().unwrap(), GRPC);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pod_whose_requests_could_act_on_an_older_pod_does_not_start() {
    let machine = TestNode::boot().await;
    let _daemon = machine.start_daemon();
    machine.wait_ready().await;
    let (https, grpc) = (json!({"httpGet": {"port": 80, "scheme": "HTTPS"}}), json!({"grpc": {"port": 80}}));
    let hook = json!({"preStop": http(80, "/stop")});
    let probes = json!({"startupProbe": https, "livenessProbe": grpc, "readinessProbe": http(80, "/ready"), "lifecycle": hook});
    let older = create(&machine, 1, probes);
    machine.add(&older.0).await;
    let mut referred = http(80, "/login");
    referred["httpGet"]["httpHeaders"] = json!([{"name": "Referer", "value": "http://10.77.0.9:80/ready"}]);
    let probes = [https, grpc, http(80, "/stop"), http(80, "/stop#top"), referred];
    let containers = probes.map(|probe| json!({"livenessProbe": probe}));
    let mut refused = Vec::new();
    for (number, container) in (3..).zip(containers.into_iter().chain([json!({"lifecycle": hook})])) {
        let pod = create(&machine, number, container.clone());
        let (code, body) =
            call(&machine.file("cni.sock"), "POST", "/api/v1/add", &json!(pod.0)).await.unwrap();
        assert!(code != 200 && String::from_utf8_lossy(&body).contains("older pod"), "{container}");
        refused.push(pod);
    }
    until(&machine, "the events", async || conflicts(&machine).len() == refused.len()).await;
    assert!(!conflicts(&machine).contains(&json!("pod-1")));

    let harmless =
        json!({"livenessProbe": {"tcpSocket": {"port": 80}}, "readinessProbe": http(80, "/ready")});
    let harmless = create(&machine, 2, harmless);
    machine.add(&harmless.0).await;
    serve(&older.1, 80, "older");
    until(&machine, "the hook", async || answers(&machine, 80, &get("/stop", ""), "older")).await;
    machine.del(&older.0).await;
    machine.add(&refused[0].0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn redirects_and_reused_connections_lead_to_no_other_pod() {
    let machine = TestNode::boot().await;
    let _daemon = machine.start_daemon();
    machine.wait_ready().await;
    let [here, to_80, to_81] = ["/to//login", "/to/http://10.77.0.9/admin", "/to/http://10.77.0.9:81/"];
    let older =
        create(&machine, 1, json!({"livenessProbe": http(80, here), "readinessProbe": http(80, to_81)}));
    let probes = json!({
        "startupProbe": http(80, "/to//admin"), "livenessProbe": http(81, to_80), "readinessProbe": http(81, here),
        "lifecycle": {"postStart": http(80, "/login")},
    });
    let newer = create(&machine, 2, probes);
    machine.add(&older.0).await;
    machine.add(&newer.0).await;
    serve(&older.1, 80, "older");
    serve(&newer.1, 81, "newer");
    let received = serve(&newer.1, 80, "newer");
    until(&machine, "the rules", async || answers(&machine, 80, &get(here, ""), " 302 ")).await;
    let referer = "Referer: http://10.77.0.9/\r\n";
    for (port, path, headers, expected) in [
        (80, "/login", referer, "older"),
        (80, "/login", "", "newer"),
        (81, here, "", " 302 "),
        (81, "/login", referer, "newer"),
        (80, "/to//admin", "", " 503 "),
        (81, to_80, "", " 503 "),
        (80, to_81, "", " 503 "),
    ] {
        assert!(answers(&machine, port, &get(path, headers), expected), "{port} {path} {headers}");
    }

    let mut kept = machine.namespace.run(|| TcpStream::connect((ADDRESSES[0], 80)).unwrap()).unwrap();
    for request in [get("/login", ""), get(here, "Authorization: secret\r\n")] {
        let _ = kept.write_all(request.as_bytes()).and_then(|()| kept.read(&mut [0; 1024]));
    }
    assert!(!received.lock().unwrap().contains("secret"));

    // The kubelet runs the hooks of a pod that was deleted by force.
    machine.api.delete("pods", "web", "pod-2");
    until(&machine, "the deletion", async || !answers(&machine, 80, &get("/login", ""), "newer")).await;
    assert!(!answers(&machine, 80, &get("/login", ""), "older"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_known_kubelet_only_declared_requests_and_their_redirects_pass() {
    let machine = TestNode::boot().await;
    let _daemon = machine.start_daemon();
    machine.wait_ready().await;
    let probes = json!({
        "readinessProbe": http(80, "/ready"), "livenessProbe": http(80, "/to//login"), "startupProbe": http(80, "/a b#c"),
    });
    let (add, inside) = create(&machine, 1, probes);
    machine.add(&add).await;
    let received = serve(&inside, 80, "page");
    until(&machine, "the probe", async || answers(&machine, 80, &get("/ready", ""), "page")).await;

    received.lock().unwrap().clear();
    let redirected = get("/login", "Referer: http://10.77.0.9/to//login\r\n");
    for request in [
        get("/secret", ""),
        get("/ready?secret", ""),
        get("/secret/../ready", ""),
        get("/ready", "X-Forwarded-For: 192.0.2.1\r\n"),
        get("/ready", "") + &get("/secret", ""),
        "POST /ready HTTP/1.1\r\n\r\n".into(),
        redirected.clone(),
        TLS.into(),
        GRPC.into(),
    ] {
        assert!(!answers(&machine, 80, &request, "page"), "{request:?}");
    }
    assert_eq!(*received.lock().unwrap(), "");

    assert!(answers(&machine, 80, &get("/a%20b", ""), "page"));
    assert!(answers(&machine, 80, &get("/to//login", ""), " 302 "));
    assert!(answers(&machine, 80, &redirected, "page"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_process_that_serves_the_kubelets_port_is_relayed() {
    let machine = TestNode::boot().await;
    let node = &machine.namespace;
    let status = json!({"status": {"daemonEndpoints": {"kubeletEndpoint": {"Port": 10255}}}});
    machine.api.edit("nodes", "", "n1", &status);
    let listen = |address: &'static str| node.run(move || TcpListener::bind(address).unwrap()).unwrap();
    let _daemon = machine.start_daemon();
    machine.wait_ready().await;
    let (add, inside) = create(&machine, 1, json!({"readinessProbe": http(80, "/ready")}));
    machine.add(&add).await;
    serve(&inside, 80, "page");

    let curl = |host: &str| {
        sh(node, &format!("curl -sg --noproxy '*' -m 1 -w '%{{http_code}}' {host}/ready || true"))
    };
    let probe = get("/ready", "Added-By-A-Later-Kubelet: 1\r\n");
    // The second listener is that of a restarted kubelet.
    for address in ["[::]:10255", "127.0.0.1:10255"] {
        until(&machine, "an unidentified probe", async || curl(ADDRESSES[0]).ends_with("200")).await;
        let _kubelet = listen(address);

        for (ip, host) in ADDRESSES.into_iter().zip(["10.77.0.9", "[fd77::9]"]) {
            let is_answered = || ask(node, ip, 80, &probe).is_ok_and(|answer| answer.ends_with("page"));
            until(&machine, "the kubelet's probe", async || is_answered()).await;
            assert_eq!(curl(host), "000");
        }
        assert!(!answers(&machine, 80, &get("/secret", ""), "page"));
    }
}
