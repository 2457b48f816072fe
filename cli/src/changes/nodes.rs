//! Connections to and through the nodes, which rules will now see with their real source.

use crds::net::overlap;
use ipnet::IpNet;
use serde_json::Value;

use super::pods::{containers, has_egress_ip};
use super::rules::peers;
use super::snapshot::{Snapshot, selects};
use super::{Change, names};
use crate::util::object::{items, name, namespace, text};

pub(super) fn host_firewalls(cluster: &Snapshot) -> Change {
    Change {
        name: "host-firewalls",
        consequence: "these firewalls will end the open connections that their rules do not allow",
        remedy: "check the nodes' connections, and add rules for those that you need",
        objects: names(cluster.all("HostFirewall").filter(|firewall| firewall["spec"]["audit"] != true)),
    }
}

/// Whether the nodes forward connections to a Service.
fn is_exposed(service: &Value) -> bool {
    ["NodePort", "LoadBalancer"].contains(&text(service, "/spec/type"))
        || !items(&service["spec"]["externalIPs"]).is_empty()
}

fn has_host_port(pod: &Value) -> bool {
    containers(pod)
        .flat_map(|it| items(&it["ports"]))
        .any(|port| port["hostPort"].as_u64().is_some_and(|it| it > 0))
}

pub(super) fn private_subnets(cluster: &Snapshot) -> Change {
    let is_private = |subnet: &Value| subnet["spec"]["private"] == true;
    let in_private = |pod: &Value| cluster.subnet_of(pod).is_some_and(is_private);

    let services = cluster.all("Service").filter(|it| is_exposed(it) && cluster.backends(it).any(in_private));
    let pods = cluster.pods().filter(|pod| has_host_port(pod) && in_private(pod));
    let underlays = cluster.all("Subnet").filter(|subnet| is_private(subnet) && is_underlay(subnet));

    Change {
        name: "private-subnets",
        consequence: "these lead into a private Subnet, which will drop the clients that a node masquerades",
        remedy: "add those clients to the Subnet's allowSubnets",
        objects: names(services.chain(pods).chain(underlays)),
    }
}

fn is_underlay(subnet: &Value) -> bool {
    !text(subnet, "/spec/vlan").is_empty() && subnet["spec"]["logicalGateway"] != true
}

/// The NetworkPolicies that restrict ingress, if `holds` for one of their pods.
fn ingress_policies<'a>(
    cluster: &'a Snapshot,
    holds: impl Fn(&Value, &Value) -> bool + 'a,
) -> impl Iterator<Item = &'a Value> {
    cluster.all("NetworkPolicy").filter(move |policy| {
        let types = items(&policy["spec"]["policyTypes"]);
        let mut pods = cluster.pods_in(namespace(policy));
        (types.is_empty() || types.contains(&"Ingress".into()))
            && pods.any(|pod| holds(policy, pod) && selects(&policy["spec"]["podSelector"], pod))
    })
}

pub(super) fn underlay_policies(cluster: &Snapshot) -> Change {
    Change {
        name: "underlay-policies",
        consequence: "these policies select underlay pods, and will also apply to what the pod's own node masquerades",
        remedy: "add an ipBlock with the nodes' addresses",
        objects: names(ingress_policies(cluster, |_, pod| cluster.subnet_of(pod).is_some_and(is_underlay))),
    }
}

pub(super) fn client_addresses(cluster: &Snapshot) -> Change {
    let join = cluster.get("Subnet", "", cluster.flags.get("node-switch").unwrap_or("join"));
    let join = join.map_or("", |subnet| text(subnet, "/spec/cidrBlock"));
    let join: Vec<IpNet> = join.split(',').flat_map(|cidr| cidr.trim().parse()).collect();
    let admits_join = |policy: &Value| {
        let mut blocks =
            peers(policy, "ingress", "from").flat_map(|it| text(it, "/ipBlock/cidr").parse::<IpNet>());
        blocks.any(|block| block.prefix_len() > 0 && join.iter().any(|cidr| overlap(&block, cidr)))
    };
    let is_local_backend = |pod: &Value| {
        let services = cluster.within("Service", namespace(pod));
        let mut local = services.filter(|service| service["spec"]["externalTrafficPolicy"] == "Local");
        local.any(|service| cluster.backends(service).any(|backend| name(backend) == name(pod)))
    };

    // An EgressIP's pods saw the join address for all clients, so any policy admitted them as the own node.
    let is_affected = |policy: &Value, pod: &Value| {
        (admits_join(policy) || has_egress_ip(cluster, pod)) && (has_host_port(pod) || is_local_backend(pod))
    };

    Change {
        name: "client-addresses",
        consequence: "these policies will see the real clients of a hostPort or a Local Service, instead of a join address",
        remedy: "add an ipBlock with those clients' addresses",
        objects: names(ingress_policies(cluster, is_affected)),
    }
}

pub(super) fn source_range_families(cluster: &Snapshot) -> Change {
    let lacks_a_family = |service: &&Value| {
        let is_ipv6 = |text: &Value| text.as_str().is_some_and(|text| text.contains(':'));
        let ranges = items(&service["spec"]["loadBalancerSourceRanges"]);
        let has_range = |ip: &Value| ranges.iter().any(|range| is_ipv6(range) == is_ipv6(ip));
        !ranges.is_empty() && !items(&service["spec"]["clusterIPs"]).iter().all(has_range)
    };

    Change {
        name: "source-range-families",
        consequence: "these Services have loadBalancerSourceRanges of one family, and will close their address of the other",
        remedy: "add a range of each family",
        objects: names(cluster.all("Service").filter(lacks_a_family)),
    }
}

pub(super) fn ipvs_clients(cluster: &Snapshot) -> Change {
    // Some distributions keep kube-proxy's mode where no API shows it.
    let settings =
        cluster.get("ConfigMap", &cluster.home, "kube-proxy").map(|it| text(it, "/data/config.conf"));
    let is_ipvs = |line: &str| line.trim().starts_with("mode:") && line.contains("ipvs");
    let may_be_ipvs = settings.is_none_or(|settings| settings.is_empty() || settings.lines().any(is_ipvs));

    let admits_nodes = |namespace: &&Value| {
        cluster
            .class_of(namespace)
            .is_some_and(|class| class["spec"]["routed"]["clients"]["hostNetwork"] == true)
    };
    let tenants = cluster.restricted_namespaces().filter(admits_nodes);
    let services = tenants.flat_map(|namespace| cluster.within("Service", name(namespace)));

    Change {
        name: "ipvs-clients",
        consequence: "if kube-proxy uses IPVS, these routed tenants' Services will answer only their class's externalClients",
        remedy: "list their clients there",
        objects: names(services.filter(|service| may_be_ipvs && is_exposed(service))),
    }
}
