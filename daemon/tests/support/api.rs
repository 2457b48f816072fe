//! The fake API server inside a network namespace, and what the daemon has asked of it.

use daemon::host::sys::Namespace;
use serde_json::Value;
use test_support::{WAIT, api};

use super::BEFORE_RESYNC;

#[derive(Clone)]
pub struct FakeApi(api::FakeApi);

impl std::ops::Deref for FakeApi {
    type Target = api::FakeApi;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl FakeApi {
    /// Listens on a free port of `ip` in the namespace. Also returns the URL.
    pub fn start(namespace: &Namespace, ip: &'static str) -> (Self, String) {
        let listener = namespace.run(move || std::net::TcpListener::bind((ip, 0)).unwrap()).unwrap();
        listener.set_nonblocking(true).unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let api = api::FakeApi::lenient();
        api.serve(tokio::net::TcpListener::from_std(listener).unwrap());
        (Self(api), url)
    }

    pub fn get(&self, plural: &str, namespace: &str, name: &str) -> Option<Value> {
        self.object(plural, namespace, name)
    }

    pub fn delete(&self, plural: &str, namespace: &str, name: &str) {
        self.remove(plural, namespace, name);
    }

    /// Number of GETs of an object, given as `name` or `namespace/name`. An empty name counts POSTs of reviews.
    pub fn asked(&self, plural: &str, name: &str) -> usize {
        let (method, path) = match name.split_once('/') {
            Some((namespace, name)) => ("GET", format!("/{namespace}/{plural}/{name}")),
            None if name.is_empty() => ("POST", format!("/{plural}")),
            None => ("GET", format!("/{plural}/{name}")),
        };
        self.requests()
            .iter()
            .filter(|request| request.starts_with(method) && request.ends_with(&path))
            .count()
    }

    /// Waits for that many GETs of an object.
    pub async fn wait_asked(&self, plural: &str, name: &str, times: usize) {
        let asked = || self.asked(plural, name);
        let reached = WAIT.within(std::time::Duration::from_secs(60)).until(async || asked() >= times).await;
        assert!(reached, "{plural} {name}: {} GETs, expected {times}", asked());
    }

    /// Waits until the daemon's writes make a condition true for node n1.
    pub async fn wait_node(&self, what: &str, condition: impl Fn(&Value) -> bool) {
        let wait = self.wait_for(|| self.get("nodes", "", "n1").is_some_and(|node| condition(&node)));
        assert!(tokio::time::timeout(BEFORE_RESYNC, wait).await.is_ok(), "timed out: {what}");
    }

    /// Reasons of the events that the daemon created.
    pub fn reasons(&self) -> Vec<String> {
        let reason = |event: &Value| event["reason"].as_str().unwrap_or_default().to_owned();
        self.events().iter().map(reason).collect()
    }

    /// Number of the daemon's patches of cluster-scoped objects, such as its Node.
    pub fn writes(&self) -> usize {
        let counts = |request: &&String| request.starts_with("PATCH") && !request.contains("/namespaces/");
        self.requests().iter().filter(counts).count()
    }
}
