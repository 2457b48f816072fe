//! Weir stops where the real ovn-northd would bind no more ports.

use anyhow::Result;
use e2e::cluster::{Cluster, PATIENCE};
use e2e::databases::ko;
use e2e::load_balancer::expect_warning;
use e2e::network::{Made, view, views};
use e2e::servers::{PORT, reachable, server, start};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use serde_json::json;

use crate::service_links::says;

const NAME: &str = "crowded";
/// With the router's port and the reserved ones, that leaves room for one pod.
const FILLERS: usize = 2041;

/// A chassis with VXLAN, and ports that stand in for pods, until it is dropped.
struct Crowd<'a>(&'a Cluster);

impl<'a> Crowd<'a> {
    fn add(cluster: &'a Cluster) -> Result<Self> {
        let crowd = Self(cluster);
        let address = lab::outside::addresses(&cluster.lab)[0];
        ko(cluster, &format!("sbctl chassis-add {NAME} vxlan {address}"))?;
        crowd.for_ports(FILLERS, &format!("lsp-add {NAME}"))?;
        Ok(crowd)
    }

    fn for_ports(&self, count: usize, command: &str) -> Result<()> {
        let script = format!("ovn-nbctl --no-leader-only $(seq -f '-- {command} filler-%g' {count})");
        self.0.in_central(&["sh", "-c", &script]).map(drop)
    }
}

impl Drop for Crowd<'_> {
    fn drop(&mut self) {
        let ports = self.for_ports(FILLERS, "--if-exists lsp-del");
        if let Err(error) = ko(self.0, &format!("sbctl --if-exists chassis-del {NAME}")).and(ports) {
            eprintln!("failed to remove the ports and the chassis: {error:#}");
        }
    }
}

#[apply(cluster_test)]
fn with_vxlan_a_pod_waits_for_room_on_its_switch(cluster: &Cluster) -> Result<()> {
    let mut made = Made::new(cluster);
    made.subnet(
        NAME,
        json!({ "cidrBlock": cluster.lab.plan.family.join("10.227.0.0/20", "fd00:10:227::/112") }),
    )?;
    let namespace = Namespace::create(cluster, NAME)?;
    let crowd = Crowd::add(cluster)?;
    says(cluster, "status", &["Subnet crowded: OVN binds at most 2047 ports"])?;

    let inside = json!({ crds::keys::LOGICAL_SWITCH: NAME });
    let [last] = start(&namespace, [("last", "n1", inside.clone())])?;
    namespace.apply(&[server(&namespace, "surplus", "n2", &inside)])?;
    expect_warning(cluster, NAME, "surplus", "subnet crowded is full")?;

    crowd.for_ports(1, "lsp-del")?;
    namespace.wait_ready(2, PATIENCE)?;
    reachable(cluster, &view(&views(&namespace)?, "surplus")?.source(), &last.addresses, PORT)
}
