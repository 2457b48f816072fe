//! A Vip: its ports, labels, status and finalizer.
//!
//! `switch_lb_vip` is a port with the router's MAC, and `kube_host_vm_vip` is a plain port. A Vip with a
//! namespace is also a virtual port that moves between its parent pods. An OVN virtual port has one address,
//! so a dual-stack Vip has two.
//!
//! The two virtual ports are named `VIP` and `VIP.v6`. While a pod borrows a Vip, the Vip's label `ip_reserved` names
//! the pod's port.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use crds::keys;
use ovsdb::Value;
use serde_json::json;

use super::build::report;
use super::build::rows::{self, NO_EFFECT};
use super::external::vip_egress;
use super::lookup::lb_rules::has_switch;
use crate::compile::view::View;
use crate::model::compiled::{Facts, Fields, Gate, Keep, Kind, ObjectRef, RowKey, Table};
use crate::model::port_options::{self, PortVip};
use crate::model::projected::{Allocation, AllocationStatus, PodView, SubnetView, VipView};
use crate::model::watched::Vip;

/// Condition reason: the addresses are allocated.
const ALLOCATED: &str = "AddressAllocated";
/// Condition reason: the spec requests addresses other than the allocated ones.
const IMMUTABLE: &str = "AddressImmutable";
/// Condition reason: another object has its port name.
const NAME_IN_USE: &str = "NameInUse";
/// The external id of rows that belong to a Vip.
pub(crate) const MARK: &str = "vip";

pub(super) fn compile(view: &dyn View, name: &Arc<str>) -> Facts {
    let mut facts = Facts::default();
    let Some(vip) = view.vip(name) else { return facts };
    let object = ObjectRef::cluster(Kind::Vip, name.clone());
    if let AllocationStatus::Refused(reason, message) = view.lease(&vip.port) {
        for (kind, status) in [("Ready", false), ("Error", true)] {
            rows::condition(&mut facts, &object, &vip.uid, Gate::Now, (kind, status), (&reason, &message));
        }
        rows::warning(&mut facts, &object, &vip.uid, &reason, &message);
    }
    if vip.deleting {
        let free = vip.used_by.is_none();
        rows::kube(&mut facts, &object, &vip.uid, Gate::Now, Fields::Finalizer(!free));
        if free {
            return facts;
        }
    } else {
        rows::kube(&mut facts, &object, &vip.uid, Gate::Now, Fields::Finalizer(true));
    }
    let Some(allocation) = &vip.lease else {
        if matches!(view.lease(&vip.port), AllocationStatus::Held(_)) {
            let port = &vip.port;
            let message = format!("logical switch port {port} is already in use; rename the Vip");
            rows::condition(
                &mut facts,
                &object,
                &vip.uid,
                Gate::Now,
                ("Ready", false),
                (NAME_IN_USE, &message),
            );
            rows::warning(&mut facts, &object, &vip.uid, NAME_IN_USE, &message);
        }
        return facts;
    };
    let Some(subnet) = view.subnet(&allocation.subnet).filter(|subnet| subnet.supported) else {
        for port in [name.clone(), vip.port.clone()] {
            facts.keeps.push(Keep::Row(RowKey::new(Table::LogicalSwitchPort, port)));
        }
        return facts;
    };
    ports(view, name, (&vip, allocation), &subnet, &mut facts);
    if let Some(stored) = view.stores().named::<Vip>(name) {
        let (spec, v4, v6) = (&stored.spec, report::text(allocation.v4), report::text(allocation.v6));
        report::fill_spec(&mut facts, &**stored, [("v4ip", &spec.v4_ip, v4), ("v6ip", &spec.v6_ip, v6)]);
    }
    fields(view, &object, &vip, allocation, &mut facts);
    facts
}

fn ports(
    view: &dyn View,
    name: &Arc<str>,
    (vip, allocation): (&VipView, &Allocation),
    subnet: &SubnetView,
    facts: &mut Facts,
) {
    if !subnet.spec.provider.is_empty()
        && subnet.spec.provider != keys::DEFAULT_PROVIDER
        && !subnet.spec.provider.ends_with(".ovn")
    {
        return;
    }
    let switch = || RowKey::new(Table::LogicalSwitch, &*allocation.subnet);
    let id = format!("{}/{name}", vip.spec.namespace);
    let plain = |mac: &str| {
        let addresses = format!("{mac} {}", allocation.joined(" "));
        rows::named(Table::LogicalSwitchPort, &vip.port, switch(), "ports")
            .whole("type", Value::string(""))
            .whole("addresses", Value::strings([addresses]))
            .ids(&[("ls", &*allocation.subnet), ("pod", &*id), (MARK, name)])
    };
    match &*vip.spec.r#type {
        // Without the router's MAC the port would answer ARP with an unreachable one.
        "switch_lb_vip" => match &vip.router_mac {
            Some(mac) => plain(mac).keys("options", [("arp_proxy", "true")]).add(facts),
            None => facts.keeps.push(Keep::Row(RowKey::new(Table::LogicalSwitchPort, vip.port.clone()))),
        },
        "kube_host_vm_vip" => plain(&allocation.mac).add(facts),
        _ => {}
    }
    if vip.spec.namespace.is_empty() || vip.spec.r#type == "kube_host_vm_vip" {
        return;
    }
    // OVN looks for parents on the Vip's switch, so use each pod's port in that subnet.
    let here = |port: &&Arc<str>| matches!(view.lease(port), AllocationStatus::Held(held) if held.subnet == allocation.subnet);
    let parents = vip.parents.iter().filter(here).map(|port| &**port).collect::<Vec<_>>().join(",");
    let addresses: Vec<IpAddr> = allocation.ips().collect();
    for (n, ip) in addresses.iter().enumerate() {
        let port = if n == 0 { name.to_string() } else { format!("{name}.v6") };
        rows::named(Table::LogicalSwitchPort, &port, switch(), "ports")
            .whole("type", Value::string("virtual"))
            .keys("options", [("virtual-ip", &*ip.to_string()), ("virtual-parents", &*parents)])
            .ids(&[("ls", &*allocation.subnet), (MARK, name)])
            .add(facts);
        if !parents.is_empty() {
            vip_egress::add(view, &allocation.subnet, subnet, *ip, facts);
        }
    }
}

/// The addresses of the Vips that a port may answer for.
pub(super) fn granted(view: &dyn View, pod: &ObjectRef, allocation: &Allocation) -> Vec<IpAddr> {
    let listed = view.pod(&pod.namespace, &pod.name).and_then(|pod| pod.requests.get(keys::AAPS).cloned());
    let vips = listed.iter().flat_map(|list| crds::spelling::entries(list)).filter_map(|name| view.vip(name));
    let held = vips.filter(|vip| vip.parents.contains(&allocation.port)).filter_map(|vip| vip.lease.clone());
    held.filter(|held| held.subnet == allocation.subnet).flat_map(|held| held.ips()).collect()
}

/// Those addresses, and the subnet's `vips` that the port lists.
pub(super) fn of_port(
    view: &dyn View,
    object: &ObjectRef,
    pod: &PodView,
    subnet: &SubnetView,
    allocation: &Allocation,
) -> Vec<IpAddr> {
    let mut addresses = granted(view, object, allocation);

    let listed = port_options::vips(&pod.requests).flatten().filter_map(PortVip::address);
    let is_virtual = |ip: &IpAddr| subnet.spec.vips.iter().any(|text| text.trim().parse() == Ok(*ip));
    addresses.extend(listed.filter(is_virtual));

    addresses.sort();
    addresses.dedup();
    addresses
}

fn fields(view: &dyn View, object: &ObjectRef, vip: &VipView, allocation: &Allocation, facts: &mut Facts) {
    let user = vip.used_by.as_deref().unwrap_or_default();
    let labels = BTreeMap::from([
        (keys::SUBNET_LABEL.into(), allocation.subnet.clone()),
        (keys::IP_RESERVED_LABEL.into(), user.into()),
    ]);
    rows::kube(facts, object, &vip.uid, Gate::Now, Fields::Labels(labels));
    let text = |ip: Option<String>| ip.unwrap_or_default();
    let mac = vip.router_mac.as_ref().unwrap_or(&allocation.mac);
    let status = BTreeMap::from([
        ("type".into(), json!(vip.spec.r#type)),
        ("v4ip".into(), json!(text(allocation.v4.map(|ip| ip.to_string())))),
        ("v6ip".into(), json!(text(allocation.v6.map(|ip| ip.to_string())))),
        ("mac".into(), json!(mac)),
        ("selector".into(), json!(vip.spec.selector)),
    ]);
    rows::kube(facts, object, &vip.uid, Gate::Now, Fields::Status(status));
    let unused = ineffective_fields(view, vip).unwrap_or_default();
    if !unused.is_empty() {
        rows::warning(facts, object, &vip.uid, NO_EFFECT, &unused);
    }
    let why = (ALLOCATED, &*unused);
    rows::condition(facts, object, &vip.uid, Gate::Committed, ("Ready", true), why);
    match &vip.changed {
        Some(message) => {
            rows::warning(facts, object, &vip.uid, IMMUTABLE, message);
            rows::condition(facts, object, &vip.uid, Gate::Now, ("Error", true), (IMMUTABLE, message));
        }
        None => rows::condition(facts, object, &vip.uid, Gate::Now, ("Error", false), (ALLOCATED, "")),
    }
}

/// Reports a field that has no effect on a Vip of this type.
pub(crate) fn ineffective(spec: &crds::VipSpec) -> Option<&'static str> {
    let is_ignored = !spec.attach_subnets.is_empty() && spec.r#type != "switch_lb_vip";
    is_ignored.then_some("spec.attachSubnets applies only to type switch_lb_vip; remove it")
}

/// Reports fields of the spec that have no effect.
fn ineffective_fields(view: &dyn View, vip: &VipView) -> Option<String> {
    let subnets = &vip.spec.attach_subnets;
    if let Some(message) = ineffective(&vip.spec) {
        return Some(message.to_owned());
    }
    let missing = subnets.iter().find(|name| !has_switch(view, name.trim()))?;
    Some(format!("spec.attachSubnets: Subnet {missing} does not exist, is invalid, or is not an OVN subnet"))
}
