//! The rows and options of large clusters (`docs/operations/sizing.md`).

mod tenants;

use std::io::{Read, Write};
use std::net::{Ipv6Addr, TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Result, ensure};
use crds::flows::{API, Batch, Flow};
use e2e::cluster::Cluster;
use e2e::servers::{PORT, eventually, policy, reachable, service, start};
use e2e::settings::Values;
use e2e::sockets::Host;
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use serde_json::json;

#[apply(cluster_test)]
fn services_move_into_shards_and_back_under_traffic(cluster: &Cluster) -> Result<()> {
    let namespace = Namespace::create(cluster, "sharded")?;
    let [client, web] = start(&namespace, [("client", "n1", json!({})), ("web", "n2", json!({}))])?;
    let ports = [7000, 7001, PORT].map(|port| json!({ "name": format!("p{port}"), "port": port }));
    let vips = service(cluster, &namespace, "web", json!({ "ports": ports }))?;
    let server = Host::pod(cluster, &web)?.serving(&[7000])?;
    let listener = server.run(|| Ok(TcpListener::bind((Ipv6Addr::UNSPECIFIED, 7001))?))?;
    reachable(cluster, &client.source(), &vips, PORT)?;
    cluster.settle_flows()?;
    let client = Host::pod(cluster, &client)?;
    let mut open = client.run(|| Ok(TcpStream::connect((vips[0], 7001))?))?;
    let mut accepted = listener.accept()?.0;
    accepted.set_read_timeout(Some(Duration::from_secs(5)))?;

    let filler = |number| {
        let metadata =
            json!({ "name": format!("s{number}"), "namespace": "sharded", "labels": { "filler": "" } });
        json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": { "ports": [{ "port": 80 }] } })
    };
    let wait_for_shards = |count| {
        eventually("the shards to follow", || {
            let names = cluster.in_central(&["ovn-nbctl", "--columns=name", "list", "Load_Balancer"])?;
            ensure!(names.matches("-shard-").count() == count, "{names}");
            cluster.settle_flows()
        })?;
        reachable(cluster, &web.source(), &vips, PORT)
    };
    std::thread::scope(|scope| {
        let moves = scope.spawn(|| {
            namespace.apply(&Vec::from_iter((0..256).map(filler)))?;
            wait_for_shards(64)?;
            cluster.kubectl(&[
                "delete",
                "--raw",
                "/api/v1/namespaces/sharded/services?labelSelector=filler",
            ])?;
            wait_for_shards(0)
        });
        while !moves.is_finished() {
            vips.iter().try_for_each(|vip| client.ask((*vip, 7000)).map(drop))?;
            open.write_all(b"!")?;
            accepted.read_exact(&mut [0])?;
            std::thread::sleep(Duration::from_millis(20));
        }
        moves.join().unwrap()
    })
}

#[apply(cluster_test)]
fn sampling_keeps_every_denial(cluster: &Cluster) -> Result<()> {
    const FLOWS: u16 = 300;
    let _values = Values::set(cluster, &["flows.enabled=true", "flows.samplePercent=10"])?;
    let namespace = Namespace::create(cluster, "sampled")?;
    let [client, web, vault] =
        start(&namespace, ["client", "web", "vault"].map(|name| (name, "n2", json!({}))))?;
    policy(&namespace, "vault", json!({}))?;
    let client = Host::pod(cluster, &client)?;
    let read = || {
        let json =
            cluster.kubectl(&["get", "--raw", &format!("{API}/namespaces/sampled/flows?from=-120")])?;
        anyhow::Ok(serde_json::from_str::<Batch<Flow>>(&json)?)
    };
    eventually("the first denial", || {
        let _ = client.ask((vault.addresses[0], PORT));
        ensure!(read()?.items.iter().any(|flow| flow.rule.kind == "NetworkPolicy"), "there is none");
        Ok(())
    })?;
    client.run(|| {
        let socket = std::net::UdpSocket::bind("0.0.0.0:0")?;
        for port in 10_000..10_000 + FLOWS {
            socket.send_to(b"?", (web.address(true)?, port))?;
            socket.send_to(b"?", (vault.address(true)?, port))?;
            std::thread::sleep(Duration::from_millis(10));
        }
        Ok(())
    })?;
    eventually("the records", || {
        let batch = read()?;
        let ours = batch.items.iter().filter(|flow| flow.direction == "ingress" && flow.port >= 10_000);
        let [allowed, denied] =
            ["web", "vault"].map(|pod| ours.clone().filter(|flow| flow.destination.pod == pod).count());
        ensure!(
            (5..70).contains(&allowed) && denied == usize::from(FLOWS),
            "{allowed} allowed, {denied} denied"
        );
        ensure!(batch.warnings.iter().any(|warning| warning.contains("only 10%")), "{:?}", batch.warnings);
        Ok(())
    })
}
