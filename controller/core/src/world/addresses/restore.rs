//! Restores existing allocations from annotations, port rows and IP objects.

use std::collections::{BTreeSet, HashMap};
use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use crds::{keys, net};

use super::allocations::Owner;
use super::ip_requests::{Demand, RequestState};
use super::standby::Unconfirmed;
use crate::ipam::{Family, Request, mac};
use crate::model::projected::Allocation;
use crate::model::watched::{Ip, Meta};
use crate::world::tenants::probes;
use crate::world::workloads::{attachments, backups, retain};
use crate::world::{ReadKey, World};

/// The fields of a `Logical_Switch_Port` row that a restore needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PortRow {
    /// Port name.
    pub name: Arc<str>,
    /// Name of the switch that holds it.
    pub switch: Arc<str>,
    /// Column `addresses`.
    pub addresses: Vec<Arc<str>>,
}

impl World {
    /// Restores existing allocations when everything is loaded, and again after an election, since a
    /// follower's state may be partial.
    ///
    /// Pod authors can write annotations, so those count only as far as the port's row or IP object confirms
    /// them. Rows come before IP objects, which a deposed leader may have created, and wanted ports before
    /// leftovers. Unconfirmed annotations come last, and are checked like any static request.
    pub(crate) fn restore_leases(&mut self, rows: &[PortRow]) {
        let known = self.allocations.wanted.keys().chain(self.ips.keys());
        let held = self.ipam.leases().map(|allocation| &allocation.port);
        self.allocations.at_gateway.clear();
        self.restore_ports(
            known.chain(held).chain(rows.iter().map(|row| &row.name)).cloned().collect(),
            rows,
        );
    }

    /// Restores the allocations of these ports, given their rows. The others keep theirs.
    pub(crate) fn restore_ports(&mut self, ports: BTreeSet<Arc<str>>, rows: &[PortRow]) {
        (self.allocations.started, self.allocations.stale) = (true, false);
        let in_rows: Vec<Allocation> = rows.iter().filter_map(|row| self.of_row(row)).collect();
        let at_gateway = in_rows.iter().filter(|allocation| !self.ipam.gateways_of(allocation).is_empty());
        self.allocations.at_gateway.retain(|port, _| !ports.contains(port));
        self.allocations.at_gateway.extend(at_gateway.map(|it| (it.port.clone(), it.clone())));
        self.restore_vips();
        let mut order: Vec<Allocation> = Vec::new();
        let mut annotated = Vec::new();
        for (port, owner) in ports.iter().filter_map(|port| self.allocations.wanted.get_key_value(port)) {
            let Some(meta) = self.owner_meta(owner) else { continue };
            let mut of_pod = |provider| {
                annotated.extend(
                    self.of_annotations(port, meta, provider).map(|allocation| (meta.created_at, allocation)),
                )
            };
            match owner {
                Owner::Pod(..) => of_pod(keys::DEFAULT_PROVIDER),
                Owner::Attachment(_, _, provider) => of_pod(provider),
                Owner::Querier(subnet) => order.extend(self.querier_in_status(subnet)),
                Owner::U2o(subnet) => order.extend(self.u2o_in_status(port, subnet)),
                _ => order.extend(self.of_annotations(port, meta, keys::DEFAULT_PROVIDER)),
            }
        }
        annotated.sort_by_key(|(created_at, _)| *created_at);
        let by_name: HashMap<&str, &Allocation> = in_rows.iter().map(|row| (&*row.port, row)).collect();
        let (mut recorded, mut unconfirmed) = (Vec::new(), Vec::new());
        for (_, allocation) in annotated {
            let same = |other: &Allocation| {
                (&other.subnet, other.v4, other.v6) == (&allocation.subnet, allocation.v4, allocation.v6)
                    && (mac::parse(&other.mac) == mac::parse(&allocation.mac)
                        || !self.of_ovn(&allocation.subnet))
            };
            if by_name.get(&*allocation.port).copied().is_some_and(same) {
                order.push(allocation);
            } else if self.ips.get(&allocation.port).and_then(|ip| self.of_ip(ip)).as_ref().is_some_and(same)
            {
                recorded.push(allocation);
            } else {
                unconfirmed.push(allocation);
            }
        }
        order.extend(recorded);
        for vip in self.vips.objects.values().filter(|vip| !self.vips.used_by.contains_key(&vip.meta.name)) {
            order.extend(self.vip_in_status(vip));
        }
        order.extend(self.eips.objects.values().filter_map(|eip| self.eip_in_status(eip)));
        let before: Vec<Arc<Allocation>> =
            ports.iter().filter_map(|port| self.ipam.lease(port)).cloned().collect();
        for allocation in &before {
            self.ipam.release(&allocation.port);
        }
        let changed_before = std::mem::take(&mut self.changed);
        order.into_iter().for_each(|allocation| self.restore_unless_lent(allocation));

        // Usually all ports have their allocation by now.
        let rows_left = Vec::from_iter(in_rows.iter().filter(|row| self.ipam.lease(&row.port).is_none()));
        let ports_left = Vec::from_iter(ports.iter().filter(|port| self.ipam.lease(port).is_none()));
        for alive in [true, false] {
            let lacks = |world: &Self, port: &str| {
                world.ipam.lease(port).is_none() && world.allocations.wanted.contains_key(port) == alive
            };
            for &allocation in &rows_left {
                if lacks(self, &allocation.port) {
                    self.restore_unless_lent(allocation.clone());
                }
            }
            let ips =
                ports_left.iter().filter(|port| lacks(self, port)).filter_map(|port| self.ips.get(*port));
            for allocation in ips.filter_map(|ip| self.of_ip(ip)).collect::<Vec<_>>() {
                self.restore_unless_lent(allocation);
            }
        }
        self.restore_nat();
        ports.iter().for_each(|port| probes::index(self, port));
        unconfirmed.iter().for_each(|allocation| self.request_again(allocation));
        self.restore_gateways();
        for old in before {
            let key = ReadKey::Lease(old.port.clone());
            if self.ipam.lease(&old.port) == Some(&old) {
                self.changed.remove(&key);
            } else {
                self.changed.insert(key);
            }
        }
        self.changed.extend(changed_before);
        self.allocations.unconfirmed = Unconfirmed::All;
        for name in self.eips.objects.keys().cloned().collect::<Vec<_>>() {
            self.project_eip(&name);
        }
        for name in self.vips.used_by.keys().cloned().collect::<Vec<_>>() {
            self.project_vip(&name);
        }
        for port in &ports {
            self.allocations.queue(port.clone());
        }
        // Sort, since the arrival order differs between runs. Reservations and restored pods go first, so that
        // no dynamic request takes their addresses.
        let mut todo = std::mem::take(&mut self.allocations.todo);
        todo.make_contiguous().sort_by_cached_key(|port| {
            let reserved = self.ips.get(port).is_some_and(|ip| self.unserved(ip));
            (!reserved, backups::rank(self, port), port.clone())
        });
        self.allocations.todo = todo;
        self.choose_again();
        self.note_restored(ports);
    }

    /// The address of a Vip that a pod uses belongs to the pod's port.
    fn restore_unless_lent(&mut self, allocation: Allocation) {
        if self.vips.vip_of_port(&allocation.port).is_none_or(|vip| !self.vips.used_by.contains_key(vip)) {
            self.restore(allocation);
        }
    }

    /// A failure loses nothing: a live port requests its address again and then gets the error.
    pub(in crate::world) fn restore(&mut self, allocation: Allocation) {
        if self.ipam.lease(&allocation.port).is_none() && self.ipam.restore(&allocation).is_ok() {
            self.changed.insert(ReadKey::Lease(allocation.port));
        }
    }

    /// Gives a pod what its annotations say, if a new pod could ask for the same.
    fn request_again(&mut self, allocation: &Allocation) {
        let family = match (allocation.v4, allocation.v6) {
            (Some(_), None) => Some(Family::V4),
            (None, Some(_)) => Some(Family::V6),
            _ => None,
        };
        let request =
            Request::new(allocation.port.clone(), allocation.owner.clone(), allocation.subnet.clone());
        let request = Request { v4: allocation.v4, v6: allocation.v6, family, ..request }
            .with_mac("", Some(&allocation.mac));
        if self.ipam.lease(&allocation.port).is_none()
            && let Some((owner, request)) = self.allocations.wanted.get(&allocation.port).zip(request.ok())
            && let RequestState::Demand(demand) = self.admit(owner, Box::new(Demand { request, from: None }))
            && let RequestState::Demand(demand) = self.narrow(owner, demand)
            && self.ipam.allocate(&demand.request).is_ok()
        {
            self.changed.insert(ReadKey::Lease(allocation.port.clone()));
        }
    }

    pub(super) fn of_ip(&self, ip: &Ip) -> Option<Allocation> {
        let spec = &ip.spec;
        let port = ip.meta.name.clone();
        if self.unserved(ip) || backups::is_of_former_network(self, &port, &spec.subnet) {
            return None;
        }
        let owner = self.served(&port);
        let mac = self.mac_or_drawn(&spec.mac_address, &spec.subnet, &port, &owner);
        allocation(port.clone(), &spec.subnet, &spec.v4_ip_address, &spec.v6_ip_address, &mac)
            .or_else(|| self.recorded(&port, &spec.subnet, &spec.ip_address, &mac))
            .map(|allocation| Allocation { owner, ..allocation })
            .filter(|allocation| self.no_claim_to_gateway(allocation))
    }

    /// Whether this is a user's reservation that has not been validated yet.
    pub(super) fn unserved(&self, ip: &Ip) -> bool {
        let port = &ip.meta.name;
        retain::made_by_user(ip) && !self.published(port) && !self.allocations.has_row(port)
    }

    /// For another CNI's interface, Kube-OVN records a MAC only if one was requested. An allocation needs
    /// one, so it is generated here.
    fn mac_or_drawn(&self, text: &str, subnet: &str, port: &str, owner: &str) -> Arc<str> {
        if text.trim().is_empty() && !self.of_ovn(subnet) {
            mac::format(mac::draw(self.config.seed, &[subnet, port, owner], 0)).into()
        } else {
            text.into()
        }
    }

    /// Whether the allocation has its subnet's gateway address without evidence. Only the port's row proves
    /// that it had the address first, since anybody can write an annotation. Another CNI's interface has no
    /// row.
    fn no_claim_to_gateway(&self, allocation: &Allocation) -> bool {
        let claimed = self.ipam.gateways_of(allocation);
        let has = |row: &Allocation| {
            row.subnet == allocation.subnet && claimed.iter().all(|ip| row.ips().any(|own| own == *ip))
        };
        claimed.is_empty()
            || !self.of_ovn(&allocation.subnet)
            || self.allocations.at_gateway.get(&allocation.port).is_some_and(has)
    }

    /// Whether the subnet's ports are OVN ports. An unknown subnet counts as OVN's.
    pub(in crate::world) fn of_ovn(&self, subnet: &str) -> bool {
        self.subnet_views.get(subnet).is_none_or(|view| view.is_ovn())
    }

    /// A recorded allocation, which on a subnet without a CIDR is only a MAC.
    fn recorded(&self, port: &Arc<str>, subnet: &str, ips: &str, mac: &str) -> Option<Allocation> {
        allocation(port.clone(), subnet, ips, "", mac).or_else(|| {
            let mac_only = self.subnet_views.get(subnet)?.is_mac_only();
            mac_only.then(|| Allocation {
                port: port.clone(),
                subnet: subnet.into(),
                v4: None,
                v6: None,
                mac: mac.into(),
                owner: Arc::default(),
            })
        })
    }

    fn of_row(&self, row: &PortRow) -> Option<Allocation> {
        // A node's port also has the next hops of its EgressIPs.
        let own = row.addresses.iter().min_by_key(|entry| entry.starts_with(crds::egress::HOP_MAC_PREFIX))?;
        let mut words = own.split_ascii_whitespace();
        let mac = words.next().filter(|word| mac::parse(word).is_some())?;
        let ips = words.collect::<Vec<_>>().join(",");
        let allocation = self.recorded(&row.name, &row.switch, &ips, mac)?;
        Some(Allocation { owner: self.served(&row.name), ..allocation })
    }

    fn of_annotations(&self, port: &Arc<str>, meta: &Meta, provider: &str) -> Option<Allocation> {
        if !attachments::published(meta, provider) {
            return None;
        }
        let value = |key: &str| {
            let value = match key.strip_prefix("ovn.kubernetes.io/") {
                Some(name) if provider != keys::DEFAULT_PROVIDER => {
                    meta.annotations.get(&keys::pod_key(provider, name))
                }
                _ => meta.annotations.get(key),
            };
            value.map_or("", |v| &**v)
        };
        let (ips, mac) = (value(keys::IP_ADDRESS), value(keys::MAC_ADDRESS));
        let switch = match value(keys::LOGICAL_SWITCH) {
            // Another CNI's interface has no `logical_switch` annotation.
            "" if provider != keys::DEFAULT_PROVIDER => self.subnet_with(provider, ips)?,
            switch => switch.into(),
        };
        let mac = self.mac_or_drawn(mac, &switch, port, &meta.uid);
        let allocation = self.recorded(port, &switch, ips, &mac)?;
        Some(Allocation { owner: meta.uid.clone(), ..allocation })
            .filter(|allocation| self.no_claim_to_gateway(allocation))
    }

    /// The subnet of a provider that has these addresses.
    fn subnet_with(&self, provider: &str, ips: &str) -> Option<Arc<str>> {
        let ips = net::parse_dual_ips(ips).ok()?;
        let named = self.all_of_provider(provider).find(|name| {
            let nets = self.subnet_views.get(*name).map(|view| net::parse_dual_cidrs(&view.spec.cidr_block));
            nets.is_some_and(|nets| nets.is_ok_and(|nets| ips.iter().all(|ip| nets.contains(&ip))))
        });
        named.cloned()
    }

    /// The UID of the port's owner, if its address was published to it. Any other owner may be a successor
    /// with a different request, which [`World::settle_port`] decides.
    fn served(&self, port: &Arc<str>) -> Arc<str> {
        let meta = self.allocations.wanted.get(port).and_then(|owner| self.owner_meta(owner));
        meta.filter(|_| self.published(port)).map(|meta| meta.uid.clone()).unwrap_or_default()
    }
}

pub(in crate::world) fn allocation(
    port: Arc<str>,
    subnet: &str,
    ips: &str,
    more: &str,
    mac: &str,
) -> Option<Allocation> {
    let (a, b) = (net::parse_dual_ips(ips).ok()?, net::parse_dual_ips(more).ok()?);
    let (v4, v6): (Option<Ipv4Addr>, Option<Ipv6Addr>) = (a.v4.or(b.v4), a.v6.or(b.v6));
    let complete = (v4.is_some() || v6.is_some()) && mac::parse(mac).is_some() && !subnet.is_empty();
    complete.then(|| Allocation {
        port,
        subnet: subnet.into(),
        v4,
        v6,
        mac: mac.into(),
        owner: Arc::default(),
    })
}
