//! The state of BGP sessions and of the interconnection of clusters.

use crds::bgp::{SPEAKER, Session, Sessions};
use crds::interconnection::State;
use crds::keys;
use k8s_openapi::api::core::v1::{ConfigMap, Node};
use kube::ResourceExt;

/// For a node's speaker and each of its gateway pods: a name, whether all sessions are up, and a description.
pub(crate) fn sessions(node: &Node) -> Vec<(String, (bool, String))> {
    let text = node.annotations().get(keys::BGP_SESSIONS);
    let all: Sessions = text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
    let describe = |(holder, sessions): (String, Vec<Session>)| {
        let failures = Vec::from_iter(sessions.iter().filter_map(Session::failure));
        let (all, healthy) = (sessions.len(), failures.is_empty() && !sessions.is_empty());
        let count = format!("{}/{all} sessions established", all - failures.len());
        let name =
            if holder == SPEAKER { format!("node {}", node.name_any()) } else { format!("pod {holder}") };
        (name, (healthy, [vec![count], failures].concat().join("; ")))
    };
    all.into_iter().map(describe).collect()
}

/// The same for the cluster's zone, and for each route that it refuses. Nothing if interconnection is off.
pub(crate) fn interconnection(config: &ConfigMap) -> Vec<(String, (bool, String))> {
    let get = |key: &str| config.data.as_ref().and_then(|data| data.get(key)).map_or("", |text| text.trim());
    let name = format!("zone {}", get("az-name"));
    let state =
        config.annotations().get(keys::IC_STATE).and_then(|text| serde_json::from_str::<State>(text).ok());
    let Some(State { zones, routes, refused, problems, .. }) = state else {
        let silent =
            (name, (false, format!("not joined; see the events of ConfigMap {}", config.name_any())));
        return Vec::from_iter(get("enable-ic").eq_ignore_ascii_case("true").then_some(silent));
    };
    let detail = match (problems.is_empty(), zones.is_empty()) {
        (false, _) => problems.join("; "),
        (true, true) => "no other zone has a gateway".to_owned(),
        (true, false) => format!("connected to {}; prefixes routed: {routes}", zones.join(", ")),
    };
    let refused = refused.into_iter().map(|why| ("route".to_owned(), (false, why)));
    [(name, (problems.is_empty(), detail))].into_iter().chain(refused).collect()
}
