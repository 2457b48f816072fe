//! Node views, and the indexes of node names and addresses that subnet validation uses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use super::{ReadKey, Stored, World, project, providers};
use crate::model::objects::Node;

impl World {
    pub(super) fn set_node(&mut self, node: Arc<Node>) {
        let name = node.meta.name.clone();
        let mut view =
            project::node(&node, self.silent.contains(&name), self.name_collisions.get(&name).cloned());
        let lost = |ip: IpAddr| self.lost_ips.contains(&(name.clone(), ip));
        view.ipv4.take_if(|ip| lost((*ip).into()));
        view.ipv6.take_if(|ip| lost((*ip).into()));
        let old = self.nodes.get(&name).map(|s| s.view.clone());
        let same = old.as_ref().is_some_and(|old| **old == view);
        let view = match old {
            Some(old) if same => old,
            _ => Arc::new(view),
        };
        let (labels, asks) = (node.meta.labels.clone(), providers::asks(&node.meta));
        let before = self.nodes.insert(name.clone(), Stored { object: node, view });
        let asked = before.as_ref().map(|before| providers::asks(&before.object.meta)).unwrap_or_default();
        self.providers.stale |= asked != asks;
        self.labels_stale |= before.is_none_or(|before| before.object.meta.labels != labels);
        if !same {
            self.changed.insert(ReadKey::Node(name.clone()));
            self.nodes_stale = true;
            self.want_node(&name);
        }
    }

    pub(super) fn remove_node(&mut self, name: &Arc<str>) {
        self.nodes.remove(name);
        self.labels_stale = true;
        self.changed.insert(ReadKey::Node(name.clone()));
        self.nodes_stale = true;
        self.want_node(name);
    }

    /// Linear in the number of nodes, so it runs once per delivery.
    pub(super) fn index_nodes(&mut self) {
        if !std::mem::take(&mut self.nodes_stale) {
            return;
        }
        if self.node_names.len() != self.nodes.len()
            || self.nodes.keys().any(|n| !self.node_names.contains(n))
        {
            self.node_names = Arc::new(self.nodes.keys().cloned().collect());
            self.changed.insert(ReadKey::NodeNames);
            // Port group names combine subnet and node names.
            self.subnets_stale = true;
            self.find_name_collisions();
        }
        self.find_lost_ips();
        let mut by_ip = BTreeMap::new();
        for (name, stored) in self.nodes.iter().rev() {
            let (v4, v6) = (stored.view.ipv4.map(IpAddr::V4), stored.view.ipv6.map(IpAddr::V6));
            by_ip.extend(v4.into_iter().chain(v6).map(|ip| (ip, name.clone())));
        }
        if by_ip != self.nodes_by_ip {
            self.node_ips = Arc::new(by_ip.keys().copied().collect());
            self.nodes_by_ip = by_ip;
            self.subnets_stale = true;
        }
    }

    /// The Node of a replaced machine may still list its address. It yields to a Ready or a newer one.
    fn find_lost_ips(&mut self) {
        let mut nodes: Vec<_> = self.nodes.values().map(|stored| &stored.object).collect();
        nodes.sort_by_key(|node| std::cmp::Reverse((node.ready, node.meta.created_at)));
        let (mut taken, mut lost) = (BTreeSet::new(), BTreeSet::new());
        for node in nodes {
            let view = project::node(node, false, None);
            for ip in view.ipv4.map(IpAddr::V4).into_iter().chain(view.ipv6.map(IpAddr::V6)) {
                if !taken.insert(ip) && !node.ready {
                    lost.insert((node.meta.name.clone(), ip));
                }
            }
        }
        let changed = lost.symmetric_difference(&self.lost_ips).filter_map(|(name, _)| self.nodes.get(name));
        let changed: Vec<_> = changed.map(|stored| stored.object.clone()).collect();
        self.lost_ips = lost;
        changed.into_iter().for_each(|node| self.set_node(node));
    }

    /// Finds nodes whose port group names collide. The first by name owns them.
    fn find_name_collisions(&mut self) {
        let mut first: BTreeMap<String, Arc<str>> = BTreeMap::new();
        let mut found = BTreeMap::new();
        for name in self.nodes.keys() {
            let other = first.entry(crds::names::dot_form(name)).or_insert_with(|| name.clone());
            if other != name {
                found.insert(name.clone(), other.clone());
            }
        }
        let before = std::mem::replace(&mut self.name_collisions, found);
        let names: BTreeSet<Arc<str>> = before.keys().chain(self.name_collisions.keys()).cloned().collect();
        for name in names {
            if before.get(&name) == self.name_collisions.get(&name) {
                continue;
            }
            if let Some(node) = self.nodes.get(&name).map(|stored| stored.object.clone()) {
                self.set_node(node);
            }
        }
    }
}
