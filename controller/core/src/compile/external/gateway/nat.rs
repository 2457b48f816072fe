//! A VpcNatGateway: its workload, the configuration of all its rules, and the policies that lead to it.
//!
//! Of several replicas the oldest ready one has the EIPs, since two on one network could not share them.
//!
//! The controller writes the whole configuration to the ConfigMap `vpc-nat-gw-NAME-gateway`. `weir-gateway` in the pod
//! turns it into addresses, routes and one nftables table, and checks them every second. A restarted container changes
//! nothing, and whatever is deleted by hand comes back. New EIPs are announced by gratuitous ARP and neighbor
//! advertisement. If it cannot apply the configuration, the pod is not ready and its events say why.

use std::net::IpAddr;

use crds::gateway::Route;
use crds::keys;
use serde_json::json;

use super::workload::{self, Workload};
use super::{NAT_ID, Replica, Steering, bfd, networks, qos, routing, rules, sessions};
use crate::compile::build::acl::{self, FAMILIES};
use crate::compile::build::generated::{self, Generated};
use crate::compile::build::report::{self, Outcome, invalid, problem, text};
use crate::compile::build::rows;
use crate::compile::lookup::gateways::{external_subnet, external_subnets, source_set, sources};
use crate::compile::view::View;
use crate::model::compiled::{Facts, Fields, Gate, Kind, ObjectRef};
use crate::model::links::Link;
use crate::model::watched::{ConfigMap, NAT_SETTINGS, NAT_SWITCH, VpcNatGateway};

/// The priority of the policies for `internalSubnets` and `internalCIDRs`.
const PRIORITY: i64 = 29200;
/// Pod annotation: `true` once the agent has applied a configuration. Clients wait for it.
const INITIALIZED: &str = "ovn.kubernetes.io/vpc_nat_gw_init";

fn setting<'a>(view: &'a dyn View, name: &str, key: &str) -> Option<&'a str> {
    view.stores().get::<ConfigMap>(&view.config().namespace, &name.into())?.get(key)
}

pub(in crate::compile) fn compile(view: &dyn View, gateway: &VpcNatGateway, facts: &mut Facts) {
    let (spec, namespace) = (&gateway.spec, super::nat_namespace(view, gateway));
    let prefix = setting(view, NAT_SETTINGS, "natGwNamePrefix").unwrap_or("vpc-nat-gw");
    let kind = if spec.replicas > 1 { Kind::Deployment } else { Kind::StatefulSet };
    let object = ObjectRef::namespaced(kind, namespace.clone(), format!("{prefix}-{}", gateway.meta.name));
    let replicas = super::replicas(view, &namespace, &gateway.meta);
    let preferred = sessions::preferred(view, &replicas, spec.bgp_speaker.enabled);
    let active = preferred.first();
    let mut notes = Vec::new();
    let steered = steer(view, gateway, active, facts);
    let outcome = hold_while_used(view, gateway, facts)
        .and(generate(view, gateway, &object, &preferred, &mut notes, facts))
        .and(steered)
        .and(qos::of_gateway(view, gateway).map(drop))
        .and(super::check_nat_ready(view, gateway));
    let status = json!({
        "ready": outcome.is_ok(),
        "replicas": replicas.len(),
        "lanIp": text(active.map(|replica| replica.internal.joined(","))),
        "externalSubnets": external_subnets(gateway),
        "selector": spec.selector,
        "qosPolicy": spec.qos_policy,
        "internalSubnets": spec.internal_subnets,
        "internalCIDRs": spec.internal_cidrs,
        "workload": workload::status(&object, &super::nodes(view, &namespace, &gateway.meta)),
    });
    notes.extend(timers(gateway).and_then(|timers| timers.note(spec.replicas.max(1))));
    notes.extend(ineffective(gateway));
    for pod in generated::pods(view, &namespace, &gateway.meta).into_iter().filter(|pod| pod.ready) {
        let mark = Fields::Annotations([(INITIALIZED.into(), Some("true".into()))].into());
        rows::kube(facts, &report::reference(&**pod), &pod.meta.uid, Gate::Committed, mark);
    }
    let labels =
        [(keys::VPC, &*spec.vpc), (keys::SUBNET_LABEL, &*spec.subnet), (qos::LABEL, &*spec.qos_policy)];
    report::labels(facts, gateway, &labels);
    report::status(facts, gateway, &outcome, status);
    report::degraded(facts, gateway, &outcome, &notes);
    sessions::condition(view, gateway, (&replicas, spec.bgp_speaker.enabled), facts);
}

/// Reports the arguments that the gateway's BGP speaker does not get.
pub(crate) fn ineffective(gateway: &VpcNatGateway) -> Option<&'static str> {
    let speaker = &gateway.spec.bgp_speaker;
    let ignored = speaker.enabled && speaker.extra_args.iter().any(|it| routing::multihop(it).is_none());
    ignored.then_some("of bgpSpeaker.extraArgs, only --ebgp-multihop=TTL has an effect")
}

fn timers(gateway: &VpcNatGateway) -> Option<bfd::Timers> {
    let bfd = &gateway.spec.bfd;
    bfd.enabled.then_some(bfd::Timers { min_rx: bfd.min_rx, min_tx: bfd.min_tx, multiplier: bfd.multiplier })
}

/// A deleted gateway keeps working until its last IptablesEIP is gone.
fn hold_while_used(view: &dyn View, gateway: &VpcNatGateway, facts: &mut Facts) -> Outcome {
    report::readable(view, &[Kind::IptablesEip])?;
    let user =
        view.stores().linked_objects(Kind::IptablesEip, Link::Gateway(gateway.meta.name.clone())).next();
    report::finalizer(facts, gateway, user.is_some());
    match user.filter(|_| gateway.meta.deleting_at.is_some()) {
        Some(user) => {
            problem("InUse", format!("VpcNatGateway deletion is waiting for {}; delete it", user.reference()))
        }
        None => Ok(()),
    }
}

fn steer(
    view: &dyn View,
    gateway: &VpcNatGateway,
    active: Option<&Replica<'_>>,
    facts: &mut Facts,
) -> Outcome {
    let spec = &gateway.spec;
    report::vpc(view, &spec.vpc)?;
    let sources = sources(view, &spec.vpc, &spec.internal_subnets, &spec.internal_cidrs);
    if sources.is_empty() && spec.replicas > 1 {
        return invalid("a gateway with several replicas needs internalSubnets or internalCIDRs");
    }
    for family in FAMILIES {
        if let Some(set) = source_set(view, gateway, family) {
            let steering = Steering { view, vpc: &spec.vpc, family, id: (NAT_ID, &gateway.meta.name) };
            steering.add(PRIORITY, &format!("{}.src == {set}", acl::ip(family)), active, facts);
        }
    }
    sources.into_iter().try_for_each(|source| source.map(drop))
}

fn generate(
    view: &dyn View,
    gateway: &VpcNatGateway,
    object: &ObjectRef,
    serving: &[Replica<'_>],
    notes: &mut Vec<&str>,
    facts: &mut Facts,
) -> Outcome {
    let (spec, generated) = (&gateway.spec, Generated::new(view, gateway));
    let rules = [Kind::IptablesEip, Kind::IptablesFipRule, Kind::IptablesDnatRule, Kind::IptablesSnatRule];
    report::readable(view, &rules).and(report::readable(view, &[Kind::QosPolicy, Kind::ConfigMap]))?;
    if setting(view, NAT_SWITCH, "enable-vpc-nat-gw") == Some("false") {
        generated.prune(facts);
        return problem(
            "IneffectiveValue",
            format!("ConfigMap {NAT_SWITCH} sets enable-vpc-nat-gw to false"),
        );
    }
    let mut workload = Workload::new(
        view,
        &gateway.meta,
        object.clone(),
        &spec.vpc,
        (&spec.subnet, Some(external_subnet(gateway))),
    )?;
    let attached = networks::attach(view, gateway, &mut workload);
    for (key, value) in &spec.annotations {
        if workload.template["metadata"]["annotations"].get(key).is_none() {
            workload.annotate(key, value);
        }
    }
    workload.annotate(keys::VPC_NAT_GW, &gateway.meta.name);
    if spec.no_default_eip && workload.addressed {
        notes.push(
            "noDefaultEIP needs a NetworkAttachmentDefinition without IPAM; the pod has an external address",
        );
    }
    let mut affinity = if spec.affinity.is_object() { spec.affinity.clone() } else { json!({}) };
    if spec.replicas > 1 {
        if !affinity["podAntiAffinity"].is_object() {
            affinity["podAntiAffinity"] =
                json!({ "requiredDuringSchedulingIgnoredDuringExecution": [workload.one_per_node()] });
        }
        // No pod has the unspecified address, so all stand by until one is ready.
        let nobody = IpAddr::from([0; 4]);
        workload.config.active =
            Some(serving.first().and_then(|replica| replica.internal.ips().next()).unwrap_or(nobody));
        if let Some(timers) = timers(gateway) {
            bfd::configure(view, &gateway.meta, timers, serving, &mut workload);
        }
    } else {
        let nets = super::cidrs(view, &spec.subnet);
        let inside =
            |text: &str| text.trim().parse().is_ok_and(|ip: IpAddr| nets.iter().any(|net| net.contains(&ip)));
        if !spec.lan_ip.split(',').all(inside) {
            return invalid(format!("lanIp {:?} is not an address of Subnet {}", spec.lan_ip, spec.subnet));
        }
        let mut ips = spec.lan_ip.split(',').filter_map(|text| text.trim().parse::<IpAddr>().ok());
        if let Some(ip) = ips.find(|ip| workload.config.internal_gateways.contains(ip)) {
            return invalid(format!(
                "lanIp {ip} is the gateway of Subnet {}; use a free address, and list the subnet in internalSubnets",
                spec.subnet
            ));
        }
        workload.annotate(&keys::pod_key(&workload.internal, "ip_address"), &spec.lan_ip);
    }

    workload.containers.agent_name = "vpc-nat-gw";
    let pod = &mut workload.template["spec"];
    pod["nodeSelector"] = json!(generated::selector(&spec.selector)?);
    pod["tolerations"] = json!(spec.tolerations);
    pod["affinity"] = affinity;

    let config = &mut workload.config;
    for (index, route) in spec.routes.iter().enumerate() {
        let parsed = rows::parse_net(&route.cidr).and_then(|cidr| {
            let hops = match &*route.next_hop_ip {
                "gateway" => config.internal_gateways.clone(),
                text => vec![text.trim().parse().ok().filter(super::is_unicast)?],
            };
            Some(Route { cidr, via: hops.into_iter().find(|via| via.is_ipv4() == cidr.addr().is_ipv4())? })
        });
        let Some(route) = parsed else {
            return invalid(format!(
                "routes[{index}] needs a CIDR, and `gateway` or an address of its family as nextHopIP"
            ));
        };
        config.routes.retain(|other| other.cidr != route.cidr);
        config.routes.push(route);
    }
    rules::configure(view, gateway, config);
    let routed =
        if spec.bgp_speaker.enabled { routing::of_nat(view, gateway, &mut workload, facts) } else { Ok(()) };
    let labels = json!({ "app": object.name, keys::VPC_NAT_GW_LABEL: "true" });
    workload.apply(generated, &labels, spec.replicas.max(1), facts).and(routed).and(attached)
}
