//! The connections that the kubelet makes to a pod's address: network probes and HTTP lifecycle hooks.

use serde_json::Value;

use super::views::{list, text};

/// Headers that the kubelet may add itself, and that therefore identify no probe.
const KUBELET_HEADERS: [&str; 5] = ["accept", "accept-encoding", "connection", "host", "user-agent"];

/// A probe or a hook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Probe {
    /// The TCP port.
    pub port: u16,
    /// What the kubelet sends.
    pub request: ProbeRequest,
    /// It is a lifecycle hook, so the request may have side effects.
    pub hook: bool,
}

/// As much of a request as is visible on the connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProbeRequest {
    /// Nothing: the kubelet only connects.
    Tcp,
    /// An HTTP GET.
    Http {
        /// The path and the query.
        path: String,
        /// The probe's own headers, sorted, with lower-case names.
        headers: Vec<(String, String)>,
    },
    /// A TLS handshake.
    Https,
    /// An HTTP/2 preface.
    Grpc,
}

impl ProbeRequest {
    /// An HTTP request in the form that is compared.
    pub(crate) fn http<'a>(path: &str, headers: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        let mut headers: Vec<_> = headers
            .into_iter()
            .map(|(name, value)| (name.to_ascii_lowercase(), value.trim().to_owned()))
            .filter(|(name, _)| !KUBELET_HEADERS.contains(&name.as_str()))
            .collect();
        headers.sort();
        Self::Http { path: format!("/{}", path.strip_prefix('/').unwrap_or(path)), headers }
    }
}

/// The probes and hooks of a pod's containers and sidecars.
pub(super) fn of_pod(pod: &Value) -> Vec<Probe> {
    let handlers =
        ["/startupProbe", "/livenessProbe", "/readinessProbe", "/lifecycle/postStart", "/lifecycle/preStop"];
    let containers = list(pod, "/spec/initContainers").iter().chain(list(pod, "/spec/containers"));
    containers.flat_map(|container| handlers.into_iter().filter_map(|at| probe(container, at))).collect()
}

fn probe(container: &Value, at: &str) -> Option<Probe> {
    let handler = container.pointer(at)?;
    let (action, request) = if let Some(get) = handler.get("httpGet") {
        let headers = list(get, "/httpHeaders").iter();
        let headers = headers.filter_map(|header| header["name"].as_str().zip(header["value"].as_str()));
        match get["scheme"] == "HTTPS" {
            true => (get, ProbeRequest::Https),
            false => (get, ProbeRequest::http(&text(get, "/path"), headers)),
        }
    } else if let Some(grpc) = handler.get("grpc") {
        (grpc, ProbeRequest::Grpc)
    } else {
        (handler.get("tcpSocket")?, ProbeRequest::Tcp)
    };
    // With a host, the kubelet connects there instead of to the pod.
    if !text(action, "/host").is_empty() {
        return None;
    }
    let named = list(container, "/ports").iter().find(|port| port["name"] == action["port"]);
    let port = named.map_or(&action["port"], |port| &port["containerPort"]).as_u64()?;
    Some(Probe { port: port.try_into().ok()?, request, hook: at.starts_with("/lifecycle") })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn every_handler_that_connects_to_the_pod_is_found() {
        let headers = json!([{"name": "X-Tenant", "value": "red"}, {"name": "Accept", "value": "a/b"}]);
        let pod = json!({"spec": {
            "initContainers": [{"startupProbe": {"grpc": {"port": 9000}}, "livenessProbe": {"exec": {}}}],
            "containers": [{
                "ports": [{"containerPort": 1}, {"name": "web", "containerPort": 8080}],
                "startupProbe": {"tcpSocket": {"port": "unnamed"}},
                "livenessProbe": {"tcpSocket": {"port": "web"}},
                "readinessProbe": {"httpGet": {"port": "web", "path": "ready", "httpHeaders": headers}},
                "lifecycle": {
                    "postStart": {"httpGet": {"port": 80, "host": "192.0.2.1"}},
                    "preStop": {"httpGet": {"port": 443, "scheme": "HTTPS"}},
                },
            }],
        }});
        let found: Vec<_> = of_pod(&pod).into_iter().map(|p| (p.port, p.request, p.hook)).collect();
        let ready =
            ProbeRequest::Http { path: "/ready".into(), headers: vec![("x-tenant".into(), "red".into())] };
        assert_eq!(
            found,
            [
                (9000, ProbeRequest::Grpc, false),
                (8080, ProbeRequest::Tcp, false),
                (8080, ready, false),
                (443, ProbeRequest::Https, true)
            ]
        );
    }
}
