//! The same edits under UDP streams whose clients are silent.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use lab::api;

use super::{Kind, Path, objects};
use crate::cluster::Cluster;
use crate::network::{view, views};
use crate::servers::eventually;
use crate::sockets::Host;
use crate::subscription::{Subscription, WINDOW, deliveries, expect_delivery};

/// Closes one port of each rule in each direction, and opens it again. The other streams lose nothing.
pub fn one_way_streams_follow_the_rules(cluster: &Cluster, kinds: &[Kind]) -> Result<()> {
    objects::with(cluster, kinds, |namespace| {
        let pods = views(namespace)?;
        let mut paths = Vec::new();
        let mut streams = Vec::new();
        for path in objects::paths(kinds) {
            let [client, server] = path.ends();
            let (client, server) = (view(&pods, &client)?, view(&pods, &server)?);
            let hosts = (Host::pod(cluster, client)?, Host::pod(cluster, server)?);
            for ip in &server.addresses {
                streams.push(Subscription::open(&hosts.0, &hosts.1, (*ip, path.port))?);
                paths.push(path);
            }
        }

        let closed: BTreeSet<Path> =
            paths.iter().copied().filter(|it| it.port == it.kind.ports()[0]).collect();
        api::apply(&cluster.lab, &objects::rules(cluster, kinds, &closed, false))?;

        let mut missing = vec![0; paths.len()];
        eventually("the forbidden streams to stop", || {
            let counts = deliveries(&streams);
            for (missing, count) in missing.iter_mut().zip(&counts) {
                *missing = *missing + WINDOW - count;
            }
            let leaks: Vec<_> = paths
                .iter()
                .zip(counts)
                .filter(|(path, count)| closed.contains(path) && *count > 0)
                .collect();
            ensure!(leaks.is_empty(), "{leaks:?}");
            Ok(())
        })?;

        // The last datagram may still be under way.
        let lossy: Vec<_> = paths
            .iter()
            .zip(missing)
            .filter(|(path, missing)| !closed.contains(path) && *missing > 1)
            .collect();
        ensure!(lossy.is_empty(), "allowed datagrams were lost: {lossy:?}");

        api::apply(&cluster.lab, &objects::rules(cluster, kinds, &BTreeSet::new(), false))?;
        expect_delivery(&streams, &vec![true; streams.len()])
    })
}
