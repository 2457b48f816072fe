//! The connections of one row, each with its expected result.

use std::net::IpAddr;

use anyhow::Result;
use e2e::network::outside_address;
use e2e::sockets::{Host, agrees};

use super::table::Feature::*;
use super::table::{Client, Row};
use super::{CLUSTER, HOST, LOCAL, Scene};
use crate::combined::{PORT, PORTS, Pod, external};

/// The barrier does not wait for the daemons, kube-proxy, the gateways' agents or neighbor resolution.
const ROUNDS: usize = 4;

struct Path<'a> {
    from: &'a Host,
    to: IpAddr,
    /// The source, if all of the path is within OVN.
    traced: Option<&'a Pod>,
    /// Each port, with the first words of its answer.
    ports: Vec<(u16, Option<String>)>,
}

fn paths<'a>(scene: &'a Scene<'_>, row: Row, v4: bool) -> Result<Vec<Path<'a>>> {
    let Scene { subject, siblings, others, peers, physical, outside, lan_host, .. } = scene;
    let (n1, n2, routed) = (scene.node("n1", v4)?, scene.node("n2", v4)?, row.is_routed());
    let [own_vip, sibling_vip] = scene.vips.each_ref().map(|vips| vips[usize::from(vips[0].is_ipv4() != v4)]);
    let inbound = |from, traced, to, offset: u16, client| {
        let ports = PORTS.map(|port| (port + offset, row.admits(client, port).then(|| "subject".to_owned())));
        Path { from, to, traced, ports: ports.into() }
    };
    let outbound = |to, traced: bool, answer: Option<String>| Path {
        from: &subject.host,
        to,
        traced: traced.then_some(subject),
        ports: vec![(PORT, answer)],
    };
    // Without a router, an overlay pod comes through its node, and cannot be reached.
    let mut pods = vec![
        (&siblings[0], Client::Allowed, true, true),
        (&siblings[1], Client::Allowed, true, true),
        (&others[0], Client::OtherSubnet, routed && !row.has(Private), routed),
        (&others[1], Client::OtherSubnet, routed && !row.has(Private), routed),
    ];
    let mut paths: Vec<_> = pods
        .iter()
        .map(|(pod, client, _, traced)| inbound(&pod.host, traced.then_some(*pod), own_vip, 0, *client))
        .collect();
    pods.extend(
        peers
            .iter()
            .map(|pod| (pod, if routed { Client::Allowed } else { Client::Unrouted }, routed, routed)),
    );
    pods.extend((row.has(U2o) && row.has(Underlay)).then_some((physical, Client::Allowed, true, false)));
    for (pod, client, reached, traced) in pods {
        paths.push(inbound(&pod.host, traced.then_some(pod), subject.ip(v4), 0, client));
        paths.push(outbound(
            pod.ip(v4),
            traced,
            reached.then(|| format!("{} {}", pod.host.name, subject.ip(v4))),
        ));
    }
    paths.push(outbound(sibling_vip, true, Some("sibling2".into())));

    let source = match row.exit() {
        Some(OvnNat) => external(v4, 101),
        Some(NatGateway) => external(v4, 110),
        Some(EgressGateway) => external(v4, 120),
        Some(_) => n2,
        None if row.on_vlan() => subject.ip(v4),
        None => n1,
    };
    paths.push(outbound(outside_address(scene.cluster, v4)?, true, Some(format!("out {source}"))));
    for from in [outside, lan_host] {
        paths.extend([HOST, LOCAL].map(|offset| inbound(from, None, n1, offset, Client::Allowed)));
        paths.push(inbound(from, None, n2, CLUSTER, Client::Allowed));
        paths.push(Path {
            from,
            to: n1,
            traced: None,
            ports: vec![(PORT + HOST + 100, Some("other1".into()))],
        });
    }
    if row.exit() == Some(OvnNat) {
        paths.push(inbound(outside, None, source, 0, Client::Allowed));
        paths.extend(siblings.iter().map(|pod| inbound(&pod.host, Some(pod), source, 0, Client::Allowed)));
    }
    Ok(paths)
}

fn in_parallel<T: Sync, R: Send>(items: &[T], run: impl Fn(&T) -> R + Sync) -> Vec<R> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = items.iter().map(|item| scope.spawn(|| run(item))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    })
}

/// Returns the wrong results. A trace takes a second, so each path gets one, whose family and port vary with `turn`.
pub(super) fn check(scene: &Scene<'_>, row: Row, turn: usize) -> Result<Vec<String>> {
    let families = [paths(scene, row, true)?, paths(scene, row, false)?];
    let mut open: Vec<_> =
        families.iter().flatten().flat_map(|path| path.ports.iter().map(move |port| (path, port))).collect();
    let mut wrong = Vec::new();
    for _ in 0..ROUNDS {
        let answers = in_parallel(&open, |(path, (port, _))| path.from.ask((path.to, *port)));
        let results = open
            .into_iter()
            .zip(answers)
            .filter(|((_, (_, expected)), answer)| !agrees(answer, expected.as_deref()));
        (open, wrong) = results
            .map(|(case @ (path, (port, expected)), answer)| {
                (
                    case,
                    format!("{} to {} {port}: {answer:?} instead of {expected:?}", path.from.name, path.to),
                )
            })
            .unzip();
    }
    let traces = (0..families[0].len()).filter_map(|index| {
        let path = &families[(turn + index / 4) % 2][index];
        Some((path.traced?, path.to, &path.ports[(turn + index) % path.ports.len()]))
    });
    let cluster = scene.cluster;
    for batch in traces.collect::<Vec<_>>().chunks(4) {
        let reports =
            in_parallel(batch, |(pod, to, (port, _))| pod.trace(cluster, &format!("{to} tcp {port}")));
        for ((pod, to, (port, expected)), report) in batch.iter().zip(reports) {
            let report = report?;
            let (verdict, words) = match expected.as_deref().and_then(|answer| answer.split(' ').next()) {
                Some("out") => ("delivered", "leaves ".into()),
                Some(name) => ("delivered", format!("delivered to Pod paired/{name} ")),
                None => ("dropped", "dropped by ".into()),
            };
            if report["verdict"] != verdict || !report["summary"].to_string().contains(&words) {
                wrong.push(format!("trace of {} to {to} {port}: {}", pod.host.name, report["summary"]));
            }
        }
    }
    Ok(wrong)
}
