//! Services, EndpointSlices and backends for tests of the kube-proxy replacement.

use std::io::{ErrorKind, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::time::Duration;

use daemon::host::sys::Namespace;
use serde_json::{Value, json};

/// Runs a script in a namespace and returns its output.
pub fn sh(namespace: &Namespace, script: &str) -> String {
    let mut command = Command::new("sh");
    command.args(["-ec", script]);
    let output = namespace.run(move || command.output()).unwrap().unwrap();
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// A Service with TCP port 80.
pub fn service(name: &str, cluster_ips: &[&str]) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Service", "metadata": {"namespace": "web", "name": name},
        "spec": {
            "type": "ClusterIP", "clusterIP": cluster_ips[0], "clusterIPs": cluster_ips,
            "ports": [{"name": "tcp", "protocol": "TCP", "port": 80}],
        },
    })
}

/// A ready endpoint.
pub fn endpoint(ip: &str, node: &str) -> Value {
    json!({"addresses": [ip], "nodeName": node, "conditions": {"ready": true}})
}

/// The EndpointSlice of a Service in one family. Its ports are TCP and UDP 8080.
pub fn slice(service: &str, family: &str, endpoints: &[Value]) -> Value {
    let name = format!("{service}-{}", family.to_lowercase());
    json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": family, "endpoints": endpoints,
        "metadata": {"namespace": "web", "name": name, "labels": {"kubernetes.io/service-name": service}},
        "ports": [{"name": "tcp", "protocol": "TCP", "port": 8080}, {"name": "udp", "protocol": "UDP", "port": 8080}],
    })
}

/// Answers each connection to port 8080 with the server's and the client's address.
pub fn serve(namespace: &Namespace) {
    let listener = namespace.run(|| TcpListener::bind("[::]:8080").unwrap()).unwrap();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let (Ok(server), Ok(client)) = (stream.local_addr(), stream.peer_addr()) else { continue };
            let _ = stream.write_all(
                format!("{} {}", server.ip().to_canonical(), client.ip().to_canonical()).as_bytes(),
            );
        }
    });
}

/// Connects from the calling thread's namespace, and returns the backend and the client that it saw.
pub fn connect(ip: &str, port: u16) -> Result<(String, String), ErrorKind> {
    let to = SocketAddr::new(ip.parse::<IpAddr>().unwrap(), port);
    let mut answer = String::new();
    let stream = TcpStream::connect_timeout(&to, Duration::from_secs(2));
    stream.and_then(|mut stream| stream.read_to_string(&mut answer)).map_err(|error| error.kind())?;
    let (backend, client) = answer.split_once(' ').ok_or(ErrorKind::InvalidData)?;
    Ok((backend.into(), client.into()))
}
