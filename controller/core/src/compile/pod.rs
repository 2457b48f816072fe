//! A pod's interfaces: their ports, memberships, IP objects and annotations.
//!
//! Nothing here triggers a full OVN recompute, and the cost is independent of the number of pods. There are
//! two Kubernetes writes: the IP object, which records the allocation, and one patch with all annotations
//! once the port and its memberships are committed. An unscheduled pod gets its address annotations first,
//! and `routed` when it has a node.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use crds::{keys, names};
use ovsdb::Value;

use super::build::rows;
use super::external::egress_ip;
use super::external::gateway::listed_eips;
use super::external::{nat, steering};
use super::lookup::gateways;
use super::subnet::localnet::{self, PhysicalNetwork};
use super::subnet::{acls, gateway};
use super::tenants::guests::Guest;
use super::tenants::tenant_network::routes::Forwarder;
use super::tenants::{restricted, routed};
use super::{conntrack, dhcp, previous_plugin, restored, security_group, selected, u2o, vip};
use crate::compile::view::View;
use crate::model::compiled::{
    Column, EventFact, Facts, Fields, Gate, Gone, Keep, Kind, KubeFact, ObjectRef, RowKey, Table,
};
use crate::model::config::Config;
use crate::model::isolation::NOT_ADMITTED;
use crate::model::owner::is_for_tenants;
use crate::model::port_options;
use crate::model::projected::{
    Allocation, AllocationStatus, INSTANCE, Interface, Interfaces, MACHINE, Placement, PodView, SubnetView,
};
use crate::world::details;

/// One interface of a pod.
struct Nic<'a> {
    namespace: &'a Arc<str>,
    /// The pod or VM after which the port is named.
    name: &'a Arc<str>,
    pod: &'a PodView,
    /// The pod that the port represents. For a VM, the one that runs the guest.
    serving: &'a PodView,
    machine: Option<&'a SharedVm>,
    /// `ovn` for the default one.
    provider: &'a str,
    /// A port of OVN.
    ovn: bool,
    /// The names of all the pod's ports of OVN.
    ports: &'a [&'a str],
}

impl Nic<'_> {
    /// Its guest, if it is a VM's NIC in a tenant's network.
    fn guest(&self, subnet: &str) -> Option<Guest<'_>> {
        let (_, name) =
            self.pod.owner.as_ref().filter(|_| self.pod.runs_machine() && is_for_tenants(subnet))?;
        let attachment = self.machine.and_then(|machine| machine.main_attachment.as_ref()?.split_once('/'));
        let is_main = match attachment {
            Some((namespace, name)) => self.provider.starts_with(&format!("{name}.{namespace}.ovn")),
            None => self.provider == keys::DEFAULT_PROVIDER,
        };
        Some(Guest { namespace: self.namespace, name, node: &self.serving.node, is_main })
    }
}

/// A VM, whose ports are shared by several pods during a migration. Each pod produces the same rows, so no
/// pod's address is published before the port is ready for it.
struct SharedVm {
    name: Arc<str>,
    /// The pod in which the guest runs.
    pod: Arc<PodView>,
    /// The interfaces of that pod, unless it is the one being compiled.
    interfaces: Option<Arc<Interfaces>>,
    placement: Placement,
    /// As in [`crate::model::watched::Vm`].
    main_attachment: Option<Arc<str>>,
}

impl SharedVm {
    fn of(view: &dyn View, namespace: &str, name: &str, pod: &Arc<PodView>) -> Option<Self> {
        let machine = pod.machine(view.config())?.clone();
        let seen = view.machine(namespace, &machine).unwrap_or_default();
        let other = Some(&*seen.active).filter(|active| !active.is_empty() && *active != name);
        let serving = other.and_then(|active| view.pod(namespace, active));
        let networks = serving.as_ref().is_some_and(|serving| serving.networks);
        Some(Self {
            name: machine,
            interfaces: other.filter(|_| networks).and_then(|active| view.interfaces(namespace, active)),
            pod: serving.unwrap_or_else(|| pod.clone()),
            placement: seen.placement.clone(),
            main_attachment: seen.main_attachment.clone(),
        })
    }

    /// The pod that a port represents, given the pod being compiled.
    fn serving(&self, provider: &str, own: &PodView) -> PodView {
        let interfaces = self.interfaces.iter().flat_map(|interfaces| &interfaces.list);
        let found = interfaces.into_iter().find(|interface| &*interface.provider == provider);
        found.map_or_else(
            || own.clone(),
            |interface| PodView { requests: interface.requests.clone(), ..(*self.pod).clone() },
        )
    }
}

/// The options of a port: where it may be bound, and its conntrack limit.
fn options(view: &dyn View, nic: &Nic<'_>) -> Column {
    const OF_VM: [&str; 3] = [rows::ACTIVATION[0], rows::ACTIVATION[1], conntrack::LIMIT];
    let (pod, [chassis, activation]) = (nic.serving, rows::ACTIVATION);
    let moving = |from, to| vec![(chassis, format!("{from},{to}")), (activation, "rarp".into())];
    let activated = pod.requests.get(keys::ACTIVATION_STRATEGY).is_some_and(|text| !text.trim().is_empty());
    let mut options = match nic.machine.map(|machine| &machine.placement) {
        Some(Placement::Fixed(node)) => vec![(chassis, node.to_string())],
        Some(Placement::Moving(from, to)) => moving(from, to),
        None if activated && !pod.node.is_empty() => moving(&pod.node, &pod.node),
        Some(Placement::Free) | None => Vec::new(),
    };
    let limit = conntrack::of_port(view, nic.namespace, pod, nic.ports.len());
    options.extend(limit.map(|limit| (conntrack::LIMIT, limit.to_string())));
    Column::map_without(options, if nic.machine.is_some() { &OF_VM } else { &[conntrack::LIMIT] })
}

pub(super) fn compile(view: &dyn View, namespace: &Arc<str>, name: &Arc<str>) -> Facts {
    let mut facts = Facts::default();
    let Some(pod) = view.pod(namespace, name) else { return facts };
    let object = ObjectRef::namespaced(Kind::Pod, namespace.clone(), name.clone());
    restricted::check_privilege(view, &object, &pod, &mut facts);
    if !pod.wants_network {
        return facts;
    }

    let pod = previous_plugin::without_allocated(view, namespace, name, pod);
    let interfaces = if pod.networks { view.interfaces(namespace, name) } else { None };
    previous_plugin::join(view, &pod, &mut facts);
    let mut published = Vec::new();
    // It has one interface less.
    let updated = interfaces.as_ref().is_some_and(|interfaces| !interfaces.stale.is_empty());
    let machine = SharedVm::of(view, namespace, name, &pod);
    let machine = machine.as_ref();
    let name = machine.map_or(name, |machine| &machine.name);

    let has_default = interfaces.as_ref().is_none_or(|interfaces| interfaces.default);
    let default_port = has_default.then(|| names::pod_port(name, namespace, keys::DEFAULT_PROVIDER));
    let attached =
        interfaces.iter().flat_map(|interfaces| &interfaces.list).filter(|interface| interface.ovn);
    let ports: Vec<&str> = default_port.as_deref().into_iter().chain(attached.map(|it| &*it.port)).collect();
    let ports = &ports[..];

    if let Some(port) = &default_port {
        let serving = machine.map_or(&*pod, |machine| &*machine.pod);
        let provider = keys::DEFAULT_PROVIDER;
        let nic = Nic { namespace, name, pod: &pod, serving, machine, provider, ovn: true, ports };
        published.extend(interface(view, &object, &nic, port, &mut facts));
    }
    if let Some(interfaces) = &interfaces {
        if let Some(problem) = &interfaces.problem {
            rows::warning(&mut facts, &object, &pod.uid, "ValidatePodNetworkFailed", problem);
        }
        for Interface { provider, port, ovn, requests, .. } in &interfaces.list {
            // An interface's requests use the annotation keys of the default interface.
            let pod = PodView { requests: requests.clone(), ..(*pod).clone() };
            let shared = machine.map(|machine| machine.serving(provider, &pod));
            let serving = shared.as_ref().unwrap_or(&pod);
            let nic = Nic { namespace, name, pod: &pod, serving, machine, provider, ovn: *ovn, ports };
            published.extend(interface(view, &object, &nic, port, &mut facts));
        }
        if !interfaces.stale.is_empty() {
            let gone = interfaces.stale.iter().map(|key| (key.clone(), None)).collect();
            rows::kube(&mut facts, &object, &pod.uid, Gate::Committed, Fields::Annotations(gone));
        }
    }
    if !published.is_empty() {
        // The publish stage emits this only for pods that it patches, so a restart does not repeat it.
        facts.events.push(EventFact {
            object,
            uid: Some(pod.uid.clone()),
            warning: false,
            reason: if updated { "PodNetworkUpdated" } else { "PodNetworkAllocated" }.into(),
            message: published.join("; ").into(),
            gate: Gate::Committed,
        });
    }
    facts
}

fn refusal(view: &dyn View, object: &ObjectRef, nic: &Nic<'_>, port: &str, facts: &mut Facts) {
    if let AllocationStatus::Refused(reason, message) = view.lease(port) {
        rows::warning(facts, object, &nic.pod.uid, &reason, &message);
        if let Some(fields) = restored::withdrawal(nic.provider, &reason) {
            rows::kube(facts, object, &nic.pod.uid, Gate::Now, fields);
        }
    }
}

/// Adds the facts of one interface. Once it is complete, returns its part of the pod's event.
fn interface(
    view: &dyn View,
    object: &ObjectRef,
    nic: &Nic<'_>,
    port: &str,
    facts: &mut Facts,
) -> Option<String> {
    let pod = nic.pod;
    refusal(view, object, nic, port, facts);
    let AllocationStatus::Held(allocation) = view.lease(port) else { return None };
    let subnet = view.subnet(&allocation.subnet).filter(|subnet| subnet.supported || !nic.ovn);
    let Some(subnet) = subnet else {
        // The subnet is being recreated, or is no longer supported.
        facts.keeps.push(Keep::Row(RowKey::new(Table::LogicalSwitchPort, &*allocation.port)));
        return None;
    };
    if !restricted::check_admitted(view, (object, &pod.uid), (&allocation.subnet, &subnet), facts) {
        return None;
    }
    if routed::blocks::is_foreign(view, nic.namespace, &allocation) {
        let message =
            format!("{} is in no block of this namespace; this pod is disconnected", allocation.joined(","));
        rows::warning(facts, object, &pod.uid, NOT_ADMITTED, &message);
        return None;
    }
    let confined = restricted::confine(view, object, nic.serving, &allocation, facts);
    let nic = &Nic { serving: confined.as_ref().unwrap_or(nic.serving), ..*nic };
    let known = |pod: &PodView| !pod.node.is_empty() && view.node(&pod.node).is_some();
    let (placed, serving) = (known(pod), nic.serving);
    let (mut rerouted, mut eip) = (false, None);
    if nic.ovn {
        logical_port(view, object, nic, &subnet, &allocation, facts);
        let grouped = security_group::join(view, object, serving, (&subnet, &allocation), facts);
        let vips = vip::of_port(view, object, serving, &subnet, &allocation);
        let previous =
            if nic.provider == keys::DEFAULT_PROVIDER { pod.previous_ips } else { Default::default() };
        let port = selected::Port {
            provider: nic.provider,
            allocation: &allocation,
            vips: &vips,
            previous,
            grouped,
        };
        rerouted = selected::join(view, (object, &pod.uid), &port, facts);
        acls::join_vlan(&allocation.subnet, &subnet, &allocation.port, facts);
        if confined.is_some() {
            acls::join_restricted(&allocation.subnet, &subnet, &allocation.port, facts);
            routed::members::join(view, nic.namespace, &allocation, facts);
        }
        if nic.provider == keys::DEFAULT_PROVIDER {
            previous_plugin::check_subnet(view.config(), object, pod, &allocation.subnet, facts);
            match nat::pod::add(view, object, serving, &allocation, facts) {
                nat::pod::Egress::Usual => {}
                nat::pod::Egress::Translated(addresses) => eip = Some(addresses),
                nat::pod::Egress::Dropped => rerouted = true,
            }
        }
        for problem in
            port_options::problem(&pod.requests).into_iter().chain(port_options::warnings(&pod.requests))
        {
            // The pod already has its address, so it runs on without the feature.
            rows::warning(facts, object, &pod.uid, "ValidatePodNetworkFailed", &problem);
        }
        if known(serving) {
            let hops = north_gateway(view, object, nic, &subnet, &allocation, facts);
            let own = hops > 0 && hops == allocation.ips().count();
            rerouted |= hops > 0;
            memberships(view.config(), serving, &subnet, &allocation, own, facts);
        }
    }
    let pod_type = serving.owner.as_ref().map_or("", |(kind, _)| kind);
    let owner = rows::IpOwner {
        namespace: nic.namespace,
        pod: nic.name,
        pod_type: if pod_type == INSTANCE { MACHINE } else { pod_type },
        node: &serving.node,
        annotations: &serving.kept,
    };
    let mut ip_object = rows::ip_object(&allocation, &owner, None);
    if (rerouted || eip.is_some()) && *subnet.spec.vpc == *view.config().cluster_router {
        steering::mark(&mut ip_object, eip);
    }
    if nic.ovn && nic.provider == keys::DEFAULT_PROVIDER {
        super::domain_names::mark(view, object, &mut ip_object);
    }
    facts.kube.push(KubeFact {
        object: ObjectRef::cluster(Kind::Ip, allocation.port.clone()),
        uid: None,
        gate: Gate::Now,
        fields: Fields::Object(ip_object),
    });
    // The allocation may still be a predecessor's, not yet compared with this pod's request.
    let own = [pod, serving].iter().any(|pod| pod.uid == allocation.owner);
    if pod.terminating || subnet.invalid.is_some() || !own {
        return None;
    }
    let physical = match (nic.ovn && !subnet.spec.vlan.is_empty())
        .then(|| localnet::physical_network(view, &subnet.spec))
        .transpose()
    {
        Ok(physical) => physical,
        Err(problem) => {
            rows::warning(
                facts,
                object,
                &pod.uid,
                "GetVlanInfoFailed",
                &format!("subnet {}: {problem}", allocation.subnet),
            );
            return None;
        }
    };
    if let Some(physical) = &physical {
        localnet::check_node(view, physical, (object, pod), facts);
    }
    let fields = annotations(view, nic, &subnet, physical, &allocation, placed);
    rows::kube(facts, object, &pod.uid, Gate::Committed, fields);
    if let Some(machine) = nic.machine.filter(|_| nic.ovn) {
        rows::kube(facts, object, &pod.uid, Gate::Committed, migration_source(nic, machine));
    }
    if nic.ovn
        && let Some(fields) = restored::network(view, nic.provider, &allocation.subnet, &subnet)
    {
        rows::kube(facts, object, &pod.uid, Gate::Committed, fields);
    }
    placed.then(|| details(nic.provider, &allocation))
}

/// The addresses of the pod's other ports in the same VPC. Linux chooses a reply's interface by its routes, whatever its
/// source is. An address in another VPC may be somebody else's in this one.
fn other_addresses(view: &dyn View, nic: &Nic<'_>, subnet: &SubnetView, own: &Allocation) -> Vec<IpAddr> {
    let mut addresses = Vec::new();
    // A port that gets its address from an outside DHCP server lists only its MAC, which passes any address.
    if own.ips().next().is_none() {
        return addresses;
    }

    for port in nic.ports.iter().filter(|port| ***port != *own.port) {
        if let AllocationStatus::Held(other) = view.lease(port)
            && view.subnet(&other.subnet).is_some_and(|it| it.spec.vpc == subnet.spec.vpc)
        {
            addresses.extend(other.ips());
        }
    }
    addresses
}

fn logical_port(
    view: &dyn View,
    object: &ObjectRef,
    nic: &Nic<'_>,
    subnet: &SubnetView,
    allocation: &Allocation,
    facts: &mut Facts,
) {
    let pod = nic.serving;
    let address = rows::port_address(allocation);
    let vips: Vec<String> = port_options::vips(&pod.requests).flatten().map(|vip| vip.to_string()).collect();
    let forwarder = Forwarder::of(view, nic.namespace, pod, allocation);
    forwarder.iter().for_each(|forwarder| forwarder.add(allocation, facts));
    let security = restricted::has_port_security(pod).then(|| {
        let further = vip::granted(view, object, allocation)
            .into_iter()
            .chain(other_addresses(view, nic, subnet, allocation));
        let unlisted: Vec<_> = further.map(|ip| ip.to_string()).filter(|ip| !vips.contains(ip)).collect();
        let forwarded: Vec<_> =
            forwarder.iter().flat_map(Forwarder::ranges).map(|net| net.to_string()).collect();
        [std::slice::from_ref(&address), &vips, &unlisted, &forwarded].concat().join(" ")
    });
    // OVN resolves an address that no port lists by ARP, so another replica can answer for it.
    let gateway = pod.requests.get(keys::BFD_GATEWAY);
    let is_movable = gateway.is_some_and(|gateway| gateways::is_bfd_replica(view, object, gateway));
    let mut addresses = vec![if is_movable { allocation.mac.to_string() } else { address }];
    if nic.provider != keys::DEFAULT_PROVIDER && !subnet.spec.vlan.is_empty() {
        addresses.extend(listed_eips::entry(view, object, allocation));
    }
    if port_options::flag(&pod.requests, keys::LAYER2_FORWARD) == Some(Ok(true)) {
        addresses.push("unknown".into());
    }
    let id = format!("{}/{}", nic.namespace, nic.name);
    let vips = vips.join(",");
    let mut ids = vec![("ls", &*allocation.subnet), ("pod", &*id)];
    if nic.provider != keys::DEFAULT_PROVIDER {
        ids.push(("provider", nic.provider));
    }
    if !vips.is_empty() {
        ids.extend(rows::VIP_MARKS.into_iter().zip([&*vips, "true"]));
    }
    let ids = external_ids(view.config(), subnet, &ids);
    let guest = nic.guest(&allocation.subnet);
    guest.iter().for_each(|guest| guest.identify(allocation, facts));
    let dhcp = dhcp::port(view, pod, subnet, allocation, guest.as_ref(), facts);
    let switch = RowKey::new(Table::LogicalSwitch, &*allocation.subnet);
    let mut row = rows::named(Table::LogicalSwitchPort, &allocation.port, switch, "ports")
        .whole("type", Value::string(""))
        .whole("addresses", Value::strings(addresses))
        .whole("port_security", Value::strings(security))
        .column("external_ids", ids);
    for (column, refs) in dhcp {
        row = row.column(column, refs);
    }
    row.column("options", options(view, nic)).add(facts);
}

/// The `external_ids` of a port. In a custom VPC they start with "not yet in the default security group", and
/// the owner of that group changes the value.
fn external_ids(config: &Config, subnet: &SubnetView, ids: &[(&str, &str)]) -> Column {
    let grouped = [("associated_sg_default-securitygroup", "false")];
    let initial = if *subnet.spec.vpc == *config.cluster_router { &[][..] } else { &grouped };
    let all = [("vendor", keys::VENDOR)].into_iter().chain(ids.iter().copied());
    Column::map(all, initial.iter().copied(), Gone::Keys(&rows::VIP_MARKS))
}

/// Adds the north gateway policies of a pod's default interface in the default VPC, one next hop per family.
/// Returns their number.
fn north_gateway(
    view: &dyn View,
    object: &ObjectRef,
    nic: &Nic<'_>,
    subnet: &SubnetView,
    allocation: &Allocation,
    facts: &mut Facts,
) -> usize {
    let text = nic.serving.requests.get(keys::NORTH_GATEWAY).map_or("", |text| text.trim());
    let default = nic.provider == keys::DEFAULT_PROVIDER && *subnet.spec.vpc == *view.config().cluster_router;
    let Some(hops) = port_options::north_gateway(text).ok().filter(|_| default) else { return 0 };
    if let Some(hop) = hops.iter().find(|hop| egress_ip::hop::is_next_hop(view, *hop)) {
        let message =
            format!("annotation {} has no effect: {hop} belongs to an EgressIP", keys::NORTH_GATEWAY);
        rows::warning(facts, object, &nic.serving.uid, rows::NO_EFFECT, &message);
        return 0;
    }

    let mut count = 0;
    for ip in allocation.ips() {
        if let Some(hop) = hops.iter().find(|hop| hop.is_ipv4() == ip.is_ipv4()) {
            steering::pod(view, object, &allocation.subnet, ip, Some(hop), facts);
            count += 1;
        }
    }
    count
}

/// Adds the port to its node's port groups, which the node unit creates. Nodes route only for the default
/// VPC, and not for pods with their `own` next hop. They reach underlay pods of any VPC through the physical
/// network.
fn memberships(
    config: &Config,
    pod: &PodView,
    subnet: &SubnetView,
    allocation: &Allocation,
    own: bool,
    facts: &mut Facts,
) {
    let default_vpc = *subnet.spec.vpc == *config.cluster_router;
    if (!default_vpc && subnet.spec.vlan.is_empty()) || !subnet.is_ovn() {
        return;
    }
    // An invalid subnet's unit keeps its pods in the groups that they are in.
    if subnet.invalid.is_none() && !own {
        if gateway::distributed(config, &allocation.subnet, subnet) {
            facts.members.push(rows::member(&rows::egress_group(&pod.node), &allocation.port));
        }
        if u2o::uses_kube_proxy(config, &allocation.subnet, subnet) {
            let group = names::subnet_node_group(&allocation.subnet, &pod.node);
            facts.members.push(rows::member(&group, &allocation.port));
        }
    }
    facts.members.push(rows::member(&names::node_group(&pod.node), &allocation.port));
}

/// Marks the target pod of a migration. The daemon gives it the guest's addresses only once OVN blocks the port.
fn migration_source(nic: &Nic<'_>, machine: &SharedVm) -> Fields {
    let source = match &machine.placement {
        Placement::Moving(from, to) if *to == nic.pod.node => Some(from.clone()),
        _ => None,
    };
    Fields::Annotations([(keys::pod_key(nic.provider, "migration_source").into(), source)].into())
}

/// The annotations are written once. The marker is `allocated` without a node and `routed`, which the daemon
/// waits for, with one. A pod whose address was published earlier thus gets only the missing key.
fn annotations(
    view: &dyn View,
    nic: &Nic<'_>,
    subnet: &SubnetView,
    physical: Option<PhysicalNetwork>,
    allocation: &Allocation,
    placed: bool,
) -> Fields {
    let kind = nic.pod.requests.get(keys::POD_NIC_TYPE).filter(|kind| !kind.is_empty());
    let key = |default: &'static str| -> Arc<str> {
        match default.strip_prefix("ovn.kubernetes.io/") {
            Some(name) if nic.provider != keys::DEFAULT_PROVIDER => keys::pod_key(nic.provider, name).into(),
            _ => default.into(),
        }
    };
    let mut values: BTreeMap<Arc<str>, Arc<str>> = BTreeMap::from([
        (key(keys::ALLOCATED), "true".into()),
        (key(keys::IP_ADDRESS), allocation.joined(",").into()),
        (key(keys::MAC_ADDRESS), allocation.mac.clone()),
        (key(keys::CIDR), subnet.spec.cidr_block.as_str().into()),
        (key(keys::GATEWAY), subnet.gateway().into()),
    ]);
    if nic.ovn {
        let kind = kind.cloned().unwrap_or_else(|| view.config().pod_nic_type.clone());
        values.insert(key(keys::LOGICAL_SWITCH), allocation.subnet.clone());
        if subnet.has_logical_gateway() || subnet.is_u2o() {
            values.insert(key(keys::LOGICAL_ROUTER), subnet.spec.vpc.as_str().into());
        }
        values.insert(key(keys::POD_NIC_TYPE), kind);
    }
    if let Some(physical) = physical {
        values.insert(key(keys::PROVIDER_NETWORK), physical.network);
        values.insert(key(keys::VLAN_ID), physical.tag.unwrap_or(0).to_string().into());
    }
    if let Some(machine) = nic.machine {
        values.insert(key(keys::VIRTUAL_MACHINE), machine.name.clone());
    }
    if let Some(interface) = nic.pod.requests.get(keys::INTERFACE) {
        values.insert(key(keys::INTERFACE), interface.clone());
    }
    // An interface of another CNI has no `routed` stage.
    let marker = if placed && nic.ovn { keys::ROUTED } else { keys::ALLOCATED };
    if marker == keys::ROUTED {
        values.insert(key(keys::ROUTED), "true".into());
    }
    Fields::AnnotationsOnce { marker: key(marker), values }
}
