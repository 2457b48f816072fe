//! The page of the custom resources' fields.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail};
use serde_json::Value;

use crate::{code, table};

/// Each kind with its page in `docs/tasks` and its purpose.
const KINDS: [(&str, &str, &str); 29] = [
    ("BgpConf", "vpc-bgp", "BGP neighbors of egress gateways, or of some nodes."),
    ("DNSNameResolver", "domain-names", "The addresses of a domain name in a policy."),
    ("EgressIP", "egress-ips", "A fixed source address for selected pods."),
    ("HostFirewall", "host-firewall", "Which connections nodes accept for themselves."),
    ("EvpnConf", "evpn", "A layer 3 VPN for egress gateways."),
    ("IP", "addresses", "Records the addresses of a pod's interface."),
    ("IPPool", "addresses", "A part of a subnet for certain workloads or namespaces."),
    ("IptablesDnatRule", "nat-gateway", "A port forward on a NAT gateway."),
    ("IptablesEIP", "nat-gateway", "An external address of a NAT gateway."),
    ("IptablesFIPRule", "nat-gateway", "A floating IP on a NAT gateway."),
    ("IptablesSnatRule", "nat-gateway", "A shared source address on a NAT gateway."),
    ("OvnDnatRule", "nat", "A port forward on a VPC's router."),
    ("OvnEip", "nat", "An address on an external network."),
    ("OvnFip", "nat", "A floating IP on a VPC's router."),
    ("OvnSnatRule", "nat", "A shared source address on a VPC's router."),
    ("ProviderNetwork", "underlay", "The nodes' connection to a physical network."),
    ("QoSPolicy", "nat-gateway", "Bandwidth limits of a NAT gateway or its EIPs."),
    ("RouterLBRule", "load-balancer-rules", "A load balancer on an external address."),
    ("SecurityGroup", "security-groups", "Firewall rules that pods name in an annotation."),
    ("Subnet", "subnets", "A range of pod addresses."),
    ("SwitchLBRule", "load-balancer-rules", "A load balancer within a VPC."),
    ("TenantNetwork", "tenant-networks", "An isolated network that a namespace's user creates."),
    ("TenantNetworkClass", "tenant-networks", "Who may create TenantNetworks, and within which limits."),
    ("Vip", "addresses", "An address that is reserved without a pod."),
    ("Vlan", "underlay", "A VLAN of a provider network."),
    ("Vpc", "vpcs", "A router with an address space of its own."),
    ("VpcDns", "vpc-dns", "A DNS server in a custom VPC."),
    ("VpcEgressGateway", "egress-gateway", "Pods through which selected traffic leaves."),
    ("VpcNatGateway", "nat-gateway", "A pod that does NAT for a custom VPC."),
];

/// Fields whose structure Kubernetes defines, and which are therefore not taken apart.
const STANDARD: [&str; 7] = [
    "affinity",
    "gatewayNodeSelectors",
    "namespaceSelector",
    "namespaceSelectors",
    "nodeSelector",
    "podSelector",
    "tolerations",
];

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn elements(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// Fails if a field of a supported spec has no description.
pub(crate) fn page(definitions: &Path) -> Result<String> {
    let mut kinds = Vec::new();
    for file in fs::read_dir(definitions)? {
        let mut crd: Value = serde_yaml_ng::from_str(&fs::read_to_string(file?.path())?)?;
        let name = text(&crd["spec"]["names"]["kind"]);
        let index = KINDS.iter().position(|(kind, ..)| *kind == name);
        kinds.push((
            index.with_context(|| format!("add {name} to KINDS in {}", file!()))?,
            crd["spec"].take(),
        ));
    }
    kinds.sort_by_key(|(index, _)| *index);
    let mut page = String::from(
        "All kinds have the `apiVersion` `kubeovn.io/v1`, and `kubectl explain` prints the same descriptions. Weir writes their status;\n\
         [validation](validation.md) explains its conditions.\n",
    );
    let overview =
        KINDS.map(|(name, _, purpose)| [format!("[{name}](#{})", name.to_lowercase()), purpose.into()]);
    page += &table(["kind", "what it is"], overview);
    for (index, kind) in &kinds {
        page += &section(KINDS[*index], kind)?;
    }
    Ok(page)
}

fn section((name, task, purpose): (&str, &str, &str), kind: &Value) -> Result<String> {
    let (names, schema) = (&kind["names"], &kind["versions"][0]["schema"]["openAPIV3Schema"]["properties"]);
    let names = [&names["plural"]].into_iter().chain(elements(&names["shortNames"]));
    let mut section = format!(
        "\n## {name}\n\n{purpose} See [how to use it](../tasks/{task}.md). {}; for kubectl, {}.\n",
        if kind["scope"] == "Cluster" { "Cluster-scoped" } else { "Namespaced" },
        names.map(|name| code(text(name))).collect::<Vec<_>>().join(" or ")
    );
    let mut rows = Vec::new();
    fields(&schema["spec"], "", &mut rows);
    if let Some([field, ..]) = rows.iter().find(|[.., meaning]| meaning.is_empty()) {
        bail!("{field} of {name} needs a description in crds/src/schema");
    }
    section += &table(["spec", "type", "meaning"], rows);
    if let Some(status) = schema["status"]["properties"].as_object() {
        section +=
            &format!("\nStatus: {}.\n", status.keys().map(|name| code(name)).collect::<Vec<_>>().join(", "));
    }
    Ok(section)
}

fn fields(object: &Value, prefix: &str, rows: &mut Vec<[String; 3]>) {
    for (name, field) in object["properties"].as_object().into_iter().flatten() {
        let mut kind = type_of(field);
        if elements(&object["required"]).any(|required| required == name) {
            kind += ", required";
        }
        if !field["default"].is_null() {
            kind += &format!(", default {}", code(field["default"].to_string().trim_matches('"')));
        }
        rows.push([code(&format!("{prefix}{name}")), kind, text(&field["description"]).into()]);
        if !STANDARD.contains(&name.as_str()) && field["description"] != "Not supported." {
            fields(field, &format!("{prefix}{name}."), rows);
            fields(&field["items"], &format!("{prefix}{name}[]."), rows);
        }
    }
}

fn type_of(field: &Value) -> String {
    let keywords = elements(&field["x-kubernetes-validations"])
        .filter_map(|rule| text(&rule["message"]).strip_prefix("must be one of: "));
    let values: Vec<_> = keywords.flat_map(|words| words.split(", ")).map(code).collect();
    match (text(&field["type"]), field["minimum"].as_f64(), field["maximum"].as_f64()) {
        _ if !values.is_empty() => values.join(", "),
        _ if field["x-kubernetes-int-or-string"] == true => "integer or string".into(),
        ("array", ..) => format!("list of {}", type_of(&field["items"])),
        ("object", ..) if field["additionalProperties"].is_object() => "map".into(),
        ("", ..) => "any".into(),
        (_, Some(minimum), Some(maximum)) => format!("{minimum} to {maximum}"),
        (name, ..) => name.into(),
    }
}
