//! Names that tenants will no longer resolve or publish.

use serde_json::Value;

use super::snapshot::{Snapshot, lists};
use super::tenants::classes_and_vpcs;
use super::{Change, names};
use crate::util::object::{items, kind, name, namespace, text};

pub(super) fn outside_names(cluster: &Snapshot) -> Change {
    let is_undecided = |block: &Value| {
        block.is_object() && block["natOutgoing"] != true && block["dns"]["outsideNames"].is_null()
    };
    let loses = |object: &&Value| {
        let (routed, link) = (&object["spec"]["routed"], &object["spec"]["serviceLink"]);
        match kind(object) {
            "Vpc" => link["dns"].is_object() && is_undecided(link) && !has_way_out(cluster, object),
            _ => is_undecided(routed) || is_undecided(link) && has_closed_network(cluster, object),
        }
    };

    Change {
        name: "outside-names",
        consequence: "these networks have no way out, so their pods will no longer resolve names outside the cluster",
        remedy: "set their dns.outsideNames to true",
        objects: names(classes_and_vpcs(cluster).filter(loses)),
    }
}

fn has_way_out(cluster: &Snapshot, vpc: &Value) -> bool {
    let spec = &vpc["spec"];
    let mut gateways = cluster.all("VpcNatGateway").chain(cluster.all("VpcEgressGateway"));
    let is_default = |route: &Value| text(route, "/cidr").ends_with("/0");

    spec["enableExternal"] == true
        || !items(&spec["extraExternalSubnets"]).is_empty()
        || items(&spec["staticRoutes"]).iter().any(is_default)
        || gateways.any(|gateway| cluster.vpc_of(gateway) == name(vpc))
}

/// Whether a class has a primary TenantNetwork without external access.
fn has_closed_network(cluster: &Snapshot, class: &Value) -> bool {
    let is_own = |namespace: &&Value| cluster.class_of(namespace).is_some_and(|it| name(it) == name(class));
    let tenants = cluster.restricted_namespaces().filter(is_own);
    let mut specs = tenants.flat_map(|it| cluster.within("TenantNetwork", name(it))).map(|it| &it["spec"]);

    specs.any(|spec| {
        spec["cidr"].is_string()
            && spec["role"] != "Secondary"
            && spec["dns"] != false
            && spec["external"] != true
            && spec["natOutgoing"] != true
    })
}

pub(super) fn vpc_dns(cluster: &Snapshot) -> Change {
    let shows_all = |server: &&Value| {
        let settings = server["spec"]["corefile"].as_str().unwrap_or("vpc-dns-corefile");
        let corefile =
            cluster.get("ConfigMap", &cluster.home, settings).map_or("", |it| text(it, "/data/Corefile"));
        let has = |words: &[&str]| corefile.split_whitespace().any(|word| words.contains(&word));
        has(&["kubernetes"]) && !has(&["/etc/vpc-dns/namespaces", "namespaces", "namespace_labels"])
    };

    Change {
        name: "vpc-dns",
        consequence: "these DNS servers will show only the Services of their own VPC's namespaces",
        remedy: "name the further namespaces with `namespaces A B` in the Corefile's kubernetes directive",
        objects: names(cluster.all("VpcDns").filter(shows_all)),
    }
}

pub(super) fn external_names(cluster: &Snapshot) -> Change {
    let is_granted = |service: &Value| {
        let class = cluster.get("Namespace", "", namespace(service)).and_then(|it| cluster.class_of(it));
        let spec = class.map_or(&Value::Null, |class| &class["spec"]);
        let target = text(service, "/spec/externalName").trim_end_matches('.');

        match target.split_once(".svc.").and_then(|(names, _)| names.rsplit_once('.')) {
            Some((name, home)) => {
                let shares = |block: &str| lists(&spec[block]["sharedServices"], &format!("{home}/{name}"));
                home == namespace(service) || shares("routed") || shares("serviceLink")
            }
            None => items(&spec["externalNameDomains"]).iter().any(|domain| {
                let rest = target.strip_suffix(text(domain, "").trim_end_matches('.'));
                rest.is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
            }),
        }
    };
    let services = cluster.restricted_namespaces().flat_map(|it| cluster.within("Service", name(it)));
    let aliases = services.filter(|service| service["spec"]["type"] == "ExternalName");

    Change {
        name: "external-names",
        consequence: "these aliases lead beyond what their tenant is given; they will stay, but cannot be created again",
        remedy: "delete them, or apply the new CRDs and list their domains in the class's externalNameDomains",
        objects: names(aliases.filter(|service| !is_granted(service))),
    }
}
