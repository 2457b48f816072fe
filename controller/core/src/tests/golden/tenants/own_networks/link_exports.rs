//! Which Services a link exports, and what their listings say.

use super::links::{assert_linked, endpoint, linked, service, set_endpoints};
use super::*;

fn in_a(kind: Kind, name: &str) -> ObjectRef {
    ObjectRef::namespaced(kind, "a", name)
}

#[test]
fn a_listing_has_what_clients_need_and_nothing_that_claims_it() {
    let (mut bench, _) = linked();
    let metadata = json!({
        "labels": { "app": "shop", "cnpg.io/isManaged": "true" },
        "annotations": {
            "prometheus.io/scrape": "true", "prometheus.io/port": "1",
            "external-dns.alpha.kubernetes.io/hostname": "shop.test",
        },
    });
    let port = json!({ "name": "p1", "port": 1, "appProtocol": "kubernetes.io/h2c" });
    bench
        .api
        .edit(&in_a(Kind::Service, "shop"), json!({ "metadata": metadata, "spec": { "ports": [port] } }));
    let pod = start(&mut bench, "a", "p");
    let mut member = endpoint(&bench, &pod);
    member["hostname"] = "shop-0".into();
    set_endpoints(&mut bench, &[member], 1);

    let name = in_a(Kind::Service, "shop-exported");
    let listing = bench.api.get(&name).unwrap();
    assert_eq!(listing["metadata"]["labels"], json!({ "app": "shop", crds::keys::EXPORT_OF_LABEL: "shop" }));
    assert_eq!(bench.api.annotation(&name, "prometheus.io/scrape"), Some("true"));
    assert_eq!(bench.api.annotation(&name, "prometheus.io/port"), None);
    assert_eq!(bench.api.annotation(&name, "external-dns.alpha.kubernetes.io/hostname"), None);
    assert_eq!(listing["spec"]["ports"][0]["appProtocol"], port["appProtocol"]);
    assert!(listing["spec"]["ports"][0]["targetPort"].is_string());

    let subset = &bench.api.get(&in_a(Kind::Endpoints, "shop-exported")).unwrap()["subsets"][0];
    assert_eq!(subset["ports"][0]["appProtocol"], port["appProtocol"]);
    assert_eq!(subset["addresses"][0]["hostname"], "shop-0");
    assert_eq!(subset["addresses"][0]["targetRef"]["uid"], bench.api.get(&pod).unwrap()["metadata"]["uid"]);
    assert_quiet(&mut bench);

    change(&mut bench, &in_a(Kind::Service, "shop"), json!({ "ports": [port, { "name": "p2", "port": 2 }] }));
    assert_eq!(bench.api.annotation(&name, "prometheus.io/scrape"), None);
}

#[test]
fn a_headless_export_gets_a_warning() {
    let (mut bench, main) = linked();
    let members = service(&mut bench, "a", "members", "None", 1);
    change(&mut bench, &main, json!({ "exportedServices": ["members"] }));

    assert_warning(&bench, &members, "SRV records of Service members-exported");
    assert_linked(&bench, &main, "True");
}

#[test]
fn a_star_exports_the_present_and_later_services_of_one_namespace() {
    let listings = |bench: &Bench| -> Vec<String> {
        let names =
            bench.api.names(Kind::Service).into_iter().map(|it| format!("{}/{}", it.namespace, it.name));
        names.filter(|name| name.ends_with("-exported")).collect()
    };
    let (mut bench, main) = linked();
    change(&mut bench, &main, json!({ "exportedServices": ["*"] }));

    let later = service(&mut bench, "a", "later", "10.96.0.3", 1);
    service(&mut bench, "b", "foreign", "10.96.0.4", 1);
    service(&mut bench, "a", "no-ports", "None", 0);
    add(
        &mut bench,
        &in_a(Kind::Service, "alias"),
        json!({ "type": "ExternalName", "ports": [{ "port": 1 }] }),
    );
    assert_quiet(&mut bench);
    assert_eq!(listings(&bench), ["a/later-exported", "a/shop-exported"]);
    assert_linked(&bench, &main, "True");

    delete(&mut bench, &later);
    service(&mut bench, "a", "large", "10.96.0.5", 128);
    assert_quiet(&mut bench);
    assert_eq!(listings(&bench), ["a/shop-exported"]);
    assert_linked(&bench, &main, "QuotaExceeded Service a/large");
}

#[test]
fn exclusive_ranges_are_rejected_apart_from_the_clusters_own() {
    let mut bench = with_class();
    let rows = all_rows(&bench);
    change(&mut bench, &class(), json!({ "allowedCIDRs": ["10.16.0.0/15"], "exclusiveCIDRs": true }));
    assert!(
        columns(&bench, "ACL", &["action", "match"]).contains(&"reject ip4.dst == {10.17.0.0/16}".to_owned())
    );
    assert_quiet(&mut bench);

    delete(&mut bench, &class());
    assert_eq!(all_rows(&bench), rows);
}

#[test]
fn the_cidrs_of_networks_are_rejected_while_they_exist() {
    let mut bench = with_class();
    let rows = all_rows(&bench);
    let entries = |bench: &Bench, name: &str| -> Vec<String> {
        let set = bench.row("Address_Set", name).unwrap();
        set.get("addresses").unwrap().set_strings().map(String::from).collect()
    };

    let networks = ["a/main", "b/main"].map(|path| network(&mut bench, path, json!({ "cidr": CIDR })));
    let acls = columns(&bench, "ACL", &["action", "match"]);
    assert!(acls.contains(&"reject ip4.dst == {$weir_ranges_tenants.ip4}".to_owned()), "{acls:?}");
    assert!(entries(&bench, "weir_ranges_exempt.ip4").contains(&"192.0.2.11".to_owned()));

    delete(&mut bench, &networks[0]);
    assert_eq!(entries(&bench, "weir_ranges_tenants.ip4"), [CIDR]);
    delete(&mut bench, &networks[1]);
    bench.pass(60_000);
    assert_eq!(all_rows(&bench), rows);
}
