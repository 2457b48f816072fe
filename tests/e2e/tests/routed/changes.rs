//! What an administrator and the platform change while tenants run.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::load_balancer::{expect_warning, patch};
use e2e::network::{Made, wait_condition};
use e2e::routed::{create, edit, pod_spec, service_spec, start, with_class};
use e2e::sockets::{Conversation, Host};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use hickory_proto::op::Query;
use hickory_proto::rr::{Name, RecordType};
use lab::checks::example::ready_pod;
use lab::checks::probe;
use lab::checks::routed::{self, CLIENTS};
use serde_json::json;

use super::{PORT, closed, host, says};
use crate::service_links::dns::ask;

/// Looks a name up all the time during `work`. The userspace datapath drops a few packets whenever a port is added, so
/// a lookup gets one retry.
pub(super) fn with_lookups(
    cluster: &Cluster,
    client: &Host,
    work: impl FnOnce() -> Result<()> + Send,
) -> Result<()> {
    let server = probe::cluster_ips(&cluster.lab, SYSTEM, "kube-dns")?[0];
    let query = Query::query(Name::from_ascii("kubernetes.default.svc.cluster.local.")?, RecordType::SRV);

    std::thread::scope(|scope| {
        let work = scope.spawn(work);
        let mut lookups = 0;
        let mut retries = 0;
        while !work.is_finished() {
            let answer = ask(client, server, &query)
                .inspect_err(|_| retries += 1)
                .or_else(|_| ask(client, server, &query))?;
            ensure!(answer.starts_with("No Error"), "{} gets {answer}", client.name);
            lookups += 1;
            std::thread::sleep(Duration::from_millis(20));
        }
        println!("{}: {retries} of {lookups} lookups needed a retry", client.name);
        work.join().unwrap()
    })
}

#[apply(cluster_test)]
fn a_running_namespace_is_labelled_and_outgrows_its_block_and_the_range(cluster: &Cluster) -> Result<()> {
    let mut made = Made::new(cluster);
    let namespace = Namespace::create(cluster, "growing")?;
    let name = &*namespace.name;
    let class = "tnetclass/small";
    start(cluster, [[name, "old", "n1"]])?;
    let old = host(cluster, name, "old")?;

    // The first class moves the cluster's DNS to other rows. Its range has one block.
    let ranges = json!({ "cidrs": ["10.176.0.0/28", "fd00:10:176::/124"], "blockSize": 8 });
    with_lookups(cluster, &old, || {
        let spec =
            json!({ "namespaceSelector": { "matchLabels": { "tenant-class": "small" } }, "routed": ranges });
        made.object("TenantNetworkClass", "tenant-network-classes", "small", spec)?;
        wait_condition(cluster, "tenant-network-classes", "small", "Ready", "True")
    })?;
    cluster.kubectl(&[
        "label",
        "namespace",
        name,
        "tenant-class=small",
        "ovn.kubernetes.io/isolation=restricted",
        "pod-security.kubernetes.io/enforce=baseline",
    ])?;
    says(cluster, "explain namespace growing", &["not isolated; recreate them"])?;

    let [pod] = start(cluster, [[name, "first", "n2"]])?;
    let first = host(cluster, name, "first")?.serving(&[PORT])?;
    let mut open = Conversation::open(&old, &first, (pod.addresses[0], PORT + 1))?;
    start(cluster, ["p2", "p3", "p4", "p5", "p6", "p7"].map(|pod| [name, pod, "n1"]))?;
    create(cluster, "Pod", name, "late", pod_spec("n1", "exec sleep 3600"))?;
    expect_warning(cluster, name, "late", "IPPool weir-routed-small")?;
    says(cluster, "explain tnetclass small", &["add a range"])?;

    patch(
        cluster,
        name,
        class,
        &json!({ "spec": { "routed": { "cidrs": ["10.176.0.0/24", "fd00:10:176::/64"] } } }),
    )?;
    let late = host(cluster, name, "late")?.serving(&[PORT])?;
    for (near, far) in pod.addresses.iter().zip(ready_pod(&cluster.lab, name, "late")?.addresses) {
        late.expect((*near, PORT), Some(&format!("growing/first {far}")))?;
        first.expect((far, PORT), Some("growing/late"))?;
    }
    open.say()?;

    // Without its class, it stays connected and isolated.
    drop(made);
    cluster.settle_flows()?;
    open.say()?;
    closed(&Host::lab(cluster, "n1")?, &[(pod.addresses[0], PORT).into()])?;

    drop(namespace);
    routed::wait_removed(&cluster.lab)
}

#[apply(cluster_test)]
fn a_blue_green_switch_and_restarts_disturb_nothing(cluster: &Cluster) -> Result<()> {
    with_class(cluster, || {
        start(cluster, [["team-a", "a", "n1"], [CLIENTS, "blue", "n2"], [CLIENTS, "green", "n1"]])?;
        let client = host(cluster, "team-a", "a")?;
        host(cluster, CLIENTS, "green")?.serving(&[PORT])?;
        let listener = host(cluster, CLIENTS, "blue")?.run(|| Ok(TcpListener::bind(("::", PORT))?))?;
        create(cluster, "Service", CLIENTS, "db", service_spec("blue", PORT))?;
        edit(cluster, json!({ "sharedServices": ["default/kubernetes", "infra/db"] }))?;

        let vip = (probe::cluster_ips(&cluster.lab, CLIENTS, "db")?[0], PORT);
        let connect = || client.run(|| Ok(TcpStream::connect_timeout(&vip.into(), Duration::from_secs(5))?));
        let mut near = e2e::servers::eventually("the shared Service", connect)?;
        let mut far = listener.accept()?.0;
        far.set_read_timeout(Some(Duration::from_secs(5)))?;

        create(cluster, "Service", CLIENTS, "db", service_spec("green", PORT))?;
        client.expect(vip, Some("infra/green"))?;
        closed(&client, &[(ready_pod(&cluster.lab, CLIENTS, "blue")?.addresses[0], PORT).into()])?;
        with_lookups(cluster, &client, || {
            for (kind, name) in [
                ("deployment", crds::routed::DNS),
                ("deployment", "kube-ovn-controller"),
                ("daemonset", "kube-ovn-cni"),
            ] {
                cluster.kubectl(&["-n", SYSTEM, "rollout", "restart", kind, name])?;
                lab::install::wait_rollout(&cluster.lab, kind, name)?;
            }
            cluster.settle_flows()
        })?;

        near.write_all(b"!")?;
        Ok(far.read_exact(&mut [0])?)
    })
}
