//! A load balancer that belongs to one rule.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use ovsdb::Value;

use crate::compile::balancer;
use crate::compile::build::rows::{self, RULE_OWNER};
use crate::compile::external::nat;
use crate::compile::lookup::routers;
use crate::compile::view::View;
use crate::model::compiled::{Column, EntryFact, Facts, Gone, MemberFact, RowKey, Table};
use crate::model::projected::SharedUnit;
use crate::model::watched::Protocol;

/// A backend is taken out after three failed checks, and put back after two good ones.
const CHECK: [(&str, &str); 4] =
    [("interval", "2"), ("timeout", "2"), ("failure_count", "3"), ("success_count", "2")];

/// The switch port to probe for a backend, and the source address of the probes.
pub(in crate::compile) type Probes = BTreeMap<IpAddr, (Arc<str>, IpAddr)>;

pub(in crate::compile) struct RuleBalancer<'a> {
    pub(in crate::compile) name: String,
    pub(in crate::compile) vpc: &'a Arc<str>,
    pub(in crate::compile) protocol: Protocol,
    pub(in crate::compile) affinity: bool,
    /// Connections to a removed backend end at once, not only UDP flows.
    pub(in crate::compile) moves_connections: bool,
    /// It also serves clients outside the VPC.
    pub(in crate::compile) on_router: bool,
    pub(in crate::compile) vips: Vec<(SocketAddr, Vec<SocketAddr>)>,
    pub(in crate::compile) probes: &'a Probes,
}

impl RuleBalancer<'_> {
    /// The row is always on the VPC's switches. On the router alone, it would miss the replies of a backend
    /// in the client's subnet.
    pub(in crate::compile) fn add(&self, view: &dyn View, facts: &mut Facts) {
        let row = RowKey::new(Table::LoadBalancer, &*self.name);
        let mut mappings = BTreeMap::new();
        for (vip, backends) in &self.vips {
            let list = backends.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
            facts.entries.push(EntryFact {
                row: row.clone(),
                key: vip.to_string().into(),
                value: Some(list.into()),
            });
            // OVN leaves out the backends of a checked VIP that it cannot probe.
            let probes = backends.iter().map(|backend| self.probes.get_key_value(&backend.ip()));
            let Some(probes) = probes.collect::<Option<Vec<_>>>() else { continue };
            if !probes.is_empty() && self.protocol != Protocol::Sctp {
                mappings.extend(
                    probes.iter().map(|(ip, (port, from))| (host(ip), format!("{port}:{}", host(from)))),
                );
                rows::child(Table::HealthCheck, &format!("{}|{vip}", self.name), row.clone(), "health_check")
                    .whole("vip", Value::string(vip.to_string()))
                    .keys("options", CHECK)
                    .ids(&[RULE_OWNER])
                    .add(facts);
            }
        }
        let flush =
            (self.protocol == Protocol::Udp || self.moves_connections).then_some(("ct_flush", "true"));
        let hashed = if self.affinity { balancer::client_fields(view) } else { Vec::new() };
        let none = [] as [(&str, &str); 0];
        rows::root(Table::LoadBalancer, &self.name)
            .whole("protocol", Value::optional(Some(self.protocol.name())))
            .whole("selection_fields", Value::strings(hashed))
            .column("options", Column::map([("reject", "true")].into_iter().chain(flush), none, Gone::Others))
            .column("ip_port_mappings", Column::map(mappings, none, Gone::Others))
            .ids(&[RULE_OWNER])
            .add(facts);
        let router = self.on_router.then(|| RowKey::new(Table::LogicalRouter, self.vpc.clone()));
        let switches = if self.on_router { routers::inner_switches } else { balancer::switches };
        for holder in switches(view, self.vpc).into_iter().chain(router) {
            facts.members.push(MemberFact { row: holder, column: "load_balancer", element: row.clone() });
        }
        if self.on_router && self.protocol == Protocol::Udp {
            self.translate_fragments(view, facts);
        }
        // Lets a backend reach itself through the VIP.
        rows::need(facts, SharedUnit::ClusterIps(self.vpc.clone()));
    }

    /// The router recognizes a backend's replies by their port, which later fragments lack, so a fragmented reply would
    /// leave with the pod's address. A DNAT rule makes it look up all packets of the pod. This one never matches.
    fn translate_fragments(&self, view: &dyn View, facts: &mut Facts) {
        if !view.has_column("NAT", "match") {
            return;
        }

        let pairs =
            self.vips.iter().flat_map(|(vip, backends)| backends.iter().map(|it| (vip.ip(), it.ip())));
        for (vip, backend) in pairs.collect::<BTreeSet<_>>() {
            nat::nat_row(self.vpc, "dnat", vip, &backend.to_string())
                .whole("match", Value::string("0"))
                .add(facts);
        }
    }
}

fn host(ip: &IpAddr) -> String {
    if ip.is_ipv4() { ip.to_string() } else { format!("[{ip}]") }
}
