//! The Deployment of a link's `weir-dns`.

use std::collections::BTreeSet;

use crds::LinkDns;
use crds::keys;
use serde_json::{Value, json};

use crate::compile::dns::tenant_dns::{DEFAULT_REPLICAS, Server};
use crate::compile::dns::vpc_dns;
use crate::compile::tenants::service_link::{Link, outside, settings};

/// It answers for the VPC's namespaces and the shared Services. The cluster's other names do not exist.
pub(super) fn deployment(link: &Link<'_>, dns: &LinkDns, name: &str) -> Value {
    let view = link.view;
    let shared = link.settings.shared_services.iter().filter(|entry| settings::reference(entry).is_some());
    let shared: Vec<_> = shared.map(|entry| entry.trim()).collect::<BTreeSet<_>>().into_iter().collect();
    let has_way_out = link.settings.nat_outgoing
        || view.vpc(link.name()).is_some_and(|vpc| outside::other_way_out(link, &vpc.spec).is_some());
    let arguments = json!([
        "link",
        format!("--namespaces={}", vpc_dns::namespaces(view, link.name()).join(",")),
        format!("--shared-services={}", shared.join(",")),
        format!("--outside-names={}", dns.outside_names.unwrap_or(has_way_out)),
    ]);

    let server = Server {
        name,
        image: &view.config().image,
        account: "weir-tenant-dns",
        owner_uid: &link.vpc.meta.uid,
        replicas: dns.replicas.unwrap_or(DEFAULT_REPLICAS),
    };
    let mut deployment = server.deployment();
    deployment["metadata"]["labels"] = json!({ keys::SERVICE_LINK_LABEL: "dns" });
    let container = &mut deployment["spec"]["template"]["spec"]["containers"][0];
    container["args"] = arguments;
    // Every network has such servers.
    container["resources"]["requests"]["cpu"] = "10m".into();
    deployment
}
