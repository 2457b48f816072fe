//! Maps the logical flows of a trace to the Kubernetes objects that caused them.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use anyhow::Result;
use serde_json::Value;

use super::logical::{Step, backends, between};
use super::packet::{Packet, Protocol};
use super::{Hop, Verdict};
use crate::database::NORTHBOUND;
use crate::kubectl::{Cluster, field, items};

/// northd adds this to an ACL's priority.
const ACL_OFFSET: u32 = 1000;

pub(super) struct Context<'a> {
    packet: &'a Packet<'a>,
    /// The Service whose ClusterIP the packet is sent to.
    service: Option<String>,
    subnets: BTreeMap<String, Value>,
    /// `NAMESPACE/NAME` of the NetworkPolicy behind each port group.
    policies: BTreeMap<String, String>,
}

pub(super) struct Outcome<'a> {
    pub(super) verdict: Verdict,
    pub(super) summary: String,
    pub(super) hops: Vec<Hop>,
    /// The logical switch port that the packet is delivered to.
    pub(super) target: Option<String>,
    /// The packet after load balancing.
    pub(super) received: Packet<'a>,
}

impl<'a> Context<'a> {
    pub(super) fn load(cluster: &Cluster, packet: &'a Packet<'a>, service: Option<String>) -> Result<Self> {
        let subnets = cluster.list(&["subnets.kubeovn.io"])?.into_iter();
        let subnets =
            subnets.map(|subnet| (field(&subnet, "/metadata/name").to_owned(), subnet["spec"].clone()));
        let groups = ["--format=csv", "--data=bare", "--no-headings", "--columns=name,external_ids"];
        let groups = NORTHBOUND.query(cluster, &[&groups[..], &["list", "Port_Group"]].concat())?;
        // Groups of nodes have the key `np` too.
        let policies = groups.lines().filter(|line| !line.contains("node=")).filter_map(|line| {
            let (group, ids) = line.split_once(',')?;
            Some((group.to_owned(), ids.split(' ').find_map(|id| id.strip_prefix("np="))?.to_owned()))
        });
        Ok(Self { packet, service, subnets: subnets.collect(), policies: policies.collect() })
    }

    /// Follows the steps up to the first verdict. Later ones belong to packets that OVN sends in response.
    pub(super) fn explain(&self, steps: &[Step]) -> Outcome<'a> {
        let mut outcome = Outcome {
            verdict: Verdict::Unknown,
            summary: "unknown: the trace ends without a verdict".to_owned(),
            hops: Vec::new(),
            target: None,
            received: self.packet.clone(),
        };
        let mut datapath = "";
        for step in steps {
            if step.datapath != datapath {
                datapath = &step.datapath;
                let spec = self.subnets.get(datapath).map(|spec| field(spec, "/cidrBlock"));
                let kind = if step.stage.starts_with("lr_") { "Vpc" } else { "Subnet" };
                outcome.hops.push(Hop::new(
                    kind,
                    datapath,
                    spec.filter(|_| kind == "Subnet").unwrap_or_default(),
                ));
            }
            let end = if step.stage.starts_with("lr_") {
                router(step, &mut outcome)
            } else {
                self.switch(step, &mut outcome)
            };
            if let Some(end) = end.or_else(|| other_drop(step)) {
                (outcome.verdict, outcome.summary) = end;
                break;
            }
        }
        outcome
    }

    fn switch(&self, step: &Step, outcome: &mut Outcome<'_>) -> Option<(Verdict, String)> {
        let (stage, subnet) = (step.stage.as_str(), &step.datapath);
        if stage.ends_with("_acl_eval") || stage.ends_with("_acl_after_lb_eval") {
            return self.acl(step, outcome);
        }
        if let Some(port) = between(&step.actions, "/* output to \"", "\"") {
            return self.output(step, port, outcome);
        }
        let service = self.service.as_deref().unwrap_or("(by another address)");
        if stage == "ls_in_lb" && step.actions.contains("reject") {
            outcome.hops.push(Hop::new("Service", service, "no backend"));
            return dropped(format!("rejected by Service {service}: it has no ready endpoints"));
        }
        let backends = backends(&step.actions);
        if !backends.is_empty() {
            let (received, mut detail) = (&mut outcome.received, "backend".to_owned());
            if let (Ok(backend), Protocol::Transport(name, _)) =
                (backends[0].parse::<SocketAddr>(), received.protocol)
            {
                (received.to, received.protocol) = (backend.ip(), Protocol::Transport(name, backend.port()));
                detail = format!("backend {backend}");
            }
            if backends.len() > 1 {
                detail += &format!(", one of {}", backends.len());
            }
            outcome.hops.push(Hop::new("Service", service, detail));
        }
        match stage {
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
        }
    }

    fn acl(&self, step: &Step, outcome: &mut Outcome<'_>) -> Option<(Verdict, String)> {
        // The flow's match is `CONDITIONS && (MATCH)`, and its action sets one verdict bit.
        let matching = step.matching.split_once(" && (")?.1.strip_suffix(')')?;
        let priority = step.priority.checked_sub(ACL_OFFSET).filter(|priority| *priority <= 32767)?;
        let action = [("reg8[16] = 1", "allowed"), ("reg8[17] = 1", "dropped"), ("reg8[18] = 1", "rejected")];
        let (_, action) = action.into_iter().find(|(bit, _)| step.actions.contains(bit))?;
        let (direction, side) =
            if step.stage.starts_with("ls_in") { ("egress", "from-lport") } else { ("ingress", "to-lport") };
        let (subnet, received) = (step.datapath.as_str(), &outcome.received);
        let spec = self.subnets.get(subnet).unwrap_or(&Value::Null);

        let squeezed = |text: &str| text.replace([' ', '(', ')'], "");
        let same_rank = |(_, acl): &(usize, &Value)| acl["priority"] == priority && acl["direction"] == side;
        let mut of_spec = items(&spec["acls"]).enumerate().filter(same_rank);
        let of_spec = of_spec.find(|(_, acl)| squeezed(field(acl, "/match")) == squeezed(matching));
        let group = between(matching, "port == @", " ").unwrap_or_default();
        let hop = if let Some((index, _)) = of_spec {
            Hop::new("Subnet", subnet, format!("spec.acls[{index}] matches {matching}"))
        } else if let Some(policy) = self.policies.get(group) {
            let rule = if action == "allowed" { "an" } else { "no" };
            Hop::new("NetworkPolicy", policy, format!("{rule} {direction} rule allows {}", received.protocol))
        } else if action == "allowed" {
            return None;
        } else if spec["private"] == true && matching == "ip" {
            let other = if subnet == self.packet.subnet() { received.to } else { received.from };
            Hop::new("Subnet", subnet, format!("it is private, and allowSubnets does not include {other}"))
        } else if let Some(service) =
            self.service.as_ref().filter(|_| action == "rejected" && matching.contains(".dst == $"))
        {
            Hop::new("Service", service, format!("it has no port for {}", received.protocol))
        } else if let Some(name) = group.strip_prefix("ovn.sg.") {
            Hop::new(
                "SecurityGroup",
                name,
                format!("its {direction} rules do not allow {}", received.protocol),
            )
        } else {
            Hop::new("Subnet", subnet, format!("an ACL with priority {priority} matches {matching}"))
        };
        let summary = format!("{action} by {} {}: {}", hop.kind, hop.name, hop.detail);
        outcome.hops.push(hop);
        dropped(summary).filter(|_| action != "allowed")
    }

    fn output(&self, step: &Step, port: &str, outcome: &mut Outcome<'_>) -> Option<(Verdict, String)> {
        let to = outcome.received.to;
        let summary = match between(&step.actions, "type \"", "\"")? {
            "patch" | "l3gateway" | "chassisredirect" => return None,
            "localnet" => {
                format!("leaves Subnet {} for the physical network, which is not traced", step.datapath)
            }
            _ => {
                outcome.target = Some(port.to_owned());
                let own = self.subnets.get(self.packet.subnet()).unwrap_or(&Value::Null);
                let join = self.subnets.get(&step.datapath).map_or("", |spec| field(spec, "/cidrBlock"));
                match port
                    .strip_prefix("node-")
                    .filter(|node| !node.contains('.') || step.datapath != self.packet.subnet())
                {
                    None => format!("delivered to port {port}"),
                    Some(node) if crds::net::parse_dual_cidrs(join).is_ok_and(|join| join.contains(&to)) => {
                        format!("delivered to Node {node} ({to})")
                    }
                    Some(node) => {
                        let nat = if own["natOutgoing"] == true {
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
        Some((Verdict::Delivered, summary))
    }
}

fn router(step: &Step, outcome: &mut Outcome<'_>) -> Option<(Verdict, String)> {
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
        "lr_in_arp_request" if step.priority > 0 => {
            return Some((
                Verdict::Unknown,
                format!("unknown: no neighbour has answered Vpc {vpc} for the next hop to {to}"),
            ));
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

fn other_drop(step: &Step) -> Option<(Verdict, String)> {
    let Step { datapath, stage, matching, .. } = step;
    dropped(format!("dropped by {datapath} in OVN's stage {stage}: {matching}")).filter(|_| drops(step))
}

fn drops(step: &Step) -> bool {
    step.actions.lines().any(|line| line == "drop;")
}

fn dropped(summary: String) -> Option<(Verdict, String)> {
    Some((Verdict::Dropped, summary))
}
