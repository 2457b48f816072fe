use std::collections::VecDeque;
use std::sync::Mutex;

use hyper::{Request, Response};
use kube::Client;
use kube::client::Body;
use serde_json::{Value, json};
use test_support::within;
use tokio_util::task::AbortOnDropHandle;

use super::super::cluster::resource;
use super::super::views::{NodeView, SubnetView};
use super::*;

/// What an API server answers, one request after another: a status with a body.
#[derive(Clone, Default)]
struct Script(Arc<Mutex<VecDeque<(u16, String)>>>);

impl Script {
    fn then(&self, code: u16, body: &Value) {
        self.0.lock().unwrap().push_back((code, body.to_string()));
    }

    fn refuse(&self, code: u16) {
        self.then(
            code,
            &json!({"kind": "Status", "status": "Failure", "reason": "", "message": "no", "code": code}),
        );
    }

    fn list(&self, names: &[&str]) {
        let items =
            names.iter().map(|name| json!({"metadata": {"name": name}, "spec": {"cidrBlock": "10.0.0.0/8"}}));
        self.then(200, &json!({"metadata": {"resourceVersion": "1"}, "items": items.collect::<Vec<_>>()}));
    }

    /// Watches a kind against the scripted responses. After the last one the server blocks until more are added.
    fn follow(&self, bounds: Bounds) -> (Arc<Reflector<SubnetView>>, AbortOnDropHandle<()>) {
        let script = self.0.clone();
        let service = tower::service_fn(move |_: Request<Body>| {
            let script = script.clone();
            async move {
                let next = || script.lock().unwrap().pop_front();
                let (code, body) = loop {
                    match next() {
                        Some(next) => break next,
                        None => tokio::time::sleep(Duration::from_millis(2)).await,
                    }
                };
                Response::builder().status(code).body(Body::from(body.into_bytes()))
            }
        });
        let api =
            Api::all_with(Client::new(service, "default"), &resource(crds::GROUP, "v1", "Subnet", "subnets"));
        let kind = Reflector::<SubnetView> { bounds, ..Reflector::new("subnets").optional() };
        let kind = Arc::new(kind);
        let followed = kind.clone();
        let task = async move {
            followed.follow(api, watcher::Config::default(), CancellationToken::new()).await;
        };
        (kind, AbortOnDropHandle::new(tokio::spawn(task)))
    }
}

async fn until(mut holds: impl FnMut() -> bool) {
    assert!(within(30).every(Duration::from_millis(2)).until(async || holds()).await, "timed out");
}

fn names(kind: &Reflector<SubnetView>) -> Vec<String> {
    kind.get().objects.keys().map(|key| key.to_string()).collect()
}

/// Short bounds: for a known kind, the second refusal is final.
fn short() -> Bounds {
    Bounds { forbidden: Duration::ZERO, gone: Duration::from_nanos(1), again: Duration::from_secs(1) }
}

#[tokio::test]
async fn a_refused_watch_keeps_its_objects_and_resumes() {
    let script = Script::default();
    script.list(&["a", "b"]);
    for _ in 0..3 {
        script.refuse(403);
    }
    let (kind, _task) = script.follow(short());
    until(|| kind.status().breaks == 3).await;
    assert_eq!(names(&kind), ["a", "b"]);
    // The watch resumes without a relist.
    let gone = json!({"metadata": {"name": "b", "resourceVersion": "2"}});
    script.then(200, &json!({"type": "DELETED", "object": gone}));
    until(|| names(&kind) == ["a"]).await;
    assert_eq!(kind.status().refused, None);
}

#[tokio::test]
async fn a_kind_stays_unsynced_while_the_first_list_is_refused() {
    let script = Script::default();
    script.refuse(403);
    let (kind, _task) = script.follow(Bounds::default());
    until(|| kind.unknown() == Some(Unknown { kind: "subnets", refused: Some(403) })).await;
    assert!(!kind.get().settled() && kind.forbidden().is_some());
    script.list(&["a"]);
    until(|| kind.synced()).await;
    assert_eq!((names(&kind), kind.unknown(), kind.forbidden()), (vec!["a".to_owned()], None, None));
}

#[tokio::test]
async fn a_forbidden_kind_is_settled_but_not_synced() {
    let script = Script::default();
    script.refuse(403);
    let (kind, _task) = script.follow(short());
    until(|| kind.get().denied).await;
    assert!(!kind.synced() && kind.unknown().is_none() && kind.forbidden().is_some());
    // Access is granted.
    script.list(&["a"]);
    until(|| kind.synced()).await;
    assert!(!kind.get().denied && names(&kind) == ["a"]);
}

#[tokio::test]
async fn a_kind_that_comes_goes_and_comes_again_is_listed_each_time() {
    let script = Script::default();
    script.refuse(404);
    script.list(&["a"]);
    let (kind, _task) = script.follow(short());
    until(|| names(&kind) == ["a"]).await;
    script.refuse(404);
    script.refuse(404);
    until(|| names(&kind).is_empty()).await;
    script.list(&["b"]);
    until(|| names(&kind) == ["b"]).await;
}

/// Kubernetes 1.29 and 1.30 cannot select Services by type.
#[tokio::test]
async fn services_are_watched_without_a_selector_that_the_server_rejects() {
    let service = tower::service_fn(async |request: Request<Body>| {
        let query = request.uri().query().unwrap_or_default();
        let (code, body) = if query.contains("spec.type") {
            (
                400,
                json!({"kind": "Status", "status": "Failure", "reason": "BadRequest", "message": "", "code": 400}),
            )
        } else if query.contains("watch=") {
            std::future::pending().await
        } else {
            (200, json!({"metadata": {"resourceVersion": "1"}, "items": []}))
        };
        Response::builder().status(code).body(Body::from(body.to_string().into_bytes()))
    });
    let cluster = Arc::new(crate::kube::Cluster::default());
    let scope = crate::kube::WatchScope { node: "n1", external_gateway_namespace: "kube-system" };
    let client = Client::new(service, "default");
    let _watches = crate::kube::spawn_watches(&client, scope, &cluster, &CancellationToken::new());
    until(|| cluster.services.synced() && cluster.unknown().is_empty()).await;
}

fn node(name: &str, address: &str) -> NodeView {
    NodeView { name: name.into(), internal_ips: vec![address.parse().unwrap()], ..NodeView::default() }
}

#[test]
fn equal_content_wakes_no_subscriber() {
    let nodes = Reflector::<NodeView>::new("nodes");
    nodes.put("a".into(), Some(node("a", "10.0.0.1")));
    let mut receiver = nodes.subscribe();
    nodes.put("a".into(), Some(node("a", "10.0.0.1")));
    nodes.put("b".into(), None);
    assert!(!receiver.has_changed().unwrap());
    nodes.put("a".into(), Some(node("a", "10.0.0.2")));
    assert!(receiver.has_changed().unwrap());
    receiver.mark_unchanged();
    let held = receiver.borrow().objects.clone();
    nodes.put("a".into(), None);
    // A snapshot is immutable.
    assert_eq!(held.len(), 1);
    assert!(nodes.get().objects.is_empty());
}

#[test]
fn a_relist_delivers_deletions() {
    let nodes = Reflector::<NodeView>::new("nodes");
    nodes.put("gone".into(), Some(node("gone", "10.0.0.1")));
    nodes.replace(BTreeMap::from([("kept".into(), node("kept", "10.0.0.2"))]));
    let state = nodes.get();
    assert!(state.synced);
    assert_eq!(state.objects.keys().map(|key| &**key).collect::<Vec<_>>(), ["kept"]);
}

#[tokio::test]
async fn a_bad_object_is_counted_and_left_out() {
    let read = |text: &'static str| {
        projecting::<SubnetView, _>(async move { serde_json::from_str::<Watched>(text).unwrap() })
    };
    let subnets = Reflector::<SubnetView>::new("subnets");
    let bad = read(r#"{"spec": 3}"#).await;
    assert!(subnets.take(bad).is_none());
    assert_eq!(subnets.status().undecodable, 1);
    let good = read(r#"{"metadata": {"name": "s"}, "spec": {"cidrBlock": "10.16.0.0/16"}}"#).await;
    assert!(subnets.take(good).unwrap().1.is_some());
}
