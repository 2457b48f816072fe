//! The ConfigMap `ovn-external-gw-config`, translated into the objects that connect the default VPC to an
//! external network: `enableExternal`, node labels, a Subnet and the router's OvnEip.

use std::collections::BTreeSet;

use crds::{keys, names};
use ipnet::IpNet;
use serde_json::json;

use crate::compile::build::report::{self, Outcome, invalid, text};
use crate::compile::build::rows;
use crate::compile::gateway_nodes;
use crate::compile::view::View;
use crate::model::compiled::{Facts, Fields, Gate, Kind, KubeFact, ObjectRef};
use crate::model::links::Link;
use crate::model::projected::Selecting;
use crate::model::watched::{ConfigMap, EXTERNAL_SETTINGS, Meta, Node, Object};

fn settings(view: &dyn View) -> Option<&ConfigMap> {
    let config = view.config();
    let settings =
        view.stores().get::<ConfigMap>(&config.external_gateway_config_ns, &EXTERNAL_SETTINGS.into())?;
    (config.enable_eip_snat && settings.get("enable-external-gw") == Some("true")).then_some(settings)
}

/// Whether floating IPs are translated on their pods' nodes by default.
pub(super) fn is_distributed(view: &dyn View) -> bool {
    settings(view).is_some_and(|settings| settings.get("type") == Some("distributed"))
}

pub(in crate::compile) fn compile(view: &dyn View, facts: &mut Facts) {
    let object = ObjectRef::cluster(Kind::Vpc, view.config().cluster_router.clone());
    let Some(vpc) = view.stores().object(&object).map(Object::meta) else { return };
    if report::readable(view, &[Kind::ConfigMap]).is_err() {
        return;
    }
    let settings = settings(view);
    if let Some(settings) = settings
        && let Err(problem) = objects(view, settings, vpc, facts)
    {
        return rows::warning(
            facts,
            &report::reference(settings),
            &settings.meta.uid,
            &problem.reason,
            &problem.message,
        );
    }
    label_nodes(
        view,
        settings.and_then(|settings| settings.get("external-gw-nodes")).unwrap_or_default(),
        facts,
    );
    let enabled = settings.is_some();
    if enabled || vpc.annotations.contains_key(keys::EXTERNAL_GW_CONFIG) {
        for fields in [mark(enabled), Fields::Spec([("enableExternal".into(), enabled.into())].into())] {
            rows::kube(facts, &object, &vpc.uid, Gate::Now, fields);
        }
    }
}

fn objects(view: &dyn View, settings: &ConfigMap, vpc: &Meta, facts: &mut Facts) -> Outcome {
    let subnet = &view.config().external_gateway_switch;
    if let Some(other) =
        settings.get("external-gw-switch").filter(|name| !name.is_empty() && **name != **subnet)
    {
        let message = format!(
            "external-gw-switch has no effect, so Subnet {subnet} is used; start the controller and the daemon with \
             --external-gateway-switch={other}"
        );
        rows::warning(facts, &report::reference(settings), &settings.meta.uid, rows::NO_EFFECT, &message);
    }
    let mut create = |kind, name: &str, body| {
        let object = ObjectRef::cluster(kind, name);
        facts.kube.push(KubeFact { object, uid: None, gate: Gate::Now, fields: Fields::Created(body) });
    };
    if let Some(list) = settings.get("nic-ip") {
        let Ok(nets) = list.split(',').map(|net| net.trim().parse()).collect::<Result<Vec<IpNet>, _>>()
        else {
            return invalid(format!("nic-ip {list:?} is not an address with a prefix length"));
        };
        let cidrs: Vec<String> = nets.iter().map(|net| net.trunc().to_string()).collect();
        let gateways = settings.get("external-gw-addr").unwrap_or_default().split(',');
        let gateways: Vec<_> = gateways.filter_map(|address| address.trim().split('/').next()).collect();
        let spec = json!({ "cidrBlock": cidrs.join(","), "gateway": gateways.join(",") });
        create(Kind::Subnet, subnet, json!({ "spec": spec }));
        let address = |v4| text(nets.iter().map(IpNet::addr).find(|ip| ip.is_ipv4() == v4));
        let owner =
            json!({ "apiVersion": crds::API_VERSION, "kind": "Vpc", "name": vpc.name, "uid": vpc.uid });
        let eip = json!({
            "metadata": { "ownerReferences": [owner] },
            "spec": {
                "externalSubnet": subnet, "type": "lrp", "v4Ip": address(true), "v6Ip": address(false),
                "macAddress": text(settings.get("nic-mac")),
            },
        });
        // Before the Vpc asks for the port, its OvnEip would be deleted as unused.
        if view.vpc(&vpc.name).is_some_and(|vpc| vpc.spec.enable_external) {
            create(Kind::OvnEip, &names::router_port(&vpc.name, subnet), eip);
        }
    }
    Ok(())
}

/// Makes exactly the listed nodes gateways. An annotation marks the labels that the list caused, and without a list
/// only those are taken back.
fn label_nodes(view: &dyn View, list: &str, facts: &mut Facts) {
    let listed = gateway_nodes(list);
    let own = view.stores().linked::<Node>(Link::Gateway(EXTERNAL_SETTINGS.into()));
    let mut nodes: BTreeSet<_> = own.map(|node| node.meta.name.clone()).collect();
    if !listed.is_empty() {
        nodes.extend(listed.iter().chain(view.selected_nodes(&Selecting::External).iter()).cloned());
    }
    for node in nodes.iter().filter_map(|name| view.stores().named::<Node>(name)) {
        let meta = &node.meta;
        let wanted = listed.contains(&meta.name);
        let labelled = meta.labels.get(keys::EXTERNAL_GW_LABEL).is_some_and(|value| &**value == "true");
        let marked = meta.annotations.contains_key(keys::EXTERNAL_GW_CONFIG);
        let mut state = |fields| rows::kube(facts, &report::reference(&**node), &meta.uid, Gate::Now, fields);
        if wanted || labelled {
            state(Fields::Labels([(keys::EXTERNAL_GW_LABEL.into(), wanted.to_string().into())].into()));
        }
        if marked || (wanted && !labelled) {
            state(mark(wanted));
        }
    }
}

fn mark(present: bool) -> Fields {
    Fields::Annotations([(keys::EXTERNAL_GW_CONFIG.into(), present.then(|| "true".into()))].into())
}
