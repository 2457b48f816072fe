//! Reads JSON without failing on a missing or mistyped field.

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// A string field of an object, or "".
pub(crate) fn field<'a>(object: &'a Value, pointer: &str) -> &'a str {
    object.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

/// The elements of an array, or none.
pub(crate) fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

/// Decodes a type whose fields all have defaults. A field that does not fit its type reads as its default.
pub(crate) fn decode<T: DeserializeOwned + Default>(value: &Value) -> T {
    // `kube` decodes text too. Decoding the value itself would compile a second decoder for every type.
    let parse = |value: &Value| serde_json::from_str::<T>(&value.to_string()).ok();
    parse(value).unwrap_or_else(|| {
        let valid = valid_part(value, &|part| parse(part).is_some());
        valid.as_ref().and_then(parse).unwrap_or_default()
    })
}

/// The value without the fields and elements that `fits` rejects. Each is tried alone, in its place.
fn valid_part(value: &Value, fits: &dyn Fn(&Value) -> bool) -> Option<Value> {
    let rest = match value {
        _ if fits(value) => return Some(value.clone()),
        Value::Object(fields) => {
            let valid = fields.iter().filter_map(|(key, child)| {
                Some((key.clone(), valid_part(child, &|part| fits(&json!({key: part})))?))
            });
            Value::Object(valid.collect())
        }
        Value::Array(all) => {
            all.iter().filter_map(|it| valid_part(it, &|part| fits(&json!([part])))).collect()
        }
        _ => return None,
    };
    fits(&rest).then_some(rest)
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::Event;

    use super::*;

    #[test]
    fn an_invalid_field_does_not_hide_the_others() {
        let subnet: crds::Subnet = decode(&json!({
            "metadata": {"name": "odd"},
            "spec": {
                "cidrBlock": "10.0.0.0/24", "mtu": -1, "excludeIps": [null, "10.0.0.1"], "vips": {"a": 1},
                "acls": [{"priority": 5_000_000_000_u64, "match": "ip4"}, {"priority": 7}],
            },
            "status": {"v4usingIPs": 3, "v4availableIPs": "many"},
        }));
        assert_eq!(subnet.metadata.name.as_deref(), Some("odd"));
        assert_eq!((&*subnet.spec.cidr_block, subnet.spec.mtu), ("10.0.0.0/24", 0));
        assert_eq!((subnet.spec.exclude_ips, subnet.spec.vips), (vec!["10.0.0.1".to_owned()], vec![]));
        let acls: Vec<_> = subnet.spec.acls.iter().map(|acl| (acl.priority, &*acl.r#match)).collect();
        assert_eq!(acls, [(0, "ip4"), (7, "")]);
        assert_eq!((subnet.status.v4_using_ips.get(), subnet.status.v4_available_ips.get()), (3, 0));
    }

    #[test]
    fn built_in_kinds_are_read_alike() {
        let event: Event = decode(&json!({"kind": "Event", "message": "full", "lastTimestamp": "yesterday"}));
        assert_eq!((event.message.as_deref(), event.last_timestamp), (Some("full"), None));
        assert_eq!(decode::<Event>(&json!(7)), Event::default());
    }
}
