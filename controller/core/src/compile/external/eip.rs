//! An OvnEip: its labels, status and finalizer, and the switch port for type `lsp`.
//!
//! For type `lrp` the Vpc owns the router port. NAT rules are separate units. The address is released when
//! nothing uses it.

use std::collections::BTreeMap;
use std::sync::Arc;

use crds::{keys, names};
use ovsdb::Value;
use serde_json::json;

use crate::compile::build::report::{self, text};
use crate::compile::build::rows;
use crate::compile::view::View;
use crate::compile::vpc::external;
use crate::model::compiled::{Facts, Fields, Gate, Keep, Kind, KubeFact, ObjectRef, RowKey, Table};
use crate::model::projected::{Allocation, AllocationStatus, EipType, EipView};
use crate::model::watched::OvnEip;

/// Condition reason: the addresses are allocated.
const ALLOCATED: &str = "AddressAllocated";
/// Condition reason: the spec requests addresses other than the allocated ones.
const IMMUTABLE: &str = "AddressImmutable";
/// Condition reason: deletion is waiting for its users.
const IN_USE: &str = "InUse";
/// Condition reason: another object has its port name.
const NAME_IN_USE: &str = "NameInUse";
/// Condition reason: no Vpc uses it.
const UNUSED: &str = "NotUsed";

pub(in crate::compile) fn compile(view: &dyn View, name: &Arc<str>) -> Facts {
    let mut facts = Facts::default();
    let Some(eip) = view.ovn_eip(name) else { return facts };
    let object = ObjectRef::cluster(Kind::OvnEip, name.clone());
    let wanted = wanted(view, &eip);
    if eip.made && wanted == Some(false) && eip.users.is_empty() {
        // Delete it with the router port that it was created for. The address is released when the port is
        // gone.
        facts.kube.push(KubeFact {
            object,
            uid: Some(eip.uid.clone()),
            gate: Gate::Now,
            fields: Fields::Absent,
        });
        return facts;
    }
    let using = users(view, &eip, wanted);
    let held = !eip.deleting || !using.is_empty();
    rows::kube(&mut facts, &object, &eip.uid, Gate::Now, Fields::Finalizer(held));
    if eip.deleting {
        if held {
            let message = format!("OvnEip deletion is waiting for {}", using.join(", "));
            rows::condition(&mut facts, &object, &eip.uid, Gate::Now, ("Ready", false), (IN_USE, &message));
            rows::warning(&mut facts, &object, &eip.uid, IN_USE, &message);
        }
        return facts;
    }
    if let AllocationStatus::Refused(reason, message) = view.lease(&eip.port) {
        for (kind, status) in [("Ready", false), ("Error", true)] {
            rows::condition(&mut facts, &object, &eip.uid, Gate::Now, (kind, status), (&reason, &message));
        }
        rows::warning(&mut facts, &object, &eip.uid, &reason, &message);
    }
    let Some(allocation) = &eip.lease else {
        if matches!(view.lease(&eip.port), AllocationStatus::Held(_)) {
            let message = format!("logical switch port {name} is already in use; rename the OvnEip");
            rows::condition(
                &mut facts,
                &object,
                &eip.uid,
                Gate::Now,
                ("Ready", false),
                (NAME_IN_USE, &message),
            );
            rows::warning(&mut facts, &object, &eip.uid, NAME_IN_USE, &message);
        }
        return facts;
    };
    if eip.kind == Some(EipType::SwitchPort) {
        port(view, name, allocation, &mut facts);
    }
    if let Some(stored) = view.stores().named::<OvnEip>(name) {
        let (spec, v4, v6) = (&stored.spec, text(allocation.v4), text(allocation.v6));
        report::fill_spec(&mut facts, &**stored, [("v4Ip", &spec.v4_ip, v4), ("v6Ip", &spec.v6_ip, v6)]);
        if usable(view, &allocation.subnet) {
            super::bandwidth::of_addresses(view, allocation, &spec.bandwidth, &mut facts);
        }
    }
    fields(&object, &eip, allocation, wanted, &mut facts);
    facts
}

/// For type `lrp`, whether the Vpc uses it. `None` for other types.
fn wanted(view: &dyn View, eip: &EipView) -> Option<bool> {
    let vpc = eip.vpc.as_ref().filter(|_| eip.kind == Some(EipType::RouterPort))?;
    let asks =
        view.vpc(vpc).is_some_and(|of| of.mirrored || external::wants(view, vpc, &of).contains(&eip.subnet));
    Some(asks)
}

/// What must be deleted before the address can be released.
fn users(view: &dyn View, eip: &EipView, wanted: Option<bool>) -> Vec<String> {
    let mut using: Vec<String> = eip.users.iter().map(|user| format!("{user}; delete it")).collect();
    match (&eip.vpc, eip.kind) {
        (Some(vpc), Some(EipType::RouterPort)) if wanted == Some(true) || eip.row => using.push(format!(
            "the router port of Vpc {vpc} in Subnet {}; remove the subnet from the Vpc's enableExternal \
             or extraExternalSubnets",
            eip.subnet
        )),
        // The port on a broken subnet is deleted with the switch.
        (_, Some(EipType::SwitchPort)) if eip.row && usable(view, &eip.subnet) => {
            using.push("its logical switch port to be removed".into());
        }
        _ => {}
    }
    using
}

fn usable(view: &dyn View, subnet: &str) -> bool {
    view.subnet(subnet).is_some_and(|subnet| subnet.external && subnet.invalid.is_none())
}

fn port(view: &dyn View, name: &Arc<str>, allocation: &Allocation, facts: &mut Facts) {
    let row = RowKey::new(Table::LogicalSwitchPort, name.clone());
    if !usable(view, &allocation.subnet) {
        facts.keeps.extend(
            [row, RowKey::new(Table::LogicalSwitchPort, names::localnet_port(&allocation.subnet))]
                .map(Keep::Row),
        );
        return;
    }
    rows::named(
        Table::LogicalSwitchPort,
        name,
        RowKey::new(Table::LogicalSwitch, &*allocation.subnet),
        "ports",
    )
    .whole("type", Value::string(""))
    .whole("addresses", Value::strings([rows::port_address(allocation)]))
    .ids(&[("ls", &*allocation.subnet)])
    .add(facts);
}

fn fields(
    object: &ObjectRef,
    eip: &EipView,
    allocation: &Allocation,
    wanted: Option<bool>,
    facts: &mut Facts,
) {
    let kind = eip.kind.unwrap_or_default();
    let (v4, v6) = (text(allocation.v4), text(allocation.v6));
    let labels: BTreeMap<Arc<str>, Arc<str>> = BTreeMap::from([
        (keys::SUBNET_LABEL.into(), allocation.subnet.clone()),
        (keys::OVN_EIP_TYPE_LABEL.into(), kind.name().into()),
        (keys::EIP_V4_IP_LABEL.into(), v4.as_str().into()),
        (keys::EIP_V6_IP_LABEL.into(), keys::label_of_address(&v6).into()),
    ]);
    rows::kube(facts, object, &eip.uid, Gate::Now, Fields::Labels(labels));
    let used = |word: &&str| eip.users.iter().any(|user| user.starts_with(&format!("ovn-{word}")));
    let nat = ["dnat", "fip", "snat"].into_iter().filter(used);
    let status = BTreeMap::from([
        ("type".into(), json!(kind.name())),
        ("nat".into(), json!(nat.collect::<Vec<_>>().join(","))),
        ("v4Ip".into(), json!(v4)),
        ("v6Ip".into(), json!(v6)),
        ("macAddress".into(), json!(&*allocation.mac)),
    ]);
    rows::kube(facts, object, &eip.uid, Gate::Now, Fields::Status(status));
    match &eip.changed {
        Some(message) => {
            rows::warning(facts, object, &eip.uid, IMMUTABLE, message);
            rows::condition(facts, object, &eip.uid, Gate::Now, ("Error", true), (IMMUTABLE, message));
        }
        None => rows::condition(facts, object, &eip.uid, Gate::Now, ("Error", false), (ALLOCATED, "")),
    }
    // For type `lsp`, the node reports readiness.
    let ready = |facts: &mut Facts, ready: bool| {
        let status = BTreeMap::from([("ready".into(), json!(ready))]);
        rows::kube(facts, object, &eip.uid, Gate::Committed, Fields::Status(status));
    };
    match (kind, wanted) {
        (EipType::RouterPort, wanted) if wanted != Some(true) || !eip.row => {
            let message = match (&eip.vpc, wanted) {
                (Some(vpc), Some(true)) => {
                    format!("the router port of Vpc {vpc} does not exist yet; see the Vpc's conditions")
                }
                (Some(vpc), _) => format!(
                    "not used by Vpc {vpc}: add Subnet {} to the Vpc's extraExternalSubnets, or set \
                     enableExternal",
                    eip.subnet
                ),
                (None, _) => {
                    format!("an OvnEip of type lrp must be named <Vpc>-{}; rename it", eip.subnet)
                }
            };
            rows::condition(facts, object, &eip.uid, Gate::Now, ("Ready", false), (UNUSED, &message));
        }
        (kind, _) => {
            if kind != EipType::SwitchPort {
                ready(facts, true);
            }
            rows::condition(facts, object, &eip.uid, Gate::Committed, ("Ready", true), (ALLOCATED, ""));
        }
    }
}
