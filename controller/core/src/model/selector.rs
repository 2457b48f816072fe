//! Selectors of pods.

use std::sync::Arc;

use serde::Serialize;

use super::compiled::SELECTOR_SET;
use super::labels::Labels;
use super::strings::digest;
use super::watched::Protocol;

/// The namespaces that a selector covers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) enum Scope {
    Namespace(Arc<str>),
    Namespaces(Labels),
}

/// Selects interfaces of pods.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) struct PodSelector {
    pub(crate) scope: Scope,
    pub(crate) labels: Labels,
    /// Only interfaces of these providers; `None` is all.
    pub(crate) providers: Option<Arc<[String]>>,
    /// Only pods with a container port of this name, grouped by its number.
    pub(crate) port: Option<(Arc<str>, Protocol)>,
}

impl PodSelector {
    pub(crate) fn all() -> Self {
        Self {
            scope: Scope::Namespaces(Labels::default()),
            labels: Labels::default(),
            providers: None,
            port: None,
        }
    }

    pub(crate) fn with_port(&self, name: &Arc<str>, protocol: Protocol) -> Self {
        Self { port: Some((name.clone(), protocol)), ..self.clone() }
    }

    /// The common name of its address sets, which equal selectors share. With a named port
    /// there are sets for each port number.
    pub(crate) fn set_name(&self, port: Option<u16>) -> String {
        format!("{SELECTOR_SET}{}", digest(&(self, port)))
    }

    pub(crate) fn crosses_namespaces(&self) -> bool {
        matches!(self.scope, Scope::Namespaces(_))
    }

    /// A network that a pod joins twice has the interface name behind its provider.
    pub(crate) fn covers(&self, provider: &str) -> bool {
        let base = provider.rsplit_once('.').map(|(base, _)| base);
        self.providers.as_ref().is_none_or(|all| all.iter().any(|p| p == provider || Some(&**p) == base))
    }
}

impl Labels {
    /// The common name of the address sets of the nodes that it selects.
    pub(crate) fn node_set_name(&self) -> String {
        format!("{SELECTOR_SET}nodes.{}", digest(self))
    }
}

/// The common names of the address sets in a match that Weir wrote.
pub(crate) fn sets_in(matching: &str) -> impl Iterator<Item = &str> {
    matching.split('$').skip(1).filter_map(|rest| Some(rest.split_once(".ip")?.0))
}

/// A match in which each selector has only its common sets. Which domains a rule covers depends on other objects, so
/// this is what identifies the rule.
pub(crate) fn without_domains(matching: &str) -> String {
    let prefix = format!("${SELECTOR_SET}");
    let mut parts = matching.split(&prefix);
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (sets, rest) = part.split_once(".ip").unwrap_or((part, ""));
        let common = format!("{prefix}{}.ip", sets.split('.').next().unwrap_or(sets));
        let repeated =
            plain.strip_suffix(", ").and_then(|it| it.strip_suffix(['4', '6'])?.strip_suffix(&common));
        if let Some(length) = repeated.map(str::len) {
            plain.truncate(length);
        }
        plain.extend([&common, rest]);
    }
    plain
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
    use serde_json::json;

    use super::*;

    /// Clusters have rows with these names, which are hashes of the types' serde forms.
    #[test]
    fn the_names_of_address_sets_stay() {
        let selector = json!({ "matchLabels": { "app": "web" }, "matchExpressions": [{ "key": "tier", "operator": "DoesNotExist" }] });
        let labels = Labels::from(&serde_json::from_value::<LabelSelector>(selector).unwrap());
        let own = PodSelector {
            scope: Scope::Namespace("shop".into()),
            labels: labels.clone(),
            ..PodSelector::all()
        };
        let others = PodSelector {
            scope: Scope::Namespaces(labels.clone()),
            providers: Some(["ovn".to_owned()].into()),
            ..PodSelector::all()
        };

        assert_eq!(own.set_name(None), "ovn.sel.7b2e934cad4bf7d8cc6426cd");
        assert_eq!(
            others.with_port(&"http".into(), Protocol::Tcp).set_name(Some(8080)),
            "ovn.sel.10cca7e6cb19bf4a956c69fd"
        );
        assert_eq!(labels.node_set_name(), "ovn.sel.nodes.a02afde7b60c7cdc90c7fdd8");
        assert_eq!(digest(&Protocol::ALL), "7ca242f678b7077551759d7b");
    }
}
