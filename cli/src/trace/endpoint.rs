//! Resolves the two ends of a trace from Kubernetes objects.

use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use crds::hints::{self, Hints};
use crds::keys;
use serde_json::Value;

use super::Hop;
use super::packet::Protocol;
use crate::kubectl::{Cluster, field, items};

/// A pod's default interface, or a node's `ovn0`.
#[derive(Clone, Debug, Default)]
pub(super) struct Port {
    /// `Pod` or `Node`.
    pub(super) kind: &'static str,
    pub(super) name: String,
    /// Empty for a pod that is not scheduled.
    pub(super) node: String,
    /// The logical switch port.
    pub(super) logical: String,
    pub(super) object: Value,
}

impl Port {
    /// `[NAMESPACE/]POD` or `node//NODE`. A host-network pod stands for its node.
    pub(super) fn named(cluster: &Cluster, text: &str) -> Result<Self> {
        if let Some(node) = text.strip_prefix("node//") {
            return Self::node(cluster, node);
        }
        let (namespace, name) = cluster.qualify(text);
        let pod = cluster.find("pod", &namespace, name)?;
        Self::pod(cluster, pod.with_context(|| format!("pod {name} not found in namespace {namespace}"))?)
    }

    fn node(cluster: &Cluster, name: &str) -> Result<Self> {
        let object = cluster.find("node", "", name)?.with_context(|| format!("node {name} not found"))?;
        Ok(Self {
            kind: "Node",
            name: name.into(),
            node: name.into(),
            logical: crds::names::node_port(name),
            object,
        })
    }

    fn pod(cluster: &Cluster, object: Value) -> Result<Self> {
        let node = field(&object, "/spec/nodeName").to_owned();
        if object["spec"]["hostNetwork"] == true && !node.is_empty() {
            return Self::node(cluster, &node);
        }
        let (namespace, name) = (field(&object, "/metadata/namespace"), field(&object, "/metadata/name"));
        let owner = object["metadata"]["annotations"][keys::VIRTUAL_MACHINE].as_str().unwrap_or(name);
        let (name, logical) =
            (format!("{namespace}/{name}"), crds::names::pod_port(owner, namespace, keys::DEFAULT_PROVIDER));
        Ok(Self { kind: "Pod", name, node, logical, object })
    }

    /// The pod or node behind a logical switch port, if it is a default interface.
    pub(super) fn behind(cluster: &Cluster, logical: &str, source: &Self) -> Result<Option<Self>> {
        if logical == source.logical {
            return Ok(Some(source.clone()));
        }
        let Some(ip) = cluster.find("ips.kubeovn.io", "", logical)? else { return Ok(None) };
        let (namespace, name) = (field(&ip, "/spec/namespace"), field(&ip, "/spec/podName"));
        if namespace.is_empty() {
            return logical.strip_prefix("node-").map(|node| Self::node(cluster, node)).transpose();
        }
        let port = cluster.find("pod", namespace, name)?.map(|pod| Self::pod(cluster, pod)).transpose()?;
        Ok(port.filter(|port| port.logical == logical))
    }

    pub(super) fn annotation(&self, key: &str) -> &str {
        self.object["metadata"]["annotations"][key].as_str().unwrap_or_default()
    }

    /// The address of that family in an annotation such as `ip_address` or `gateway`.
    pub(super) fn address(&self, key: &str, ipv6: bool) -> Option<IpAddr> {
        let mut addresses = self.annotation(key).split(',').filter_map(|text| text.parse::<IpAddr>().ok());
        addresses.find(|address| address.is_ipv6() == ipv6)
    }

    /// Its address in the family of `peer`, and its node.
    pub(super) fn place(&self, peer: IpAddr) -> String {
        let address = self.address(keys::IP_ADDRESS, peer.is_ipv6());
        let address = address.map(|address| address.to_string()).unwrap_or_default();
        if self.kind == "Node" {
            format!("{address} on ovn0")
        } else {
            format!("{address} on node {}", self.node)
        }
    }
}

/// Where the packet is sent.
#[derive(Debug, Default)]
pub(super) struct Destination {
    pub(super) address: Option<IpAddr>,
    pub(super) port: Option<Port>,
    service: Option<Value>,
}

impl Destination {
    pub(super) fn find(cluster: &Cluster, text: &str, source: &Port, ipv6: bool) -> Result<Self> {
        let ipv6 = ipv6 || source.address(keys::IP_ADDRESS, false).is_none();
        if let Ok(address) = text.parse::<IpAddr>() {
            let has = |service: &Value| cluster_ips(service).any(|ip| ip == address);
            let service = cluster.list(&["services", "--all-namespaces"])?.into_iter().find(has);
            return Ok(Self { address: Some(address), port: None, service });
        }
        let Some(service) = text.strip_prefix("svc/").or_else(|| text.strip_prefix("service/")) else {
            let port = Port::named(cluster, text);
            // A name that is no pod's may be a Service's.
            let Ok(port) = port else {
                return Self::service(cluster, text, ipv6).or(port.map(|_| Self::default()));
            };
            if port.kind == "Node" && !text.starts_with("node//") {
                // A host-network pod has its node's own address, not that of ovn0.
                let internal =
                    items(&port.object["status"]["addresses"]).filter(|it| it["type"] == "InternalIP");
                let addresses = internal.filter_map(|it| field(it, "/address").parse::<IpAddr>().ok());
                return Ok(Self {
                    address: addresses.max_by_key(|ip| ip.is_ipv6() == ipv6),
                    ..Self::default()
                });
            }
            return Ok(Self {
                address: port.address(keys::IP_ADDRESS, ipv6),
                port: Some(port),
                service: None,
            });
        };
        Self::service(cluster, service, ipv6)
    }

    fn service(cluster: &Cluster, text: &str, ipv6: bool) -> Result<Self> {
        let (namespace, name) = cluster.qualify(text);
        let service = cluster.find("service", &namespace, name)?;
        let service =
            service.with_context(|| format!("Service {name} not found in namespace {namespace}"))?;
        let address = cluster_ips(&service).max_by_key(|ip| ip.is_ipv6() == ipv6);
        ensure!(address.is_some(), "Service {namespace}/{name} has no ClusterIP; trace to one of its pods");
        Ok(Self { address, port: None, service: Some(service) })
    }

    pub(super) fn ip(&self) -> Result<IpAddr> {
        self.address.context("the destination has no address of that family")
    }

    pub(super) fn service_name(&self) -> Option<String> {
        let service = self.service.as_ref()?;
        Some(format!("{}/{}", field(service, "/metadata/namespace"), field(service, "/metadata/name")))
    }

    pub(super) fn default_protocol(&self) -> Option<Protocol> {
        transport(self.service.as_ref()?.pointer("/spec/ports/0")?)
    }

    /// ovn-trace cannot expand the per-node backends of a Service with `internalTrafficPolicy: Local` or topology
    /// hints, so this replaces the destination with a backend for the source's node, or with none.
    pub(super) fn resolve_local_service(
        &mut self,
        cluster: &Cluster,
        source: &Port,
        protocol: &mut Protocol,
    ) -> Result<Option<Hop>> {
        let (Some(service), Some(name)) = (&self.service, self.service_name()) else { return Ok(None) };
        let port = items(&service["spec"]["ports"]).find(|port| transport(port) == Some(*protocol));
        let local = service["spec"]["internalTrafficPolicy"] == "Local";
        let Some(port) = port.filter(|_| local || service["spec"]["sessionAffinity"] != "ClientIP") else {
            return Ok(None);
        };
        let selector = format!("--selector=kubernetes.io/service-name={}", field(service, "/metadata/name"));
        let slices = cluster.list(&[
            "endpointslices",
            "--namespace",
            field(service, "/metadata/namespace"),
            &selector,
        ])?;
        let ipv6 = self.ip()?.is_ipv6();
        let mut ready = Vec::new();
        for slice in &slices {
            let target = items(&slice["ports"]).find(|target| field(target, "/name") == field(port, "/name"));
            let usable = |endpoint: &&Value| {
                endpoint["conditions"]["ready"] != false && (!local || endpoint["nodeName"] == source.node)
            };
            ready.extend(items(&slice["endpoints"]).filter(usable).filter_map(|endpoint| {
                let address = field(endpoint, "/addresses/0")
                    .parse()
                    .ok()
                    .filter(|ip: &IpAddr| ip.is_ipv6() == ipv6)?;
                Some(((address, transport(target?)?), Hints::of(&endpoint["hints"])))
            }));
        }
        if !local {
            if ready.iter().all(|(_, hints)| hints.is_none()) {
                return Ok(None);
            }
            let node = Port::node(cluster, &source.node)?.object;
            let zone = node["metadata"]["labels"][hints::ZONE_LABEL].as_str().unwrap_or_default();
            hints::retain_closest(&mut ready, |(_, hints)| hints.as_deref(), &source.node, zone);
        }
        let backend = ready.first().map(|(backend, _)| *backend);
        *self = Self { address: backend.map(|(address, _)| address), ..Self::default() };
        let detail = match backend {
            Some((address, target)) => {
                *protocol = target;
                format!("{} backend {address}", if local { "local" } else { "closest" })
            }
            None => format!("internalTrafficPolicy is Local, and node {} has no ready endpoint", source.node),
        };
        Ok(Some(Hop::new("Service", &name, detail)))
    }
}

fn cluster_ips(service: &Value) -> impl Iterator<Item = IpAddr> {
    items(&service["spec"]["clusterIPs"]).filter_map(|ip| ip.as_str()?.parse().ok())
}

/// The protocol and number of a Service's or EndpointSlice's port.
fn transport(port: &Value) -> Option<Protocol> {
    Protocol::transport(&field(port, "/protocol").to_lowercase(), u16::try_from(port["port"].as_u64()?).ok()?)
}
