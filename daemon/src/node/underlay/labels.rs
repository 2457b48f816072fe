//! Reports the state of provider networks as node labels, events and an annotation on the daemon's pod.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::network::Ready;
use super::run::Underlay;
use crate::kube::{EventType, ObjectRef, annotate_pod, label_node};
use crate::node::init::StepError;

/// The state of a provider network on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// It works here.
    Ready(Ready),
    /// Its setup failed.
    Failed(StepError),
    /// The node is not a member.
    Excluded,
    /// The network was deleted.
    Gone,
}

/// Labels of a network on its node.
const NAMES: [&str; 5] = ["ready", "interface", "mtu", "vlan_interfaces", "exclude"];

fn key(network: &str, name: &str) -> String {
    crds::keys::provider_network_key(network, name)
}

/// The node labels for a state; `None` removes a label.
pub(super) fn labels(network: &str, state: &State) -> BTreeMap<String, Option<String>> {
    let mut wanted: BTreeMap<String, Option<String>> =
        NAMES.iter().map(|name| (key(network, name), None)).collect();
    let mut say = |name: &str, value: String| wanted.insert(key(network, name), Some(value));
    match state {
        State::Ready(ready) => {
            say("ready", "true".to_owned());
            say("interface", ready.interface.clone());
            say("mtu", ready.mtu.to_string());
            if ready.vlan_interfaces {
                say("vlan_interfaces", "true".to_owned());
            }
        }
        State::Excluded => {
            say("exclude", "true".to_owned());
        }
        State::Failed(_) | State::Gone => {}
    }
    wanted
}

/// The networks that appear in `labels`.
pub(super) fn labelled(labels: &BTreeMap<String, String>) -> BTreeSet<String> {
    let network = |key: &String| Some(key.split_once(".provider-network.kubernetes.io/")?.0.to_owned());
    labels.keys().filter_map(network).collect()
}

impl Underlay {
    /// Publishes all states and returns whether the labels were written.
    pub(super) async fn report(&mut self, states: &BTreeMap<String, State>) -> bool {
        let own = self.context.cluster.own_node.get();
        let Some(node) = own.objects.values().next() else { return true };
        let (mut changes, mut changed) = (BTreeMap::new(), BTreeSet::new());
        for (network, state) in states {
            let mut wanted = labels(network, state);
            wanted.retain(|key, value| node.labels.get(key) != value.as_ref());
            if !wanted.is_empty() {
                changed.insert(network.as_str());
            }
            changes.append(&mut wanted);
        }
        let mut ok = true;
        if !changes.is_empty()
            && let Some(client) = &self.context.client
            && let Err(error) = label_node(client, &self.context.node, &changes).await
        {
            tracing::warn!(error = %error, "failed to write provider network labels; retrying");
            ok = false;
        }
        for (network, state) in states {
            if self.reported.get(network) != Some(state) {
                self.report_one(network, state, changed.contains(network.as_str())).await;
            }
        }
        self.reported.clone_from(states);
        self.reported.retain(|_, state| *state != State::Gone);
        ok
    }

    /// Reports one network's state. Success is an event only if the labels changed, so a restart repeats none.
    async fn report_one(&self, network: &str, state: &State, changed: bool) {
        let uid =
            self.context.cluster.provider_networks.object(&network.into()).map(|object| object.uid.clone());
        let object = ObjectRef {
            api_version: "kubeovn.io/v1",
            kind: "ProviderNetwork",
            namespace: String::new(),
            name: network.to_owned(),
            uid: uid.unwrap_or_default(),
        };
        let message = match state {
            State::Ready(ready) => {
                tracing::info!(network, nic = ready.interface, mtu = ready.mtu, "provider network is ready");
                if changed {
                    let message =
                        format!("node {}: interface {} is bridged", self.context.node, ready.interface);
                    self.context.recorder.record(
                        object,
                        EventType::Normal,
                        "InitOVSBridgeSucceeded",
                        message,
                    );
                }
                None
            }
            State::Failed(reason) => {
                let why = match reason.remedy.as_str() {
                    "" => reason.reason.clone(),
                    remedy => format!("{} ({remedy})", reason.reason),
                };
                tracing::warn!(network, why, "provider network setup failed");
                let message = format!("node {}: {why}", self.context.node);
                self.context.recorder.record(object, EventType::Warning, "InitOVSBridgeFailed", message);
                Some(why)
            }
            State::Excluded | State::Gone => None,
        };
        let (text, known) = match state {
            State::Ready(_) => ("ready", true),
            State::Failed(_) => ("failed", true),
            State::Excluded => ("excluded", true),
            State::Gone => ("gone", false),
        };
        self.context.feed.say(
            "provider-network",
            json!({"network": network, "state": text, "known": known, "error": message}),
        );
        self.annotate(network, message).await;
    }

    /// Puts the error on the daemon's pod, from which the controller copies it to the status.
    async fn annotate(&self, network: &str, message: Option<String>) {
        let env = &self.flags.env;
        let (Some(client), Some(pod), Some(namespace)) =
            (&self.context.client, &env.pod_name, &env.pod_namespace)
        else {
            return;
        };
        let change = BTreeMap::from([(key(network, "err_mesg"), message)]);
        if let Err(error) = annotate_pod(client, namespace, pod, &change).await {
            tracing::debug!(error = %error, "failed to annotate the daemon's pod with the error");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn said(state: &State) -> Vec<(String, String)> {
        labels("net1", state)
            .into_iter()
            .filter_map(|(key, value)| Some((key.rsplit_once('/')?.1.to_owned(), value?)))
            .collect()
    }

    #[test]
    fn labels_reflect_the_network_state() {
        let pair = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        let ready = State::Ready(Ready { interface: "eth1".into(), mtu: 9000, vlan_interfaces: false });
        assert_eq!(said(&ready), [pair("interface", "eth1"), pair("mtu", "9000"), pair("ready", "true")]);
        assert_eq!(said(&State::Excluded), [pair("exclude", "true")]);
        assert!(
            said(&State::Failed(StepError::new("x", "y", "z"))).is_empty() && said(&State::Gone).is_empty()
        );
        assert_eq!(labels("net1", &State::Gone).len(), 5, "all are taken away");
        let node = [("net1.provider-network.kubernetes.io/ready", "true"), ("kubernetes.io/os", "linux")];
        let node = node.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        assert_eq!(labelled(&node), BTreeSet::from(["net1".to_owned()]));
    }
}
