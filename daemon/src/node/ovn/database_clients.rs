//! Follows the pods of the namespaces that may connect to OVN's databases. They can be on any node.

use std::collections::{BTreeMap, BTreeSet};

use crds::{keys, net};
use futures::StreamExt;
use ipnet::IpNet;
use k8s_openapi::api::core::v1::Pod;
use kube::core::{ApiResource, DynamicObject};
use kube::runtime::WatchStreamExt;
use kube::runtime::watcher::{Config, Event, watcher};
use kube::{Api, Client, ResourceExt};
use tokio::sync::watch;

/// Addresses by pod name.
type Pods = BTreeMap<String, Vec<IpNet>>;

/// Publishes their addresses once every namespace is listed, so that a restart cuts no connection.
pub(crate) async fn follow(
    client: Client,
    namespaces: String,
    router: String,
    published: watch::Sender<Option<BTreeSet<IpNet>>>,
) {
    let namespaces = BTreeSet::from_iter(crds::spelling::entries(&namespaces).map(str::to_owned));
    let mut events = futures::stream::SelectAll::new();
    for (index, namespace) in namespaces.iter().enumerate() {
        // A typed watch would compile a decoder for all the fields of a Pod.
        let api =
            Api::<DynamicObject>::namespaced_with(client.clone(), namespace, &ApiResource::erase::<Pod>(&()));
        let pods = watcher(api, Config::default());
        events.push(pods.default_backoff().map(move |event| (index, event)).boxed());
    }
    let mut listed = BTreeMap::<usize, Pods>::new();
    let mut listing = BTreeMap::<usize, Pods>::new();
    loop {
        let all = (listed.len() == namespaces.len())
            .then(|| listed.values().flat_map(Pods::values).flatten().copied().collect());
        published.send_if_modified(|old| std::mem::replace(old, all) != *old);
        let Some((index, event)) = events.next().await else { return std::future::pending().await };
        match event {
            Ok(Event::Init) => drop(listing.remove(&index)),
            Ok(Event::InitApply(pod)) => {
                drop(listing.entry(index).or_default().insert(pod.name_any(), addresses(&pod, &router)))
            }
            Ok(Event::InitDone) => drop(listed.insert(index, listing.remove(&index).unwrap_or_default())),
            Ok(Event::Apply(pod)) => {
                drop(listed.entry(index).or_default().insert(pod.name_any(), addresses(&pod, &router)))
            }
            Ok(Event::Delete(pod)) => drop(listed.entry(index).or_default().remove(&pod.name_any())),
            Err(error) => {
                tracing::warn!(%error, "failed to watch the pods that may use the databases; retrying")
            }
        }
    }
}

/// The address of a finished pod, or of one in a custom VPC, may be another pod's in the default VPC.
fn addresses(pod: &DynamicObject, router: &str) -> Vec<IpNet> {
    let annotation = |key: &str| pod.annotations().get(key).map_or("", String::as_str);
    let phase = pod.data["status"]["phase"].as_str();
    if matches!(phase, Some("Succeeded" | "Failed"))
        || annotation(keys::ALLOCATED) != "true"
        || !["", router].contains(&annotation(keys::LOGICAL_ROUTER))
    {
        return Vec::new();
    }
    net::parse_dual_ips(annotation(keys::IP_ADDRESS)).unwrap_or_default().iter().map(IpNet::from).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_addresses_that_a_pod_holds_in_the_default_vpc_count() {
        let count = |phase: &str, allocated: &str, router: &str| {
            let annotations = json!({keys::ALLOCATED: allocated, keys::LOGICAL_ROUTER: router, keys::IP_ADDRESS: "10.16.0.9,fd00::9"});
            let pod = json!({"metadata": {"annotations": annotations}, "status": {"phase": phase}});
            addresses(&serde_json::from_value(pod).unwrap(), "ovn-cluster").len()
        };
        assert_eq!(count("Pending", "true", "ovn-cluster"), 2);
        assert_eq!(count("Pending", "", "ovn-cluster"), 0);
        assert_eq!(count("Succeeded", "true", "ovn-cluster"), 0);
        assert_eq!(count("Running", "true", "blue"), 0);
    }
}
