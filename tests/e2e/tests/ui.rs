//! `weir ui` in headless Chromium. The checks are in `cli/ui/test`; screenshots go to `target/screenshots`.

use anyhow::Result;
use e2e::cluster::Cluster;
use e2e::network::Made;
use e2e::servers;
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::run::{check, command};
use lab::{packages, workspace_folder};
use serde_json::json;

#[apply(cluster_test)]
fn the_page_in_a_browser(cluster: &Cluster) -> Result<()> {
    packages::ensure_programs(&[("chromium", "chromium"), ("fc-list", "fontconfig")])?;
    check(command("make", ["-s", "ui-tools"]).current_dir(workspace_folder()))?;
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
    made.object("Subnet", "subnets", "overlapping", json!({"cidrBlock": cidr(1)}))?;
    let namespace = Namespace::create(cluster, "store")?;
    servers::policy(&namespace, "db", json!({"policyTypes": ["Ingress"]}))?;
    let data = json!({"ovn.kubernetes.io/logical_switch": "data"});
    servers::start(&namespace, [("web", "n1", json!({})), ("db", "n2", data)])?;
    servers::service(cluster, &namespace, "db", json!({}))?;

    let screenshots = workspace_folder().join("target/screenshots");
    std::fs::create_dir_all(&screenshots)?;
    for file in ["test/cluster.js", "test/large.js"] {
        let mut node = command("node", [file]);
        node.current_dir(workspace_folder().join("cli/ui")).env("SCREENSHOTS", &screenshots);
        node.env("WEIR", cluster.lab.path("bin/kubectl-ko")).env("KUBECONFIG", cluster.lab.kubeconfig());
        check(node.env("KUBECTL", cluster.lab.kube_program("kubectl")))?;
    }
    namespace.delete_pods(true)
}
