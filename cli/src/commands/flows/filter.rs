//! Selects flows.

use std::net::IpAddr;

use crds::flows::{End, Flow};

/// A flow must match all that are given. A name matches with or without its namespace or kind.
#[derive(Debug, clap::Args)]
pub(super) struct Filter {
    /// Only flows from or to this pod
    #[arg(long, value_name = "[NAMESPACE/]NAME")]
    pod: Option<String>,
    /// Only those of this workload or VM, such as web or Deployment/web
    #[arg(long, visible_alias = "vm", value_name = "[KIND/]NAME")]
    workload: Option<String>,
    /// Only those to an endpoint of this Service
    #[arg(long, value_name = "[NAMESPACE/]NAME")]
    service: Option<String>,
    /// Only those in this VPC
    #[arg(long)]
    vpc: Option<String>,
    /// Only those that this policy, security group or subnet has decided about
    #[arg(long, value_name = "[NAMESPACE/]NAME")]
    rule: Option<String>,
    /// Only those with one of these verdicts
    #[arg(long, value_delimiter = ',', value_parser = ["allowed", "audited", "denied"])]
    verdict: Vec<String>,
    /// Only those from or to this address
    #[arg(long)]
    ip: Option<IpAddr>,
    /// Only those to this port
    #[arg(long)]
    port: Option<u16>,
    /// Only those that this node has recorded
    #[arg(long)]
    node: Option<String>,
}

fn is_named(full: &str, wanted: &str) -> bool {
    full.eq_ignore_ascii_case(wanted) || full.split_once('/').is_some_and(|(_, name)| name == wanted)
}

impl Filter {
    pub(super) fn admits(&self, flow: &Flow) -> bool {
        let either = |test: &dyn Fn(&End) -> bool| test(&flow.source) || test(&flow.destination);
        self.pod
            .as_ref()
            .is_none_or(|pod| either(&|end| is_named(&format!("{}/{}", end.namespace, end.pod), pod)))
            && self.workload.as_ref().is_none_or(|name| either(&|end| is_named(&end.workload, name)))
            && self.ip.is_none_or(|ip| either(&|end| end.address.parse() == Ok(ip)))
            && self.service.as_ref().is_none_or(|name| flow.services.iter().any(|full| is_named(full, name)))
            && self.vpc.as_ref().is_none_or(|vpc| flow.vpc == *vpc)
            && self.rule.as_ref().is_none_or(|name| is_named(&flow.rule.name, name))
            && (self.verdict.is_empty() || self.verdict.iter().any(|name| name == flow.verdict.name()))
            && self.port.is_none_or(|port| flow.port == port)
            && self.node.as_ref().is_none_or(|node| flow.node == *node)
    }
}
