//! Reports the added fields, and their annotations, that have no effect.

use super::rows;
use super::service::pools::Pool;
use crate::compile::view::View;
use crate::model::compiled::Facts;
use crate::model::settings::{PoolSettings, Setting, access, route_filters};
use crate::model::validate;
use crate::model::watched::Object;

pub(super) fn check(view: &dyn View, object: &Object, facts: &mut Facts) {
    let mut warnings = Vec::new();
    match object {
        Object::Subnet(_) | Object::IpPool(_) => warnings = of_pool(view, object),
        Object::SecurityGroup(group) => warnings.extend(access::group_namespaces(group).conflict()),
        Object::EvpnConf(conf) => warnings.extend(access::evpn_vpcs(conf).conflict()),
        Object::BgpConf(conf) => {
            let filters = route_filters::of(&conf.meta, &conf.spec.added.route_filters);
            warnings.extend(filters.iter().filter_map(Setting::conflict));
            warnings.extend(access::bgp_vpcs(conf).conflict());
            warnings.extend(access::bgp_nodes(conf).conflict());
            if conf.spec.added.password_secret_ref.is_some() && !conf.spec.password.is_empty() {
                warnings.push("spec.password has no effect, because passwordSecretRef is set".into());
            }
        }
        Object::VpcNatGateway(gateway) => {
            let spec = &gateway.spec;
            let filters = route_filters::of(&gateway.meta, &spec.added.route_filters);
            warnings.extend(filters.iter().filter_map(Setting::conflict));
            if spec.added.bgp_password_secret_ref.is_some() && !spec.bgp_speaker.password.is_empty() {
                warnings.push(
                    "spec.bgpSpeaker.password has no effect, because bgpPasswordSecretRef is set".into(),
                );
            }
        }
        Object::Vpc(vpc) if vpc.spec.added.access.vpc_namespaces.is_some() => {
            let default = &view.config().cluster_router;
            if vpc.meta.name != *default {
                warnings.push(format!("spec.access.vpcNamespaces has an effect only on Vpc {default}"));
            }
        }
        _ => {}
    }
    if let Some(message) = validate::summary(&warnings) {
        rows::warning(facts, &object.reference(), &object.meta().uid, rows::NO_EFFECT, &message);
    }
}

fn of_pool(view: &dyn View, object: &Object) -> Vec<String> {
    let settings = PoolSettings::of(object, false);
    let mut warnings = settings.problems();
    warnings.extend(settings.conflicts());
    if let Some(modes) = settings.modes().valid() {
        warnings.extend(Pool::new(view, object, modes).and_then(|pool| pool.unsuitable()));
    }
    warnings
}
