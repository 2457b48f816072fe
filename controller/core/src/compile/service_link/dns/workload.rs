//! The Deployment of a link's DNS server.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crds::keys;
use crds::spec::LinkDns;
use serde_json::{Value, json};

use crate::compile::report::Outcome;
use crate::compile::service_link::{Link, settings, shared};
use crate::compile::{coredns, vpc_dns};

/// The pod's own resolver is the cluster's DNS.
const FORWARD: &str = "forward . /etc/resolv.conf {\n        max_concurrent 200\n    }";

/// Answers for the VPC's namespaces and the shared Services. The cluster's other names do not exist.
fn corefile(link: &Link<'_>, dns: &LinkDns) -> Outcome<String> {
    let domain = super::domain(dns)?;
    let namespaces = vpc_dns::namespaces(link.view, link.name());
    // A resolver gives up its search list after any other error.
    let outside = if dns.outside_names == Some(false) {
        "template ANY ANY {\n        rcode NXDOMAIN\n    }"
    } else {
        FORWARD
    };
    let mut text = format!(
        "{domain} in-addr.arpa ip6.arpa {{
    errors
    ready
    health {{
        lameduck 5s
    }}
    kubernetes {{
        namespaces {namespaces}
        pods insecure
    }}
    loadbalance
}}
. {{
    cache 30
    {outside}
}}
"
    );
    let shared =
        BTreeSet::from_iter(link.settings.shared_services.iter().filter_map(|it| settings::reference(it)));
    let mut zones: Vec<_> =
        shared.iter().map(|(namespace, name)| format!("{name}.{namespace}.svc.{domain}")).collect();
    let services = link.settings.shared_services.iter().flat_map(|entry| shared::find(link.view, entry));
    let addresses: BTreeSet<_> = services.flat_map(|service| &service.spec.cluster_ips).collect();
    zones.extend(addresses.into_iter().map(reverse_name));
    if !zones.is_empty() {
        text += &format!("{} {{\n    cache 5\n    {FORWARD}\n}}\n", zones.join(" "));
    }
    Ok(text)
}

/// The name of an address's PTR record.
fn reverse_name(ip: &IpAddr) -> String {
    match ip {
        IpAddr::V4(ip) => {
            let [a, b, c, d] = ip.octets();
            format!("{d}.{c}.{b}.{a}.in-addr.arpa")
        }
        IpAddr::V6(ip) => {
            let digits: String =
                format!("{:032x}", ip.to_bits()).chars().rev().flat_map(|digit| [digit, '.']).collect();
            format!("{digits}ip6.arpa")
        }
    }
}

pub(super) fn deployment(link: &Link<'_>, dns: &LinkDns, name: &str) -> Outcome<Value> {
    let mut container = coredns::container(super::image(link.view, dns)?, &[]);
    container["readinessProbe"] =
        json!({ "httpGet": { "path": "/ready", "port": 8181 }, "periodSeconds": 3, "timeoutSeconds": 3 });

    let template = json!({
        "metadata": {
            "labels": { keys::SERVICE_LINK_LABEL: "dns", keys::OWNER_UID_LABEL: link.vpc.meta.uid },
            "annotations": { keys::COREFILE: corefile(link, dns)? },
        },
        "spec": {
            "serviceAccountName": "weir-tenant-dns",
            "containers": [container],
            "volumes": [coredns::annotation_volume("config", "Corefile", keys::COREFILE)],
        },
    });

    let labels = json!({ keys::SERVICE_LINK_LABEL: "dns" });
    Ok(coredns::deployment(name, &labels, dns.replicas.unwrap_or(1), template))
}
