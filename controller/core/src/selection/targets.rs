//! The selectors of each kind of object.

use super::Target;
use crate::model::egress_ip::EgressSettings;
use crate::model::labels::Labels;
use crate::model::selector::{PodSelector, Scope};
use crate::model::watched::Object;

pub(crate) fn targets(object: &Object) -> Vec<Target> {
    let own = |selector| Target { selector, owner: Some(object.reference()) };
    let shared = |selector| Target { selector, owner: None };
    match object {
        // Its peers depend on its budget.
        Object::NetworkPolicy(policy) => vec![own(policy.spec.subject.clone())],
        Object::AdminPolicy(_, policy) => {
            let peers = policy.spec.address_selectors().into_iter().map(shared);
            peers.chain([own(policy.spec.subject.clone())]).collect()
        }
        Object::VpcEgressGateway(gateway) => {
            let labels = |selector: &Option<_>| selector.as_ref().map(Labels::from).unwrap_or_default();
            let selectors = gateway.spec.selectors.iter().map(|selector| PodSelector {
                scope: Scope::Namespaces(labels(&selector.namespace_selector)),
                labels: labels(&selector.pod_selector),
                ..PodSelector::all()
            });
            selectors.map(own).collect()
        }
        Object::EgressIp(egress) => {
            EgressSettings::in_effect(egress).map(|settings| own(settings.pods)).into_iter().collect()
        }
        _ => Vec::new(),
    }
}
