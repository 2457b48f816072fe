//! An IPPool's settings, from MetalLB's pool and the advertisements that select it.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::core::{Selector, SelectorExt};
use serde_json::{Value, json};

use super::{Findings, Objects, list, name};

/// Whether an object is among `names`, or matches one of `selectors`.
fn is_selected(object: &Value, names: &[Value], selectors: &[Value]) -> bool {
    let labels: BTreeMap<String, String> =
        serde_json::from_value(object["metadata"]["labels"].clone()).unwrap_or_default();
    let parse =
        |value: &Value| Selector::try_from(serde_json::from_value::<LabelSelector>(value.clone()).ok()?).ok();
    names.iter().any(|it| it == name(object))
        || selectors.iter().filter_map(parse).any(|it| it.matches(&labels))
}

/// The spec without `subnet` and `ips`.
pub(super) fn spec(pool: &Value, objects: &Objects, findings: &mut Findings) -> Value {
    let mut spec = json!({});
    let mut own = Findings::default();
    announcements(pool, objects, &mut spec, &mut own);
    allocation(pool, objects, &mut spec["loadBalancer"], &mut own);
    let named = |text| format!("IPAddressPool {}: {text}", name(pool));
    findings.problems.extend(own.problems.into_iter().map(named));
    findings.warnings.extend(own.warnings.into_iter().map(named));
    spec
}

fn announcements(pool: &Value, objects: &Objects, spec: &mut Value, findings: &mut Findings) {
    let mut modes = BTreeSet::new();
    let mut nodes = Vec::new();
    let mut interfaces = Vec::new();
    for (kind, mode) in [("L2Advertisement", "layer2"), ("BGPAdvertisement", "bgp")] {
        for advertisement in objects.of_kind(kind) {
            let fields = &advertisement["spec"];
            let names = list(&fields["ipAddressPools"]);
            let selectors = list(&fields["ipAddressPoolSelectors"]);
            if names.len() + selectors.len() > 0 && !is_selected(pool, names, selectors) {
                continue;
            }
            modes.insert(mode);
            nodes.push(list(&fields["nodeSelectors"]));
            interfaces.extend(list(&fields["interfaces"]));
            if !list(&fields["preferredNodeSelectors"]).is_empty() {
                let subject = format!("preferredNodeSelectors of {kind} {}", name(advertisement));
                findings.warnings.push(format!("{subject} is not converted; any of its nodes may announce"));
            }
            let lists = ["communities", "peers", "serviceSelectors"]
                .into_iter()
                .filter(|key| !list(&fields[key]).is_empty());
            let numbers = [("localPref", 0), ("aggregationLength", 32), ("aggregationLengthV6", 128)];
            let numbers = numbers
                .into_iter()
                .filter(|(key, default)| fields[key].as_u64().is_some_and(|it| it != *default));
            for key in lists.chain(numbers.map(|(key, _)| key)) {
                findings.problems.push(format!("{key} of {kind} {} is not converted", name(advertisement)));
            }
        }
    }
    if modes.is_empty() {
        findings.problems.push("no advertisement selects it, but Weir would announce it by layer2".into());
        modes.insert("layer2");
    }
    if modes.contains("bgp") {
        findings
            .warnings
            .push("BGPPeers are not converted; set up Weir's speakers before you remove MetalLB's".into());
    }
    spec["loadBalancer"]["modes"] = json!(modes);
    nodes.dedup();
    match nodes[..] {
        [] | [[]] => {}
        [[selector]] => spec["allocation"]["nodeSelector"] = selector.clone(),
        _ => findings
            .problems
            .push("it has several node selectors; write one as allocation.nodeSelector".into()),
    }
    interfaces.dedup();
    match interfaces[..] {
        [] => {}
        [interface] => spec["loadBalancer"]["interface"] = interface.clone(),
        _ => findings
            .warnings
            .push("it has several interfaces; nodes answer on the one with an address in the subnet".into()),
    }
}

fn allocation(pool: &Value, objects: &Objects, settings: &mut Value, findings: &mut Findings) {
    let rules = &pool["spec"]["serviceAllocation"];
    let selects_services = !list(&rules["serviceSelectors"]).is_empty();
    if selects_services || pool["spec"]["autoAssign"] == false {
        settings["autoAssign"] = false.into();
    }
    if selects_services {
        findings.warnings.push("serviceSelectors is not converted; new Services must name the pool".into());
    }
    if rules["priority"].as_u64().is_some_and(|priority| priority > 0) {
        findings.warnings.push(
            "priority is not converted; Weir prefers the pools that list a namespace, and then the oldest"
                .into(),
        );
    }
    let names = list(&rules["namespaces"]);
    let selectors = list(&rules["namespaceSelectors"]);
    if names.len() + selectors.len() > 0 {
        let selected = objects.of_kind("Namespace").filter(|it| is_selected(it, &[], selectors)).map(name);
        settings["namespaces"] =
            json!(BTreeSet::from_iter(names.iter().filter_map(Value::as_str).chain(selected)));
    }
    if !selectors.is_empty() {
        findings.warnings.push("namespaceSelectors became a list of the namespaces that match now".into());
    }
}
