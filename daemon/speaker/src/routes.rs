//! Decides what this node announces.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use crds::keys::{BGP, BGP_NODES, VIRTUAL_MACHINE};
use crds::net::{parse_dual_cidrs, parse_dual_ips};
use crds::{Ip, IptablesEip, OvnEip, Subnet, SubnetSpec, Vip, VpcNatGateway};
use ipnet::IpNet;
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::core::PartialObjectMeta;
use kube::{Resource, ResourceExt};

use crate::flags::Flags;

const DEFAULT_EXTERNAL_SUBNET: &str = "ovn-vpc-external-network";

/// Prefixes and their next hops. `None` is the local address of each session.
pub(crate) type Routes = BTreeMap<IpNet, Option<IpAddr>>;

#[derive(Default)]
pub(crate) struct Objects {
    pub(crate) subnets: Vec<Arc<Subnet>>,
    pub(crate) ips: Vec<Arc<Ip>>,
    pub(crate) pods: Vec<Arc<PartialObjectMeta<Pod>>>,
    pub(crate) services: Vec<Arc<Service>>,
    pub(crate) nat_gateways: Vec<Arc<VpcNatGateway>>,
    pub(crate) iptables_eips: Vec<Arc<IptablesEip>>,
    pub(crate) ovn_eips: Vec<Arc<OvnEip>>,
    /// Those of LoadBalancer Services.
    pub(crate) vips: Vec<Arc<Vip>>,
    /// The VPC whose NAT rules use an OvnEip.
    pub(crate) eip_vpcs: HashMap<String, String>,
}

#[derive(Default)]
pub(crate) struct Wanted {
    pub(crate) routes: Routes,
    /// Why annotated objects are not announced.
    pub(crate) problems: BTreeSet<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Policy {
    Off,
    /// From every speaker.
    Cluster,
    /// From the speaker on the pod's node.
    Local,
}

struct Network {
    spec: SubnetSpec,
    policy: Option<Policy>,
    /// Whether it is in the default VPC, which is the only one that nodes have routes to.
    routed: bool,
}

struct Planner<'a> {
    flags: &'a Flags,
    objects: &'a Objects,
    networks: HashMap<String, Network>,
    wanted: Wanted,
}

pub(crate) fn wanted(flags: &Flags, objects: &Objects) -> Wanted {
    let mut planner = Planner { flags, objects, networks: HashMap::new(), wanted: Wanted::default() };
    planner.subnets();
    planner.pods();
    planner.services();
    planner.load_balancers();
    planner.eips();
    planner.wanted
}

fn addresses<'a>(texts: impl IntoIterator<Item = &'a String>) -> Vec<IpAddr> {
    texts.into_iter().filter_map(|text| parse_dual_ips(text).ok()).flat_map(|ips| ips.iter()).collect()
}

/// A rejected edit leaves the accepted spec in force.
fn spec_in_force(subnet: &Subnet) -> Option<SubnetSpec> {
    let ready = subnet.status.conditions.iter().any(|it| it.r#type == "Ready" && it.status == "True");
    match &subnet.status.accepted_spec {
        Some(accepted) => serde_json::from_value(accepted.clone()).ok(),
        None => ready.then(|| subnet.spec.clone()),
    }
}

impl Planner<'_> {
    fn problem<K: Resource<DynamicType = ()>>(&mut self, object: &K, problem: &str) {
        let namespace = object.namespace().map(|namespace| namespace + "/").unwrap_or_default();
        let name = object.name_any();
        self.wanted
            .problems
            .insert(format!("{} {namespace}{name} is not announced: {problem}", K::kind(&())));
    }

    fn policy<K: Resource<DynamicType = ()>>(&mut self, object: &K) -> Option<Policy> {
        Some(match object.annotations().get(BGP)?.as_str() {
            "true" | "cluster" => Policy::Cluster,
            "local" => Policy::Local,
            "false" => Policy::Off,
            other => {
                self.problem(object, &format!("{BGP} is {other:?}; set it to true, cluster, local or false"));
                Policy::Off
            }
        })
    }

    /// For objects that are on no node.
    fn is_announced<K: Resource<DynamicType = ()>>(&mut self, object: &K) -> bool {
        let policy = self.policy(object);
        if policy == Some(Policy::Local) {
            self.problem(object, &format!("only pods and Subnets can be local; set {BGP} to true"));
        }
        policy == Some(Policy::Cluster)
    }

    fn through_node(&mut self, prefix: IpNet) {
        // An IPv4 session has no address that could be an IPv6 next hop.
        let foreign = prefix.addr().is_ipv6()
            && self.flags.extended_nexthop
            && self.flags.peering().is_none_or(|peering| peering.neighbors.iter().any(IpAddr::is_ipv4));
        let next_hop = self.flags.node_ips.iter().copied().find(|address| foreign && address.is_ipv6());
        if foreign && next_hop.is_none() {
            let problem =
                "IPv6 prefixes are not announced: --extended-nexthop needs an IPv6 address in --node-ips";
            self.wanted.problems.insert(problem.into());
        } else {
            self.wanted.routes.insert(prefix, next_hop);
        }
    }

    fn subnets(&mut self) {
        for subnet in &self.objects.subnets {
            let Some(spec) = spec_in_force(subnet) else { continue };
            let routed = spec.vpc.is_empty() || spec.vpc == self.flags.cluster_router;
            let policy = self.policy(&**subnet);
            if !routed && policy.is_some_and(|policy| policy != Policy::Off) {
                self.problem(&**subnet, &format!("nodes have no route into the VPC {}", spec.vpc));
            } else if policy == Some(Policy::Cluster) {
                let cidrs = parse_dual_cidrs(&spec.cidr_block).into_iter().flat_map(|cidrs| cidrs.iter());
                cidrs.for_each(|cidr| self.through_node(cidr.trunc()));
            }
            self.networks.insert(subnet.name_any(), Network { spec, policy, routed });
        }
    }

    /// Addresses come from IP objects, because a pod's author could write any address into its annotations.
    fn pods(&mut self) {
        let mut pods = HashMap::<_, Vec<_>>::new();
        for pod in &self.objects.pods {
            // The IP objects of a virtual machine have its name.
            for name in pod.metadata.name.iter().chain(pod.annotations().get(VIRTUAL_MACHINE)) {
                pods.entry((pod.metadata.namespace.as_deref(), name.as_str())).or_default().push(&**pod);
            }
        }
        for Ip { spec: ip, .. } in self.objects.ips.iter().map(Arc::as_ref) {
            let Some(&Network { policy: inherited, routed, .. }) = self.networks.get(&ip.subnet) else {
                continue;
            };
            for &pod in pods.get(&(Some(ip.namespace.as_str()), ip.pod_name.as_str())).into_iter().flatten() {
                if ip.pod_type != "VirtualMachine" && pod.metadata.name.as_ref() != Some(&ip.pod_name) {
                    continue;
                }
                let addresses = || addresses([&ip.ip_address]);
                match self.policy(pod).or(inherited.filter(|_| routed)) {
                    None | Some(Policy::Off) => {}
                    Some(_) if !routed => {
                        self.problem(
                            pod,
                            &format!("nodes have no route into the VPC of the Subnet {}", ip.subnet),
                        );
                    }
                    Some(Policy::Local) if ip.node_name != self.flags.node_name => {}
                    Some(_) => addresses().into_iter().for_each(|address| self.through_node(address.into())),
                }
            }
        }
    }

    fn services(&mut self) {
        for service in &self.objects.services {
            if self.is_announced(&**service) {
                let cluster_ips = service.spec.iter().flat_map(|spec| spec.cluster_ips.iter().flatten());
                addresses(cluster_ips).into_iter().for_each(|address| self.through_node(address.into()));
            }
        }
    }

    /// The controller lists the nodes, by the Service's traffic policy.
    fn load_balancers(&mut self) {
        for vip in &self.objects.vips {
            let nodes = vip.annotations().get(BGP_NODES);
            if nodes.is_some_and(|nodes| nodes.split(',').any(|node| node == self.flags.node_name)) {
                let own = addresses([&vip.status.v4_ip, &vip.status.v6_ip]);
                own.into_iter().for_each(|address| self.through_node(address.into()));
            }
        }
    }

    /// The IP objects of each NAT gateway's pod, unless it has replicas, which may be standing by. The pod is the one
    /// that holds the `lanIp`, because any pod can copy its name, labels, annotations and owner.
    fn gateway_ips(objects: &Objects) -> HashMap<String, Vec<&Ip>> {
        let ips = || objects.ips.iter().map(Arc::as_ref);
        let of_gateway = |gateway: &Arc<VpcNatGateway>| {
            let spec = Some(&gateway.spec).filter(|spec| spec.replicas <= 1)?;
            // After an edit, another pod may hold the address that the spec asks for.
            let active = addresses([&gateway.status.lan_ip]);
            let lan_ip =
                addresses([&spec.lan_ip]).into_iter().find(|ip| active.is_empty() || active.contains(ip))?;
            let holds = |ip: &&Ip| {
                ip.spec.subnet == spec.subnet && addresses([&ip.spec.ip_address]).contains(&lan_ip)
            };
            let pod = &ips().find(holds)?.spec;
            let own =
                ips().filter(|ip| ip.spec.pod_name == pod.pod_name && ip.spec.namespace == pod.namespace);
            Some((gateway.name_any(), own.collect()))
        };
        objects.nat_gateways.iter().filter_map(of_gateway).collect()
    }

    fn eips(&mut self) {
        let gateways = Self::gateway_ips(self.objects);
        for eip in &self.objects.iptables_eips {
            if self.is_announced(&**eip) && eip.status.ready {
                let subnet = Some(eip.spec.external_subnet.as_str()).filter(|name| !name.is_empty());
                let subnet = subnet.unwrap_or(DEFAULT_EXTERNAL_SUBNET);
                let ips = gateways.get(&eip.spec.nat_gw_dp).into_iter().flatten();
                let pod = addresses(ips.filter(|ip| ip.spec.subnet == subnet).map(|ip| &ip.spec.ip_address));
                let own = addresses([&eip.status.ip, &eip.spec.v6_ip]);
                self.through_owner(&**eip, &own, &pod);
            }
        }
        for eip in &self.objects.ovn_eips {
            if !self.is_announced(&**eip) || !eip.status.ready {
                continue;
            }
            let Some(vpc) = self.objects.eip_vpcs.get(&eip.name_any()) else {
                self.problem(&**eip, "no NAT rule uses it");
                continue;
            };
            let name = format!("{vpc}-{}", eip.spec.external_subnet);
            let port = self.objects.ovn_eips.iter().filter(|port| port.metadata.name.as_ref() == Some(&name));
            let port = addresses(port.flat_map(|port| [&port.status.v4_ip, &port.status.v6_ip]));
            self.through_owner(&**eip, &addresses([&eip.status.v4_ip, &eip.status.v6_ip]), &port);
        }
    }

    /// An EIP is on an external network, not behind a node. Its next hop is the address that its gateway pod or
    /// router port has there, or else that network's gateway.
    fn through_owner<K: Resource<DynamicType = ()>>(&mut self, eip: &K, own: &[IpAddr], owners: &[IpAddr]) {
        for &address in own {
            let gateways = self.networks.values().filter(|network| {
                network.routed
                    && parse_dual_cidrs(&network.spec.cidr_block).is_ok_and(|it| it.contains(&address))
            });
            let only = |hops: &[IpAddr]| {
                let mut hops =
                    hops.iter().filter(|hop| hop.is_ipv4() == address.is_ipv4() && **hop != address);
                hops.next().copied().filter(|_| hops.next().is_none())
            };
            match only(owners).or_else(|| only(&addresses(gateways.map(|network| &network.spec.gateway)))) {
                Some(next_hop) => drop(self.wanted.routes.insert(address.into(), Some(next_hop))),
                None => self.problem(eip, &format!("there is no next hop for {address}")),
            }
        }
    }
}
