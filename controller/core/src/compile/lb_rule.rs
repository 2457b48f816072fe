//! SwitchLBRules and RouterLBRules: a VIP in a VPC, with a load balancer per protocol.
//!
//! A rule generates a headless Service, whose EndpointSlices say which of the selected pods are ready, and
//! a Vip in each backend subnet as the source of health checks. Listed backends are published in an Endpoints object.
//!
//! A rule with `endpoints` also generates the Service's Endpoints object, or takes over the existing one, and
//! Kubernetes mirrors it to EndpointSlices. Traffic and `Ready` do not depend on it: a controller that may not list
//! Endpoints logs a warning and generates none.
//!
//! After a change from `selector` to `endpoints`, Kubernetes keeps the selector's EndpointSlices. The rule ignores
//! them. To remove them, delete the Service, which is generated again.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use crds::net::{self, DualIps};
use crds::{LbRulePort, keys};
use serde_json::json;

use super::build::generated::{self, Generated};
use super::build::report::{self, Outcome, conflict, invalid, problem};
use super::external::nat;
use super::rule_balancer::{Probes, RuleBalancer};
use crate::compile::lookup::lb_rules::{Port, Rule, attached_switches, router_vpc, serving};
use crate::compile::view::View;
use crate::model::compiled::{Facts, Kind, MemberFact, ObjectRef, RowKey, Table};
use crate::model::projected::Allocation;
use crate::model::watched::{Protocol, RouterLbRule, SwitchLbRule};

pub(super) fn switch(view: &dyn View, object: &SwitchLbRule, facts: &mut Facts) {
    let rule = Rule::of_switch(view, object);
    let serve = |facts: &mut Facts| {
        let vips = match net::parse_dual_ips(&object.spec.vip) {
            Ok(vips) if !vips.is_empty() => vips,
            _ => return invalid(format!("vip {:?} is not one IP address per family", object.spec.vip)),
        };
        let (vpc, ports) = (rule.vpc()?, rule.ports()?);
        // The daemons need it to distinguish the rule's flows from those of other VPCs, and `serving` to find it.
        report::annotation(facts, object, keys::VPC, &vpc);
        for (vip, port) in vips.iter().flat_map(|vip| ports.iter().map(move |port| (vip, (port.0, port.1)))) {
            if let Some(older) =
                serving(view, &vpc, vip, Some(port)).filter(|first| first.age() < object.meta.age())
            {
                let older = &older.name;
                return conflict(format!("SwitchLBRule {older} already uses this VIP and port in Vpc {vpc}"));
            }
        }
        rule.serve(Generated::new(view, object), &vpc, vips, None, facts)
    };
    let outcome = serve(facts);
    report::status(facts, object, &outcome, rule.status());
}

pub(super) fn router(view: &dyn View, object: &RouterLbRule, facts: &mut Facts) {
    let rule = Rule::of_router(view, object);
    let serve = |facts: &mut Facts| {
        let vpc = router_vpc(view, object)?;
        let eip = nat::eip(view, &object.spec.ovn_eip, &vpc)?;
        for (protocol, port, _) in rule.ports()? {
            nat::check_port(view, &object.meta, &object.spec.ovn_eip, protocol, port)?;
        }
        nat::announce(&vpc, &eip, facts);
        rule.serve(Generated::new(view, object), &vpc, DualIps { v4: eip.v4, v6: eip.v6 }, Some(&eip), facts)
    };
    let outcome = serve(facts);
    report::status(facts, object, &outcome, rule.status());
}

fn port_name(entry: &LbRulePort, protocol: Protocol) -> String {
    if entry.name.is_empty() { format!("{}-{}", protocol.name(), entry.port) } else { entry.name.clone() }
}

impl Rule<'_> {
    fn status(&self) -> serde_json::Value {
        let ports = self.ports().unwrap_or_default().into_iter();
        let ports: Vec<_> =
            ports.map(|(protocol, port, _)| format!("{port}/{}", protocol.name().to_uppercase())).collect();
        json!({ "ports": ports.join(","), "service": format!("{}/{}", self.namespace, self.service().name) })
    }

    fn serve(
        &self,
        mut generated: Generated<'_>,
        vpc: &Arc<str>,
        vips: DualIps,
        eip: Option<&Allocation>,
        facts: &mut Facts,
    ) -> Outcome {
        report::vpc(self.view, vpc)?;
        if !self.view.config().enable_lb {
            return problem("IneffectiveValue", "kube-ovn-controller runs with --enable-lb=false");
        }
        report::readable(self.view, &[Kind::Vip])?;
        let affinity = match self.affinity {
            "" | "None" => false,
            "ClientIP" => true,
            other => return invalid(format!("sessionAffinity {other:?} is not None or ClientIP")),
        };
        let ports = self.ports()?;
        let mut backends = BTreeSet::new();
        for text in self.endpoints {
            backends.insert(
                text.trim()
                    .parse()
                    .or_else(|_| invalid(format!("endpoints: {text:?} is not an IP address")))?,
            );
        }
        self.generate_service(&mut generated, vpc, vips, &ports, facts)?;
        self.generate_endpoints(&mut generated, &backends, &ports, facts)?;
        let in_vpc = |allocation: &Arc<Allocation>| {
            self.view
                .subnet(&allocation.subnet)
                .is_some_and(|subnet| subnet.is_ovn() && *subnet.spec.vpc == **vpc)
        };
        let interfaces: Vec<_> = self.interfaces(false).into_iter().filter(in_vpc).collect();
        if self.endpoints.is_empty() {
            let mut ready = self.interfaces(true);
            ready.retain(in_vpc);
            backends.extend(ready.iter().flat_map(|allocation| allocation.ips()));
        }
        let (probes, checked) = self.probes(&mut generated, &interfaces, facts);
        generated.prune(facts);
        if let Some(eip) = eip {
            // Backends that are no longer ready still finish their connections.
            let all: BTreeSet<IpAddr> =
                interfaces.iter().flat_map(|it| it.ips()).chain(backends.iter().copied()).collect();
            let all: Vec<_> = all.into_iter().map(Into::into).collect();
            for (protocol, _, target) in &ports {
                nat::route(self.view, (vpc, eip), &all, Some((*protocol, *target)), facts);
            }
        }
        let attached = if self.on_router { BTreeSet::new() } else { attached_switches(self.view, vpc, vips) };
        for protocol in ports.iter().map(|port| port.0).collect::<BTreeSet<_>>() {
            let mut all = Vec::new();
            for (vip, (_, port, target)) in vips
                .iter()
                .flat_map(|vip| ports.iter().map(move |port| (vip, *port)))
                .filter(|(_, port)| port.0 == protocol)
            {
                let backends = backends.iter().filter(|ip: &&IpAddr| ip.is_ipv4() == vip.is_ipv4());
                all.push((
                    SocketAddr::new(vip, port),
                    backends.map(|ip| SocketAddr::new(*ip, target)).collect(),
                ));
            }
            // No Kubernetes name has an underscore, so this is no other load balancer's.
            let name = format!("{}_{}", self.service().name, protocol.name());
            for switch in &attached {
                let element = RowKey::new(Table::LoadBalancer, &*name);
                facts.members.push(MemberFact { row: switch.clone(), column: "load_balancer", element });
            }
            RuleBalancer {
                name,
                vpc,
                protocol,
                affinity,
                moves_connections: false,
                on_router: self.on_router,
                vips: all,
                probes: &probes,
            }
            .add(self.view, facts);
        }
        checked
    }

    fn generate_service(
        &self,
        generated: &mut Generated<'_>,
        vpc: &str,
        vips: DualIps,
        ports: &[Port],
        facts: &mut Facts,
    ) -> Outcome {
        let service = self.service();
        generated::check_name(&service.name, 63)?;
        let ports = self.ports.iter().zip(ports).map(|(entry, (protocol, port, target))| {
            let name = port_name(entry, *protocol);
            json!({ "name": name, "protocol": protocol, "port": port, "targetPort": target })
        });
        let key = if self.on_router { keys::ROUTER_LB_VIP } else { keys::SWITCH_LB_VIP };
        let mut body = json!({
            "metadata": { "annotations": { key: vips.to_string(), keys::VPC: vpc } },
            "spec": { "clusterIP": "None", "ipFamilyPolicy": "PreferDualStack", "ports": ports.collect::<Vec<_>>() },
        });
        match (self.endpoints, self.selector) {
            ([], []) => return invalid("the rule needs a selector or endpoints"),
            ([], selector) => body["spec"]["selector"] = json!(generated::selector(selector)?),
            _ => {}
        }
        generated.apply(facts, service, body)
    }

    /// Publishes the listed backends. Only clients read them, so the rule works without access to Endpoints.
    fn generate_endpoints(
        &self,
        generated: &mut Generated<'_>,
        listed: &BTreeSet<IpAddr>,
        ports: &[Port],
        facts: &mut Facts,
    ) -> Outcome {
        if listed.is_empty() || !self.view.stores().endpoints_listed() {
            return Ok(());
        }
        let addresses: Vec<_> = listed.iter().map(|ip| json!({ "ip": ip })).collect();
        let ports = self.ports.iter().zip(ports).map(|(entry, (protocol, _, target))| {
            json!({ "name": port_name(entry, *protocol), "protocol": protocol, "port": target })
        });
        // The watch selects by the first label. Kubernetes drops it when it writes the object for a selector, and
        // copies the second to the mirrored EndpointSlices, so that proxies skip them.
        let labels = json!({ keys::OWNER_UID_LABEL: self.meta.uid, "service.kubernetes.io/headless": "" });
        let body = json!({
            "metadata": { "labels": labels },
            "subsets": [{ "addresses": addresses, "ports": ports.collect::<Vec<_>>() }],
        });
        generated.apply(facts, ObjectRef { kind: Kind::Endpoints, ..self.service() }, body)
    }

    /// The backends that can be probed. The rule works without probes while a Vip has no address.
    fn probes(
        &self,
        generated: &mut Generated<'_>,
        interfaces: &[Arc<Allocation>],
        facts: &mut Facts,
    ) -> (Probes, Outcome) {
        let (mut probes, mut outcome) = (Probes::new(), Ok(()));
        if self.meta.annotations.get(keys::SERVICE_HEALTH_CHECK).is_some_and(|value| &**value == "false") {
            return (probes, outcome);
        }
        let mut sources = BTreeMap::new();
        for interface in interfaces {
            let source = sources.entry(&interface.subnet).or_insert_with(|| {
                let name = format!("{}.{}", self.service().name, interface.subnet);
                let body = json!({ "spec": { "subnet": interface.subnet } });
                generated.apply(facts, ObjectRef::cluster(Kind::Vip, &*name), body)?;
                match self.view.vip(&name).and_then(|vip| vip.lease.clone()) {
                    Some(allocation) => Ok(allocation),
                    None => {
                        report::pending(format!("health checks are waiting for the address of Vip {name}"))
                    }
                }
            });
            match source {
                Ok(source) => probes.extend(interface.ips().filter_map(|ip| {
                    Some((
                        ip,
                        (interface.port.clone(), source.ips().find(|from| from.is_ipv4() == ip.is_ipv4())?),
                    ))
                })),
                Err(problem) => outcome = Err(problem.clone()),
            }
        }
        (probes, outcome)
    }
}
