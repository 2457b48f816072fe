//! Which spec of a Vpc is in effect.

use std::sync::Arc;

use crds::{AddedFields, VpcSpec};

use crate::model::config::Config;
use crate::model::projected::VpcView;
use crate::model::validate::{self, accepted};
use crate::model::watched::Vpc;

pub(in crate::world) fn project(config: &Config, vpc: &Vpc, before: Option<&VpcView>) -> VpcView {
    let (name, requested) = (&vpc.meta.name, VpcView::new(&vpc.meta, &vpc.spec));
    let before = before.filter(|before| before.uid == requested.uid && !before.never_accepted);
    let recorded = || {
        let spec = accepted::restore(vpc.status.accepted_spec.as_ref()?, &vpc.spec)?;
        Some(Arc::new(spec.without_added()))
    };
    // Its router was created by an earlier release, or by Kube-OVN.
    let inherited = || vpc.status.standby.then(|| requested.spec.clone());
    let default = || (*name == config.cluster_router).then(Arc::default);
    let accepted =
        before.map(|before| before.spec.clone()).or_else(recorded).or_else(inherited).or_else(default);
    if accepted.as_ref() == Some(&requested.spec) {
        return requested;
    }
    let problems = validate::vpc::problems(name, &vpc.spec);
    let tolerated = accepted.as_ref().map(|spec| validate::vpc::problems(name, spec)).unwrap_or_default();
    let Some(message) = validate::summary(&validate::added(&problems, &tolerated)) else { return requested };
    match accepted {
        Some(spec) => {
            let message = format!("{message}. {}", accepted::STAYS_IN_EFFECT);
            VpcView { spec, rejected: Some(message.into()), ..requested }
        }
        None => {
            // Pods of its namespaces wait for it; they do not fall back to the default VPC.
            let VpcSpec { namespaces, default_subnet, .. } = vpc.spec.clone();
            let spec = Arc::new(VpcSpec { namespaces, default_subnet, ..VpcSpec::default() });
            VpcView { spec, rejected: Some(message.into()), never_accepted: true, ..requested }
        }
    }
}
