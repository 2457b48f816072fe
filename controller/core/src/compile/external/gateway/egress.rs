//! A VpcEgressGateway: its Deployment, and the router policies that spread egress over its ready replicas.
//!
//! A replica that is deleted or evicted keeps forwarding for 2 s, while its traffic moves.

use std::sync::Arc;

use crds::gateway::{Direction, EXTERNAL_INTERFACE, Egress, Limit};
use crds::net::{self, Family};
use crds::{VpcEgressGatewaySpec, keys, names};
use ipnet::IpNet;
use serde_json::{Value, json};

use super::workload::{self, Workload};
use super::{EGRESS_ID, Replica, Steering, bfd, observability, qos, routing, sessions};
use crate::compile::build::acl;
use crate::compile::build::generated::Generated;
use crate::compile::build::report::{self, Outcome, conflict, invalid};
use crate::compile::build::rows;
use crate::compile::lookup::gateways::{
    id, internal_subnet, is_tunnelled, policy_sources, port_group, selected, untranslated, vpc,
};
use crate::compile::view::View;
use crate::model::compiled::{Facts, Kind, ObjectRef, Table};
use crate::model::links::Link;
use crate::model::projected::Allocation;
use crate::model::watched::VpcEgressGateway;

/// Policy priorities. Selected pods go before CIDRs, and one more is for a replica on the pod's node.
const CIDRS: i64 = 29100;
const SELECTED: i64 = 29150;

/// Puts a port into the port group of the oldest gateway in its VPC that selects the pod. Returns whether there is one.
pub(in crate::compile) fn join(
    view: &dyn View,
    gateways: &[&ObjectRef],
    allocation: &Allocation,
    facts: &mut Facts,
) -> bool {
    let gateways = gateways
        .iter()
        .filter_map(|object| view.stores().get::<VpcEgressGateway>(&object.namespace, &object.name));
    let here = gateways.filter(|gateway| {
        view.subnet(&allocation.subnet).is_some_and(|subnet| subnet.spec.vpc == vpc(view, &gateway.spec))
    });
    let oldest = here.min_by_key(|gateway| gateway.meta.age());
    facts.members.extend(oldest.map(|gateway| rows::member(&port_group(&gateway.meta), &allocation.port)));
    oldest.is_some()
}

pub(in crate::compile) fn compile(view: &dyn View, gateway: &VpcEgressGateway, facts: &mut Facts) {
    let (meta, spec) = (&gateway.meta, &gateway.spec);
    let object = ObjectRef::namespaced(
        Kind::Deployment,
        meta.namespace.clone(),
        format!("{}{}", spec.prefix, meta.name),
    );
    let replicas = super::replicas(view, &meta.namespace, meta);
    if !spec.selectors.is_empty() {
        rows::root(Table::PortGroup, &port_group(meta)).ids(&[(EGRESS_ID, &id(meta))]).add(facts);
    }
    let bgp = !spec.bgp_conf.is_empty();
    let preferred = sessions::preferred(view, &replicas, bgp);
    let steered = steer(view, gateway, &preferred, facts);
    let configured = generate(view, gateway, &object, &preferred, facts).and(steered);
    let outcome = configured.clone().and(super::check_ready(&replicas, &object.to_string()));
    let addresses = |of: fn(&Replica<'_>) -> Option<Arc<Allocation>>| -> Vec<String> {
        replicas.iter().filter_map(of).map(|allocation| allocation.joined(",")).collect()
    };
    let status = json!({
        "ready": outcome.is_ok(),
        "phase": if outcome.is_ok() { "Completed" } else if configured.is_ok() { "Processing" } else { "Pending" },
        "replicas": replicas.len(),
        "labelSelector": format!("{}={}", keys::OWNER_UID_LABEL, meta.uid),
        "internalIPs": addresses(|replica| Some(replica.internal.clone())),
        "externalIPs": addresses(|replica| replica.external.clone()),
        "workload": workload::status(&object, &super::nodes(view, &meta.namespace, meta)),
    });
    let monitor = spec.observability.service_monitor.as_ref();
    let notes = [
        (
            is_tunnelled(spec) && !spec.selectors.is_empty(),
            "with evpnConf, selected pods keep their addresses, and pass only from internalSubnet or a policy's sources",
        ),
        (
            monitor.is_some_and(|monitor| !monitor.labels.is_empty() || !monitor.annotations.is_empty()),
            "observability.serviceMonitor has no effect; the chart's PodMonitor covers all egress gateways",
        ),
        (
            !spec.image.is_empty() && *spec.image != *view.config().image,
            "image is ignored; the pods run Weir's",
        ),
        (
            spec.traffic_policy == "Local" && !is_local(view, spec),
            "trafficPolicy Local applies only in the default VPC",
        ),
    ];
    let mut notes = [ineffective(gateway), applying(notes)].concat();
    notes.extend(timers(spec).and_then(|timers| timers.note(spec.replicas.unwrap_or(1))));
    report::finalizer(facts, gateway, false);
    report::status(facts, gateway, &outcome, status);
    report::degraded(facts, gateway, &outcome, &notes);
    sessions::condition(view, gateway, (&replicas, bgp), facts);
}

/// The fields that ask for traffic to be treated in a way that it is not.
pub(crate) fn ineffective(gateway: &VpcEgressGateway) -> Vec<&'static str> {
    let spec = &gateway.spec;
    let has_mode = spec.external_network_mode.as_ref().is_some_and(|mode| !mode.is_empty());

    applying([
        (
            has_mode && !spec.uses_primary_network(),
            "externalNetworkMode has no effect unless it is PrimaryCNI",
        ),
        (spec.bgp_conf.is_empty() && !spec.evpn_conf.is_empty(), "evpnConf has no effect without bgpConf"),
        (is_tunnelled(spec) && spec.policies.iter().any(|it| it.snat), "snat has no effect with evpnConf"),
    ])
}

fn applying<const N: usize>(notes: [(bool, &'static str); N]) -> Vec<&'static str> {
    notes.into_iter().filter_map(|(applies, note)| applies.then_some(note)).collect()
}

fn timers(spec: &VpcEgressGatewaySpec) -> Option<bfd::Timers> {
    let bfd = &spec.bfd;
    bfd.enabled.then_some(bfd::Timers { min_rx: bfd.min_rx, min_tx: bfd.min_tx, multiplier: bfd.multiplier })
}

/// Only the default VPC has port groups by node.
fn is_local(view: &dyn View, spec: &VpcEgressGatewaySpec) -> bool {
    spec.traffic_policy == "Local" && *vpc(view, spec) == *view.config().cluster_router
}

fn steer(
    view: &dyn View,
    gateway: &VpcEgressGateway,
    replicas: &[Replica<'_>],
    facts: &mut Facts,
) -> Outcome {
    let (spec, vpc) = (&gateway.spec, vpc(view, &gateway.spec));
    report::vpc(view, vpc)?;
    let all = policy_sources(view, spec, false);
    let mut nets: Vec<IpNet> = all.iter().flatten().flatten().copied().collect();
    let mut outcome = all.into_iter().try_for_each(|source| source.map(drop));
    let names = [vpc, ""].into_iter().take(if *vpc == *view.config().cluster_router { 2 } else { 1 });
    let others = names.flat_map(|name| view.stores().linked::<VpcEgressGateway>(Link::Vpc(name.into())));
    for older in others.filter(|other| other.meta.age() < gateway.meta.age()) {
        let taken: Vec<IpNet> =
            policy_sources(view, &older.spec, false).into_iter().flatten().flatten().collect();
        let left: Vec<IpNet> = nets.iter().flat_map(|net| net::subtract(*net, &taken)).collect();
        if left != nets {
            outcome =
                conflict(format!("{} already serves some of these sources", report::reference(&**older)));
        }
        nets = left;
    }
    // A family that the external subnet lacks keeps its usual route.
    let families = match spec.uses_primary_network() {
        true => vec![Family::V4],
        false => {
            super::cidrs(view, &spec.external_subnet).iter().map(|net| Family::of(&net.addr())).collect()
        }
    };
    let id = id(&gateway.meta);
    for family in families {
        let ip = acl::ip(family);
        let steering = Steering { view, vpc, family, id: (EGRESS_ID, &id) };
        for (priority, set) in [(CIDRS, acl::set_of(&nets, family)), (SELECTED, selected(gateway, family))] {
            let Some(set) = set else { continue };
            steering.add(priority, &format!("{ip}.src == {set}"), replicas, facts);
            for node in replicas.iter().map(|replica| &replica.pod.node).filter(|_| is_local(view, spec)) {
                let local = replicas.iter().filter(|replica| replica.pod.node == *node);
                let matching = format!("{ip}.src == ${}_{ip} && {ip}.src == {set}", names::node_group(node));
                steering.add(priority + 1, &matching, local, facts);
            }
        }
    }
    outcome
}

/// `None` if traffic leaves through the primary network.
fn external_subnet<'a>(view: &dyn View, gateway: &'a VpcEgressGateway) -> Outcome<Option<&'a str>> {
    let spec = &gateway.spec;
    if !spec.uses_primary_network() {
        if spec.external_subnet.is_empty() {
            return invalid("set externalSubnet, or externalNetworkMode PrimaryCNI");
        }
        return Ok(Some(&spec.external_subnet));
    }
    if !view.config().secondary {
        return invalid(
            "externalNetworkMode PrimaryCNI needs Weir to be a secondary CNI; set externalSubnet instead",
        );
    }
    let names = [&spec.external_subnet, &spec.external_ip_pool, &spec.bgp_conf];
    if names.iter().any(|name| !name.is_empty()) || !spec.external_ips.is_empty() {
        return invalid(
            "with externalNetworkMode PrimaryCNI, remove externalSubnet, externalIPs, externalIPPool and bgpConf",
        );
    }
    Ok(None)
}

fn generate(
    view: &dyn View,
    gateway: &VpcEgressGateway,
    object: &ObjectRef,
    serving: &[Replica<'_>],
    facts: &mut Facts,
) -> Outcome {
    let (spec, vpc) = (&gateway.spec, vpc(view, &gateway.spec));
    let internal = &internal_subnet(view, spec)?;
    let mut workload =
        Workload::new(view, &gateway.meta, object.clone(), vpc, (internal, external_subnet(view, gateway)?))?;
    let replicas = spec.replicas.unwrap_or(1);
    for (key, field, ips, pool) in [
        (
            keys::pod_key(&workload.internal, "ip_pool"),
            "internalIPs",
            &spec.internal_ips,
            &spec.internal_ip_pool,
        ),
        (
            keys::pod_key(&workload.provider, "ip_pool"),
            "externalIPs",
            &spec.external_ips,
            &spec.external_ip_pool,
        ),
    ] {
        if !ips.is_empty() && i32::try_from(ips.len()).is_ok_and(|count| count < replicas) {
            return invalid(format!("{field} has fewer entries than the {replicas} replicas"));
        }
        if !ips.is_empty() {
            // The final separator keeps one dual-stack entry from reading as two addresses.
            workload.annotate(&key, &format!("{};", ips.join(";")));
        } else if !pool.is_empty() {
            report::found(view.ippool(pool), "IPPool", pool)?;
            workload.annotate(&key, pool);
        }
    }
    workload.config.egress = Some(Egress { no_snat: untranslated(view, spec) });
    let routed = if spec.bgp_conf.is_empty() {
        Ok(())
    } else {
        routing::of_egress(view, gateway, &mut workload, facts)
    };
    for (direction, rate) in
        [(Direction::Ingress, &spec.bandwidth.ingress), (Direction::Egress, &spec.bandwidth.egress)]
    {
        let bits_per_second = bits_per_second(rate)?;
        let limit = Limit {
            interface: EXTERNAL_INTERFACE.into(),
            direction,
            source: None,
            destination: None,
            bits_per_second,
            burst_bytes: 0,
        };
        workload.config.limits.extend((bits_per_second >= 8).then_some(limit));
    }
    let mut affinity = json!({ "podAntiAffinity": match &*spec.pod_anti_affinity {
        "Preferred" => json!({ "preferredDuringSchedulingIgnoredDuringExecution": [{ "weight": 100, "podAffinityTerm": workload.one_per_node() }] }),
        _ => json!({ "requiredDuringSchedulingIgnoredDuringExecution": [workload.one_per_node()] }),
    } });
    let terms = spec.node_selector.iter().map(|selector| {
        let labels = selector
            .match_labels
            .iter()
            .map(|(key, value)| json!({ "key": key, "operator": "In", "values": [value] }));
        let expressions: Vec<Value> =
            labels.chain(selector.match_expressions.iter().map(|term| json!(term))).collect();
        json!({ "matchExpressions": expressions, "matchFields": selector.match_fields })
    });
    if !spec.node_selector.is_empty() {
        let terms = json!({ "nodeSelectorTerms": terms.collect::<Vec<_>>() });
        affinity["nodeAffinity"] = json!({ "requiredDuringSchedulingIgnoredDuringExecution": terms });
    }
    let pod = &mut workload.template["spec"];
    pod["affinity"] = affinity;
    pod["tolerations"] = json!(spec.tolerations);
    workload.containers.drains = true;
    workload.containers.resources = spec.resources.is_object().then(|| spec.resources.clone());

    if let Some(timers) = timers(spec) {
        bfd::configure(view, &gateway.meta, timers, serving, &mut workload);
    }
    let observed = observability::configure(view, gateway, &mut workload);
    let labels = json!({ "app": "vpc-egress-gateway", keys::VPC_EGRESS_GATEWAY_LABEL: gateway.meta.name });
    workload.apply(Generated::new(view, gateway), &labels, replicas, facts).and(routed).and(observed)
}

/// Parses Mbit/s, or a quantity with M, Mi, G or Gi.
fn bits_per_second(rate: &Value) -> Outcome<u64> {
    let text = match rate {
        Value::Null => return Ok(0),
        Value::String(text) => text.clone(),
        number => number.to_string(),
    };
    let units =
        [("Mi", 1024.0 * 1024.0), ("Gi", 1024.0 * 1024.0 * 1024.0), ("M", 1e6), ("G", 1e9), ("", 1e6)];
    let parsed = units.into_iter().find_map(|(suffix, unit)| qos::scaled(text.strip_suffix(suffix)?, unit));
    parsed.map_or_else(|| invalid(format!("bandwidth {text:?} is not a rate")), Ok)
}
