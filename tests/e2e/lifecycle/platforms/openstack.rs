//! Another system on the same OVN. Its rows have the form of Neutron's, and network namespaces stand in for instances.

use std::net::{IpAddr, TcpStream};
use std::process::{Child, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::exposed::restart;
use e2e::flow::Flow;
use e2e::lifecycle::with_lab;
use e2e::servers::{blocked, eventually, start};
use e2e::sockets::Host;
use e2e::workload::Namespace;
use lab::checks::probe::{self, PodView};
use lab::demo;
use lab::images::Binaries;
use lab::plan::Family;
use lab::progress::{say, step};
use lab::run::command;
use lab::state::Node;
use serde_json::{Value, json};

/// A router between two networks, with an instance on each in one security group.
const ROWS: &str = r#"
ovn-nbctl lr-add neutron-r1 -- set Logical_Router neutron-r1 'external_ids:"neutron:router_name"=r1'
for n in 1 2; do
  ovn-nbctl ls-add neutron-net$n -- lrp-add neutron-r1 lrp-$n fa:16:3e:00:0$n:01 10.77.$n.1/24 \
    -- set Logical_Router_Port lrp-$n "external_ids:\"neutron:network_name\"=neutron-net$n" \
    -- lsp-add neutron-net$n gw$n -- set Logical_Switch_Port gw$n type=router addresses=router options:router-port=lrp-$n \
    -- lsp-add neutron-net$n vm$n -- lsp-set-addresses vm$n "fa:16:3e:00:0$n:05 10.77.$n.5"
done
ovn-nbctl pg-add neutron_pg_drop vm1 vm2
ovn-nbctl acl-add neutron_pg_drop to-lport 1001 'outport == @neutron_pg_drop && ip' drop
ovn-nbctl acl-add neutron_pg_drop to-lport 1002 'outport == @neutron_pg_drop && icmp4' allow-related
ovn-nbctl lr-route-add neutron-r1 10.78.0.0/24 10.77.2.5
ovn-nbctl lb-add octavia 10.77.1.9:80 10.77.2.5:80 -- ls-lb-add neutron-net1 octavia
"#;
const INSTANCES: &str = "set -e; for n in 1 2; do
  ip netns add vm$n
  ip link add tap$n up type veth peer name eth0 address fa:16:3e:00:0$n:05 netns vm$n
  nsenter --net=/run/netns/vm$n sh -ec \"ip link set eth0 up; ip address add 10.77.$n.5/24 dev eth0; ip route add default via 10.77.$n.1\"
done";
/// Its argument is the datapath.
const SWITCH: &str = "
for n in 1 2; do ovs-vsctl add-port br-int tap$n -- set Interface tap$n external_ids:iface-id=vm$n; done
ovs-vsctl add-br br-ex -- set Bridge br-ex datapath_type=$0 -- set-manager ptcp:6640:127.0.0.1 \
  -- set Open_vSwitch . external_ids:ovn-bridge-mappings=physnet1:br-ex external_ids:ovn-cms-options=enable-chassis-as-gw \
  external_ids:ovn-chassis-mac-mappings=physnet1:fa:16:3e:00:00:99";

/// Waits until the instances reach each other, and returns all that the scripts above wrote.
fn foreign_state(cluster: &Cluster, node: &Node) -> Result<String> {
    eventually("the instances to reach each other", || {
        cluster.sh(node, "nsenter --net=/run/netns/vm1 ping -c 1 -W 1 10.77.2.5")
    })?;
    let rows = "ovn-nbctl list Logical_Router neutron-r1 -- list Logical_Switch neutron-net1 neutron-net2 \
        -- list Logical_Router_Port lrp-1 lrp-2 -- --columns=_uuid,addresses,options,external_ids list Logical_Switch_Port vm1 vm2 \
        -- list Port_Group neutron_pg_drop -- acl-list neutron_pg_drop -- list Load_Balancer octavia -- lr-route-list neutron-r1";
    let switch = "ovs-vsctl get Bridge br-ex _uuid -- get Interface tap1 _uuid -- get-manager
        ovs-vsctl get Open_vSwitch . external_ids | grep -oE 'physnet1:[-a-z0-9:]+|enable-chassis-as-gw'";
    Ok(cluster.in_central(&["sh", "-ec", rows])? + &cluster.in_switch(node, &["sh", "-ec", switch])?)
}

/// A pod's connection to the northbound database, with the certificate of the Secret.
struct Client(Child);

impl Client {
    fn connect(cluster: &Cluster, pod: &PodView, server: IpAddr) -> Result<Self> {
        let host = Host::pod(cluster, pod)?;
        eventually(&format!("{} to connect to {server}", pod.name), || {
            host.run(|| Ok(TcpStream::connect_timeout(&(server, 6641).into(), Duration::from_secs(5))?))
        })?;

        let identity = cluster.lab.path("run/database-client.pem");
        std::fs::write(&identity, cluster.in_central(&["cat", "/var/run/tls/cert", "/var/run/tls/key"])?)?;
        let mut openssl =
            command("openssl", ["s_client", "-quiet", "-connect", &format!("{server}:6641"), "-cert"]);
        openssl.arg(identity).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        Ok(Self(host.run(|| Ok(openssl.spawn()?))?))
    }

    fn transact(&mut self, operation: Value) -> Result<()> {
        let (input, output) =
            self.0.stdin.as_mut().zip(self.0.stdout.as_mut()).context("openssl has no pipes")?;
        serde_json::to_writer(
            input,
            &json!({"id": 1, "method": "transact", "params": ["OVN_Northbound", operation]}),
        )?;

        let mut messages =
            serde_json::Deserializer::from_reader(output).into_iter::<Value>().map_while(Result::ok);
        let reply = messages.find(|message| message["id"] == 1).unwrap_or_default();
        ensure!(
            reply["result"][0].is_object() && reply["result"][0]["error"].is_null(),
            "the reply is {reply}"
        );
        Ok(())
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn expect_vpcs(cluster: &Cluster, expected: &str) -> Result<()> {
    eventually("the Vpcs to follow the routers", || {
        let columns = "--output=jsonpath={.items[*].metadata.name} {.items[*].status.subnets[*]}";
        let found =
            cluster.kubectl(&["get", "vpcs", "--selector", crds::keys::VPC_EXTERNAL_LABEL, columns])?;
        ensure!(found.trim() == expected, "{found}");
        Ok(())
    })
}

fn only_listed_namespaces_use_the_databases(cluster: &Cluster) -> Result<()> {
    let listed = Namespace::create(cluster, "neutron")?;
    let unlisted = Namespace::create(cluster, "shop")?;
    let [near, far] = start(&listed, [("near", "n1", json!({})), ("far", "n2", json!({}))])?;
    let [other] = start(&unlisted, [("other", "n2", json!({}))])?;
    let service = probe::cluster_ips(&cluster.lab, SYSTEM, "ovn-nb")?[0];
    let member = probe::node_address(&cluster.lab, &cluster.master()?, true);
    for (pod, server) in [(&near, service), (&near, member), (&far, member)] {
        Client::connect(cluster, pod, server)?;
    }
    let mut client = Client::connect(cluster, &far, service)?;
    blocked(cluster, &other.source(), &[service, member], 6641)?;

    client.transact(json!({"op": "insert", "table": "Logical_Router", "row": {"name": "neutron-r2"}}))?;
    expect_vpcs(cluster, "neutron-r1 neutron-r2 neutron-net1 neutron-net2")?;
    restart(cluster, "kube-ovn-cni")?;
    client.transact(
        json!({"op": "delete", "table": "Logical_Router", "where": [["name", "==", "neutron-r2"]]}),
    )?;
    expect_vpcs(cluster, "neutron-r1 neutron-net1 neutron-net2")?;

    cluster.kubectl(&["-n", &listed.name, "delete", "pods", "--all"])?;
    eventually("the deleted pods' addresses to lose their access", || {
        let rules = cluster.sh(&cluster.master()?, "iptables-legacy-save; iptables-nft-save")?;
        ensure!(!rules.contains("database-clients"), "the rule is still there");
        Ok(())
    })
}

#[test]
fn foreign_rows_bridges_and_instances_survive() -> Result<()> {
    with_lab(
        "openstack",
        |name| demo::prepare_bare(name, 2, Family::Ipv4, Binaries::Build),
        |cluster| {
            super::install_stand_ins(cluster, "genestack")?;
            let node = cluster.lab.node("n2")?;
            cluster.in_central(&["sh", "-ec", ROWS])?;
            cluster.sh(&node, INSTANCES)?;
            cluster.in_switch(&node, &["sh", "-ec", SWITCH, cluster.lab.datapath().name()])?;
            let before = foreign_state(cluster, &node)?;
            let survive = |change: &dyn Fn() -> Result<()>| {
                let flow = Flow::start_in(cluster, &node, "/run/netns/vm1", [10, 77, 2, 5].into())?;
                change()?;
                let after = foreign_state(cluster, &node)?;
                say(format!("between the instances: {}", flow.end()?));
                ensure!(after == before, "before: {before}\nafter: {after}");
                Ok(())
            };

            let refusal = format!("{:#}", super::migrate(cluster, json!({}), &["--no-preview"]).unwrap_err());
            ensure!(refusal.contains("--allow database-clients,database-tls,service-accounts"), "{refusal}");
            let values = json!({"ovn": {"clientNamespaces": ["openstack", "neutron"]}});
            survive(&|| {
                super::migrate(cluster, values.clone(), &["--apply", "--allow=database-tls,service-accounts"])
            })?;
            cluster.in_switch(
                &node,
                &["ovs-vsctl", "--db=tcp:127.0.0.1:6640", "--timeout=10", "br-exists", "br-ex"],
            )?;
            survive(&|| {
                step("the databases' clients", || only_listed_namespaces_use_the_databases(cluster))
            })?;
            survive(&|| super::weir(cluster, &["--rollback"]))
        },
    )
}
