//! MetalLB hands its Services over to Weir, by the steps of the manual.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::cluster::Cluster;
use e2e::exposed::restart;
use e2e::load_balancer::{addresses, patch};
use e2e::manifest::Manifest;
use e2e::servers::{eventually, start};
use e2e::sockets::{Host, agrees};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::checks::probe::Source;
use lab::progress::say;
use serde_json::json;

use super::metallb::{self, SYSTEM};

const NAMESPACE: &str = "handover";
const PORT: u16 = 5353;

fn create_service(cluster: &Cluster, protocol: &str) -> Result<Vec<IpAddr>> {
    let changes = json!({
        "metadata": {"annotations": {"metallb.io/address-pool": "nodes", "metallb.io/allow-shared-ip": "dns"}},
        "spec": {"ports": [{"protocol": protocol.to_uppercase(), "port": PORT}]},
    });
    super::service(cluster, NAMESPACE, protocol, &changes)?;
    let mut ips = addresses(cluster, NAMESPACE, protocol)?;
    ips.sort();
    Ok(ips)
}

/// Makes a change while `answers` is polled, and for three seconds afterwards.
fn under_traffic<T: Send>(
    what: &str,
    answers: impl Fn() -> bool,
    change: impl FnOnce() -> Result<T> + Send,
) -> Result<T> {
    std::thread::scope(|scope| {
        let change = scope.spawn(|| change().inspect(|_| std::thread::sleep(Duration::from_secs(3))));
        let mut answered = Instant::now();
        let mut longest = Duration::ZERO;
        while !change.is_finished() {
            let is_answered = answers();
            longest = longest.max(answered.elapsed());
            if is_answered {
                answered = Instant::now();
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        let result = change.join().ok().context("the change panicked")??;
        say(format!("{what}: at most {longest:.1?} between answers"));
        ensure!(longest < Duration::from_secs(3), "{what} interrupted the traffic");
        Ok(result)
    })
}

#[apply(cluster_test)]
fn a_tcp_and_a_udp_service_keep_their_shared_address(cluster: &Cluster) -> Result<()> {
    let _metallb = metallb::install(cluster)?;
    cluster.kubectl(&["-n", SYSTEM, "delete", "ipaddresspool", "underlay"])?;
    // Declared first, so that the Services are deleted before their pool.
    let mut pools = None;
    let namespace = Namespace::create(cluster, NAMESPACE)?;
    let [web] = start(&namespace, [("web", "n2", json!({}))])?;
    let _server = Host::pod(cluster, &web)?.serving(&[PORT])?;
    let ips = create_service(cluster, "tcp")?;
    ensure!(create_service(cluster, "udp")? == ips, "MetalLB does not share the address");

    let outside = Host::lab(cluster, "out")?;
    let flows = ips.iter().map(|ip| outside.stream((*ip, PORT))).collect::<Result<Vec<_>>>()?;
    let udp = || flows.iter().all(|flow| agrees(&flow.ask(), Some("web")));
    let tcp = || ips.iter().all(|ip| agrees(&outside.ask((*ip, PORT)), Some("web")));
    let both = || udp() && tcp();
    let wait = || eventually("both Services to answer", || both().then_some(()).context("no answer"));
    // Afterwards, only a node that announces the address is found.
    let forget = || {
        ips.iter().try_for_each(|ip| {
            Source::Outside.shell(&cluster.lab, &format!("ip neighbor flush to {ip}")).map(drop)
        })
    };
    wait()?;

    under_traffic("the hand-over", both, || {
        cluster.kubectl(&["-n", SYSTEM, "scale", "deployment", "controller", "--replicas=0"])?;
        pools = Some(Manifest::apply(cluster, &cluster.kubectl(&["ko", "convert-metallb"])?)?);
        eventually("Weir to announce one Vip", || {
            let vips = lab::api::list(&cluster.lab, "/apis/kubeovn.io/v1/vips")?;
            let [vip] = &vips[..] else { anyhow::bail!("{vips:?}") };
            ensure!(vip["metadata"]["annotations"][crds::keys::LAYER2_NODES] != "", "{vip}");
            Ok(())
        })?;
        cluster.kubectl(&["-n", SYSTEM, "delete", "daemonset", "speaker", "--cascade=foreground"])?;
        forget()
    })?;
    under_traffic("a restart of the controller", both, || restart(cluster, "kube-ovn-controller"))?;
    eventually("a controller to lead", || cluster.has_leader().then_some(()).context("none does"))?;

    // Whichever owns the Vip, it passes to the other.
    for (name, other) in [("tcp", &udp as &dyn Fn() -> bool), ("udp", &tcp)] {
        under_traffic(&format!("recreating the Service {name}"), other, || {
            cluster.kubectl(&["-n", NAMESPACE, "delete", "service", name])?;
            forget()?;
            ensure!(create_service(cluster, name)? == ips, "it got another address");
            Ok(())
        })?;
        wait()?;
    }
    under_traffic("source ranges on the other Service", udp, || {
        let ranges = cluster.lab.plan.family.select("203.0.113.0/24", "2001:db8:ffff::/48");
        patch(cluster, NAMESPACE, "service/tcp", &json!({"spec": {"loadBalancerSourceRanges": ranges}}))?;
        outside.expect((ips[0], PORT), None)
    })
}
