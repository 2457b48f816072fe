//! OvnEips: addresses in external networks for NAT, router ports and node ports.
//!
//! Each keeps its allocation while the object exists. Its finalizer is removed once nothing uses the address.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use crds::keys;

use super::allocations::Owner;
use super::restore;
use crate::ipam::{Error, Request, mac};
use crate::model::links::{self, Link, OVN_EIP_USERS};
use crate::model::projected::{Allocation, EXTERNAL_TAKES, EipType, EipView, VpcView};
use crate::model::watched::{Object, OvnEip};
use crate::world::subnets::defaults;
use crate::world::{ByName, Views, World};

/// All OvnEips.
#[derive(Default)]
pub(in crate::world) struct Eips {
    pub(in crate::world) objects: ByName<Arc<OvnEip>>,
    pub(in crate::world) views: Views<EipView>,
    /// Addresses of nodes' ports that are ready, by external subnet.
    pub(in crate::world) peers: Views<Vec<Arc<Allocation>>>,
    /// OvnEips of type `lsp` by external subnet.
    nodes: ByName<BTreeSet<Arc<str>>>,
    /// Names of router ports in the database.
    rows: BTreeSet<Arc<str>>,
}

/// The prefix of allocation names without a switch port. No object name contains a space.
const PREFIX: &str = "OvnEip ";

fn has_addresses(eip: &OvnEip) -> bool {
    !eip.status.v4_ip.is_empty() || !eip.status.v6_ip.is_empty()
}

/// The type is immutable once addresses are allocated.
fn kind_of(eip: &OvnEip) -> Option<EipType> {
    let fixed = has_addresses(eip) && !eip.status.r#type.is_empty();
    EipType::parse(if fixed { &eip.status.r#type } else { &eip.spec.r#type })
}

/// The allocation name, which is the port name if it has a switch port.
pub(in crate::world) fn allocation_name(eip: &OvnEip) -> Arc<str> {
    match kind_of(eip) {
        Some(EipType::SwitchPort) => eip.meta.name.clone(),
        _ => format!("{PREFIX}{}", eip.meta.name).into(),
    }
}

/// External subnets that a Vpc's spec names.
pub(in crate::world) fn externals(vpc: Option<&VpcView>, switch: &Arc<str>) -> Vec<Arc<str>> {
    let Some(vpc) = vpc.filter(|vpc| !vpc.mirrored) else { return Vec::new() };
    let first = vpc.spec.enable_external.then(|| switch.clone());
    first.into_iter().chain(vpc.spec.extra_external_subnets.iter().map(|name| name.as_str().into())).collect()
}

impl Eips {
    /// The OvnEip of that allocation.
    pub(super) fn eip_of_port(&self, port: &str) -> Option<&Arc<str>> {
        let name = port.strip_prefix(PREFIX).unwrap_or(port);
        let (name, eip) = self.objects.get_key_value(name)?;
        (*allocation_name(eip) == *port).then_some(name)
    }

    /// Whether the router port of this allocation is in the database.
    pub(super) fn eip_row(&self, port: &str) -> bool {
        port.strip_prefix(PREFIX).is_some_and(|name| self.rows.contains(name))
    }

    pub(in crate::world) fn ready_peers(&self, subnet: &str) -> Option<Arc<Vec<Arc<Allocation>>>> {
        let ready = |name: &&Arc<str>| self.objects.get(*name).is_some_and(|eip| eip.status.ready);
        let nodes = self.nodes.get(subnet).into_iter().flatten().filter(ready);
        let peers: Vec<Arc<Allocation>> = nodes
            .filter_map(|name| self.views.get(name).filter(|view| !view.deleting)?.lease.clone())
            .collect();
        (!peers.is_empty()).then(|| Arc::new(peers))
    }
}

impl World {
    /// Its subnet, which the label fixes once addresses are allocated.
    fn subnet_of_eip(&self, eip: &OvnEip) -> Arc<str> {
        let label = eip.meta.labels.get(keys::SUBNET_LABEL);
        match label.filter(|name| has_addresses(eip) && !name.is_empty()) {
            Some(name) => name.clone(),
            None => self.asked_subnet(eip),
        }
    }

    pub(super) fn asked_subnet(&self, eip: &OvnEip) -> Arc<str> {
        match &*eip.spec.external_subnet {
            "" => self.config.external_gateway_switch.clone(),
            name => name.into(),
        }
    }

    pub(in crate::world) fn set_eip(&mut self, eip: Arc<OvnEip>) {
        let name = eip.meta.name.clone();
        let new = vec![self.subnet_of_eip(&eip)];
        let old = self.eips.objects.insert(name.clone(), eip.clone());
        if let Some(old) = &old {
            self.unwant_eip(old);
        }
        let before = old.iter().map(|old| self.subnet_of_eip(old)).collect();
        self.note_externals(before, new);
        self.want_eip(&name);
        self.project_eip(&name);
        let decides = |eip: &OvnEip| (eip.meta.uid.clone(), eip.meta.deleting_at.is_some());
        if old.is_none_or(|old| decides(&old) != decides(&eip) || old.spec != eip.spec) {
            self.allocations.retry_refused();
        }
    }

    pub(in crate::world) fn remove_eip(&mut self, name: &Arc<str>) {
        let Some(old) = self.eips.objects.remove(name) else { return };
        let before = vec![self.subnet_of_eip(&old)];
        self.note_externals(before, Vec::new());
        self.unwant_eip(&old);
        self.project_eip(name);
    }

    /// Counts the references that make a subnet an external network.
    pub(in crate::world) fn note_externals(&mut self, old: Vec<Arc<str>>, new: Vec<Arc<str>>) {
        for name in new {
            let count = self.externals.entry(name.clone()).or_default();
            *count += 1;
            self.acceptance.stale.extend((*count == 1).then_some(name));
        }
        for name in old {
            if let Some(count) = self.externals.get_mut(&name) {
                *count = count.saturating_sub(1);
                if *count == 0 {
                    self.externals.remove(&name);
                    self.acceptance.stale.insert(name);
                }
            }
        }
    }

    fn unwant_eip(&mut self, old: &OvnEip) {
        let port = allocation_name(old);
        let name = &old.meta.name;
        let same = self.eips.objects.get(name).is_some_and(|new| allocation_name(new) == port);
        if !same && self.allocations.unwant(&port, |owner| *owner == Owner::Eip(name.clone())) {
            self.allocations.changed(port);
        }
    }

    fn want_eip(&mut self, name: &Arc<str>) {
        let Some(eip) = self.eips.objects.get(name) else { return };
        let port = allocation_name(eip);
        self.allocations.wanted.entry(port.clone()).or_insert_with(|| Owner::Eip(name.clone()));
        self.allocations.changed(port);
    }

    /// The OvnEip that takes this allocation name once it is free.
    pub(super) fn waiting_eip(&self, port: &str) -> Option<Owner> {
        self.eips.eip_of_port(port).map(|name| Owner::Eip(name.clone()))
    }

    /// Records the creation or deletion of a router port.
    pub(super) fn note_router_port(&mut self, name: &str, present: bool) {
        let changed = match present {
            true => self.eips.rows.insert(name.into()),
            false => self.eips.rows.remove(name),
        };
        if !changed {
            return;
        }
        let port: Arc<str> = format!("{PREFIX}{name}").into();
        if self.ipam.lease(&port).is_some() {
            self.allocations.changed(port);
        }
        self.project_eip(&name.into());
    }

    /// Records a change of an object that may use an OvnEip.
    pub(in crate::world) fn note_eip_user(&mut self, old: Option<&Object>, new: Option<&Object>) {
        let users = [old, new].into_iter().flatten().filter(|user| OVN_EIP_USERS.contains(&user.kind()));
        for link in users.flat_map(links::of) {
            if let Link::Eip(eip) = link {
                self.project_eip(&eip);
            }
        }
    }

    /// The allocation in the status.
    pub(super) fn eip_in_status(&self, eip: &OvnEip) -> Option<Allocation> {
        let status = &eip.status;
        let subnet = self.subnet_of_eip(eip);
        let published = restore::allocation(
            allocation_name(eip),
            &subnet,
            &status.v4_ip,
            &status.v6_ip,
            &status.mac_address,
        );
        published.map(|allocation| Allocation { owner: eip.meta.uid.clone(), ..allocation })
    }

    /// Recomputes the view of an OvnEip and the peers of its subnet.
    pub(super) fn project_eip(&mut self, name: &Arc<str>) {
        let view = self.eips.objects.get(name).map(|eip| self.view_of_eip(eip));
        let old = self.eips.views.get(name).cloned();
        if old.as_deref() == view.as_ref() {
            return self.list_peers(name);
        }
        let node = |view: &EipView| (view.kind == Some(EipType::SwitchPort)).then(|| view.subnet.clone());
        if let Some(subnet) = old.as_deref().and_then(node)
            && let Some(nodes) = self.eips.nodes.get_mut(&subnet)
        {
            nodes.remove(name);
        }
        if let Some(subnet) = view.as_ref().and_then(node) {
            self.eips.nodes.entry(subnet).or_default().insert(name.clone());
        }
        self.eips.views.set(name, view.map(Arc::new));
        self.project_active_gateway(name);
        if let Some(old) = old.as_deref().and_then(node) {
            self.peers_of(&old);
        }
        self.list_peers(name);
    }

    fn list_peers(&mut self, name: &Arc<str>) {
        let view = self.eips.views.get(name).filter(|view| view.kind == Some(EipType::SwitchPort));
        if let Some(subnet) = view.map(|view| view.subnet.clone()) {
            self.peers_of(&subnet);
        }
    }

    fn peers_of(&mut self, subnet: &Arc<str>) {
        self.eips.peers.set(subnet, self.eips.ready_peers(subnet));
    }

    pub(in crate::world) fn view_of_eip(&self, eip: &OvnEip) -> EipView {
        let (name, port) = (&eip.meta.name, allocation_name(eip));
        let kind = kind_of(eip);
        let owner = self.allocations.wanted.get(&port);
        let owns_port = owner == Some(&Owner::Eip(name.clone()));
        // Ignore the allocation of the port name's previous owner.
        let held = self
            .ipam
            .lease(&port)
            .filter(|allocation| owns_port && allocation.owner == eip.meta.uid)
            .cloned();
        // It yields the port name to a pod, whichever came first.
        let published = || self.eip_in_status(eip).filter(|_| owns_port || owner.is_none()).map(Arc::new);
        let subnet =
            held.as_ref().map_or_else(|| self.subnet_of_eip(eip), |allocation| allocation.subnet.clone());
        let vpc = match kind {
            Some(EipType::RouterPort) => name
                .strip_suffix(&*subnet)
                .and_then(|rest| rest.strip_suffix('-'))
                .filter(|vpc| !vpc.is_empty()),
            _ => None,
        };
        let owned = eip.meta.owners.iter().any(|owner| &*owner.kind == "Vpc");
        // Kube-OVN's ConfigMap makes such a port too, and its OvnEip.
        let configured =
            vpc == Some(&*self.config.cluster_router) && subnet == self.config.external_gateway_switch;
        let users = OVN_EIP_USERS
            .into_iter()
            .flat_map(|kind| self.stores().linked_objects(kind, Link::Eip(name.clone())));
        EipView {
            uid: eip.meta.uid.clone(),
            deleting: eip.meta.deleting_at.is_some(),
            kind,
            lease: held.or_else(published),
            made: vpc.is_some() && (owned || (eip.status.ready && !configured)),
            vpc: vpc.map(Arc::from),
            row: match kind {
                Some(EipType::RouterPort) => self.eips.rows.contains(name),
                Some(EipType::SwitchPort) => self.allocations.has_row(name),
                _ => false,
            },
            users: users
                .map(|user| format!("{}/{}", user.kind().plural(), user.meta().name).into())
                .collect(),
            changed: self.changed_eip(eip).map(Into::into),
            subnet,
            port,
        }
    }

    /// A message if the spec differs from the immutable addresses.
    pub(in crate::world) fn changed_eip(&self, eip: &OvnEip) -> Option<String> {
        if !has_addresses(eip) {
            return None;
        }
        let (spec, status) = (&eip.spec, &eip.status);
        let same_ip = |a: &str, b: &str| {
            a.is_empty() || a == b || a.parse::<IpAddr>().is_ok_and(|ip| b.parse() == Ok(ip))
        };
        let same_mac =
            |a: &str, b: &str| a.is_empty() || (mac::parse(a).is_some() && mac::parse(a) == mac::parse(b));
        let (asked, has) = (self.asked_subnet(eip), self.subnet_of_eip(eip));
        let fields: [(&str, &str, &str, bool); 5] = [
            ("externalSubnet", &asked, &has, asked == has),
            ("type", &spec.r#type, &status.r#type, EipType::parse(&spec.r#type) == kind_of(eip)),
            ("v4Ip", &spec.v4_ip, &status.v4_ip, same_ip(&spec.v4_ip, &status.v4_ip)),
            ("v6Ip", &spec.v6_ip, &status.v6_ip, same_ip(&spec.v6_ip, &status.v6_ip)),
            (
                "macAddress",
                &spec.mac_address,
                &status.mac_address,
                same_mac(&spec.mac_address, &status.mac_address),
            ),
        ];
        let (field, asked, has, _) = fields.into_iter().find(|(.., same)| !same)?;
        let has = if has.is_empty() { "none" } else { has };
        Some(format!(
            "spec.{field} is {asked:?}, but the OvnEip already has {has}, which cannot change; restore \
             that value or recreate the OvnEip"
        ))
    }

    /// What an OvnEip asks for.
    pub(in crate::world) fn eip_request(
        &self,
        eip: &OvnEip,
        request: Request,
    ) -> Result<Option<Request>, Error> {
        let name = &eip.meta.name;
        let refuse = |text: String| Err(Error::InvalidRequest(format!("OvnEip {name}: {text}")));
        // A published address stays.
        if let Some(published) = self.eip_in_status(eip) {
            let request = Request {
                subnets: vec![published.subnet.clone()],
                v4: published.v4,
                v6: published.v6,
                ..request
            };
            return request.with_mac("status.macAddress", Some(&*published.mac)).map(Some);
        }
        if eip.meta.deleting_at.is_some() {
            return Ok(None);
        }
        let spec = &eip.spec;
        if EipType::parse(&spec.r#type).is_none() {
            return refuse(format!("spec.type {:?} is unknown; use nat, lrp or lsp", spec.r#type));
        }
        let subnet = self.asked_subnet(eip);
        if let Some(problem) = self.no_external(&subnet) {
            return Err(Error::Blocked(format!("OvnEip {name}: {problem}")));
        }
        let (mut v4, mut v6): (Option<Ipv4Addr>, Option<Ipv6Addr>) = (None, None);
        for (field, text, is_v4) in [("v4Ip", &spec.v4_ip, true), ("v6Ip", &spec.v6_ip, false)] {
            match text.parse::<IpAddr>() {
                _ if text.is_empty() => {}
                Ok(IpAddr::V4(ip)) if is_v4 => v4 = Some(ip),
                Ok(IpAddr::V6(ip)) if !is_v4 => v6 = Some(ip),
                _ => {
                    let family = if is_v4 { "IPv4" } else { "IPv6" };
                    return refuse(format!(
                        "spec.{field} {text:?} is not an {family} address; use an address of subnet \
                         {subnet}"
                    ));
                }
            }
        }
        let request = Request { subnets: vec![subnet], v4, v6, ..request };
        request.with_mac(&format!("OvnEip {name}: spec.macAddress"), Some(&*spec.mac_address)).map(Some)
    }

    /// Why a subnet cannot serve OvnEips.
    fn no_external(&self, name: &Arc<str>) -> Option<String> {
        let Some(subnet) = self.subnet_views.get(name) else {
            return Some(format!("Subnet {name} does not exist; create it or change externalSubnet"));
        };
        if !defaults::external(&self.config, name, &subnet.spec) {
            return Some(format!(
                "Subnet {name} cannot be used as an external network: {EXTERNAL_TAKES}; change \
                 externalSubnet"
            ));
        }
        if let Some((_, message)) = &subnet.invalid {
            return Some(format!("Subnet {name} cannot be used: {message}"));
        }
        subnet.deleting.then(|| format!("Subnet {name} is being deleted; change externalSubnet"))
    }
}
