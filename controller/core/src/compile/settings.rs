//! Reports the added fields, and their annotations, that have no effect.

use super::build::rows;
use super::service::pools::Pool;
use crate::compile::view::View;
use crate::model::compiled::Facts;
use crate::model::settings::{PoolSettings, Setting, access, route_filters};
use crate::model::validate;
use crate::model::watched::Object;

/// What the API server fills in for `minRX`, `minTX` and `multiplier`.
const DEFAULT_BFD_TIMERS: [i32; 3] = [1000, 1000, 3];

pub(super) fn check(view: &dyn View, object: &Object, facts: &mut Facts) {
    let mut warnings = Vec::new();
    match object {
        Object::Subnet(_) | Object::IpPool(_) => warnings = of_pool(view, object),
        Object::SecurityGroup(group) => warnings = of_names(&access::group_namespaces(group)),
        Object::EvpnConf(conf) => warnings = of_names(&access::evpn_vpcs(conf)),
        Object::BgpConf(conf) => {
            let filters = route_filters::of(&conf.meta, &conf.spec.route_filters);
            warnings.extend(filters.iter().filter_map(Setting::conflict));
            warnings.extend(of_names(&access::bgp_vpcs(conf)));
            warnings.extend(access::bgp_nodes(conf).conflict());
            if conf.spec.password_secret_ref.is_some() && !conf.spec.password.is_empty() {
                warnings.push("spec.password has no effect, because passwordSecretRef is set".into());
            }
        }
        Object::VpcNatGateway(gateway) => {
            let spec = &gateway.spec;
            let bfd = &spec.bfd;
            warnings.extend(of_bfd(bfd.enabled, [bfd.min_rx, bfd.min_tx, bfd.multiplier]));

            let filters = route_filters::of(&gateway.meta, &spec.route_filters);
            warnings.extend(filters.iter().filter_map(Setting::conflict));
            if spec.bgp_password_secret_ref.is_some() && !spec.bgp_speaker.password.is_empty() {
                warnings.push(
                    "spec.bgpSpeaker.password has no effect, because bgpPasswordSecretRef is set".into(),
                );
            }
        }
        Object::VpcEgressGateway(gateway) => {
            let bfd = &gateway.spec.bfd;
            warnings.extend(of_bfd(bfd.enabled, [bfd.min_rx, bfd.min_tx, bfd.multiplier]));
        }
        Object::Vpc(vpc) => {
            let mode = vpc.spec.access.vpc_namespaces.as_deref();
            if mode.is_some_and(|mode| mode.trim().eq_ignore_ascii_case("warn")) {
                warnings.push(
                    "spec.access.vpcNamespaces has no effect: a Vpc's namespaces is always enforced".into(),
                );
            }
        }
        _ => {}
    }
    if let Some(message) = validate::summary(&warnings) {
        rows::warning(facts, &object.reference(), &object.meta().uid, rows::NO_EFFECT, &message);
    }
}

/// A timer that is absent is 0.
fn of_bfd(enabled: bool, timers: [i32; 3]) -> Option<String> {
    let is_tuned =
        timers.into_iter().zip(DEFAULT_BFD_TIMERS).any(|(timer, usual)| timer != 0 && timer != usual);
    (is_tuned && !enabled).then(|| "the timers in spec.bfd have no effect without enabled: true".to_owned())
}

fn of_names(names: &Setting<Vec<String>>) -> Vec<String> {
    names.conflict().into_iter().chain(names.joined_names()).collect()
}

fn of_pool(view: &dyn View, object: &Object) -> Vec<String> {
    let settings = PoolSettings::of(object, false);
    let mut warnings = settings.problems();
    warnings.extend(settings.conflicts());
    warnings.extend(settings.namespaces().joined_names());

    if let Some(modes) = settings.modes().valid() {
        warnings.extend(Pool::new(view, object, modes).and_then(|pool| pool.unsuitable()));
    }

    // Kube-OVN's annotation on a Service can select a Subnet that has no modes.
    let is_selectable = view.config().provider_pools && matches!(object, Object::Subnet(_));
    if settings.lacks_modes() && !is_selectable {
        warnings.push("spec.loadBalancer has no effect without modes; list layer2, bgp or router".into());
    }
    warnings
}
