use std::sync::Arc;

use k8s_openapi::api::discovery::v1::EndpointPort;
use serde_json::json;

use super::exports::{self, Export, Exports};
use super::merge::Merged;
use super::model::{Definition, Endpoint, Key, Port, Slice};
use super::objects::{self, Import};
use super::peers;

/// An export whose only endpoint is 10.N.0.1, where N is also its time of creation.
fn export(cluster: &str, number: u8, ports: &[(&str, i32)]) -> Export {
    let port = |(name, port): &(&str, i32)| Port {
        name: (*name).into(),
        protocol: "TCP".into(),
        port: *port,
        app_protocol: None,
    };
    let target =
        |(name, _): &(&str, i32)| EndpointPort { name: Some((*name).into()), ..EndpointPort::default() };
    let slice = Slice {
        name: "web-1".into(),
        family: "IPv4".into(),
        ports: ports.iter().map(target).collect(),
        endpoints: vec![Endpoint { address: [10, number, 0, 1].into(), hostname: None, is_ready: true }],
        ..Slice::default()
    };
    let definition = Definition {
        created: number.into(),
        ports: ports.iter().map(port).collect(),
        families: vec!["IPv4".into()],
        ..Definition::default()
    };
    Export { cluster: cluster.into(), definition, slices: vec![Arc::new(slice)], problem: None }
}

fn import(exports: &[&Export], preferred: Option<&str>) -> Import {
    let merged = Merged::new(exports.iter().copied().cloned().collect()).unwrap();
    Import { key: Key::new("shop", "web"), merged, preferred: preferred.map(Into::into) }
}

fn ready(import: &Import) -> Vec<String> {
    let endpoints = import.slices().flat_map(|slice| slice.endpoints);
    endpoints
        .filter(|it| it.conditions.as_ref().unwrap().ready.unwrap())
        .flat_map(|it| it.addresses)
        .collect()
}

#[test]
fn ports_add_up_and_the_oldest_export_names_them() {
    let east = export("east", 2, &[("web", 80), ("admin", 82), ("metrics", 90)]);
    let merged = import(&[&east, &export("west", 1, &[("http", 80), ("admin", 81)])], None).merged;

    let ports: Vec<_> = merged.definition.ports.iter().map(|port| (&*port.name, port.port)).collect();
    assert_eq!(ports, [("http", 80), ("admin", 81), ("metrics", 90)]);
    let served: Vec<_> =
        merged.ports_of(&east, &east.slices[0]).into_iter().flat_map(|port| port.name).collect();
    assert_eq!(served, ["http", "metrics"]);
    assert_eq!(merged.conflict.unwrap().reason, "PortConflict");

    let unnamed = import(&[&east, &export("west", 1, &[("", 80)])], None);
    assert_eq!(unnamed.merged.definition.ports.len(), 1);
}

#[test]
fn other_clusters_stand_by_only_for_what_the_preferred_one_serves() {
    let mut east = export("east", 1, &[("http", 80)]);
    let west = export("west", 2, &[("http", 80)]);
    assert_eq!(ready(&import(&[&east, &west], None)), ["10.1.0.1", "10.2.0.1"]);
    assert_eq!(ready(&import(&[&east, &west], Some("east"))), ["10.1.0.1"]);
    assert_eq!(ready(&import(&[&east, &export("west", 2, &[("admin", 81)])], Some("east"))).len(), 2);

    east.withdraw();
    assert_eq!(ready(&import(&[&east, &west], Some("east"))), ["10.2.0.1"]);
}

#[test]
fn imported_slices_stand_in_for_a_peer_that_is_not_listed() {
    let east = export("east", 1, &[("http", 80)]);
    let mut west = export("west", 2, &[("web", 80)]);
    let written: Vec<_> = import(&[&east, &west], Some("east")).slices().collect();

    west.slices = vec![Arc::new(written[1].clone().into())];
    assert_eq!(import(&[&east, &west], Some("east")).slices().collect::<Vec<_>>(), written);
    assert_eq!(ready(&import(&[&west], None)), ["10.2.0.1"]);
}

#[test]
fn a_peer_keeps_only_the_addresses_that_are_routed_to_it() {
    let mut west = export("west", 2, &[("http", 80)]);
    west.confine(&["10.2.0.0/16".parse().unwrap()].into());
    assert_eq!((west.slices[0].endpoints.len(), &west.problem), (1, &None));

    west.confine(&["10.3.0.0/16".parse().unwrap()].into());
    assert_eq!((west.slices[0].endpoints.len(), west.problem.unwrap().reason), (0, "NotRouted"));
}

#[test]
fn an_import_has_addresses_only_in_the_exported_families() {
    let import = import(&[&export("west", 2, &[("http", 80)])], None);
    let both = import.object(&["fd00::1".into(), "10.96.0.5".into()], &[]).data;
    assert_eq!(both["spec"]["ips"], json!(["10.96.0.5"]));
    assert_eq!(both["spec"]["ipFamilies"], json!(["IPv4"]));

    let other = import.object(&["fd00::1".into()], &[]).data;
    assert_eq!(other["status"]["conditions"][0]["reason"], "IPFamilyNotSupported");
}

#[test]
fn the_oldest_export_gives_the_traffic_settings_and_a_difference_is_a_conflict() {
    let mut east = export("east", 1, &[("http", 80)]);
    let west = export("west", 2, &[("http", 80)]);
    let conflict = |east: &Export| import(&[east, &west], None).merged.conflict.map(|it| it.reason);
    assert_eq!(conflict(&east), None);

    east.definition.families.push("IPv6".into());
    assert_eq!(conflict(&east), Some("IPFamilyConflict"));
    east.definition.traffic_distribution = Some("PreferClose".into());
    assert_eq!(conflict(&east), Some("TrafficDistributionConflict"));
    east.definition.is_node_local = true;
    assert_eq!(conflict(&east), Some("InternalTrafficPolicyConflict"));

    let spec = &import(&[&west, &east], None).object(&[], &[]).data["spec"];
    assert_eq!([&spec["trafficDistribution"], &spec["internalTrafficPolicy"]], ["PreferClose", "Local"]);
}

#[test]
fn the_slices_of_a_headless_import_belong_to_a_headless_service() {
    let mut west = export("west", 2, &[("http", 80)]);
    west.definition.is_headless = true;
    let import = import(&[&west], None);

    let service = import.service();
    let labels = import.slices().next().unwrap().metadata.labels.unwrap();
    assert_eq!(labels.get("kubernetes.io/service-name"), service.metadata.name.as_ref());
    assert_eq!(service.spec.unwrap().cluster_ip.unwrap(), "None");
    assert_eq!(import.object(&["None".into()], &[]).data["spec"]["ips"], json!([]));
}

#[test]
fn a_namespace_beyond_its_limit_loses_only_its_own_youngest_exports() {
    let entry =
        |namespace, number: u8| (Key::new(namespace, &format!("s{number}")), Ok(export("west", number, &[])));
    let mut all: Exports =
        (0..=100).map(|number| entry("noisy", number)).chain([entry("quiet", 200)]).collect();
    exports::limit(&mut all, &Exports::new());

    all.retain(|_, export| export.is_err());
    assert_eq!(all.into_keys().collect::<Vec<_>>(), [Key::new("noisy", "s100")]);
}

#[test]
fn an_older_export_that_grows_displaces_no_working_one() {
    let entry = |name: &str, number: u8, size: u32| {
        let mut export = export("west", number, &[]);
        let endpoint = |host| Endpoint {
            address: std::net::Ipv4Addr::from(host).into(),
            hostname: None,
            is_ready: true,
        };
        Arc::make_mut(&mut export.slices[0]).endpoints = (0..size).rev().map(endpoint).collect();
        (Key::new("shop", name), Ok(export))
    };
    let imported: Exports = [entry("old", 1, 2), entry("young", 2, 5_000)].into();

    for (size, kept) in [(5_000, 5_000), (5_001, 2)] {
        let mut all: Exports = [entry("old", 1, size), entry("young", 2, 5_000)].into();
        exports::limit(&mut all, &imported);

        let [old, young] = ["old", "young"].map(|name| all[&Key::new("shop", name)].as_ref().ok().unwrap());
        assert_eq!((young.slices[0].endpoints.len(), old.slices[0].endpoints.len()), (5_000, kept));
        assert_eq!(old.problem.is_some(), kept == 2);
        assert!(old.slices[0].endpoints.iter().any(|it| it.address.is_unspecified()));
    }
}

#[test]
fn long_names_get_different_services() {
    let names = ["a", "b"].map(|end| objects::service_key(&Key::new("shop", &format!("{end:x>63}"))).name);
    assert!(names[0] != names[1] && names[0].len() == 63, "{names:?}");
}

#[test]
fn a_kubeconfig_can_name_no_file_or_command() {
    let parse =
        |user| peers::parse(json!({ "users": [{ "name": "peer", "user": user }] }).to_string().as_bytes());
    assert!(parse(json!({ "token": "secret" })).is_ok());
    for user in [json!({ "tokenFile": "/token" }), json!({ "exec": { "command": "true" } })] {
        assert!(parse(user).unwrap_err().to_string().contains("not a file or a plugin"));
    }
}
