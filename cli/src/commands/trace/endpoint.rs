//! Resolves the two ends of a trace from Kubernetes objects.

use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use crds::global_services::IMPORT_LABEL;
use crds::hints::{self, Hints};
use crds::keys;
use k8s_openapi::api::core::v1::{Node, Pod, Service, ServicePort};
use k8s_openapi::api::discovery::v1::{Endpoint, EndpointSlice};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::json;

use super::Hop;
use super::packet::Protocol;
use crate::cluster::{Cluster, MetaExt, Nic, PodExt, Target};

/// A pod's interface, or a node's `ovn0`.
#[derive(Clone, Debug, Default)]
pub(super) struct Port {
    /// `Pod` or `Node`.
    pub(super) kind: &'static str,
    pub(super) name: String,
    /// Empty for a pod that is not scheduled.
    pub(super) node: String,
    /// The logical switch port.
    pub(super) logical: String,
    /// An attachment's annotations are under the keys of the default interface.
    pub(super) metadata: ObjectMeta,
    /// A pod's `status.phase`.
    pub(super) phase: String,
    /// Whether a pod's status has an address.
    pub(super) has_ip: bool,
    /// A node's own addresses.
    pub(super) internal_ips: Vec<IpAddr>,
}

impl Port {
    /// `node//NODE`, or as for [`Cluster::target`]. A host-network pod stands for its node.
    pub(super) fn named(cluster: &Cluster, text: &str) -> Result<Self> {
        Self::named_from(cluster, text, None)
    }

    /// Without a named interface, this selects the first one in the VPC of `source`, or else the first.
    fn named_from(cluster: &Cluster, text: &str, source: Option<&Self>) -> Result<Self> {
        if let Some(node) = text.strip_prefix("node//") {
            return Self::node(cluster, node);
        }
        let Target { pod, nic } = cluster.target(text)?;
        ensure!(
            nic.as_ref().is_none_or(Nic::is_ovn),
            "{text} is another plugin's interface, which OVN does not see"
        );
        let is_near = |nic: &Nic| {
            let vpc =
                pod.metadata.annotation(&keys::pod_key(&nic.provider, "logical_router")).unwrap_or_default();
            source
                .is_none_or(|source| source.kind == "Node" || source.annotation(keys::LOGICAL_ROUTER) == vpc)
        };
        let nic =
            nic.or_else(|| Nic::all(&pod).into_iter().filter(Nic::is_ovn).min_by_key(|nic| !is_near(nic)));
        Self::pod(cluster, pod, nic.as_ref().map_or(keys::DEFAULT_PROVIDER, |nic| &nic.provider))
    }

    fn node(cluster: &Cluster, name: &str) -> Result<Self> {
        let node = cluster.find::<Node>("", name)?.with_context(|| format!("node {name} not found"))?;
        let addresses = node.status.and_then(|status| status.addresses).unwrap_or_default();
        let internal = addresses.iter().filter(|it| it.type_ == "InternalIP");
        Ok(Self {
            kind: "Node",
            name: name.into(),
            node: name.into(),
            logical: crds::names::node_port(name),
            metadata: node.metadata,
            internal_ips: internal.filter_map(|it| it.address.parse().ok()).collect(),
            ..Self::default()
        })
    }

    fn pod(cluster: &Cluster, mut pod: Pod, provider: &str) -> Result<Self> {
        let node = pod.node_name().to_owned();
        if pod.is_host_network() && !node.is_empty() {
            return Self::node(cluster, &node);
        }
        if provider != keys::DEFAULT_PROVIDER {
            let (own, all) =
                (keys::pod_key(provider, ""), pod.metadata.annotations.take().unwrap_or_default());
            let renamed = all.into_iter().filter_map(|(key, value)| match key.strip_prefix(&own) {
                Some(name) => Some((keys::pod_key(keys::DEFAULT_PROVIDER, name), value)),
                None => (key == keys::VPC_NAT_GW).then_some((key, value)),
            });
            pod.metadata.annotations = Some(renamed.collect());
        }
        let owner = pod.metadata.annotation(keys::VIRTUAL_MACHINE).unwrap_or(pod.metadata.name());
        Ok(Self {
            kind: "Pod",
            name: pod.metadata.full_name(),
            node,
            logical: crds::names::pod_port(owner, pod.metadata.namespace(), provider),
            has_ip: pod.has_ip(),
            phase: pod.status.and_then(|status| status.phase).unwrap_or_default(),
            metadata: pod.metadata,
            internal_ips: Vec::new(),
        })
    }

    /// The pod or node behind a logical switch port, unless that is the external one of a gateway.
    pub(super) fn behind(cluster: &Cluster, logical: &str, source: &Self) -> Result<Option<Self>> {
        if logical == source.logical {
            return Ok(Some(source.clone()));
        }
        let Some(ip) = cluster.find::<crds::Ip>("", logical)? else { return Ok(None) };
        let (namespace, name) = (&ip.spec.namespace, &ip.spec.pod_name);
        if namespace.is_empty() {
            return logical.strip_prefix("node-").map(|node| Self::node(cluster, node)).transpose();
        }
        let pod = match &*ip.spec.pod_type {
            "VirtualMachine" => cluster.vm(namespace, name, None)?.map(|target| target.pod),
            _ => cluster.find::<Pod>(namespace, name)?,
        };
        let provider = crds::names::provider_in(logical, name, namespace).unwrap_or(keys::DEFAULT_PROVIDER);
        let is_external = |pod: &Pod| {
            let is_it = |nic: &Nic| nic.provider == provider && nic.name == crds::gateway::EXTERNAL_INTERFACE;
            let of_gateway =
                [keys::VPC_NAT_GW_LABEL, keys::VPC_EGRESS_GATEWAY_LABEL].map(|key| pod.metadata.label(key));
            of_gateway != [None; 2] && Nic::all(pod).iter().any(is_it)
        };
        let port =
            pod.filter(|pod| !is_external(pod)).map(|pod| Self::pod(cluster, pod, provider)).transpose()?;
        Ok(port.filter(|port| port.logical == logical))
    }

    pub(super) fn annotation(&self, key: &str) -> &str {
        self.metadata.annotation(key).unwrap_or_default()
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
    service: Option<Service>,
}

impl Destination {
    pub(super) fn find(cluster: &Cluster, text: &str, source: &Port, ipv6: bool) -> Result<Self> {
        let ipv6 = ipv6 || source.address(keys::IP_ADDRESS, false).is_none();
        if let Ok(address) = text.parse::<IpAddr>() {
            let has =
                |service: &Service| cluster_ips(service).chain(ingress_ips(service)).any(|ip| ip == address);
            let service = cluster.list_all()?.into_iter().find(has);
            return Ok(Self { address: Some(address), port: None, service });
        }
        if let Some((name, namespace)) =
            text.strip_suffix(".svc.clusterset.local").and_then(|it| it.split_once('.'))
        {
            let selector = format!("--selector={IMPORT_LABEL}={name}");
            let service = cluster.list::<Service>(&["--namespace", namespace, &selector])?.pop();
            let service = service
                .with_context(|| format!("ServiceImport {namespace}/{name} is missing or headless"))?;
            return Self::service(cluster, &service.metadata.full_name(), ipv6);
        }
        let Some(service) = text.strip_prefix("svc/").or_else(|| text.strip_prefix("service/")) else {
            let port = Port::named_from(cluster, text, Some(source));
            // A name that is no pod's may be a Service's.
            let Ok(port) = port else {
                return Self::service(cluster, text, ipv6).or(port.map(|_| Self::default()));
            };
            if port.kind == "Node" && !text.starts_with("node//") {
                // A host-network pod has its node's own address, not that of ovn0.
                let address = port.internal_ips.into_iter().max_by_key(|ip| ip.is_ipv6() == ipv6);
                return Ok(Self { address, ..Self::default() });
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
        let service = cluster.find(&namespace, name)?;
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
        Some(self.service.as_ref()?.metadata.full_name())
    }

    /// Whether it is a Service's LoadBalancer address.
    pub(super) fn is_load_balancer(&self) -> bool {
        self.service.iter().flat_map(ingress_ips).any(|ip| Some(ip) == self.address)
    }

    /// The ServiceImport whose addresses the Service holds.
    pub(super) fn import(&self) -> Option<Hop> {
        let metadata = &self.service.as_ref()?.metadata;
        let name = format!("{}/{}", metadata.namespace(), metadata.label(IMPORT_LABEL)?);
        Some(Hop::new("ServiceImport", &name, self.address?.to_string()))
    }

    pub(super) fn default_protocol(&self) -> Option<Protocol> {
        service_transport(self.service.as_ref()?.spec.as_ref()?.ports.as_ref()?.first()?)
    }

    /// ovn-trace cannot expand the per-node backends of a Service with `internalTrafficPolicy: Local` or topology
    /// hints, so this replaces the destination with a backend for the source's node, or with none.
    pub(super) fn resolve_local_service(
        &mut self,
        cluster: &Cluster,
        source: &Port,
        protocol: &mut Protocol,
    ) -> Result<Option<Hop>> {
        let Some(Service { metadata, spec: Some(spec), .. }) = &self.service else { return Ok(None) };
        let name = metadata.full_name();
        let port = spec.ports.iter().flatten().find(|port| service_transport(port) == Some(*protocol));
        if self.is_load_balancer() {
            return Ok(None);
        }
        let local = spec.internal_traffic_policy.as_deref() == Some("Local");
        let Some(port) = port.filter(|_| local || spec.session_affinity.as_deref() != Some("ClientIP"))
        else {
            return Ok(None);
        };
        let port_name = port.name.as_deref().unwrap_or_default();
        let selector = format!("--selector=kubernetes.io/service-name={}", metadata.name());
        let slices = cluster.list::<EndpointSlice>(&["--namespace", metadata.namespace(), &selector])?;
        let ipv6 = self.ip()?.is_ipv6();
        let mut ready = Vec::new();
        for slice in &slices {
            let target =
                slice.ports.iter().flatten().find(|it| it.name.as_deref().unwrap_or_default() == port_name);
            let target = target.and_then(|target| transport(target.protocol.as_deref()?, target.port?));
            let usable = |endpoint: &&Endpoint| {
                endpoint.conditions.as_ref().and_then(|conditions| conditions.ready) != Some(false)
                    && (!local || endpoint.node_name.as_ref() == Some(&source.node))
            };
            ready.extend(slice.endpoints.iter().filter(usable).filter_map(|endpoint| {
                let address =
                    endpoint.addresses.first()?.parse().ok().filter(|ip: &IpAddr| ip.is_ipv6() == ipv6)?;
                Some(((address, target?), Hints::of(&json!(endpoint.hints))))
            }));
        }
        if !local {
            if ready.iter().all(|(_, hints)| hints.is_none()) {
                return Ok(None);
            }
            let node = Port::node(cluster, &source.node)?.metadata;
            let zone = node.label(hints::ZONE_LABEL).unwrap_or_default();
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

fn cluster_ips(service: &Service) -> impl Iterator<Item = IpAddr> {
    service.spec.iter().flat_map(|spec| spec.cluster_ips.iter().flatten()).filter_map(|ip| ip.parse().ok())
}

fn ingress_ips(service: &Service) -> impl Iterator<Item = IpAddr> {
    let ingress = service.status.iter().filter_map(|status| status.load_balancer.as_ref()?.ingress.as_ref());
    ingress.flatten().filter_map(|it| it.ip.as_ref()?.parse().ok())
}

fn service_transport(port: &ServicePort) -> Option<Protocol> {
    transport(port.protocol.as_deref()?, port.port)
}

/// From the protocol and number of a Service's or EndpointSlice's port.
fn transport(protocol: &str, port: i32) -> Option<Protocol> {
    Protocol::transport(&protocol.to_lowercase(), u16::try_from(port).ok()?)
}
