//! Node views, and the indexes of node names and addresses that subnet validation uses.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use crds::net;

use crate::model::io::UnreachableNodes;
use crate::model::projected::NodeGate;
use crate::model::verify::Differences;
use crate::model::watched::Node;
use crate::stores::Relation;
use crate::world::subnets::providers;
use crate::world::{ReadKey, Stored, World, project};

#[derive(Default)]
pub(in crate::world) struct NodeIndex {
    /// Nodes that have changed since they were indexed.
    stale: BTreeSet<Arc<str>>,
    /// Each node's name as port groups spell it.
    groups: Relation<Arc<str>, String>,
    /// The addresses that each Node lists.
    addresses: Relation<Arc<str>, IpAddr>,
    names: Arc<BTreeSet<Arc<str>>>,
    ips: Arc<BTreeSet<IpAddr>>,
    /// The node of each address; on a duplicate, the first by name.
    by_ip: BTreeMap<IpAddr, Arc<str>>,
    /// The node addresses that private subnets admit.
    gate: Arc<NodeGate>,
    /// Nodes that fail gateway probes.
    silent: UnreachableNodes,
}

impl NodeIndex {
    /// An empty index with the same probe results, which no object records.
    pub(in crate::world) fn only_probe_results(&self) -> Self {
        Self { silent: self.silent.clone(), ..Self::default() }
    }

    pub(in crate::world) fn names(&self) -> &Arc<BTreeSet<Arc<str>>> {
        &self.names
    }

    pub(in crate::world) fn ips(&self) -> &Arc<BTreeSet<IpAddr>> {
        &self.ips
    }

    pub(in crate::world) fn by_ip(&self) -> &BTreeMap<IpAddr, Arc<str>> {
        &self.by_ip
    }

    pub(in crate::world) fn gate(&self) -> &Arc<NodeGate> {
        &self.gate
    }

    pub(in crate::world) fn verify(&self, fresh: &Self, found: &mut Differences) {
        found.same(|| "names of nodes".into(), &self.names, &fresh.names);
        found.same(|| "addresses of nodes".into(), &self.ips, &fresh.ips);
        found.same(|| "node addresses allowed into private subnets".into(), &self.gate, &fresh.gate);
    }

    /// Records the node of an address, and returns whether that is another one now.
    fn assign(&mut self, ip: IpAddr, holder: Option<Arc<str>>) -> bool {
        if self.by_ip.get(&ip) == holder.as_ref() {
            return false;
        }

        let ips = Arc::make_mut(&mut self.ips);
        if let Some(holder) = holder {
            ips.insert(ip);
            self.by_ip.insert(ip, holder);
        } else {
            ips.remove(&ip);
            self.by_ip.remove(&ip);
        }
        true
    }
}

impl World {
    pub(in crate::world) fn set_node(&mut self, node: Arc<Node>) {
        let name = node.meta.name.clone();
        let namesake = self
            .node_index
            .groups
            .owners(&crds::names::dot_form(&name))
            .next()
            .filter(|first| **first < name);
        let mut view = project::node(&node, self.node_index.silent.contains(&name), namesake.cloned());
        let lost = |ip: IpAddr| self.has_lost(&node, ip);
        view.ipv4.take_if(|ip| lost((*ip).into()));
        view.ipv6.take_if(|ip| lost((*ip).into()));
        let old = self.nodes.get(&name).map(|s| s.view.clone());
        let same = old.as_ref().is_some_and(|old| **old == view);
        let view = match old {
            Some(old) if same => old,
            _ => Arc::new(view),
        };
        let (labels, ips, asks) =
            (node.meta.labels.clone(), node.internal_ips.clone(), providers::asks(&node.meta));
        let before = self.nodes.insert(name.clone(), Stored { object: node, view });
        let asked = before.as_ref().map(|before| providers::asks(&before.object.meta)).unwrap_or_default();
        let differs =
            before.is_none_or(|it| (&it.object.meta.labels, &it.object.internal_ips) != (&labels, &ips));
        self.providers.stale |= differs || asked != asks;
        self.node_index.stale.extend((differs || !same).then(|| name.clone()));
        if !same {
            self.changed.insert(ReadKey::Node(name.clone()));
            self.want_node(&name);
        }
    }

    pub(in crate::world) fn remove_node(&mut self, name: &Arc<str>) {
        self.nodes.remove(name);
        self.providers.stale = true;
        self.changed.insert(ReadKey::Node(name.clone()));
        self.node_index.stale.insert(name.clone());
        self.want_node(name);
    }

    /// Updates the indexes for the nodes that have changed.
    pub(in crate::world) fn index_nodes(&mut self) {
        // A change can affect the view of a node with the same name or address.
        while !self.node_index.stale.is_empty() {
            let stale = std::mem::take(&mut self.node_index.stale);
            self.reselect(stale.iter());
            let mut moved = false;
            for name in &stale {
                self.index_name(name);
                let view = self.nodes.get(name).map(|stored| project::node(&stored.object, false, None));
                let ips =
                    view.iter().flat_map(|it| [it.ipv4.map(IpAddr::V4), it.ipv6.map(IpAddr::V6)]).flatten();
                let mut concerned = self.node_index.addresses.set(name, ips);
                concerned.extend(self.node_index.addresses.keys(name));
                for ip in concerned {
                    moved |= self.index_address(ip);
                }
            }
            if moved {
                self.acceptance.nodes_changed();
                if *self.node_index.gate != NodeGate::default() {
                    self.update_admitted_nodes();
                }
            }
        }
    }

    /// Of nodes whose port group names collide, the first by name owns them.
    fn index_name(&mut self, name: &Arc<str>) {
        let (exists, group) = (self.nodes.contains_key(name), crds::names::dot_form(name));
        if self.node_index.groups.set(name, exists.then(|| group.clone())).is_empty() {
            return;
        }
        let names = Arc::make_mut(&mut self.node_index.names);
        if exists {
            names.insert(name.clone())
        } else {
            names.remove(name)
        };
        self.changed.insert(ReadKey::NodeNames);
        // Port group names combine subnet and node names.
        self.acceptance.nodes_changed();
        for other in self.node_index.groups.owners(&group).cloned().collect::<Vec<_>>() {
            self.refresh_node(&other);
        }
    }

    /// Finds the node of an address, and returns whether that is another one now.
    fn index_address(&mut self, ip: IpAddr) -> bool {
        let claimants: Vec<_> = self.node_index.addresses.owners(&ip).cloned().collect();
        claimants.iter().for_each(|name| self.refresh_node(name));
        let holder = claimants
            .into_iter()
            .find(|name| self.nodes.get(name).is_some_and(|it| !self.has_lost(&it.object, ip)));
        self.node_index.assign(ip, holder)
    }

    /// The Node of a replaced machine may still list its address. It yields to a Ready or a newer one.
    fn has_lost(&self, node: &Node, ip: IpAddr) -> bool {
        let rank = |node: &Node| (node.ready, node.meta.created_at, Reverse(node.meta.name.clone()));
        let others = self.node_index.addresses.owners(&ip).filter(|name| **name != node.meta.name);
        !node.ready
            && others.filter_map(|name| self.nodes.get(name)).any(|other| rank(&other.object) > rank(node))
    }

    pub(super) fn refresh_node(&mut self, name: &str) {
        if let Some(node) = self.nodes.get(name).map(|stored| stored.object.clone()) {
            self.set_node(node);
        }
    }

    /// Sets the gateway nodes that fail probes.
    pub(crate) fn set_silent(&mut self, silent: UnreachableNodes) {
        let before = std::mem::replace(&mut self.node_index.silent, silent);
        let changed: Vec<Arc<str>> = before.symmetric_difference(&self.node_index.silent).cloned().collect();
        changed.iter().for_each(|name| self.refresh_node(name));
        self.index_nodes();
    }

    /// Recomputes the node addresses that private subnets admit.
    pub(in crate::world) fn update_admitted_nodes(&mut self) {
        let subnets = self.subnets_of(&self.config.cluster_router).map(|(_, view)| view);
        let private = subnets.filter(|view| view.spec.private && view.supported && view.invalid.is_none());
        let (mut v4, mut v6) = (false, false);
        for nets in private.filter_map(|view| net::parse_dual_cidrs(&view.spec.cidr_block).ok()) {
            v4 |= nets.v4.is_some();
            v6 |= nets.v6.is_some();
        }
        let mut gate = NodeGate { v4: v4.then(BTreeSet::new), v6: v6.then(BTreeSet::new) };
        if v4 || v6 {
            for ip in self.node_index.ips.iter() {
                match ip {
                    IpAddr::V4(ip) => gate.v4.as_mut().map(|set| set.insert(*ip)),
                    IpAddr::V6(ip) => gate.v6.as_mut().map(|set| set.insert(*ip)),
                };
            }
        }
        if *self.node_index.gate != gate {
            self.node_index.gate = Arc::new(gate);
            self.changed.insert(ReadKey::NodeGate);
        }
    }
}
