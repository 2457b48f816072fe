//! The DNS server of all routed classes. On their switches, it takes the addresses of the cluster's DNS.

mod workload;

use std::net::{IpAddr, SocketAddr};

use crds::routed::DNS;
use ovsdb::Value;

use super::isolation::{self, GRANT};
use super::segment::Segment;
use crate::compile::build::acl::{Addresses, Direction, Rule};
use crate::compile::build::generated::Generated;
use crate::compile::build::report::{Outcome, pending, problem};
use crate::compile::build::rows;
use crate::compile::dns::cluster_dns::nameservers;
use crate::compile::dns::tenant_dns::DEFAULT_REPLICAS;
use crate::compile::tenants::service_link::{self, backends, balancers, filters, shared};
use crate::compile::view::View;
use crate::model::compiled::{Facts, Kind, MemberFact, ObjectRef, RowKey, Table};
use crate::model::config::Config;
use crate::model::watched::{Parsed, ServiceSpec};

/// The common name of the address sets of its pods.
pub(in crate::compile) const SETS: &str = "weir_link_routed_dns";

/// The Deployment and the Service. They belong to the default Vpc, whose unit deletes them with the last segment.
pub(in crate::compile) fn objects(config: &Config) -> [ObjectRef; 2] {
    [Kind::Deployment, Kind::Service].map(|kind| ObjectRef::namespaced(kind, config.namespace.clone(), DNS))
}

/// Whether lookups work. It is pending only while waiting helps.
pub(super) fn state(view: &dyn View) -> Outcome {
    if nameservers(view).is_empty() {
        return problem(
            "NotFound",
            "tenants have no DNS: no Service in kube-system has the label k8s-app=kube-dns",
        );
    }

    let namespace = &view.config().namespace;
    let slices = view.stores().endpoints(namespace, &DNS.into());
    if !slices.iter().flat_map(|slice| &slice.endpoints).any(|endpoint| endpoint.ready) {
        return pending(format!("the DNS server, Deployment {namespace}/{DNS}, has no ready pod yet"));
    }
    Ok(())
}

/// The unit of [`crate::model::projected::SharedUnit::RoutedDns`].
pub(in crate::compile) fn compile(view: &dyn View, facts: &mut Facts) {
    filters::address_sets(SETS, facts);
    let segments: Vec<_> = Segment::all(view).filter(|segment| segment.is_served).collect();
    let nameservers = nameservers(view);
    if nameservers.is_empty() {
        return;
    }

    generate(view, &segments, facts);
    if let Some(service) = view.stores().find(&view.config().namespace, DNS) {
        balance(view, service, &nameservers, &segments, facts);
    }
}

fn generate(view: &dyn View, segments: &[Segment<'_>], facts: &mut Facts) {
    let config = view.config();
    let Some((vpc, _)) = service_link::settings::of(view, &config.cluster_router) else { return };
    let wanted =
        segments.iter().map(|segment| segment.record().settings.dns.replicas.unwrap_or(DEFAULT_REPLICAS));
    let Some(replicas) = wanted.max() else { return };

    let mut generated = Generated::new(view, vpc);
    let bodies = [workload::deployment(&config.image, &vpc.meta.uid, replicas), workload::service()];
    for (object, body) in objects(config).into_iter().zip(bodies) {
        if let Err(problem) = generated.apply(facts, object, body) {
            for segment in segments.iter().filter(|_| !problem.is_pending()) {
                rows::warning(
                    facts,
                    &segment.reference(),
                    &segment.meta.uid,
                    &problem.reason,
                    &problem.message,
                );
            }
        }
    }
}

fn balance(
    view: &dyn View,
    service: &Parsed<ServiceSpec>,
    nameservers: &[IpAddr],
    segments: &[Segment<'_>],
    facts: &mut Facts,
) {
    let servers = shared::backends(view, service);
    facts.entries.extend(servers.iter().map(|server| rows::address(SETS, server.endpoint.ip)));

    for port in &service.spec.ports {
        let row = RowKey::new(Table::LoadBalancer, format!("weir_routed_dns_{}", port.protocol.name()));
        rows::root(Table::LoadBalancer, &row.key)
            .whole("protocol", Value::optional(Some(port.protocol.name())))
            .keys("options", [("reject", "true")])
            .ids(&[rows::RULE_OWNER])
            .add(facts);
        for ip in nameservers.iter().copied() {
            let targets = backends::serving(&servers, ip, port);
            facts.entries.push(balancers::entry(row.clone(), SocketAddr::new(ip, port.port), targets));
        }

        let queries = Rule {
            destinations: vec![Addresses { sets: [SETS.to_owned()].into(), ..Addresses::default() }],
            ports: [(port.protocol, vec![port.port..=port.port])].into(),
            ..Rule::default()
        };
        for segment in segments {
            facts.members.push(MemberFact {
                row: segment.switch(),
                column: "load_balancer",
                element: row.clone(),
            });
            isolation::pass_rule(segment, Direction::Egress, GRANT, &queries, facts);
        }
    }
}
