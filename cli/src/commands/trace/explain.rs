//! Maps the logical flows of a trace to the Kubernetes objects that caused them.

use std::net::SocketAddr;

use anyhow::Result;
use crds::Acl;
use serde_json::Value;

use super::logical::{Step, backends, between};
use super::owners::Owners;
use super::packet::{Packet, Protocol};
use super::{Hop, Verdict, egress_ip, routed, service_link, tenants};
use crate::cluster::{Cluster, MetaExt};

/// northd adds this to an ACL's priority.
const ACL_OFFSET: u32 = 1000;

/// The end of a trace, if a step decides it.
type End = Option<(Verdict, String)>;

pub(super) struct Context<'a> {
    cluster: &'a Cluster,
    packet: &'a Packet<'a>,
    /// The Service whose ClusterIP or load balancer address the packet is sent to.
    service: Option<String>,
    is_load_balancer: bool,
    owners: &'a Owners<'a>,
}

pub(super) struct Outcome<'a> {
    pub(super) verdict: Verdict,
    pub(super) summary: String,
    pub(super) hops: Vec<Hop>,
    /// The logical switch port that the packet is delivered to.
    pub(super) target: Option<String>,
    /// The router that hands the packet to a service link.
    pub(super) to_link: Option<String>,
    /// The packet after load balancing.
    pub(super) received: Packet<'a>,
}

impl<'a> Context<'a> {
    pub(super) fn new(owners: &'a Owners<'a>, packet: &'a Packet<'a>, service: Option<String>) -> Self {
        Self { cluster: owners.cluster, packet, service, is_load_balancer: false, owners }
    }

    /// Says whether the packet is sent to the Service's LoadBalancer address.
    pub(super) fn through_load_balancer(self, is_load_balancer: bool) -> Self {
        Self { is_load_balancer, ..self }
    }

    /// Follows the steps up to the first verdict. Later ones belong to packets that OVN sends in response.
    pub(super) fn explain<'p>(&self, packet: &Packet<'p>, steps: &[Step]) -> Result<Outcome<'p>> {
        let mut outcome = Outcome {
            verdict: Verdict::Unknown,
            summary: "unknown: the trace ends without a verdict".to_owned(),
            hops: Vec::new(),
            target: None,
            to_link: None,
            received: packet.clone(),
        };
        let (mut datapath, mut outport) = ("", "");
        for step in steps {
            if step.datapath != datapath && !step.datapath.starts_with(crds::service_link::SWITCH_PREFIX) {
                datapath = &step.datapath;
                self.enter(step, &mut outcome)?;
            }
            outport = between(&step.actions, "outport = \"", "\"").unwrap_or(outport);
            let end = if step.stage == "lr_in_arp_resolve" && service_link::leads_to_link(datapath, outport) {
                outcome.to_link = Some(datapath.to_owned());
                Some((Verdict::Delivered, "delivered to a service link".to_owned()))
            } else if step.stage == "lr_in_arp_request" && step.priority > 0 {
                Some(self.unresolved(datapath, outport, &mut outcome)?)
            } else if step.stage == "lr_in_policy"
                && let Some(name) = crds::egress::owner_of_set(&step.matching)
            {
                egress_ip::pass(self.cluster, &name, outcome.received.to, drops(step), &mut outcome.hops)?
            } else if step.stage == "ls_out_apply_port_sec"
                && drops(step)
                && tenants::passes_range(self.cluster, outport, outcome.received.to)?
            {
                outcome.target = Some(outport.to_owned());
                Some((Verdict::Delivered, format!("delivered to port {outport}")))
            } else if step.stage.starts_with("lr_") {
                self.rule_on_router(step, &mut outcome)?.or_else(|| router(step, &mut outcome))
            } else {
                self.switch(step, &mut outcome)?
            };
            if let Some(end) = end.or_else(|| other_drop(step)) {
                (outcome.verdict, outcome.summary) = end;
                break;
            }
        }
        Ok(outcome)
    }

    /// The router has to resolve the next hop first, and ovn-trace follows that request instead of the packet.
    fn unresolved(&self, vpc: &str, outport: &str, outcome: &mut Outcome<'_>) -> Result<(Verdict, String)> {
        let Packet { from, to, .. } = outcome.received;
        // A port with a gateway chassis appears as its redirect port.
        let prefixes = [format!("cr-{vpc}-"), format!("{vpc}-")];
        let subnet = prefixes.iter().find_map(|prefix| outport.strip_prefix(prefix)).unwrap_or_default();
        let localnet = format!("name={}", Value::from(crds::names::localnet_port(subnet)));
        if tenants::query(self.cluster, "name", &["find", "Logical_Switch_Port", &localnet])?
            .trim()
            .is_empty()
        {
            let summary = format!("unknown: no neighbour has answered Vpc {vpc} for the next hop to {to}");
            return Ok((Verdict::Unknown, summary));
        }
        let cidrs = self.owners.cidrs(subnet)?;
        if let Some((eip, (kind, name))) = tenants::source_rule(self.cluster, vpc, &cidrs, from)? {
            outcome.hops.push(Hop::new(kind, &name, format!("translates {from}")));
            outcome.hops.push(Hop::new("Vpc", vpc, format!("SNAT to {eip}")));
        }
        outcome.hops.push(Hop::new("Subnet", subnet, "the next hop is not resolved yet"));
        Ok((Verdict::Delivered, leaves(subnet)))
    }

    /// Names the gateway that a router policy drops for, and the rule behind a source NAT.
    fn rule_on_router(&self, step: &Step, outcome: &mut Outcome<'_>) -> Result<End> {
        if let Some(eip) = between(&step.actions, "ct_snat(", ")")
            && let Some((_, (kind, name))) =
                tenants::source_rule(self.cluster, &step.datapath, eip, outcome.received.from)?
        {
            outcome.hops.push(Hop::new(kind, &name, format!("translates {}", outcome.received.from)));
        }
        if let Some(service) = self.service.as_ref().filter(|_| outcome.received.to == self.packet.to)
            && step.stage == "lr_in_ip_routing"
            && drops(step)
        {
            return Ok(dropped(format!(
                "dropped by Vpc {}: it has no route to {}; Service {service} is not among its serviceLink.sharedServices",
                step.datapath, self.packet.to
            )));
        }
        if step.stage == "lr_in_policy"
            && drops(step)
            && let Some((kind, name)) =
                tenants::gateway_of_policy(self.cluster, step.priority, &step.matching)?
        {
            outcome.hops.push(Hop::new(kind, &name, "no running pod"));
            return Ok(dropped(format!("dropped by {kind} {name}: it has no running pod")));
        }
        Ok(None)
    }

    fn switch(&self, step: &Step, outcome: &mut Outcome<'_>) -> Result<End> {
        let (stage, subnet) = (step.stage.as_str(), &step.datapath);
        if stage.ends_with("_acl_eval") || stage.ends_with("_acl_after_lb_eval") {
            return self.acl(step, outcome);
        }
        if let Some(port) = between(&step.actions, "/* output to \"", "\"") {
            return self.output(step, port, outcome);
        }
        let backends = backends(&step.actions);
        // A backend of a Service with affinity is mapped to itself.
        let translated = !backends.is_empty() && backends != [outcome.received.destination()];
        if translated || (stage == "ls_in_lb" && step.actions.contains("reject")) {
            let (kind, name) = match &self.service {
                Some(service) => ("Service", service.clone()),
                None => tenants::balancer(self.cluster, subnet, &outcome.received)?
                    .unwrap_or(("Service", "(by another address)".into())),
            };
            let Some(first) = backends.first() else {
                outcome.hops.push(Hop::new(kind, &name, "no backend"));
                return Ok(dropped(format!("rejected by {kind} {name}: it has no ready endpoints")));
            };
            let received = &mut outcome.received;
            match (first.parse::<SocketAddr>(), received.protocol) {
                (Ok(backend), Protocol::Transport(name, _)) => {
                    (received.to, received.protocol) =
                        (backend.ip(), Protocol::Transport(name, backend.port()));
                }
                _ => received.to = first.parse().unwrap_or(received.to),
            }
            let others =
                if backends.len() > 1 { format!(", one of {}", backends.len()) } else { String::new() };
            outcome.hops.push(Hop::new(kind, &name, format!("backend {first}{others}")));
        }
        Ok(match stage {
            "ls_in_arp_rsp" if step.actions.contains("arp.op = 2") => {
                Some((Verdict::Delivered, format!("answered by OVN in Subnet {subnet}")))
            }
            "ls_in_l2_unknown" if drops(step) => dropped(format!(
                "dropped in Subnet {subnet}: nothing has the address {}",
                outcome.received.to
            )),
            _ if stage.ends_with("_port_sec") && drops(step) => {
                dropped(format!("dropped by port security in Subnet {subnet}"))
            }
            _ => None,
        })
    }

    fn acl(&self, step: &Step, outcome: &mut Outcome<'_>) -> Result<End> {
        let Some((matching, priority, action)) = acl_of(step) else { return Ok(None) };
        let (direction, side) =
            if step.stage.starts_with("ls_in") { ("egress", "from-lport") } else { ("ingress", "to-lport") };
        let (subnet, received) = (step.datapath.as_str(), &outcome.received);
        let object = self.owners.subnet(subnet)?;
        let spec = object.as_ref().map(|object| &object.spec);

        let group = between(matching, "port == @", " ").unwrap_or_default();
        // This group repeats the subnet's ACLs in parentheses.
        let repeated = matching.split_once('(').filter(|_| group.starts_with(crds::names::RESTRICTED_GROUP));
        let matching = repeated.and_then(|(_, rest)| rest.strip_suffix(')')).unwrap_or(matching);
        let squeezed = |text: &str| text.replace([' ', '(', ')'], "");
        // The controller raises the lowest priorities, to make room for three ACLs of its own.
        let may_be_raised = spec.is_some_and(|spec| (priority as usize) < spec.acls.len() + 3);
        let is_written_at = |own: u32| own == priority || (own < priority && may_be_raised);
        let same_rank = |(_, acl): &(usize, &Acl)| {
            u32::try_from(acl.priority).is_ok_and(is_written_at) && acl.direction == side
        };
        let mut of_spec = spec.into_iter().flat_map(|spec| &spec.acls).enumerate().filter(same_rank);
        let of_spec = of_spec.find(|(_, acl)| squeezed(&acl.r#match) == squeezed(matching));
        let by_class = routed::Dropped {
            subnet,
            is_egress: direction == "egress",
            packet: received,
            service: self.service.as_deref(),
            is_load_balancer: self.is_load_balancer,
        };
        let hop = if action == "dropped"
            && group.is_empty()
            && let Some(hop) = by_class.explain(self.owners)?
        {
            hop
        } else if let Some((index, _)) = of_spec {
            Hop::new("Subnet", subnet, format!("spec.acls[{index}] matches {matching}"))
        } else if let Some((kind, name)) = self.owners.policy(group)? {
            let (name, rule, verb) = match (&**name, action) {
                ("kubeovn_deny_all", "allowed") => return Ok(None),
                ("kubeovn_deny_all", _) => {
                    (tenants::security_groups(self.cluster, &step.port, self.packet.source)?, "no", "allows")
                }
                // The ACL that ends the last tier is no rule.
                (_, "allowed") if priority == 0 => return Ok(None),
                (_, "allowed") => (name.clone(), "an", "allows"),
                _ if *kind == "NetworkPolicy" => (name.clone(), "no", "allows"),
                _ => (name.clone(), "an", "denies"),
            };
            Hop::new(kind, &name, format!("{rule} {direction} rule {verb} {}", received.protocol))
        } else if action == "allowed" {
            return Ok(None);
        } else if let Some(namespace) = between(group, crds::names::REFUSED_GROUP, "_") {
            let detail = "a NetworkPolicy beyond its flow budget allows nothing";
            Hop::new("Namespace", &namespace.replace('.', "-"), detail.to_owned())
        } else if spec.is_some_and(|spec| spec.private) && matching == "ip" {
            let other = if subnet == self.packet.subnet() { received.to } else { received.from };
            Hop::new("Subnet", subnet, format!("it is private, and allowSubnets does not include {other}"))
        } else if let Some(service) =
            self.service.as_ref().filter(|_| action == "rejected" && matching.contains(".dst == $"))
        {
            Hop::new("Service", service, format!("it has no port for {}", received.protocol))
        } else if let Some(service) =
            self.service.as_ref().filter(|_| matching.contains(&format!(".dst == {} && ", received.to)))
        {
            Hop::new(
                "Service",
                service,
                format!("loadBalancerSourceRanges does not include {}", received.from),
            )
        } else if let Some(network) = self.network_on_port(subnet, matching)? {
            Hop::new(
                "TenantNetwork",
                &network,
                "only translated addresses cross to or from the external network",
            )
        } else {
            Hop::new("Subnet", subnet, format!("an ACL with priority {priority} matches {matching}"))
        };
        let summary = format!("{action} by {} {}: {}", hop.kind, hop.name, hop.detail);
        outcome.hops.push(hop);
        Ok(dropped(summary).filter(|_| action != "allowed"))
    }

    /// The TenantNetwork whose port on an external network an ACL names.
    fn network_on_port(&self, external: &str, matching: &str) -> Result<Option<String>> {
        let vpc = between(matching, &format!("port == \"{external}-"), "\"");
        Ok(vpc.map(|vpc| self.owners.network_of(vpc)).transpose()?.flatten())
    }

    /// Adds the hops of the switch or router in which a step is the first.
    fn enter(&self, step: &Step, outcome: &mut Outcome<'_>) -> Result<()> {
        let name = &step.datapath;
        if step.stage.starts_with("lr_") {
            outcome.hops.push(Hop::new("Vpc", name, ""));
            return Ok(());
        }

        let network = self.owners.subnet(name)?.and_then(|subnet| Some(subnet.metadata.generated_for()?.1));
        outcome.hops.extend(network.map(|network| Hop::new("TenantNetwork", &network, "")));
        outcome.hops.push(Hop::new("Subnet", name, self.owners.cidrs(name)?));
        Ok(())
    }

    fn output(&self, step: &Step, port: &str, outcome: &mut Outcome<'_>) -> Result<End> {
        let to = outcome.received.to;
        let summary = match between(&step.actions, "type \"", "\"") {
            None | Some("patch" | "l3gateway" | "chassisredirect") => return Ok(None),
            Some("localnet") => leaves(&step.datapath),
            Some("remote") => {
                // A transit switch is no Subnet.
                outcome.hops.pop();
                let zone = port.strip_prefix(&format!("{}-", step.datapath)).unwrap_or(port);
                format!("leaves for the zone {zone}, whose cluster is not traced")
            }
            _ => {
                outcome.target = Some(port.to_owned());
                let own = self.owners.subnet(self.packet.subnet())?;
                let join = self.owners.cidrs(&step.datapath)?;
                match port
                    .strip_prefix("node-")
                    .filter(|node| !node.contains('.') || step.datapath != self.packet.subnet())
                {
                    None => format!("delivered to port {port}"),
                    Some(node) if crds::net::parse_dual_cidrs(&join).is_ok_and(|join| join.contains(&to)) => {
                        format!("delivered to Node {node} ({to})")
                    }
                    Some(node)
                        if let Some(hop) = outcome.hops.iter().find(|it| it.kind == egress_ip::KIND) =>
                    {
                        format!("leaves through Node {node} by EgressIP {}: {}", hop.name, hop.detail)
                    }
                    Some(node) => {
                        let nat = if own.is_some_and(|subnet| subnet.spec.nat_outgoing) {
                            "on"
                        } else {
                            "off, so the destination needs a route back"
                        };
                        outcome.hops.push(Hop::new("Node", node, format!("gateway; natOutgoing is {nat}")));
                        format!("leaves OVN through Node {node}, whose routes and firewall are not traced")
                    }
                }
            }
        };
        Ok(Some((Verdict::Delivered, summary)))
    }
}

/// The match, priority and verdict of the ACL behind a flow.
fn acl_of(step: &Step) -> Option<(&str, u32, &'static str)> {
    // The flow's match is `CONDITIONS && (MATCH)`, and its action sets one verdict bit.
    let matching = step.matching.split_once(" && (")?.1.strip_suffix(')')?;
    let priority = step.priority.checked_sub(ACL_OFFSET).filter(|priority| *priority <= 32767)?;
    let action = [("reg8[16] = 1", "allowed"), ("reg8[17] = 1", "dropped"), ("reg8[18] = 1", "rejected")];
    Some((matching, priority, action.into_iter().find(|(bit, _)| step.actions.contains(bit))?.1))
}

fn router(step: &Step, outcome: &mut Outcome<'_>) -> End {
    let (vpc, to) = (&step.datapath, outcome.received.to);
    let next_hop = ["reg0 = ", "xxreg0 = "].iter().find_map(|start| between(&step.actions, start, ";"));
    let next_hop =
        next_hop.filter(|hop| !hop.ends_with(".dst")).map(|hop| format!(" via {hop}")).unwrap_or_default();
    let detail = match step.stage.as_str() {
        "lr_in_ip_routing" if drops(step) => {
            return dropped(format!("dropped by Vpc {vpc}: it has no route to {to}"));
        }
        "lr_in_policy" if drops(step) => {
            let (priority, matching) = (step.priority, &step.matching);
            return dropped(format!(
                "dropped by Vpc {vpc}: the policy route with priority {priority} matches {matching}"
            ));
        }
        "lr_in_ip_input" if step.actions.contains("<->") => {
            return Some((Verdict::Delivered, format!("answered by the router of Vpc {vpc}")));
        }
        "lr_in_ip_routing" => {
            format!("route {}{next_hop}", step.matching.rsplit(" && ").next().unwrap_or_default())
        }
        "lr_in_policy" if !next_hop.is_empty() => format!("policy route {}{next_hop}", step.matching),
        _ => {
            let nat = |kind: &str| between(&step.actions, &format!("ct_{kind}("), ")");
            nat("snat")
                .map(|ip| format!("SNAT to {ip}"))
                .or_else(|| nat("dnat").map(|ip| format!("DNAT to {ip}")))?
        }
    };
    // A policy route overrides the route before it.
    match outcome.hops.last_mut().filter(|hop| hop.kind == "Vpc" && !detail.contains("NAT to")) {
        Some(hop) => hop.detail = detail,
        None => outcome.hops.push(Hop::new("Vpc", vpc, detail)),
    }
    None
}

fn leaves(subnet: &str) -> String {
    format!("leaves Subnet {subnet} for the physical network, which is not traced")
}

fn other_drop(step: &Step) -> End {
    let Step { datapath, stage, matching, .. } = step;
    dropped(format!("dropped by {datapath} in OVN's stage {stage}: {matching}")).filter(|_| drops(step))
}

pub(super) fn drops(step: &Step) -> bool {
    step.actions.lines().any(|line| line == "drop;")
}

fn dropped(summary: String) -> End {
    Some((Verdict::Dropped, summary))
}
