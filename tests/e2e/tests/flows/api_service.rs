//! Observing harms neither the API server nor the datapath.

use std::net::{Ipv6Addr, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::servers::{self, eventually};
use e2e::settings::Values;
use e2e::sockets::Host;
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::control;
use serde_json::json;

use crate::outage::DatabaseOutage;

#[apply(cluster_test)]
fn observing_harms_nothing(cluster: &Cluster) -> Result<()> {
    let namespace = Namespace::create(cluster, "collector")?;
    let [pod] = servers::start(&namespace, [("collector", "n1", json!({}))])?;
    let socket = Host::pod(cluster, &pod)?.run(|| Ok(UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 4740))?))?;
    let ports = json!({ "ports": [{ "protocol": "UDP", "port": 4739, "targetPort": 4740 }] });
    let ip = servers::service(cluster, &namespace, "collector", ports)?[0];
    let _values = Values::set(cluster, &["flows.enabled=true", &format!("flows.collectors[0]={ip}:4739")])?;
    eventually("kubectl to list the collector's flows", || {
        let table = cluster.kubectl(&["get", "flows", "-A"])?;
        ensure!(table.contains("VERDICT") && table.contains("4740/UDP"), "{table}");
        Ok(())
    })?;
    let names = cluster.kubectl(&["-n", "collector", "get", "flows", "-o", "name"])?;
    ensure!(names.starts_with("flow.flows.kubeovn.io/"), "{names}");

    socket.set_read_timeout(Some(Duration::from_secs(10)))?;
    let began = Instant::now();
    let mut datagrams = 0;
    while began.elapsed() < Duration::from_secs(5) {
        socket.recv(&mut [0; 2])?;
        datagrams += 1;
    }
    ensure!(datagrams < 1000, "the collector feeds itself: {datagrams} datagrams");
    namespace.delete_pods(true)?;

    let outage = DatabaseOutage::begin(cluster)?;
    // Long enough for three readiness probes to fail.
    std::thread::sleep(Duration::from_secs(12));
    delete_a_namespace(cluster)?;
    drop(outage);
    rotate_front_proxy(cluster)?;
    eventually("the API to answer", || cluster.kubectl(&["get", "flows", "-A"]))?;
    delete_a_namespace(cluster)
}

fn delete_a_namespace(cluster: &Cluster) -> Result<()> {
    cluster.kubectl(&["create", "namespace", "brief"])?;
    cluster.kubectl(&["delete", "namespace", "brief", "--timeout=90s"]).map(drop)
}

fn rotate_front_proxy(cluster: &Cluster) -> Result<()> {
    let lab = &cluster.lab;
    control::stop_component(lab, "kube-apiserver")?;
    for name in ["ca", "client"] {
        std::fs::remove_file(lab.path(format!("pki/front-proxy-{name}.key")))?;
    }
    control::prepare(lab)?;
    control::start_component(lab, "kube-apiserver")?;
    control::wait_ready(lab)
}
