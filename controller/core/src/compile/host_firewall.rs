//! The condition of a HostFirewall. The daemons enforce it.

use serde_json::json;

use super::build::report::{self, invalid};
use super::build::rows;
use crate::compile::view::View;
use crate::model::compiled::Facts;
use crate::model::labels::Labels;
use crate::model::validate::summary;
use crate::model::watched::{HostFirewall, Node};

pub(super) fn compile(view: &dyn View, firewall: &HostFirewall, facts: &mut Facts) {
    let mut problems = Vec::new();
    for (index, rule) in firewall.spec.ingress.iter().enumerate() {
        let invalid = rule.sources().filter_map(Result::err);
        problems.extend(
            invalid.map(|text| format!("ingress[{index}]: {text:?} is not a CIDR, and allows nothing")),
        );
    }
    let selector = Labels::from(&firewall.spec.node_selector);
    if !view.stores().list::<Node>().any(|node| selector.matches(&node.meta.labels)) {
        let own = report::reference(firewall);
        rows::warning(facts, &own, &firewall.meta.uid, rows::NO_EFFECT, "nodeSelector selects no node");
    }
    report::status(facts, firewall, &summary(&problems).map_or(Ok(()), invalid), json!({}));
}
