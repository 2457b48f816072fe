//! Tenants that relied on failing open, or on reaching more than they were given.

use crds::keys;
use serde_json::Value;

use super::snapshot::{Snapshot, is_generated, label, lists, selects};
use super::{Change, names};
use crate::util::object::{items, name, text};

const POD_SECURITY: &str = "pod-security.kubernetes.io/enforce";

pub(super) fn unassigned(cluster: &Snapshot) -> Change {
    let takes = |subnet: &Value, namespace: &Value| {
        let (spec, vpc) = (&subnet["spec"], cluster.get("Vpc", "", cluster.vpc_of(subnet)));
        lists(&spec["namespaces"], name(namespace))
            || items(&spec["namespaceSelectors"]).iter().any(|selector| selects(selector, namespace))
            || vpc.is_some_and(|vpc| lists(&vpc["spec"]["namespaces"], name(namespace)))
    };
    let is_taken = |namespace: &Value| {
        cluster.class_of(namespace).is_some()
            || cluster.within("TenantNetwork", name(namespace)).any(|it| it["spec"]["role"] != "Secondary")
            || cluster.all("Subnet").any(|subnet| takes(subnet, namespace))
    };

    Change {
        name: "unassigned-namespaces",
        consequence: "no class or Subnet takes these restricted namespaces, so their new pods will wait",
        remedy: "give each the label of its class, or list it in a Subnet's spec.namespaces",
        objects: names(cluster.restricted_namespaces().filter(|namespace| !is_taken(namespace))),
    }
}

pub(super) fn unrestricted(cluster: &Snapshot) -> Change {
    let is_meant_as_tenant = |namespace: &&Value| {
        let mut restricted = (*namespace).clone();
        restricted["metadata"]["labels"][keys::ISOLATION_LABEL] = "restricted".into();
        let mut selectors =
            cluster.all("TenantNetworkClass").map(|class| &class["spec"]["namespaceSelector"]);

        selectors.any(|selector| requires_own_label(selector) && selects(selector, &restricted))
            || has_misspelt_restriction(namespace)
    };
    let unlabelled = cluster.all("Namespace").filter(|namespace| {
        label(namespace, keys::ISOLATION_LABEL).is_none()
            && !["kube-system", &cluster.home].contains(&name(namespace))
    });

    Change {
        name: "unrestricted-tenants",
        consequence: "these namespaces have a class's label or a misspelt restriction, so their new pods will wait",
        remedy: "set their label ovn.kubernetes.io/isolation to restricted or privileged",
        objects: names(unlabelled.filter(is_meant_as_tenant)),
    }
}

/// Whether a selector requires a label besides those that every tenant has.
fn requires_own_label(selector: &Value) -> bool {
    let labels = selector["matchLabels"].as_object().into_iter().flat_map(|labels| labels.keys());
    let required = items(&selector["matchExpressions"])
        .iter()
        .filter(|requirement| ["In", "Exists"].contains(&text(requirement, "/operator")));

    labels
        .map(String::as_str)
        .chain(required.map(|requirement| text(requirement, "/key")))
        .any(|key| key != keys::ISOLATION_LABEL && !key.starts_with("pod-security.kubernetes.io/"))
}

fn has_misspelt_restriction(namespace: &Value) -> bool {
    let maps = ["labels", "annotations"].into_iter().filter_map(|map| namespace["metadata"][map].as_object());
    maps.flatten().any(|(key, value)| keys::resembles_restriction(key, text(value, "")))
}

pub(super) fn pod_security(cluster: &Snapshot) -> Change {
    let lacks =
        |namespace: &&Value| !matches!(label(namespace, POD_SECURITY), Some("baseline" | "restricted"));

    Change {
        name: "pod-security",
        consequence: "these restricted namespaces do not enforce Pod Security, so their new pods will be refused",
        remedy: "label them pod-security.kubernetes.io/enforce=baseline",
        objects: names(cluster.restricted_namespaces().filter(lacks)),
    }
}

pub(super) fn admission_policies(cluster: &Snapshot) -> Change {
    let binding = cluster.get("ValidatingAdmissionPolicyBinding", "", "weir-restricted-namespaces");
    // A migration installs the policies. So does the install that follows the removal of a failed release.
    let is_missing = binding.is_none() && cluster.runs_weir();

    Change {
        name: "admission-policies",
        consequence: "the admission policies are not installed, so new pods of these restricted namespaces will wait",
        remedy: "use Kubernetes 1.30 or newer, on which the upgrade installs them",
        objects: names(cluster.restricted_namespaces().filter(|_| is_missing)),
    }
}

/// The classes, and the Vpcs that were not generated from one.
pub(super) fn classes_and_vpcs(cluster: &Snapshot) -> impl Iterator<Item = &Value> {
    cluster.all("TenantNetworkClass").chain(cluster.all("Vpc").filter(|vpc| !is_generated(vpc)))
}

pub(super) fn private_destinations(cluster: &Snapshot) -> Change {
    let opens_all = |block: &Value| block["natOutgoing"] == true && block["privateCIDRs"].is_null();
    let loses =
        |object: &&Value| opens_all(&object["spec"]["routed"]) || opens_all(&object["spec"]["serviceLink"]);

    Change {
        name: "private-destinations",
        consequence: "the natOutgoing of these objects will open only public addresses",
        remedy: "apply the new CRDs (weir manifests --part crds; helm upgrade then needs --take-ownership), and list the \
                 private ranges in privateCIDRs",
        objects: names(classes_and_vpcs(cluster).filter(loses)),
    }
}

pub(super) fn load_balancer_addresses(cluster: &Snapshot) -> Change {
    // Earlier releases count no blocks.
    let is_closed = |class: &Value| {
        class["spec"]["routed"].is_object()
            && class["status"]["freeBlocks"].is_null()
            && class["status"]["usedBlocks"].is_null()
    };
    let has_tenants = cluster.all("TenantNetworkClass").any(is_closed);
    let has_address = |service: &&Value| {
        items(&service["status"]["loadBalancer"]["ingress"]).iter().any(|ingress| ingress["ip"].is_string())
    };

    Change {
        name: "load-balancer-addresses",
        consequence: "routed tenants will reach these Services' LoadBalancer addresses as outside clients do",
        remedy: "keep them out with loadBalancerSourceRanges, or with blockedCIDRs in their class",
        objects: names(cluster.all("Service").filter(|_| has_tenants).filter(has_address)),
    }
}

pub(super) fn tenant_ranges(cluster: &Snapshot) -> Change {
    let is_shared = |network: &&Value| {
        let namespace = cluster.get("Namespace", "", text(network, "/metadata/namespace"));
        let class = namespace.and_then(|namespace| cluster.class_of(namespace));
        network["spec"]["cidr"].is_string() && class.is_some_and(|it| it["spec"]["exclusiveCIDRs"] != true)
    };

    Change {
        name: "tenant-ranges",
        consequence: "the default VPC will reject connections to these networks' CIDRs, also to hosts outside the cluster",
        remedy: "check that no such host has an address there, and set exclusiveCIDRs in their class",
        objects: names(cluster.all("TenantNetwork").filter(is_shared)),
    }
}

pub(super) fn vpc_namespaces(cluster: &Snapshot) -> Change {
    let is_foreign = |namespace: &str, subnet: &Value| {
        let name = cluster.vpc_of(subnet);
        let listed = cluster.get("Vpc", "", name).map_or(&Value::Null, |vpc| &vpc["spec"]["namespaces"]);
        let is_exempt =
            namespace == cluster.home || (namespace == "kube-system" && name == cluster.default_vpc());
        !items(listed).is_empty()
            && !lists(listed, namespace)
            && !is_exempt
            && !cluster.is_restricted(namespace)
    };

    // A namespace without pods may have a CronJob, so those that a Subnet lists count too.
    let listed = cluster.all("Subnet").flat_map(|subnet| {
        items(&subnet["spec"]["namespaces"]).iter().map(move |namespace| (text(namespace, ""), subnet))
    });
    let allocated = cluster.all("IP").filter_map(|ip| {
        let namespace = text(ip, "/spec/namespace");
        let is_gateway = cluster.get("Pod", namespace, text(ip, "/spec/podName")).is_some_and(is_generated);
        Some((namespace, cluster.get("Subnet", "", text(ip, "/spec/subnet")).filter(|_| !is_gateway)?))
    });
    let only_warns = !enforces_vpc_namespaces(cluster);
    let foreign =
        listed.chain(allocated).filter(|(namespace, subnet)| only_warns && is_foreign(namespace, subnet));

    Change {
        name: "vpc-namespaces",
        consequence: "these namespaces use a Vpc that lists only others, so their new pods will get no address there",
        remedy: "add them to that Vpc's spec.namespaces",
        objects: names(foreign.filter_map(|(namespace, _)| cluster.get("Namespace", "", namespace))),
    }
}

/// Earlier releases had the mode in a flag, or else in a field or an annotation of the default Vpc.
fn enforces_vpc_namespaces(cluster: &Snapshot) -> bool {
    let vpc = cluster.get("Vpc", "", cluster.default_vpc()).unwrap_or(&Value::Null);
    let recorded = || {
        let field = vpc["spec"]["access"]["vpcNamespaces"].as_str();
        field.or(vpc["metadata"]["annotations"]["ovn.kubernetes.io/vpc_namespaces"].as_str())
    };
    let mode = cluster.flags.get("vpc-namespaces").or_else(recorded);
    cluster.runs_weir() && mode.is_some_and(|mode| mode.trim().eq_ignore_ascii_case("enforce"))
}
