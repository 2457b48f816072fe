//! Finds namespaces that are meant to be tenants, but whose labels would not isolate them.

use std::sync::Arc;

use crds::keys::ISOLATION_LABEL;

use super::{SYSTEM_NAMESPACE, StoreReader};
use crate::model::isolation::{POD_SECURITY, has_pod_security};
use crate::model::labels::Labels;
use crate::model::watched::{Namespace, StringMap, TenantNetworkClass};

impl<'a> StoreReader<'a> {
    /// Why no new pod of a namespace gets an address in any subnet, with the remedy.
    pub(crate) fn label_problem(self, namespace: &Arc<str>) -> Option<String> {
        let profile = self.profile(namespace);
        if let Some(labels) = profile.and_then(|profile| profile.restricted.as_ref()) {
            return self.missing_admission(namespace, labels);
        }
        if **namespace == *SYSTEM_NAMESPACE || *namespace == self.config().namespace {
            return None;
        }

        let sign = match profile.and_then(|profile| profile.misspelt.as_ref()) {
            Some(key) => format!("has the label or annotation {key}=restricted"),
            None => {
                format!("has the labels of TenantNetworkClass {}", self.intended_class(namespace)?.meta.name)
            }
        };
        Some(format!(
            "namespace {namespace} {sign}, but is not restricted; \
             add the label {ISOLATION_LABEL}=restricted, or {ISOLATION_LABEL}=privileged if it is no tenant"
        ))
    }

    /// What the API server would let a restricted namespace do outside OVN.
    fn missing_admission(self, namespace: &str, labels: &StringMap) -> Option<String> {
        if !self.isolation().admission_policies {
            return Some(format!(
                "the restricted namespace {namespace} needs Weir's admission policies; \
                 use Kubernetes 1.30 or newer, and upgrade the chart"
            ));
        }

        (!has_pod_security(labels)).then(|| {
            format!(
                "a pod on the host network would bypass the restrictions of namespace {namespace}; \
                 add the label {POD_SECURITY}=baseline"
            )
        })
    }

    /// The class that would take a namespace if that had the label `isolation`. A selector that asks only for the
    /// restriction matches any namespace then, and so says nothing about this one.
    fn intended_class(self, namespace: &str) -> Option<&'a TenantNetworkClass> {
        let mut classes = self.oldest::<TenantNetworkClass>(None).into_iter().peekable();
        classes.peek()?;

        let mut labels = self.named::<Namespace>(namespace)?.meta.labels.clone();
        if labels.contains_key(ISOLATION_LABEL) {
            return None;
        }
        labels.insert(ISOLATION_LABEL.into(), "restricted".into());

        classes.find(|class| {
            let selector = Labels::from(&class.spec.namespace_selector);
            selector.matches(&labels)
                && selector.required_keys().any(|key| ![ISOLATION_LABEL, POD_SECURITY].contains(&key))
        })
    }
}
