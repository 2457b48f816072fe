//! The networks, pods and rules of the paths. The external network is VLAN 200, and the underlay VLAN 100.

use std::net::IpAddr;

use anyhow::Result;
use lab::checks::probe::Source;
use lab::plan::Net;
use lab::secondary;
use lab::vlan::Vlan;
use serde_json::{Value, json};

use e2e::cluster::{Cluster, PATIENCE};
use e2e::network::{Made, shell_pod, wait_condition};
use e2e::workload::Namespace;

/// The name of the namespace, and the start of most others.
pub(super) const NAME: &str = "full-size";
/// The port of the servers, and those that lead to it.
pub(super) const ECHO: u16 = 7007;
pub(super) const SERVICE_PORT: u16 = 7;
pub(super) const NODE_PORT: u16 = 30707;
/// Host numbers on the external network.
pub(super) const FIP: u8 = 140;
pub(super) const DISTRIBUTED_FIP: u8 = 141;
pub(super) const DNAT: u8 = 142;
const SNAT: u8 = 143;
pub(super) const GATEWAY_FIP: u8 = 144;
/// The field of the underlay Subnet that is true.
pub(super) const UNDERLAY_MODES: [Option<&str>; 3] =
    [None, Some("u2oInterconnection"), Some("logicalGateway")];

const WAN: &str = "full-size-wan";
const VPC: &str = "full-size-vpc";
const PEER_VPC: &str = "full-size-peer-vpc";

/// Each pod with its node and the number of its subnet. Without one, it is in the default subnet.
const PODS: [(&str, &str, Option<u8>); 10] = [
    ("near", "n1", None),
    ("overlay", "n2", None),
    ("steered", "n2", None),
    ("routed", "n2", Some(ROUTED)),
    ("centralized", "n2", Some(CENTRALIZED)),
    ("floating", "n1", Some(TENANT)),
    ("distributed", "n2", Some(TENANT)),
    ("shared", "n2", Some(TENANT)),
    ("snat-only", "n2", Some(TENANT)),
    ("peer", "n2", Some(PEER)),
];
const ROUTED: u8 = 1;
const CENTRALIZED: u8 = 2;
const TENANT: u8 = 3;
const PEER: u8 = 4;
/// The link between the two VPCs.
const PEERING: u8 = 5;

pub(super) fn on_vlan(cluster: &Cluster, vlan: Vlan, host: u8) -> Vec<IpAddr> {
    cluster.lab.plan.family.select(vlan.address(true, host), vlan.address(false, host))
}

/// The addresses of a host in a numbered subnet, each with a suffix such as `/24` and `/64`.
fn in_subnet(cluster: &Cluster, subnet: u8, host: u8, [v4, v6]: [&str; 2]) -> Vec<String> {
    let v4 = format!("10.147.{subnet}.{host}{v4}");
    let v6 =
        format!("fd00:10:147:{subnet}::{}{v6}", if host == 0 { String::new() } else { host.to_string() });
    cluster.lab.plan.family.select(v4, v6)
}

fn cidrs(cluster: &Cluster, subnet: u8) -> Vec<String> {
    in_subnet(cluster, subnet, 0, ["/24", "/64"])
}

fn hosts(cluster: &Cluster, subnet: u8, host: u8) -> Vec<String> {
    in_subnet(cluster, subnet, host, ["", ""])
}

fn subnet_name(subnet: u8) -> String {
    format!("{NAME}-{subnet}")
}

fn ranges(first: Vec<IpAddr>, last: Vec<IpAddr>) -> Vec<String> {
    first.iter().zip(last).map(|(first, last)| format!("{first}..{last}")).collect()
}

/// The spec of a Subnet on a VLAN. The first nine addresses are left to the lab's hosts.
fn vlan_subnet(cluster: &Cluster, vlan: Vlan) -> Value {
    json!({
        "vlan": format!("{NAME}-{}", vlan.id()),
        "cidrBlock": cluster.lab.plan.family.join(&vlan.cidr(true), &vlan.cidr(false)),
        "excludeIps": ranges(on_vlan(cluster, vlan, 1), on_vlan(cluster, vlan, 9)),
    })
}

/// Sets one field for each family to the addresses of a host on the external network.
fn with_external(cluster: &Cluster, mut spec: Value, [v4, v6]: [&str; 2], host: u8) -> Value {
    for ip in on_vlan(cluster, Vlan::V200, host) {
        spec[if ip.is_ipv4() { v4 } else { v6 }] = json!(ip);
    }
    spec
}

fn routes(cidrs: Vec<String>, hops: Vec<impl ToString>) -> Vec<Value> {
    cidrs.iter().zip(hops).map(|(cidr, hop)| json!({ "cidr": cidr, "nextHopIP": hop.to_string() })).collect()
}

/// Routes of a lab's host, which are deleted on drop.
struct HostRoutes<'a> {
    cluster: &'a Cluster,
    host: Source,
    cidrs: Vec<String>,
}

impl<'a> HostRoutes<'a> {
    fn add(cluster: &'a Cluster, host: Source, subnet: u8, hops: &[IpAddr]) -> Result<Self> {
        let added = Self { cluster, host, cidrs: cidrs(cluster, subnet) };
        for (cidr, hop) in added.cidrs.iter().zip(hops) {
            added.host.shell(&cluster.lab, &format!("ip route replace {cidr} via {hop}"))?;
        }
        Ok(added)
    }
}

impl Drop for HostRoutes<'_> {
    fn drop(&mut self) {
        for cidr in &self.cidrs {
            let _ = self.host.shell(&self.cluster.lab, &format!("ip route delete {cidr}"));
        }
    }
}

/// The lab's hosts must not know an MTU from an earlier path.
pub(super) fn forget_path_mtus(cluster: &Cluster) -> Result<()> {
    let script = "ip route flush cache; ip -6 route flush cache";
    [Source::Outside, Source::Vlan(Vlan::V100)]
        .iter()
        .try_for_each(|host| host.shell(&cluster.lab, script).map(drop))
}

/// Runs a test while the gateway's route to the host on VLAN 100 has a small MTU. That host still offers a full MSS.
pub(super) fn with_narrow_hop<T>(cluster: &Cluster, test: impl FnOnce() -> Result<T>) -> Result<T> {
    let routes = |verb: &str| {
        on_vlan(cluster, Vlan::V100, 2).iter().try_for_each(|host| {
            let script = format!("ip route {verb} {host} dev {} mtu lock 1280", Vlan::V100.name());
            Source::Gateway.shell(&cluster.lab, &script).map(drop)
        })
    };

    routes("replace")?;
    let outcome = test();
    routes("delete")?;
    outcome
}

/// Runs a test while all networks but the underlay exist.
pub(super) fn with(cluster: &Cluster, test: impl FnOnce(&Namespace<'_>) -> Result<()>) -> Result<()> {
    cluster.kubectl(&["label", "node", "n1", "--overwrite", "ovn.kubernetes.io/external-gw=true"])?;
    let outcome = create_and(cluster, test);
    cluster.kubectl(&["label", "node", "n1", "ovn.kubernetes.io/external-gw-"])?;

    outcome?;
    cluster.kubectl(&["delete", "subnet", crds::service_link::SUBNET]).map(drop)
}

fn create_and(cluster: &Cluster, test: impl FnOnce(&Namespace<'_>) -> Result<()>) -> Result<()> {
    let lab = &cluster.lab;
    let _attachments = secondary::enable(lab)?;
    let mut made = Made::new(cluster);
    physical_networks(cluster, &mut made)?;
    overlays(cluster, &mut made)?;

    let namespace = Namespace::create(cluster, NAME)?;
    workloads(cluster, &namespace)?;
    let mut rules = Made::new(cluster);
    router_nat(cluster, &mut rules)?;
    nat_gateway(cluster, &mut rules)?;
    cluster.kubectl(&[
        "-n",
        NAME,
        "wait",
        "--for=condition=Ready",
        "--timeout=600s",
        "vpc-egress-gateway/out",
    ])?;
    cluster.settle_flows()?;

    // The pods of both subnets are on n2.
    let n1 = lab.plan.addresses(Net::Management, lab.node("n1")?.host());
    let _routes = [
        HostRoutes::add(cluster, Source::Outside, ROUTED, &n1)?,
        HostRoutes::add(cluster, Source::Outside, CENTRALIZED, &n1)?,
    ];
    test(&namespace)
}

fn physical_networks(cluster: &Cluster, made: &mut Made<'_>) -> Result<()> {
    let plan = &cluster.lab.plan;
    let network = json!({ "defaultInterface": "eth2", "excludeNodes": [lab::kernel::CENTRAL] });
    made.object("ProviderNetwork", "provider-networks", NAME, network)?;
    for vlan in Vlan::ALL {
        made.object(
            "Vlan",
            "vlans",
            &format!("{NAME}-{}", vlan.id()),
            json!({ "id": vlan.id(), "provider": NAME }),
        )?;
    }

    let mut wan = vlan_subnet(cluster, Vlan::V200);
    wan["provider"] = format!("wan.{NAME}.ovn").into();
    made.subnet(WAN, wan)?;
    let ips = ranges(on_vlan(cluster, Vlan::V200, 200), on_vlan(cluster, Vlan::V200, 201));
    made.object(
        "IPPool",
        "ippools",
        WAN,
        json!({ "subnet": WAN, "ips": ips, "loadBalancer": { "modes": ["router"] } }),
    )?;

    let nodes = format!("{NAME}-nodes");
    let cidr_block = plan.prefixes(Net::Management, 0).join(",");
    made.subnet(&nodes, json!({ "provider": "full-size.kube-system", "cidrBlock": cidr_block }))?;
    let ips = e2e::exposed::ranges(cluster, 100, 101);
    made.object(
        "IPPool",
        "ippools",
        &nodes,
        json!({ "subnet": nodes, "ips": ips, "loadBalancer": { "modes": ["layer2"] } }),
    )
}

fn overlays(cluster: &Cluster, made: &mut Made<'_>) -> Result<()> {
    let everywhere = || cluster.lab.plan.family.select("0.0.0.0/0".to_owned(), "::/0".to_owned());
    let peering = |remote: &str, host| json!([{ "remoteVpc": remote, "localConnectIP": in_subnet(cluster, PEERING, host, ["/30", "/126"]).join(",") }]);

    let to_peer = routes(cidrs(cluster, PEER), hosts(cluster, PEERING, 2));
    let tenant = json!({
        "extraExternalSubnets": [WAN],
        "vpcPeerings": peering(PEER_VPC, 1),
        "staticRoutes": ([routes(everywhere(), on_vlan(cluster, Vlan::V200, 1)), to_peer].concat()),
        "serviceLink": { "sharedServices": [format!("{NAME}/overlay")], "exportTo": { "namespaces": [NAME] } },
        "exportedServices": [format!("{NAME}/shared")],
    });
    made.vpc(VPC, tenant)?;

    let to_tenant = routes(cidrs(cluster, TENANT), hosts(cluster, PEERING, 1));
    let peer_routes = [routes(everywhere(), hosts(cluster, PEER, 254)), to_tenant].concat();
    made.vpc(PEER_VPC, json!({ "vpcPeerings": peering(VPC, 2), "staticRoutes": peer_routes }))?;

    let mut routed = json!({ "natOutgoing": true });
    if cluster.lab.datapath() == lab::datapath::Datapath::Userspace {
        // The manual asks for this on the userspace datapath.
        let clients = lab::outside::addresses(&cluster.lab);
        let rules =
            clients.iter().map(|client| json!({ "match": { "dstIPs": client }, "action": "forward" }));
        routed["natOutgoingPolicyRules"] = rules.collect();
    }

    for (subnet, mut spec) in [
        (ROUTED, routed),
        (CENTRALIZED, json!({ "natOutgoing": true, "gatewayType": "centralized", "gatewayNode": "n1" })),
        (TENANT, json!({ "vpc": VPC })),
        (PEER, json!({ "vpc": PEER_VPC })),
    ] {
        spec["cidrBlock"] = cidrs(cluster, subnet).join(",").into();
        made.subnet(&subnet_name(subnet), spec)?;
    }
    Ok(())
}

fn pod(namespace: &Namespace<'_>, name: &str, node: &str, annotations: &Value) -> Value {
    let mut pod = shell_pod(namespace, name, node, annotations);
    pod["metadata"]["labels"] = json!({ "app": name });
    pod
}

fn service(name: &str, kind: &str, node_port: Option<u16>) -> Value {
    let ports = ["TCP", "UDP"].map(|protocol| {
        json!({
            "name": protocol.to_lowercase(), "protocol": protocol,
            "port": SERVICE_PORT, "targetPort": ECHO, "nodePort": node_port,
        })
    });
    json!({
        "apiVersion": "v1", "kind": "Service", "metadata": { "name": name, "namespace": NAME },
        "spec": { "type": kind, "ipFamilyPolicy": "PreferDualStack", "selector": { "app": name }, "ports": ports },
    })
}

fn workloads(cluster: &Cluster, namespace: &Namespace<'_>) -> Result<()> {
    let pods = PODS.map(|(name, node, subnet)| {
        let mut annotations = json!({});
        if let Some(subnet) = subnet {
            annotations[crds::keys::LOGICAL_SWITCH] = subnet_name(subnet).into();
        }
        if subnet == Some(PEER) {
            annotations[crds::keys::IP_ADDRESS] = hosts(cluster, PEER, 10).join(",").into();
        }
        pod(namespace, name, node, &annotations)
    });
    namespace.apply(&pods)?;
    namespace.wait_ready(PODS.len(), PATIENCE)?;

    let config = json!({
        "cniVersion": "1.0.0", "type": "kube-ovn", "server_socket": "/run/openvswitch/kube-ovn-daemon.sock",
        "provider": format!("wan.{NAME}.ovn"),
    });
    let selectors = json!([{ "podSelector": { "matchLabels": { "app": "steered" } } }]);
    namespace.apply(&[
        service("overlay", "LoadBalancer", Some(NODE_PORT)),
        service("shared", "LoadBalancer", None),
        service("underlay", "NodePort", Some(NODE_PORT + 1)),
        json!({
            "apiVersion": "k8s.cni.cncf.io/v1", "kind": "NetworkAttachmentDefinition",
            "metadata": { "name": "wan", "namespace": NAME }, "spec": { "config": config.to_string() },
        }),
        json!({
            "apiVersion": crds::API_VERSION, "kind": "VpcEgressGateway", "metadata": { "name": "out", "namespace": NAME },
            "spec": { "externalSubnet": WAN, "selectors": selectors },
        }),
    ])
}

fn router_nat(cluster: &Cluster, made: &mut Made<'_>) -> Result<()> {
    let eip = |host: u8| format!("{NAME}-{host}");
    for host in [FIP, DISTRIBUTED_FIP, DNAT, SNAT] {
        let spec = with_external(cluster, json!({ "externalSubnet": WAN }), ["v4Ip", "v6Ip"], host);
        made.object("OvnEip", "ovn-eips", &eip(host), spec)?;
    }

    let fip = json!({ "ovnEip": eip(FIP), "ipName": "floating.full-size" });
    made.object("OvnFip", "ovn-fips", &eip(FIP), fip)?;
    let fip =
        json!({ "ovnEip": eip(DISTRIBUTED_FIP), "ipName": "distributed.full-size", "type": "distributed" });
    made.object("OvnFip", "ovn-fips", &eip(DISTRIBUTED_FIP), fip)?;

    for protocol in ["tcp", "udp"] {
        let dnat = json!({
            "ovnEip": eip(DNAT), "ipName": "shared.full-size",
            "protocol": protocol, "externalPort": SERVICE_PORT.to_string(), "internalPort": ECHO.to_string(),
        });
        made.object("OvnDnatRule", "ovn-dnat-rules", &format!("{NAME}-{protocol}"), dnat)?;
    }
    made.object(
        "OvnSnatRule",
        "ovn-snat-rules",
        NAME,
        json!({ "ovnEip": eip(SNAT), "vpcSubnet": subnet_name(TENANT) }),
    )
}

fn nat_gateway(cluster: &Cluster, made: &mut Made<'_>) -> Result<()> {
    let gateway = json!({
        "vpc": PEER_VPC, "subnet": subnet_name(PEER), "lanIp": hosts(cluster, PEER, 254).join(","), "externalSubnets": [WAN],
    });
    made.object("VpcNatGateway", "vpc-nat-gateways", NAME, gateway)?;

    let eip = with_external(
        cluster,
        json!({ "natGwDp": NAME, "externalSubnet": WAN }),
        ["v4ip", "v6ip"],
        GATEWAY_FIP,
    );
    made.object("IptablesEIP", "iptables-eips", NAME, eip)?;
    let fip = json!({ "eip": NAME, "internalIp": hosts(cluster, PEER, 10).join(",") });
    made.object("IptablesFIPRule", "iptables-fip-rules", NAME, fip)?;
    wait_condition(cluster, "iptables-fip-rules", NAME, "Ready", "True")
}

/// Runs a test while the pod `underlay` is on VLAN 100, on n1. The VPC's router has the ninth address there.
pub(super) fn with_underlay(
    cluster: &Cluster,
    namespace: &Namespace<'_>,
    mode: Option<&str>,
    test: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let name = format!("{NAME}-lan");
    let router = on_vlan(cluster, Vlan::V100, 9);
    let mut spec = vlan_subnet(cluster, Vlan::V100);
    if let Some(mode) = mode {
        let field = if mode == "logicalGateway" { "gateway" } else { "u2oInterconnectionIP" };
        spec[mode] = true.into();
        spec[field] = router.iter().map(ToString::to_string).collect::<Vec<_>>().join(",").into();
        spec["natOutgoing"] = (mode == "logicalGateway").into();
    }

    let mut made = Made::new(cluster);
    made.subnet(&name, spec)?;
    namespace.apply(&[pod(namespace, "underlay", "n1", &json!({ crds::keys::LOGICAL_SWITCH: name }))])?;
    let _routes = HostRoutes::add(cluster, Source::Vlan(Vlan::V100), ROUTED, &router)?;

    let outcome = (|| {
        namespace.wait_ready(namespace.pods()?.len(), PATIENCE)?;
        // The hosts on the VLAN have seen these addresses with other MACs.
        for host in [Source::Gateway, Source::Vlan(Vlan::V100)] {
            host.shell(&cluster.lab, "ip neighbor flush all")?;
        }
        cluster.settle_flows()?;
        test()
    })();
    cluster.kubectl(&["-n", NAME, "delete", "pod", "underlay"])?;
    outcome
}
