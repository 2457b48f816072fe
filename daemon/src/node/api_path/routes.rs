//! Keeps the routes to pods from capturing the path to the API server.

use std::collections::BTreeSet;

use crds::protected::Role;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::trials::Trials;
use super::{ApiPath, Known};
use crate::host::netlink::{self, MAIN_TABLE, Netlink, Route};
use crate::ovs::OVN0;
use crate::routing::{Exclusions, HostRoute, Inputs};

/// A route on trial.
#[derive(Clone, Serialize, Deserialize)]
struct NewRoute {
    #[serde(flatten)]
    route: HostRoute,
    /// The narrower routes that served its pods before. They stay until the trial ends.
    #[serde(default)]
    replaces: Vec<IpNet>,
}

pub(in crate::node) struct RouteGuard {
    known: watch::Receiver<Known>,
    trials: Trials<IpNet, NewRoute>,
    /// Restoring one of these routes is no trial, since pods may be running behind it.
    installed: BTreeSet<IpNet>,
}

impl RouteGuard {
    pub(in crate::node) fn new(path: &ApiPath) -> Self {
        Self {
            known: path.known.subscribe(),
            trials: Trials::open(path, "routes"),
            installed: BTreeSet::new(),
        }
    }

    /// Waits until the protected addresses change.
    pub(in crate::node) async fn changed(&mut self) {
        // `trials` keeps the sender.
        let _ = self.known.changed().await;
    }

    pub(in crate::node) fn exclusions(&self) -> Exclusions {
        let known = self.known.borrow();
        let servers = known.addresses.iter().filter(|it| matches!(it.role, Role::Api | Role::Database));
        Exclusions {
            addresses: servers.map(|it| it.ip).collect(),
            routes: self.trials.withheld().copied().collect(),
            replaced: self.replaced(),
        }
    }

    fn replaced(&self) -> BTreeSet<IpNet> {
        self.trials.unproven().flat_map(|(_, new)| &new.replaces).copied().collect()
    }

    /// Journals the routes that a pass with these exclusions is about to add, and makes it keep those that they replace.
    pub(in crate::node) async fn begin(
        &mut self,
        exclusions: &mut Exclusions,
        inputs: &Inputs,
        present: &[Route],
    ) {
        let Some(join) = &inputs.join else { return };
        let cidrs = Vec::from_iter(inputs.subnets.iter().flat_map(|subnet| &subnet.cidrs));
        self.installed.extend(self.replaced());
        self.trials.end(|route| !cidrs.iter().any(|cidr| cidr.contains(route)));
        let main = present.iter().filter(|route| route.table == MAIN_TABLE);
        let existing = BTreeSet::from_iter(main.clone().map(|route| route.destination));
        self.installed
            .extend(main.filter(|route| route.link == Some(join.link)).map(|route| route.destination));
        let mut new = exclusions.wanted_routes(inputs, present);
        let wanted = BTreeSet::from_iter(new.iter().map(|route| route.destination));
        new.retain(|route| {
            let is_known = existing.contains(&route.destination)
                || self.installed.iter().any(|net| net.contains(&route.destination));
            !route.join && !route.only_kept && !is_known
        });

        let trials = new.into_iter().map(|route| (route.destination, self.new_route(route))).collect();
        self.installed.retain(|route| wanted.contains(route));
        self.trials.begin(trials).await;
        exclusions.replaced = self.replaced();
    }

    fn new_route(&self, route: HostRoute) -> NewRoute {
        let is_proven = |net: &IpNet| self.trials.unproven().all(|(key, _)| key != net);
        let inside = self.installed.iter().filter(|net| route.destination.contains(*net));
        let replaces = inside.copied().filter(is_proven).collect();
        NewRoute { route, replaces }
    }

    /// Removes those of the new routes that cut the node off.
    pub(in crate::node) async fn judge(&mut self, host: &Netlink) -> netlink::Result<()> {
        let due = self.trials.due();
        let Some((first, _)) = due.first() else { return Ok(()) };
        if self.trials.api_answers(first).await {
            self.trials.end(|route| due.binary_search_by_key(route, |(key, _)| *key).is_ok());
            return Ok(());
        }
        for (_, new) in &due {
            host.delete_route(&new.route.to_netlink()).await?;
        }
        let mut recovered = self.trials.api_answers(first).await;
        // Adding each route again finds the harmful ones, and rules out an outage that has just ended.
        for (key, new) in &due {
            let route = new.route.to_netlink();
            host.replace_route(&route).await?;
            if recovered {
                if self.trials.api_answers(key).await {
                    self.trials.end(|other| other == key);
                    continue;
                }
                host.delete_route(&route).await?;
                recovered = self.trials.api_answers(key).await;
                if !recovered {
                    host.replace_route(&route).await?;
                }
            }
            self.trials.postpone(key, recovered);
        }
        Ok(())
    }

    /// Deletes the routes that capture a protected address. This is for a daemon that cannot list the Subnets.
    pub(in crate::node) async fn free_path(&self, host: &Netlink) -> netlink::Result<()> {
        let Some(ovn0) = host.link(OVN0).await? else { return Ok(()) };
        let present = host.routes().await?;
        let exclusions = self.exclusions();
        for route in &present {
            let is_ours =
                route.table == MAIN_TABLE && route.link == Some(ovn0.index) && route.gateway.is_some();
            if is_ours && !exclusions.captured(route.destination, ovn0.index, &present).is_empty() {
                tracing::warn!(route = %route.destination, "deleting a route that captures the API server or an OVN database");
                host.delete_route(route).await?;
            }
        }
        Ok(())
    }

    /// What is withheld, and which subnets in force contain a protected address.
    pub(in crate::node) fn problems(&self, exclusions: &Exclusions, inputs: &Inputs) -> Vec<String> {
        let known = self.known.borrow();
        let mut problems = Vec::new();
        for subnet in inputs.subnets.iter().filter(|subnet| subnet.validated) {
            let name = &subnet.name;
            let contains = |net: &IpNet| subnet.cidrs.iter().any(|cidr| cidr.contains(net));
            for route in exclusions.routes.iter().filter(|route| contains(route)) {
                problems.push(format!("Subnet {name}: the route to {route} cut this node off from the API server, and is withheld; remedy: choose another CIDR"));
            }
            if !subnet.underlay
                && let Some(address) = known.addresses.iter().find(|it| contains(&it.ip.into()))
            {
                let withheld = if exclusions.addresses.contains(&address.ip) && !subnet.join {
                    ", which this node does not route to pods"
                } else {
                    ""
                };
                problems.push(format!(
                    "Subnet {name} contains {}{withheld}; remedy: move its pods to another CIDR",
                    address.describe(&inputs.node_name)
                ));
            }
        }
        problems
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_journal_of_an_earlier_release_opens() {
        let folder = tempfile::tempdir().unwrap();
        let journal = r#"{"192.0.2.0/24": {
            "undo": {"destination": "192.0.2.0/24", "gateway": "100.64.0.1", "source": null, "link": 7, "join": false,
                "only_kept": false},
            "servers": [], "withheld": false, "due": 0, "pause": 0}}"#;
        std::fs::write(folder.path().join("trials-routes.json"), journal).unwrap();

        let guard = RouteGuard::new(&ApiPath::new(String::new(), Some(folder.path().into())));
        let due = guard.trials.due();
        assert_eq!(due.len(), 1);
        assert_eq!(due[0].1.route.gateway, Some([100, 64, 0, 1].into()));
    }
}
