//! OVN drops invalid packets, and a connection whose directions use different nodes is not invalid.

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::databases::ko;
use e2e::network::Made;
use e2e::routed::Routes;
use e2e::servers::{PORT, eventually, reachable, start};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::checks::probe::Source;
use serde_json::json;

#[apply(cluster_test)]
fn they_are_dropped_and_an_asymmetric_path_works(cluster: &Cluster) -> Result<()> {
    eventually("OVN to drop invalid packets", || {
        let option = ko(cluster, "nbctl get NB_Global . options:use_ct_inv_match")?;
        ensure!(option.contains("true"), "use_ct_inv_match is {option}");
        Ok(())
    })?;

    let cidrs = ["10.231.0.0/24", "fd00:10:231::/112"];
    let mut made = Made::new(cluster);
    made.subnet("asymmetric", json!({ "cidrBlock": cluster.lab.plan.family.join(cidrs[0], cidrs[1]) }))?;
    let namespace = Namespace::create(cluster, "asymmetric")?;
    let [web] = start(&namespace, [("web", "n2", json!({ crds::keys::LOGICAL_SWITCH: "asymmetric" }))])?;

    // Requests enter through n1, and replies leave through n2.
    let _routes = Routes::add(cluster, Source::Outside, &cidrs)?;
    reachable(cluster, &Source::Outside, &web.addresses, PORT)
}
