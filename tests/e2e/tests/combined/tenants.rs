//! NAT, load balancer rules, peering and an egress gateway in one custom VPC.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::manifest::Manifest;
use e2e::network::outside_address;
use e2e::servers::eventually;
use e2e::sockets::{Host, Stream};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use serde_json::json;

use super::{PORT, Pod, create, external, kubectl, patch, shows, start, uplink};

struct Scene<'a> {
    cluster: &'a Cluster,
    first: Pod,
    second: Pod,
    far: Pod,
    outside: Host,
}

#[apply(cluster_test)]
fn nat_peering_and_an_egress_gateway(cluster: &Cluster) -> Result<()> {
    let _uplink = uplink(cluster)?;
    let _vpcs = Manifest::apply(cluster, include_str!("tenants.yaml"))?.ready()?;
    let namespace = Namespace::create(cluster, "left")?;
    let [first, second, far, twin] = start(
        cluster,
        &namespace,
        [
            ("first", "n1", "left-net"),
            ("second", "n2", "left-net"),
            ("far", "n2", "right-net"),
            ("twin", "n1", "apart-net"),
        ],
    )?;
    let report = far.trace(cluster, "left/twin")?;
    ensure!(far.ip(true) == twin.ip(true) && report["verdict"] == "dropped", "{report}");
    // Nothing has that address, so the router never resolves it.
    let report = first.trace(cluster, "198.51.100.9")?;
    ensure!(
        report["verdict"] == "delivered" && report["hops"].to_string().contains("OvnSnatRule"),
        "{report}"
    );

    let scene = Scene { cluster, first, second, far, outside: Host::lab(cluster, "out")?.serving(&[PORT])? };
    scene.flows_follow_the_source_address()?;
    scene.flows_follow_their_target()?;
    scene.a_rule_takes_over_a_flow()?;
    scene.the_gateway_takes_only_what_is_its_own()
}

fn expect(flows: &[Stream; 2], answer: Option<&str>) -> Result<()> {
    flows.iter().try_for_each(|flow| flow.expect(answer))
}

impl Scene<'_> {
    fn flows_follow_the_source_address(&self) -> Result<()> {
        let cluster = self.cluster;
        for (v4, field) in [(false, "v6Ip"), (true, "v4Ip")] {
            let flow = self.first.host.stream((outside_address(cluster, v4)?, PORT))?;
            for eip in ["shared", "left-external", "chosen"] {
                let address = kubectl(cluster, &format!("get ovn-eip {eip} -o jsonpath={{.spec.{field}}}"))?;
                patch(cluster, "ovn-snat-rule/left", json!({ "ovnEip": eip }))?;
                flow.expect(Some(&format!("out {address}")))?;
                shows(
                    cluster,
                    "ovn-snat-rule/left",
                    ".metadata.labels",
                    &crds::keys::label_of_address(&address),
                )?;
            }
        }
        Ok(())
    }

    fn flows_follow_their_target(&self) -> Result<()> {
        let port = PORT.to_string();
        let forwarding = json!({ "protocol": "udp", "externalPort": port, "internalPort": port });
        for (kind, object, mut spec) in
            [("OvnFip", "ofip/moving", json!({})), ("OvnDnatRule", "odnat/moving", forwarding)]
        {
            let open = |v4| self.outside.stream((external(v4, 101), PORT));
            let flows = [open(true)?, open(false)?];
            expect(&flows, None)?;
            (spec["ovnEip"], spec["ipName"]) = (json!("floating"), json!("first.left"));
            let rule = create(self.cluster, kind, "moving", spec)?;
            expect(&flows, Some("first"))?;
            patch(self.cluster, object, json!({ "ipName": "second.left" }))?;
            expect(&flows, Some("second"))?;
            drop(rule);
            expect(&flows, None)?;
        }
        Ok(())
    }

    fn a_rule_takes_over_a_flow(&self) -> Result<()> {
        let (cluster, vip, backend) = (self.cluster, "10.206.200.1", self.second.ip(true).to_string());
        let spec = json!({
            "vip": vip, "namespace": "left", "endpoints": [backend],
            "ports": [{ "name": "a", "protocol": "UDP", "port": 53, "targetPort": PORT }],
        });
        let _rule = create(cluster, "SwitchLBRule", "listed", spec)?.ready()?;
        shows(cluster, "-n left endpoints/slr-listed", ".subsets", &backend)?;
        self.first.host.stream((vip.parse()?, 53))?.expect(Some("second"))?;
        let to_vip = json!({ "ovnEip": "floating", "vpc": "left", "v4Ip": vip, "protocol": "udp", "externalPort": "53", "internalPort": "53" });
        let _refused = lab::api::unchecked(|| create(cluster, "OvnDnatRule", "to-vip", to_vip))?;
        shows(cluster, "ovn-dnat-rule/to-vip", ".status.conditions", "use a RouterLBRule")?;

        let early = self.first.host.stream(("10.206.200.2".parse()?, 53))?;
        early.expect(None)?;
        patch(cluster, "switch-lb-rule/listed", json!({ "vip": "10.206.200.2" }))?;
        early.expect(Some("second"))
    }

    fn the_gateway_takes_only_what_is_its_own(&self) -> Result<()> {
        let Self { cluster, first, second, far, outside } = self;
        let balanced = json!({
            "ovnEip": "shared", "vpc": "left", "namespace": "left", "selector": ["app=second"],
            "ports": [{ "name": "a", "port": 80, "targetPort": PORT }],
        });
        let gateway = json!({
            "vpc": "left", "internalSubnet": "left-net", "externalSubnet": "external", "replicas": 2,
            "externalIPs": ["198.51.100.120,2001:db8:200::120", "198.51.100.121,2001:db8:200::121"],
            "policies": [{ "snat": true, "subnets": ["left-net"] }],
        });
        let _objects = [
            create(cluster, "OvnFip", "first", json!({ "ovnEip": "floating", "ipName": "first.left" }))?,
            create(cluster, "RouterLBRule", "second", balanced)?,
            create(cluster, "VpcEgressGateway", "left", gateway)?.ready()?,
        ];
        shows(cluster, "-n kube-system veg/left", ".status.replicas", "2")?;
        cluster.settle_flows()?;
        for v4 in [true, false] {
            for pod in [first, second] {
                pod.host.expect((far.ip(v4), PORT), Some(&format!("far {}", pod.ip(v4))))?;
                far.host.expect((pod.ip(v4), PORT), Some(&pod.host.name))?;
                ensure!(pod.host.ask((far.ip(v4), 8001)).is_err(), "the Vpc's own policy no longer drops");
            }
            outside.expect((external(v4, 101), PORT), Some("first"))?;
            outside.expect((external(v4, 102), 80), Some("second"))?;
            let world = (outside_address(cluster, v4)?, PORT);
            first.host.expect(world, Some(&format!("out {}", external(v4, 101))))?;
            let seen: BTreeSet<_> =
                eventually("the gateway", || (0..24).map(|_| second.host.ask(world)).collect())?;
            ensure!(
                [120, 121].iter().any(|host| seen == [format!("out {}", external(v4, *host))].into()),
                "{seen:?}"
            );
        }
        Ok(())
    }
}
