//! The annotations that Subnets and IPPools have in common.

use crds::keys;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement};

use super::labels::Labels;
use super::objects::{Meta, StringMap};
use super::port_options;

/// How the addresses of LoadBalancer Services are served.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Modes {
    pub(crate) layer2: bool,
    pub(crate) bgp: bool,
    pub(crate) router: bool,
}

impl Modes {
    /// `None` without the annotation.
    pub(crate) fn of(meta: &Meta) -> Option<Result<Self, String>> {
        let mut modes = Self::default();
        for word in meta.annotations.get(keys::LOAD_BALANCER)?.split(',') {
            match &*word.trim().to_ascii_lowercase() {
                "layer2" | "l2" => modes.layer2 = true,
                "bgp" => modes.bgp = true,
                "router" => modes.router = true,
                _ => {
                    let key = keys::LOAD_BALANCER;
                    return Some(Err(format!("annotation {key}: {word:?} is not layer2, bgp or router")));
                }
            }
        }
        Some(Ok(modes))
    }

    pub(crate) fn text(self) -> String {
        let all = [(self.layer2, "layer2"), (self.bgp, "bgp"), (self.router, "router")];
        all.into_iter().filter(|(on, _)| *on).map(|(_, name)| name).collect::<Vec<_>>().join(",")
    }
}

/// A value that cannot be read closes it too.
pub(crate) fn is_closed(meta: &Meta) -> bool {
    port_options::flag(&meta.annotations, keys::CLOSED).is_some_and(|flag| flag != Ok(false))
}

/// Whether a Service gets an address from it without asking.
pub(crate) fn is_automatic(meta: &Meta) -> bool {
    port_options::flag(&meta.annotations, keys::LOAD_BALANCER_AUTO).is_none_or(|flag| flag == Ok(true))
}

/// The requirements of the node selector; none without one.
pub(crate) fn node_requirements(meta: &Meta) -> Result<Vec<LabelSelectorRequirement>, String> {
    crds::selector::parse(meta.annotations.get(keys::NODE_SELECTOR).map_or("", |text| text))
}

/// A selector that cannot be read selects no node.
pub(crate) fn node_filter(meta: &Meta) -> impl Fn(&StringMap) -> bool + use<> {
    let selector = |all| Labels::from(&LabelSelector { match_expressions: Some(all), match_labels: None });
    let selector = node_requirements(meta).map(selector);
    move |labels| selector.as_ref().is_ok_and(|selector| selector.matches(labels))
}

/// The annotations that cannot be read.
pub(crate) fn problems(meta: &Meta) -> Vec<String> {
    let flags = [keys::CLOSED, keys::LOAD_BALANCER_AUTO].into_iter().filter_map(|key| {
        let unreadable = port_options::flag(&meta.annotations, key)?.is_err();
        unreadable.then(|| format!("annotation {key} is neither true nor false"))
    });
    flags.chain(Modes::of(meta).and_then(Result::err)).chain(node_requirements(meta).err()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case("", Some(true))]
    #[case("rack=a", Some(true))]
    #[case(" rack == a , example.org/zone in (x, y), !spare", Some(true))]
    #[case("rack notin (a,b)", Some(false))]
    #[case("rack!=b,gpu", Some(false))]
    #[case("rack: a", None)]
    #[case("rack in a", None)]
    #[case("rack in (a", None)]
    #[case("=a", None)]
    fn node_selectors_have_kubectls_syntax(#[case] text: &str, #[case] selects: Option<bool>) {
        let meta =
            Meta { annotations: [(keys::NODE_SELECTOR.into(), text.into())].into(), ..Meta::default() };
        let node = [("rack".into(), "a".into()), ("example.org/zone".into(), "y".into())].into();
        assert_eq!(problems(&meta).is_empty(), selects.is_some());
        assert_eq!(node_filter(&meta)(&node), selects == Some(true));
    }
}
