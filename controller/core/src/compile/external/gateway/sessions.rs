//! The BGP sessions of a gateway's pods, as their nodes report them.

use crds::bgp::{CONDITION, Session, Sessions};
use crds::keys;

use super::Replica;
use crate::compile::build::{report, rows};
use crate::compile::view::View;
use crate::model::compiled::{Facts, Gate};
use crate::model::kinds::HasKind;
use crate::model::validate::summary;
use crate::model::watched::{Node, Payload, Pod};

fn of(view: &dyn View, pod: &Pod) -> Vec<Session> {
    let sessions = || {
        let text = view.stores().named::<Node>(&pod.node)?.meta.annotations.get(keys::BGP_SESSIONS)?;
        serde_json::from_str::<Sessions>(text)
            .ok()?
            .remove(&format!("{}/{}", pod.meta.namespace, pod.meta.name))
    };
    sessions().unwrap_or_default()
}

/// The replicas that should get traffic: with BGP, those that have a session, if any has.
pub(super) fn preferred<'a>(view: &dyn View, replicas: &[Replica<'a>], bgp: bool) -> Vec<Replica<'a>> {
    let has_session = |it: &&Replica<'a>| bgp && of(view, it.pod).iter().any(|it| it.problem.is_empty());
    let connected = Vec::from_iter(replicas.iter().filter(has_session).cloned());
    if connected.is_empty() { replicas.to_vec() } else { connected }
}

/// States whether every replica has all its sessions. Without BGP, there is no such condition.
pub(super) fn condition<T: HasKind + Payload>(
    view: &dyn View,
    gateway: &T,
    (replicas, bgp): (&[Replica<'_>], bool),
    facts: &mut Facts,
) {
    let mut problems =
        Vec::from_iter(replicas.is_empty().then(|| "the gateway has no running pod".to_owned()));
    for pod in replicas.iter().map(|replica| replica.pod).filter(|_| bgp) {
        let (sessions, name) = (of(view, pod), &pod.meta.name);
        problems.extend(sessions.is_empty().then(|| format!("pod {name} has no session")));
        problems.extend(sessions.iter().filter_map(Session::failure).map(|it| format!("pod {name}, {it}")));
    }
    let message = summary(&problems);
    let why = match &message {
        _ if !bgp => ("", ""),
        Some(message) => ("SessionDown", &**message),
        None => ("SessionsEstablished", ""),
    };
    let (object, uid) = (report::reference(gateway), &gateway.meta().uid);
    rows::condition(facts, &object, uid, Gate::Now, (CONDITION, message.is_none()), why);
}
