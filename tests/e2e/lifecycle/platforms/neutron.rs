//! Debian's Neutron in a pod, on Weir's databases with TLS. Network namespaces stand in for instances.

use std::mem::ManuallyDrop;
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::exposed::restart;
use e2e::lifecycle::with_lab;
use e2e::servers::eventually;
use e2e::sockets::Host;
use e2e::workload::Namespace;
use lab::checks::{probe, show};
use lab::images::Binaries;
use lab::install::Options;
use lab::plan::Family;
use lab::progress::step;
use lab::run::{capture, command};
use lab::state::Lab;
use lab::{api, demo};
use serde_json::{Value, json};

const TABLES: &str =
    "Logical_Router Logical_Router_Port Logical_Switch Logical_Switch_Port Port_Group ACL DHCP_Options";

fn create(name: &str) -> Result<Lab> {
    let set = vec![
        "ovn.clientNamespaces={openstack}".into(),
        "controller.extraArgs={--enable-external-vpc}".into(),
    ];
    let lab = demo::prepare(name, 2, Family::Ipv4, Binaries::Build, &Options { set, ..Options::default() })?;
    lab::neutron::import(&lab, &lab.node("n2")?)?;
    Ok(lab)
}

struct Neutron<'a> {
    cluster: &'a Cluster,
    pod: Host,
}

impl<'a> Neutron<'a> {
    fn start(cluster: &'a Cluster, namespace: &Namespace<'_>) -> Result<Self> {
        let mut secret =
            api::get(&cluster.lab, &format!("/api/v1/namespaces/{SYSTEM}/secrets/kube-ovn-tls"))?;
        secret["metadata"] = json!({"name": "ovn-client", "namespace": namespace.name});
        namespace.apply(&[secret])?;
        api::apply(&cluster.lab, include_str!("neutron.yaml"))?;
        let pods = namespace.wait_ready(1, Duration::from_secs(300))?;
        Ok(Self { cluster, pod: Host::pod(cluster, &probe::pod_view(&pods[0]))? })
    }

    fn call(&self, method: &str, path: &str, body: Option<Value>) -> Result<Value> {
        let mut curl = command("curl", ["-sS", "--noproxy", "*", "--max-time", "120", "--request", method]);
        curl.arg(format!("http://127.0.0.1:9696/v2.0/{path}"));
        if let Some(body) = body {
            curl.args(["--json", &body.to_string()]);
        }
        let answer: Value = serde_json::from_str(&self.pod.run(|| capture(&mut curl))?)?;
        ensure!(answer["NeutronError"].is_null(), "{method} {path}: {answer}");
        Ok(answer)
    }

    fn create(&self, kind: &str, mut fields: Value) -> Result<Value> {
        fields["project_id"] = "demo".into();
        Ok(self.call("POST", &format!("{kind}s"), Some(json!({kind: fields})))?[kind].take())
    }

    /// Adds the network 10.77.NUMBER.0/24 to a router, and plugs the instance `vmNUMBER` into it as Nova would.
    fn add_instance(&self, router: &str, number: u8, node: &str) -> Result<()> {
        let prefix = format!("10.77.{number}");
        let network = self.create("network", json!({}))?["id"].take();
        let subnet = self.create(
            "subnet",
            json!({"network_id": network, "ip_version": 4, "cidr": format!("{prefix}.0/24")}),
        )?;
        self.call(
            "PUT",
            &format!("routers/{router}/add_router_interface"),
            Some(json!({"subnet_id": subnet["id"]})),
        )?;
        let fields = json!({
            "network_id": network, "fixed_ips": [{"ip_address": format!("{prefix}.5")}],
            "device_owner": "compute:nova", "binding:host_id": node,
        });
        let port = self.create("port", fields)?;
        ensure!(port["binding:vif_type"] == "ovs", "Neutron did not bind the port: {port}");

        let node = self.cluster.lab.node(node)?;
        let id = api::text(&port, "/id");
        let mac = api::text(&port, "/mac_address");
        let links = format!(
            "set -e; ip netns add vm{number}
             ip link add tap{number} up type veth peer name eth0 address {mac} netns vm{number}
             nsenter --net=/run/netns/vm{number} sh -ec \
               'ip link set eth0 up; ip address add {prefix}.5/24 dev eth0; ip route add default via {prefix}.1'"
        );
        self.cluster.sh(&node, &links)?;
        let plug = format!(
            "ovs-vsctl add-port br-int tap{number} -- set Interface tap{number} external_ids:iface-id={id}"
        );
        self.cluster.in_switch(&node, &["sh", "-c", &plug])?;
        eventually("the port to be active", || {
            let status = self.call("GET", &format!("ports/{id}"), None)?["port"]["status"].take();
            ensure!(status == "ACTIVE", "it is {status}");
            Ok(())
        })
    }
}

fn first_instance_reaches(cluster: &Cluster, address: &str) -> Result<()> {
    let ping = format!("nsenter --net=/run/netns/vm1 ping -c 1 -W 1 {address}");
    eventually(&format!("the instance to reach {address}"), || {
        cluster.sh(&cluster.lab.node("n1")?, &ping).map(drop)
    })
}

/// Neutron's rows, without the revision that it raises whenever a port goes down or up.
fn rows(cluster: &Cluster) -> Result<String> {
    let script = format!(
        "for table in {TABLES}; do ovn-nbctl --format=csv list $table; done |
         grep neutron | grep -v kube-ovn | sed 's/revision_number[^,]*//' | sort"
    );
    cluster.in_central(&["sh", "-ec", &script])
}

#[test]
fn its_networks_work_beside_pods_and_survive_restarts() -> Result<()> {
    with_lab("neutron", create, |cluster| {
        // It stays, so that a failure's logs include Neutron's.
        let namespace = ManuallyDrop::new(Namespace::create(cluster, "openstack")?);
        let neutron = step("start Neutron", || Neutron::start(cluster, &namespace))?;
        let router = neutron.create("router", json!({}))?;
        let router = api::text(&router, "/id");
        neutron.add_instance(router, 1, "n1")?;
        neutron.add_instance(router, 2, "n2")?;
        first_instance_reaches(cluster, "10.77.2.5")?;
        cluster.kubectl(&["get", "vpc", &format!("neutron-{router}")])?;
        let before = rows(cluster)?;
        ensure!(before.contains(router), "{before}");
        show::pass(&cluster.lab)?;

        for app in ["ovn-central", "kube-ovn-controller", "ovs", "kube-ovn-cni"] {
            step(&format!("restart {app}"), || restart(cluster, app))?;
        }
        cluster.settle_flows()?;
        first_instance_reaches(cluster, "10.77.2.5")?;
        eventually("Neutron's rows to be as before", || {
            let after = rows(cluster)?;
            ensure!(after == before, "before: {before}\nafter: {after}");
            Ok(())
        })?;
        neutron.add_instance(router, 3, "n2")?;
        first_instance_reaches(cluster, "10.77.3.5")?;
        eventually("weir verify", || cluster.kubectl(&["ko", "verify"]).map(drop))
    })
}
