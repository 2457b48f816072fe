//! JSON keys as Kube-OVN reads them: Go matches them in any letter case.

use serde_json::{Map, Value};

use crate::api::Route;

/// Renames the keys of an object that differ from a `known` one only in case. The exact spelling wins.
pub(crate) fn fold(object: &mut Value, known: &[&str]) {
    let Some(object) = object.as_object_mut() else { return };
    for name in known {
        let others: Vec<String> =
            object.keys().filter(|key| key != name && key.eq_ignore_ascii_case(name)).cloned().collect();
        for other in others {
            if let Some(value) = object.remove(&other) {
                object.entry(*name).or_insert(value);
            }
        }
    }
}

/// Reads a list of routes and adds a warning that names unknown keys. A route with such a key and without `dst` is left
/// out: it would be a default route, and the key is probably the misspelt destination.
///
/// # Errors
/// When it is not a list of objects whose `dst` and `gw` are strings.
pub fn routes(list: Value, warnings: &mut Vec<String>) -> Result<Vec<Route>, serde_json::Error> {
    const KNOWN: [&str; 2] = ["dst", "gw"];
    let mut routes = Vec::new();
    let list: Option<Vec<Map<String, Value>>> = serde_json::from_value(list)?;
    for (number, object) in (1..).zip(list.unwrap_or_default()) {
        let is_known = |key: &&String| KNOWN.iter().any(|known| key.eq_ignore_ascii_case(known));
        let unknown: Vec<String> = object.keys().filter(|key| !is_known(key)).cloned().collect();
        let mut object = Value::Object(object);
        fold(&mut object, &KNOWN);
        let route: Route = serde_json::from_value(object)?;
        let usable = unknown.is_empty() || !route.dst.trim().is_empty();
        if !unknown.is_empty() {
            let effect = if usable { "they are ignored" } else { "it is left out" };
            warnings
                .push(format!("route {number} has unknown keys {unknown:?}, so {effect}; use dst and gw"));
        }
        routes.extend(usable.then_some(route));
    }
    Ok(routes)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use serde_json::json;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn a_destination_is_read_or_its_key_is_named(key in "[dD][sS][tT]|[a-fA-F ]{0,5}") {
            let mut warnings = Vec::new();
            let routes = routes(json!([{&key: "10.73.0.0/24", "gw": "10.0.0.1"}]), &mut warnings).unwrap();
            if key.eq_ignore_ascii_case("dst") {
                prop_assert!(routes[0].dst == "10.73.0.0/24" && warnings.is_empty());
            } else {
                let named = warnings[0].contains(&format!("{key:?}"));
                prop_assert!(routes.is_empty() && named);
            }
        }
    }
}
