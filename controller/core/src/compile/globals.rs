//! Cluster-wide state: `NB_Global` options, the node address sets for private subnets, and the default
//! objects. Those objects are only created, and users may change them afterwards.

use crds::{API_VERSION, keys, net};
use serde_json::{Value, json};

use super::build::rows::{self, RowBuilder, root, top};
use super::external::nat;
use crate::compile::view::View;
use crate::model::compiled::{Column, Facts, Fields, Gate, Kind, KubeFact, ObjectRef, RowKey, Table};
use crate::model::config::{Config, DefaultUnderlay};

pub(super) fn compile(view: &dyn View) -> Facts {
    let mut facts = Facts::default();
    let config = view.config();
    let ids = super::interconnection::compile(view, ("kube-ovn-version", &config.version), &mut facts);
    options(config, super::invalid_packets::are_dropped(view)).column("external_ids", ids).add(&mut facts);
    node_gate(view, &mut facts);
    super::meters::shared(view, &mut facts);
    nat::external_config::compile(view, &mut facts);
    let mut objects = vec![
        (Kind::Vpc, &config.cluster_router, object("Vpc", &view.config().cluster_router, json!({}))),
        (Kind::Subnet, &config.node_switch, join_subnet(config)),
        (Kind::Subnet, &config.default_ls, default_subnet(config)),
    ];
    if &*config.network_type == "vlan" {
        let DefaultUnderlay { provider, interface, exchange_link_name, vlan, vlan_id, .. } = &config.underlay;
        let spec = json!({ "defaultInterface": interface, "exchangeLinkName": exchange_link_name });
        objects.push((Kind::ProviderNetwork, provider, object("ProviderNetwork", provider, spec)));
        objects.push((
            Kind::Vlan,
            vlan,
            object("Vlan", vlan, json!({ "id": vlan_id, "provider": provider })),
        ));
    }
    for (kind, name, body) in objects {
        facts.kube.push(KubeFact {
            object: ObjectRef::cluster(kind, name.clone()),
            uid: None,
            gate: Gate::Now,
            fields: Fields::Created(body),
        });
    }
    facts
}

/// The node addresses for private subnet ACLs: one address set per family, regardless of the number of nodes,
/// subnets and pods.
fn node_gate(view: &dyn View, facts: &mut Facts) {
    let gate = view.node_gate();
    let v4 = gate.v4.as_ref().map(|ips| ips.iter().map(ToString::to_string).collect::<Vec<_>>());
    let v6 = gate.v6.as_ref().map(|ips| ips.iter().map(ToString::to_string).collect::<Vec<_>>());
    for (is_v4, ips) in [(true, v4), (false, v6)] {
        if let Some(ips) = ips {
            root(Table::AddressSet, rows::nodes_set(is_v4))
                .whole("addresses", ovsdb::Value::strings(ips))
                .ids(&[])
                .add(facts);
        }
    }
}

/// Options that only Kube-OVN's patched OVN honours, with their neutral values. The patches cannot be
/// detected, so the options follow the flags and stock OVN ignores them. A non-default value is reported by
/// `weir_patched_ovn_options` and a warning at startup.
pub(crate) const PATCHED: [(&str, &str); 4] = [
    ("ls_dnat_mod_dl_dst", "true"),
    ("ls_ct_skip_dst_lport_ips", "true"),
    ("node_local_dns_ip", ""),
    ("skip_conntrack_dst_cidrs", ""),
];

/// The value that the flags give each option of [`PATCHED`].
pub(crate) fn patched(config: &Config) -> [(&'static str, &str); 4] {
    let flag = |on: bool| if on { "true" } else { "false" };
    let [dnat, skip, dns, cidrs] = PATCHED.map(|(name, _)| name);
    [
        (dnat, flag(config.ls_dnat_mod_dl_dst)),
        (skip, flag(config.ls_ct_skip_dst_lport_ips)),
        (dns, &config.node_local_dns_ip),
        (cidrs, ""),
    ]
}

/// The options that the flags set and stock OVN ignores.
pub fn unhonoured(config: &Config) -> Vec<&'static str> {
    let asked = patched(config).into_iter().zip(PATCHED);
    asked.filter(|((_, value), (_, usual))| value != usual).map(|((name, _), _)| name).collect()
}

/// The options from the flags. An empty flag removes its option.
fn options(config: &Config, drop_invalid: bool) -> RowBuilder {
    let backoff = config.northd_backoff_ms.to_string();
    let drop_invalid = drop_invalid.to_string();
    let mut set = vec![("use_ct_inv_match", &*drop_invalid), ("northd-backoff-interval-ms", &*backoff)];
    set.extend(patched(config).into_iter().filter(|(_, value)| !value.is_empty()));
    const NAMES: [&str; 4] = [PATCHED[0].0, PATCHED[1].0, PATCHED[2].0, PATCHED[3].0];
    top(RowKey::new(Table::NbGlobal, ".")).column("options", Column::map_without(set, &NAMES))
}

fn object(kind: &str, name: &str, spec: Value) -> Value {
    json!({
        "apiVersion": API_VERSION,
        "kind": kind,
        "metadata": { "name": name, "finalizers": [keys::FINALIZER] },
        "spec": spec,
    })
}

/// The given gateway, plus the first usable address of each missing family. Flags were validated at startup,
/// and anything unparsable is passed on and reported in the subnet's condition.
fn gateway(cidr: &str, given: &str) -> String {
    match (net::parse_dual_cidrs(cidr), net::parse_dual_ips(given)) {
        (Ok(nets), Ok(ips)) => {
            let first = nets.first_usable();
            net::DualIps { v4: ips.v4.or(first.v4), v6: ips.v6.or(first.v6) }.to_string()
        }
        _ => given.to_owned(),
    }
}

fn protocol(cidr: &str) -> &'static str {
    net::parse_dual_cidrs(cidr).map_or("", |nets| nets.protocol())
}

fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|part| !part.is_empty())
}

fn join_subnet(config: &Config) -> Value {
    let gateway = gateway(&config.node_switch_cidr, &config.node_switch_gateway);
    let spec = json!({
        "vpc": &*config.cluster_router,
        "default": false,
        "provider": keys::DEFAULT_PROVIDER,
        "protocol": protocol(&config.node_switch_cidr),
        "cidrBlock": &*config.node_switch_cidr,
        "gateway": gateway,
        "excludeIps": list(&gateway).collect::<Vec<_>>(),
        "gatewayType": "distributed",
        "gatewayNode": "",
        "natOutgoing": false,
        "private": false,
        "disableInterConnection": true,
    });
    object("Subnet", &config.node_switch, spec)
}

fn default_subnet(config: &Config) -> Value {
    let gateway = gateway(&config.default_cidr, &config.default_gateway);
    let excludes: Vec<&str> = list(&gateway).chain(list(&config.default_exclude_ips)).collect();
    let mut spec = json!({
        "vpc": &*config.cluster_router,
        "default": true,
        "provider": keys::DEFAULT_PROVIDER,
        "protocol": protocol(&config.default_cidr),
        "cidrBlock": &*config.default_cidr,
        "gateway": gateway,
        "excludeIps": excludes,
        "gatewayType": "distributed",
        "gatewayNode": "",
        "natOutgoing": true,
        "private": false,
        "disableGatewayCheck": !config.default_gateway_check,
        "enableLb": config.enable_lb,
    });
    if &*config.network_type == "vlan" {
        spec["vlan"] = json!(config.underlay.vlan);
        spec["logicalGateway"] = json!(config.underlay.logical_gateway);
        spec["u2oInterconnection"] = json!(config.underlay.u2o);
    }
    object("Subnet", &config.default_ls, spec)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::sim::{Bench, config};
    use serde_json::json;

    fn started(config: Config, before: &[(&str, &str)]) -> Bench {
        let mut bench = Bench::new(1);
        bench.transact(&[ovsdb::Operation::insert("NB_Global")
            .column("options", ovsdb::Value::string_map(before.iter().copied()))
            .build()]);
        let leader = bench.start_with(crate::pipeline::Core::new(config));
        bench.elect(leader);
        bench.settle();
        bench
    }

    fn option(bench: &Bench, name: &str) -> Option<String> {
        let replica = bench.db.replica();
        let row = replica.table("NB_Global").unwrap().rows().next().unwrap();
        row.map_get("options", name).map(str::to_owned)
    }

    #[test]
    fn invalid_packets_are_dropped_until_there_is_an_underlay_subnet() {
        let mut bench = started(config(), &[]);
        assert_eq!(option(&bench, "use_ct_inv_match").as_deref(), Some("true"));
        let rejected = json!({ "spec": { "cidrBlock": "none", "vlan": "v" } });
        bench.api.create(&ObjectRef::cluster(Kind::Subnet, "rejected"), rejected).unwrap();
        bench.settle();
        assert_eq!(option(&bench, "use_ct_inv_match").as_deref(), Some("true"));
        let subnet = json!({ "spec": { "cidrBlock": "172.18.0.0/24", "vlan": "v" } });
        bench.api.create(&ObjectRef::cluster(Kind::Subnet, "wan"), subnet).unwrap();
        bench.settle();
        assert_eq!(option(&bench, "use_ct_inv_match").as_deref(), Some("false"));
    }

    #[test]
    fn invalid_packets_pass_while_a_pod_may_have_several_interfaces() {
        let mut bench = started(config(), &[]);
        let attachment = ObjectRef::namespaced(Kind::Nad, "web", "second");
        let spec = json!({ "spec": { "config": r#"{"type": "macvlan"}"# } });
        bench.api.create(&attachment, spec).unwrap();
        bench.settle();
        assert_eq!(option(&bench, "use_ct_inv_match").as_deref(), Some("false"));

        bench.api.remove(&attachment);
        bench.settle();
        assert_eq!(option(&bench, "use_ct_inv_match").as_deref(), Some("true"));
    }

    #[test]
    fn invalid_packets_pass_while_a_router_pod_may_see_only_one_direction() {
        let mut bench = started(config(), &[]);
        let vpc = ObjectRef::cluster(Kind::Vpc, "ovn-cluster");
        let route =
            |hop| json!({ "cidr": "192.0.2.0/24", "nextHopIP": hop, "ecmpMode": "ecmp_symmetric_reply" });
        for (routes, dropped) in [
            (json!([route("10.16.0.8"), route("10.16.0.9")]), "false"),
            (json!([route("10.16.0.8")]), "true"),
        ] {
            bench.api.edit(&vpc, json!({ "spec": { "staticRoutes": routes } }));
            bench.settle();
            assert_eq!(option(&bench, "use_ct_inv_match").as_deref(), Some(dropped));
        }
    }

    #[test]
    fn an_empty_flag_removes_only_its_option() {
        let before = [("node_local_dns_ip", "169.254.20.10"), ("mac_prefix", "0a:00:00")];
        let bench = started(config(), &before);
        assert_eq!(option(&bench, "node_local_dns_ip"), None);
        assert_eq!(option(&bench, "mac_prefix").as_deref(), Some("0a:00:00"));
        assert_eq!(option(&bench, "use_ct_inv_match").as_deref(), Some("true"));
        assert!(unhonoured(&config()).is_empty());
        let asking = Config { node_local_dns_ip: "169.254.20.10,fd00::a".into(), ..config() };
        assert_eq!(unhonoured(&asking), ["node_local_dns_ip"]);
        let bench = started(asking, &[]);
        assert_eq!(option(&bench, "node_local_dns_ip").as_deref(), Some("169.254.20.10,fd00::a"));
        assert_eq!(bench.api.names(Kind::Vpc).len(), 1, "{}", json!(bench.core().counters()));
    }
}
