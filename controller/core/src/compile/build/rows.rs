//! Building blocks of facts, and the natural keys, names and priorities that
//! units and claims must agree on.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use crds::keys::VENDOR;
use ipnet::IpNet;
use ovn_syntax::Match;
use ovsdb::Value;

use crate::compile::view::View;
use crate::model::compiled::{
    Column, Columns, EntryFact, EventFact, Facts, Fields, Gate, KubeFact, MemberFact, ObjectRef, RowFact,
    RowKey, Table,
};
use crate::model::owner::is_for_tenants;
use crate::model::projected::{Allocation, MACHINE, SharedUnit};
use crate::model::validate::subnet::MAX_LABEL;
use crate::model::watched::StringMap;

/// Traffic to a managed subnet is routed normally, overriding lower policies.
pub(crate) const TO_SUBNET: i64 = 31000;
/// Traffic to what other clusters announce (interconnection).
pub(crate) const INTERCONNECTION: i64 = 29500;
/// Traffic to a node goes through that node's join port.
pub(crate) const TO_NODE: i64 = 30000;
/// Traffic of a pod with its own next hop.
pub(crate) const NORTH_GATEWAY: i64 = 29250;
/// Traffic that a NAT rule translates, from one address and from a CIDR. Gateway pods rank between them.
pub(crate) const NAT_ADDRESS: i64 = 29240;
pub(crate) const NAT_CIDR: i64 = 29050;
/// Pod egress goes through a gateway node.
pub(crate) const GATEWAY: i64 = 29000;

/// The reason of conditions and events about unsupported features.
pub(crate) const NOT_YET: &str = "NotYetSupported";

/// Natural key of a policy.
pub(crate) fn policy_key(router: &str, priority: i64, matching: &str) -> String {
    format!("{router}|{priority}|{matching}")
}

/// The ACL tier of NetworkPolicies, security groups and subnets.
pub(crate) const DEFAULT_TIER: i64 = 2;
/// The maximum length of an ACL name.
const ACL_NAME: usize = 63;

/// Natural key of an ACL.
pub(crate) fn acl_key(
    table: Table,
    holder: &str,
    direction: &str,
    tier: i64,
    priority: i64,
    matching: &str,
) -> String {
    // Kube-OVN versions without tiers left the default, 0.
    let tier = if tier == 0 { DEFAULT_TIER } else { tier };
    format!("{}:{holder}|{direction}|{tier}|{priority}|{matching}", table.name())
}

/// Name of an ACL as logs show it, shortened where it is too long.
pub(crate) fn acl_name(name: &str) -> String {
    if name.chars().count() <= ACL_NAME {
        return name.to_owned();
    }
    name.chars().take(ACL_NAME - 3).chain("...".chars()).collect()
}

/// Natural key of DHCP options.
pub(crate) fn dhcp_key(switch: &str, protocol: &str, port: &str) -> String {
    format!("{switch}|{protocol}|{port}")
}

/// Natural key of a chassis in a group.
pub(crate) fn ha_chassis_key(group: &str, chassis: &str) -> String {
    format!("{group}|{chassis}")
}

/// The natural key and name of a router port's gateway chassis.
pub(crate) fn gateway_chassis_key(port: &str, chassis: &str) -> String {
    format!("{port}-{chassis}")
}

/// Natural key of a BFD session.
pub(crate) fn bfd_key(port: &str, peer: &str) -> String {
    format!("{port}|{peer}")
}

/// Natural key of a NAT row.
pub(crate) fn nat_key(router: &str, kind: &str, external: &str, logical: &str) -> String {
    format!("{router}|{kind}|{external}|{logical}")
}

/// Parses a CIDR, or an address as the CIDR of one host.
pub(crate) fn parse_net(text: &str) -> Option<IpNet> {
    let text = text.trim();
    text.parse().map(|net: IpNet| net.trunc()).or_else(|_| text.parse::<IpAddr>().map(IpNet::from)).ok()
}

/// A CIDR, or the address of one host.
pub(crate) fn net_text(net: IpNet) -> String {
    if net.prefix_len() == net.max_prefix_len() { net.addr().to_string() } else { net.to_string() }
}

/// One family's address set of a pair with a common name.
pub(crate) fn address_set(name: &str, family: crds::net::Family) -> RowKey {
    let suffix = if family == crds::net::Family::V4 { "ip4" } else { "ip6" };
    RowKey::new(Table::AddressSet, format!("{name}.{suffix}"))
}

/// Natural key of a static route.
pub(crate) fn route_key(router: &str, table: &str, policy: &str, prefix: &str, nexthop: &str) -> String {
    format!("{router}|{table}|{policy}|{prefix}|{nexthop}")
}

/// The address set of node addresses. It cannot collide: Kubernetes names have no underscore, and no port
/// group generates a set with this suffix.
pub(crate) fn nodes_set(v4: bool) -> &'static str {
    if v4 { "weir_nodes_v4" } else { "weir_nodes_v6" }
}

/// Stands for all distributed subnets in a node's port group and egress policies. The rows thus have the form
/// that Kube-OVN and earlier releases give each subnet, and those delete them after a rollback. No Subnet can
/// have this name.
pub(crate) const ALL_DISTRIBUTED: &str = "weir_distributed";

/// The port group of the pods whose egress leaves through this node.
pub(crate) fn egress_group(node: &str) -> String {
    crds::names::subnet_node_group(ALL_DISTRIBUTED, node)
}

/// Name prefix of the port group of an underlay subnet's pods.
pub(crate) const VLAN_GROUP: &str = "weir_vlan_";

/// The external id of per-pod rows. Their owner cannot be derived from the row, so Weir deletes only those
/// with this id.
pub(crate) const POD_OWNER: (&str, &str) = ("weir-owner", "pod");

/// The external id of the rows of NAT and load balancer rules.
pub(crate) const RULE_OWNER: (&str, &str) = ("weir-owner", "rule");

/// The external id of Weir's rows on the external gateway switch, including the default VPC's port. Rows from
/// Kube-OVN's ConfigMap otherwise look the same.
pub(crate) const EXTERNAL_OWNER: (&str, &str) = ("weir-owner", "external");

/// The external_ids of a pod's port that has virtual IPs: the list, and a flag.
pub(crate) const VIP_MARKS: [&str; 2] = ["vips", "attach-vips"];

/// A localnet port option, unused by OVN, that changes whenever a router gateway in the network moves. When a
/// gateway's priority changes, ovn-controller 25.03 sometimes keeps the old localnet flows unless the
/// localnet port changes too. The new gateway then sends the router's traffic with its own
/// MAC, so physical switches do not learn that the router's MAC moved. Without this option IPv6 traffic was
/// down for 26 s instead of 5 s after a gateway move, since no GARP announces the router's MAC.
pub(crate) const GATEWAYS_OPTION: &str = "weir-gateways";

/// The options of a port that becomes active only after its host announces itself (`activation_strategy`).
pub(crate) const ACTIVATION: [&str; 2] = ["requested-chassis", "activation-strategy"];

/// The external id of policies that lead to a node's DNS cache.
pub(crate) const LOCAL_DNS: &str = "isLocalDnsCache";

/// From a node's pods to an address of its DNS cache.
pub(crate) fn local_dns_match(group: &str, cache: &IpAddr) -> String {
    let field = ip_field(cache);
    format!("{field}.src == ${group}_{field} && {field}.dst == {cache}")
}

/// `ip4` or `ip6`: the match field, and the suffix of a port group's address sets.
pub(crate) fn ip_field(ip: &IpAddr) -> &'static str {
    if ip.is_ipv4() { "ip4" } else { "ip6" }
}

/// A row of a root table, by name.
pub(crate) fn root(table: Table, name: &str) -> RowBuilder {
    top(RowKey::new(table, name)).whole("name", Value::string(name))
}

/// A row of a root table.
pub(crate) fn top(row: RowKey) -> RowBuilder {
    RowBuilder(RowFact { row, parent: None, columns: Columns::default() })
}

/// A row that a column of `parent` holds, by name.
pub(crate) fn named(table: Table, name: &str, parent: RowKey, column: &'static str) -> RowBuilder {
    child(table, name, parent, column).whole("name", Value::string(name))
}

/// A row that a column of `parent` holds; `key` is its natural key only.
pub(crate) fn child(table: Table, key: &str, parent: RowKey, column: &'static str) -> RowBuilder {
    let row = RowKey::new(table, key);
    RowBuilder(RowFact { row, parent: Some((parent, column)), columns: Columns::default() })
}

/// A row under construction.
pub(crate) struct RowBuilder(RowFact);

impl RowBuilder {
    /// Weir manages the whole column.
    pub(crate) fn whole(mut self, column: &'static str, value: Value) -> Self {
        self.0.columns.insert(column, Column::Whole(value));
        self
    }

    /// The column is set only when the row is created.
    pub(crate) fn initial(mut self, column: &'static str, value: Value) -> Self {
        self.0.columns.insert(column, Column::Initial(value));
        self
    }

    /// Weir manages these keys of the map.
    pub(crate) fn keys<K: AsRef<str>, V: AsRef<str>>(
        mut self,
        column: &'static str,
        pairs: impl IntoIterator<Item = (K, V)>,
    ) -> Self {
        self.0.columns.insert(column, Column::keys(pairs));
        self
    }

    /// The column, as given.
    pub(crate) fn column(mut self, name: &'static str, column: Column) -> Self {
        self.0.columns.insert(name, column);
        self
    }

    /// Sets `external_ids` to the vendor id and these pairs.
    pub(crate) fn ids(self, pairs: &[(&str, &str)]) -> Self {
        self.keys("external_ids", [("vendor", VENDOR)].iter().chain(pairs).copied())
    }

    /// Adds the row to a unit's facts.
    pub(crate) fn add(mut self, facts: &mut Facts) {
        self.0.columns.shrink();
        facts.rows.push(self.0);
    }
}

/// The reason of a warning about a value that is legal but has no effect.
pub(crate) const NO_EFFECT: &str = "IneffectiveValue";

/// Names an address set or port group that a match needs and OVN lacks. OVN ignores such a rule.
pub(crate) fn missing_set(view: &dyn View, matching: &Match) -> Option<String> {
    let exists = |table, name: &str| view.stores().in_database(table, name);
    let generated = |name: &str| {
        let group = name.strip_suffix("_ip4").or_else(|| name.strip_suffix("_ip6"));
        name == "svc_monitor_mac" || group.is_some_and(|group| exists(Table::PortGroup, group))
    };
    let set = matching.address_sets().find(|name| !exists(Table::AddressSet, name) && !generated(name));
    let group = || matching.port_groups().find(|name| !exists(Table::PortGroup, name));
    let missing =
        set.map(|name| format!("address set ${name}")).or_else(|| Some(format!("port group @{}", group()?)));
    Some(format!("{} does not exist, so the rule matches nothing", missing?))
}

/// A router policy that reroutes to `nexthop`, or allows if that is `None`.
pub(crate) fn policy(
    facts: &mut Facts,
    router: &str,
    priority: i64,
    matching: &str,
    nexthop: Option<IpAddr>,
    ids: &[(&str, &str)],
) {
    let parent = RowKey::new(Table::LogicalRouter, router);
    let key = policy_key(router, priority, matching);
    let mut row = child(Table::Policy, &key, parent, "policies")
        .whole("priority", Value::integer(priority))
        .whole("match", Value::string(matching))
        .whole("action", Value::string(if nexthop.is_some() { "reroute" } else { "allow" }))
        .ids(ids);
    if let Some(ip) = nexthop {
        row = row.whole("nexthops", Value::strings([ip.to_string()]));
    }
    row.add(facts);
}

/// The port is in the group.
pub(crate) fn member(group: &str, port: &str) -> MemberFact {
    MemberFact {
        row: RowKey::new(Table::PortGroup, group),
        column: "ports",
        element: RowKey::new(Table::LogicalSwitchPort, port),
    }
}

/// The address is in its family's set of a pair of address sets.
pub(crate) fn address(sets: &str, ip: IpAddr) -> EntryFact {
    EntryFact { row: address_set(sets, crds::net::Family::of(&ip)), key: ip.to_string().into(), value: None }
}

/// The unit needs a shared unit.
pub(crate) fn need(facts: &mut Facts, unit: SharedUnit) {
    if let Err(at) = facts.needs.binary_search_by(|other| (**other).cmp(&unit)) {
        facts.needs.insert(at, Arc::new(unit));
    }
}

/// Fields of a Kubernetes object.
pub(crate) fn kube(facts: &mut Facts, object: &ObjectRef, uid: &Arc<str>, gate: Gate, fields: Fields) {
    facts.kube.push(KubeFact { object: object.clone(), uid: Some(uid.clone()), gate, fields });
}

/// A condition of a Kubernetes object.
pub(crate) fn condition(
    facts: &mut Facts,
    object: &ObjectRef,
    uid: &Arc<str>,
    gate: Gate,
    (kind, status): (&str, bool),
    (reason, message): (&str, &str),
) {
    let fields =
        Fields::Condition { r#type: kind.into(), status, reason: reason.into(), message: message.into() };
    kube(facts, object, uid, gate, fields);
}

/// The `Error` condition, which accompanies `Validated` and `Ready`: true with the problem, otherwise false
/// with the success reason.
pub(crate) fn error(
    facts: &mut Facts,
    object: &ObjectRef,
    uid: &Arc<str>,
    wrong: Option<(&str, &str)>,
    good: &str,
) {
    let why = wrong.unwrap_or((good, ""));
    condition(facts, object, uid, Gate::Now, ("Error", wrong.is_some()), why);
}

/// A warning.
pub(crate) fn warning(facts: &mut Facts, object: &ObjectRef, uid: &Arc<str>, reason: &str, message: &str) {
    facts.events.push(EventFact {
        object: object.clone(),
        uid: Some(uid.clone()),
        warning: true,
        reason: reason.into(),
        message: message.into(),
        gate: Gate::Now,
    });
}

/// A Normal event. It is emitted only for objects that are written to, so a restart does not repeat it.
pub(crate) fn success(facts: &mut Facts, object: &ObjectRef, uid: &Arc<str>, gate: Gate, reason: &str) {
    normal(facts, object, uid, gate, reason, "");
}

/// The same with a message.
pub(crate) fn normal(
    facts: &mut Facts,
    object: &ObjectRef,
    uid: &Arc<str>,
    gate: Gate,
    reason: &str,
    message: &str,
) {
    facts.events.push(EventFact {
        object: object.clone(),
        uid: Some(uid.clone()),
        warning: false,
        reason: reason.into(),
        message: message.into(),
        gate,
    });
}

/// `<mac> <v4> <v6>`, as in the `addresses` column.
pub(crate) fn port_address(allocation: &Allocation) -> String {
    format!("{} {}", allocation.mac, allocation.joined(" ")).trim_end().to_owned()
}

/// The owner of the addresses in an IP object.
pub(crate) struct IpOwner<'a> {
    /// Namespace of the pod, empty for a node.
    pub(crate) namespace: &'a str,
    /// The name of the pod, VM or node.
    pub(crate) pod: &'a str,
    /// `StatefulSet`, `VirtualMachine` or empty.
    pub(crate) pod_type: &'a str,
    /// The node, empty until it is known.
    pub(crate) node: &'a str,
    /// The annotations that say for whom the address is retained.
    pub(crate) annotations: &'a StringMap,
}

/// The IP object of a port. `reference` is the owner reference, if any.
pub(crate) fn ip_object(
    allocation: &Allocation,
    owner: &IpOwner<'_>,
    reference: Option<serde_json::Value>,
) -> serde_json::Value {
    let IpOwner { namespace, pod, pod_type, node, annotations } = *owner;
    let text = |ip: Option<String>| ip.unwrap_or_default();
    let spec = crds::IpSpec {
        pod_name: pod.into(),
        namespace: namespace.into(),
        subnet: allocation.subnet.to_string(),
        node_name: node.into(),
        ip_address: allocation.joined(","),
        v4_ip_address: text(allocation.v4.map(|ip| ip.to_string())),
        v6_ip_address: text(allocation.v6.map(|ip| ip.to_string())),
        mac_address: allocation.mac.to_string(),
        pod_type: pod_type.into(),
        ..Default::default()
    };
    let mut labels = BTreeMap::from([
        (crds::keys::SUBNET_LABEL, &*allocation.subnet),
        (crds::keys::IP_RESERVED_LABEL, "false"),
        (&*allocation.subnet, ""),
    ]);
    if !node.is_empty() {
        labels.insert(crds::keys::NODE_NAME_LABEL, node);
    }
    // The tenants' DNS servers watch only these.
    if pod_type == MACHINE && is_for_tenants(&allocation.subnet) {
        labels.insert(crds::keys::MACHINE_LABEL, namespace);
    }
    // The API server would reject the whole object.
    labels.retain(|key, value| key.len() <= MAX_LABEL && value.len() <= MAX_LABEL);
    let mut object = serde_json::json!({
        "apiVersion": crds::API_VERSION,
        "kind": "IP",
        "metadata": {
            "name": &*allocation.port,
            "labels": labels,
            "finalizers": [crds::keys::FINALIZER],
        },
        "spec": spec,
    });
    if !annotations.is_empty() {
        object["metadata"]["annotations"] = serde_json::json!(annotations);
    }
    if let Some(reference) = reference {
        object["metadata"]["ownerReferences"] = serde_json::json!([reference]);
    }
    object
}
