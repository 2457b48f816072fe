//! Every pair of features on one pod: packets both ways, within its node and between nodes, and `weir trace`.

mod paths;
mod table;

use std::net::IpAddr;

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::manifest::Manifest;
use e2e::network::{outside_address, view, views};
use e2e::servers::{policy, server, service};
use e2e::sockets::Host;
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::checks::probe::node_address;
use lab::progress::say;
use serde_json::{Value, json};

use self::table::Feature::*;
use self::table::{ACL_PORT, POLICY_PORT, Row};
use super::{PORT, PORTS, Pod, Undo, create, external, kubectl, lan, patch, shows, start, uplink};

/// What is added to a port for its hostPort, and for its NodePorts under the policies Local and Cluster.
const HOST: u16 = 10_000;
const LOCAL: u16 = 23_000;
const CLUSTER: u16 = 23_100;

struct Scene<'a> {
    cluster: &'a Cluster,
    namespace: &'a Namespace<'a>,
    /// The pod that has the features, on n1.
    subject: Pod,
    /// On n1 and on n2: in its subnet, in another, and in the peered VPC.
    siblings: [Pod; 2],
    others: [Pod; 2],
    peers: [Pod; 2],
    /// In the external network's underlay subnet.
    physical: Pod,
    outside: Host,
    lan_host: Host,
    /// The ClusterIPs of the subject, and of its sibling on n2.
    vips: [Vec<IpAddr>; 2],
}

#[apply(cluster_test)]
fn on_an_overlay_subnet(cluster: &Cluster) -> Result<()> {
    let subnet = json!({ "cidrBlock": "10.206.10.0/24,fd00:206:10::/64", "natOutgoing": true });
    run(cluster, subnet, table::OVERLAY)
}

#[apply(cluster_test)]
fn with_u2o(cluster: &Cluster) -> Result<()> {
    run(cluster, lan(true), table::U2O)
}

#[apply(cluster_test)]
fn on_an_underlay_subnet(cluster: &Cluster) -> Result<()> {
    run(cluster, lan(false), table::UNDERLAY)
}

fn run(cluster: &Cluster, subnet: Value, rows: &[Row]) -> Result<()> {
    table::assert_every_pair_has_a_row();
    let _uplink = uplink(cluster)?;
    let _vpc = Undo(
        cluster,
        r#"patch vpc ovn-cluster --type=merge -p {"spec":{"enableExternal":null,"vpcPeerings":null,"staticRoutes":null}}"#,
    );
    let connected = json!({
        "enableExternal": true,
        "vpcPeerings": [{ "remoteVpc": "peer", "localConnectIP": "10.206.99.1/30,fd00:206:99::1/126" }],
        "staticRoutes": [
            { "cidr": "10.206.11.0/24", "nextHopIP": "10.206.99.2" },
            { "cidr": "fd00:206:11::/64", "nextHopIP": "fd00:206:99::2" },
        ],
    });
    patch(cluster, "vpc/ovn-cluster", connected)?;
    let _subnet = create(cluster, "Subnet", "paired", subnet)?;
    let _objects = Manifest::apply(cluster, include_str!("objects.yaml"))?.ready()?;
    let namespace = Namespace::create(cluster, "paired")?;
    let scene = Scene::new(cluster, &namespace)?;
    let mut wrong = Vec::new();
    if !rows[0].on_vlan() {
        scene.annotations_and_selectors()?;
    }
    for (index, row) in rows.iter().enumerate() {
        // The webhook refuses a gateway or a NAT rule for a subnet without the router. Stored ones must do no harm.
        let configure = || scene.configure(*row);
        let _rule = if row.is_routed() { configure() } else { lab::api::unchecked(configure) }?;
        scene.check_reported(*row)?;
        let found = paths::check(&scene, *row, index)?;
        say(format!("{row:?}: {} wrong results", found.len()));
        wrong.extend(found.into_iter().map(|result| format!("{row:?}: {result}")));
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}

impl<'a> Scene<'a> {
    fn new(cluster: &'a Cluster, namespace: &'a Namespace<'a>) -> Result<Self> {
        let exposed = [("subject", "paired", &PORTS[..], HOST), ("other1", "other", &[PORT], HOST + 100)];
        let exposed = exposed.map(|(name, subnet, ports, offset)| {
            let mut pod = server(namespace, name, "n1", &json!({ crds::keys::LOGICAL_SWITCH: subnet }));
            pod["spec"]["containers"][0]["ports"] = ports
                .iter()
                .map(|port| json!({ "containerPort": port, "hostPort": port + offset }))
                .collect();
            pod
        });
        namespace.apply(&exposed)?;
        let [sibling1, sibling2, other2, peer1, peer2, physical] = start(
            cluster,
            namespace,
            [
                ("sibling1", "n1", "paired"),
                ("sibling2", "n2", "paired"),
                ("other2", "n2", "other"),
                ("peer1", "n1", "peer-net"),
                ("peer2", "n2", "peer-net"),
                ("physical", "n2", "external"),
            ],
        )?;
        let all = views(namespace)?;
        let pod = |name| view(&all, name).map(|view| Pod::new(cluster, view.clone()));
        let node_ports = |offset: u16, policy| {
            let ports = PORTS
                .map(|port| json!({ "name": format!("p{port}"), "port": port, "nodePort": port + offset }));
            json!({
                "type": "NodePort", "externalTrafficPolicy": policy, "ports": ports,
                "selector": { "app": "subject" }, "ipFamilyPolicy": "RequireDualStack",
            })
        };
        let (metadata, spec) =
            (json!({ "name": "local", "namespace": "paired" }), node_ports(LOCAL, "Local"));
        namespace
            .apply(&[json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec })])?;
        Ok(Self {
            cluster,
            namespace,
            subject: pod("subject")?,
            siblings: [sibling1, sibling2],
            others: [pod("other1")?, other2],
            peers: [peer1, peer2],
            physical,
            outside: Host::lab(cluster, "out")?.serving(&[PORT])?,
            lan_host: Host::lab(cluster, "vlan100")?,
            vips: [
                service(cluster, namespace, "subject", node_ports(CLUSTER, "Cluster"))?,
                service(cluster, namespace, "sibling2", json!({ "ports": [{ "port": PORT }] }))?,
            ],
        })
    }

    fn node(&self, name: &str, v4: bool) -> Result<IpAddr> {
        Ok(node_address(&self.cluster.lab, &self.cluster.lab.node(name)?, v4))
    }

    /// Edits the objects of the running pod. Returns its OvnFip.
    fn configure(&self, row: Row) -> Result<Option<Manifest<'a>>> {
        let cluster = self.cluster;
        let acl = json!({ "direction": "to-lport", "priority": 1500, "action": "drop", "match": format!("tcp.dst == {ACL_PORT}") });
        let outside = [outside_address(cluster, true)?, outside_address(cluster, false)?];
        let subnet = json!({
            "private": row.has(Private),
            "allowSubnets": [
                format!("{}/32", outside[0]), format!("{}/128", outside[1]),
                "192.0.2.0/24", "2001:db8:100::/64", "10.206.11.0/24", "fd00:206:11::/64",
            ],
            "acls": row.has(Acl).then_some([acl]),
            "gatewayType": if row.has(Centralized) { "centralized" } else { "distributed" },
            "gatewayNode": row.has(Centralized).then_some("n2"),
        });
        patch(cluster, "subnet/paired", subnet)?;
        patch(
            cluster,
            "vpc-nat-gw/paired",
            json!({ "internalSubnets": row.has(NatGateway).then_some(["paired"]) }),
        )?;
        let policies = row.has(EgressGateway).then(|| json!([{ "snat": true, "subnets": ["paired"] }]));
        patch(cluster, "veg/paired", json!({ "policies": policies }))?;
        let group = if row.has(Group) { "=paired" } else { "-" };
        kubectl(
            cluster,
            &format!("-n paired annotate --overwrite pod subject ovn.kubernetes.io/security_groups{group}"),
        )?;
        if row.has(Policy) {
            let ports = PORTS.iter().filter(|port| **port != POLICY_PORT).map(|port| json!({ "port": port }));
            policy(self.namespace, "subject", json!({ "ingress": [{ "ports": ports.collect::<Value>() }] }))?;
        } else {
            kubectl(cluster, "-n paired delete networkpolicies --all")?;
        }
        let rule = json!({ "ovnEip": "floating", "ipName": "subject.paired" });
        let rule = row.has(OvnNat).then(|| create(cluster, "OvnFip", "paired", rule)).transpose()?;
        cluster.settle_flows()?;
        Ok(rule)
    }

    /// What cannot work says so.
    fn check_reported(&self, row: Row) -> Result<()> {
        let says = |object, text| shows(self.cluster, object, ".status.conditions[*].message", text);
        for (object, applies) in [
            ("vpc/ovn-cluster", true),
            ("ovn-fip/paired", row.has(OvnNat)),
            ("vpc-nat-gw/paired", row.has(NatGateway)),
            ("-n kube-system veg/paired", row.has(EgressGateway)),
        ] {
            if applies && !row.is_routed() {
                says(object, "Subnet paired does not use the VPC's router")?;
            }
        }
        if row.on_vlan() && row.has(Centralized) {
            says("subnet/paired", "gatewayType has no effect")?;
        }
        Ok(())
    }

    /// The ways out that a pod's own metadata chooses. One UDP flow follows them all.
    fn annotations_and_selectors(&self) -> Result<()> {
        let (cluster, node) = (self.cluster, self.node("n1", true)?);
        let outside = outside_address(cluster, true)?;
        let flow = self.subject.host.stream((outside, PORT))?;
        for (command, source) in [
            ("label egress=gateway", external(true, 120)),
            ("annotate ovn.kubernetes.io/snat=198.51.100.7", external(true, 7)),
            ("annotate ovn.kubernetes.io/eip=198.51.100.8", external(true, 8)),
            ("annotate ovn.kubernetes.io/eip- ovn.kubernetes.io/snat-", external(true, 120)),
            ("label egress-", node),
        ] {
            kubectl(cluster, &command.replacen(' ', " -n paired pod subject ", 1))?;
            flow.expect(Some(&format!("out {source}")))?;
            self.subject.host.expect((self.peers[1].ip(true), PORT), Some("peer2"))?;
            self.outside.expect((node, PORT + LOCAL), Some("subject"))?;
        }
        self.outside.expect((node, PORT + LOCAL), Some(&format!("subject {outside}")))?;
        for masquerade in [false, true] {
            patch(cluster, "subnet/paired", json!({ "natOutgoing": masquerade }))?;
            flow.expect(masquerade.then_some("out"))?;
        }
        Ok(())
    }
}
