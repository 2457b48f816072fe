//! The accepted settings of a link, and the checks that need no VPC.

use crds::spec::{ServiceLink, VpcFields};

use super::{clients, dns, placement, shared};
use crate::compile::report::{Outcome, found, invalid, problem};
use crate::compile::rows::NOT_YET;
use crate::compile::view::View;
use crate::model::compiled::{Kind, ObjectRef};
use crate::model::validate::accepted;
use crate::model::watched::{Object, Parsed, ServiceSpec, Vpc};

/// A Vpc and its added fields in effect.
pub(in crate::compile) fn of<'a>(view: &'a dyn View, name: &str) -> Option<(&'a Vpc, VpcFields)> {
    let Object::Vpc(vpc) = view.stores().object(&ObjectRef::cluster(Kind::Vpc, name))? else { return None };
    let fields = match view.vpc(name)?.rejected {
        Some(_) => accepted::added(vpc.status.accepted_spec.as_ref()),
        None => vpc.spec.added.clone(),
    };
    Some((vpc, fields))
}

/// Checks the settings of a class.
pub(in crate::compile) fn check(view: &dyn View, settings: &ServiceLink) -> Outcome {
    check_cluster(view)?;
    clients::check(&settings.export_to)?;
    settings.dns.iter().try_for_each(|dns| dns::check(view, dns))?;
    settings.shared_services.iter().try_for_each(|entry| shared::find(view, entry).map(drop))?;
    placement::check(view, settings)
}

pub(super) fn check_cluster(view: &dyn View) -> Outcome {
    if view.config().secondary {
        return invalid(
            "serviceLink does not work while Weir is a secondary CNI; pods use the primary network",
        );
    }
    if !view.has_column("NAT", "match") {
        return problem(NOT_YET, "serviceLink needs OVN 24.09 or newer");
    }
    if !view.config().enable_lb {
        return invalid("serviceLink does not work with --enable-lb=false");
    }
    Ok(())
}

/// The Service that an entry of `field` names.
pub(super) fn service<'a>(view: &'a dyn View, field: &str, entry: &str) -> Outcome<&'a Parsed<ServiceSpec>> {
    match reference(entry) {
        Some((namespace, name)) => found(view.stores().find(namespace, name), "Service", entry.trim()),
        None => invalid(format!("{field}: {entry:?} is not of the form NAMESPACE/NAME")),
    }
}

/// Parses `NAMESPACE/NAME`.
pub(super) fn reference(entry: &str) -> Option<(&str, &str)> {
    entry.trim().split_once('/').filter(|(namespace, name)| is_label(namespace) && is_label(name))
}

/// Whether the text is a DNS label in lower case.
pub(super) fn is_label(text: &str) -> bool {
    (1..=63).contains(&text.len())
        && text.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-')
}
