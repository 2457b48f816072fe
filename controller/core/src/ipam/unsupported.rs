//! Pod annotations that Weir does not implement. Such a pod gets an event instead of an address: a port
//! without its security groups would be open.

use crds::keys;

use super::request::Error;
use crate::model::objects::StringMap;

/// Unimplemented annotations that change the address or the port.
const ANNOTATIONS: &[&str] = &[keys::EIP, keys::SNAT, keys::SECURITY_GROUPS];

/// The error for a new pod that uses an unimplemented annotation.
pub fn unsupported(requests: &StringMap) -> Option<Error> {
    let key =
        ANNOTATIONS.iter().find(|key| requests.get(key).is_some_and(|value| !value.trim().is_empty()))?;
    Some(Error::Unsupported(format!(
        "annotation {key} is not supported by this version of Weir yet, so the pod gets no address; \
         remove it and recreate the pod"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_the_unsupported_annotation() {
        let requests = |key: &str, value: &str| StringMap::from([(key.into(), value.into())]);
        assert_eq!(unsupported(&requests(keys::IP_ADDRESS, "10.16.0.5")), None);
        assert_eq!(unsupported(&requests(keys::EIP, " ")), None);
        let error = unsupported(&requests(keys::EIP, "p1")).unwrap();
        assert!(error.to_string().contains(keys::EIP), "{error}");
        assert_eq!(error.reason(), "AcquireAddressFailed");
    }
}
