//! `weir ui` in headless Chromium.

use anyhow::Result;
use e2e::cluster::Cluster;
use e2e::network::Made;
use e2e::servers;
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use serde_json::json;

#[apply(cluster_test)]
fn the_page_in_a_browser(cluster: &Cluster) -> Result<()> {
    let cidr =
        |n: u8| cluster.lab.plan.family.join(&format!("10.24.{n}.0/28"), &format!("fd00:24:{n}::/112"));
    let mut made = Made::new(cluster);
    made.subnet("data", json!({"cidrBlock": cidr(1), "gatewayType": "centralized", "gatewayNode": "n2"}))?;
    made.vpc("tenant", json!({}))?;
    made.subnet("tenant-apps", json!({"cidrBlock": cidr(2), "vpc": "tenant"}))?;
    made.object(
        "ProviderNetwork",
        "provider-networks",
        "campus",
        json!({"defaultInterface": "eth2", "excludeNodes": ["n1", "n2"]}),
    )?;
    made.object("Vlan", "vlans", "office", json!({"id": 120, "provider": "campus"}))?;
    made.object("Subnet", "subnets", "printers", json!({"cidrBlock": cidr(3), "vlan": "office"}))?;
    lab::api::unchecked(|| made.object("Subnet", "subnets", "overlapping", json!({"cidrBlock": cidr(1)})))?;
    let namespace = Namespace::create(cluster, "store")?;
    servers::policy(&namespace, "db", json!({"policyTypes": ["Ingress"]}))?;
    let data = json!({"ovn.kubernetes.io/logical_switch": "data"});
    servers::start(&namespace, [("web", "n1", json!({})), ("db", "n2", data)])?;
    servers::service(cluster, &namespace, "db", json!({}))?;

    ["cluster.js", "large.js"].iter().try_for_each(|file| e2e::browser::run(cluster, file))?;
    namespace.delete_pods(true)
}
