//! A routed class's part of its unit: it creates segments, and records its settings in them.

use crds::keys;
use crds::routed::{Record, SegmentName};
use ipnet::IpNet;
use serde_json::json;

use super::segment::Segment;
use super::settings::{self, Settings};
use super::{dns, ranges, shared};
use crate::compile::build::report::{self, Outcome, pending, problem};
use crate::compile::build::rows;
use crate::compile::dns::cluster_dns;
use crate::compile::lookup::services;
use crate::compile::view::View;
use crate::model::compiled::{Facts, Fields, Gate, Kind, KubeFact, ObjectRef};
use crate::model::strings::digest;
use crate::model::watched::TenantNetworkClass;

/// Returns whether a new tenant would get all that the class promises. A class that is not routed passes.
pub(in crate::compile) fn compile(view: &dyn View, class: &TenantNetworkClass, facts: &mut Facts) -> Outcome {
    let Some(settings) = Settings::of(view, class).transpose()? else { return Ok(()) };

    let record = Record {
        settings: settings.routed.clone(),
        nameservers: cluster_dns::nameservers(view),
        service_cidrs: services::cidrs(view).into_iter().collect(),
    };
    let record = json!(record).to_string();

    let segments: Vec<_> = Segment::all(view).filter(|segment| segment.class == &*class.meta.name).collect();
    for segment in &segments {
        let annotations =
            Fields::Annotations([(keys::ROUTED_SETTINGS.into(), Some(record.as_str().into()))].into());
        let labels = Fields::Labels([(keys::ROUTED_CLASS_LABEL.into(), class.meta.name.clone())].into());
        for fields in [annotations, labels] {
            rows::kube(facts, &segment.reference(), &segment.meta.uid, Gate::Now, fields);
        }
    }

    report::readable(view, &[Kind::IpPool])?;
    let has_room = |it: &Segment<'_>| it.used(view) < it.capacity() && !it.is_crowded(view);
    match segments.iter().find(|it| settings.covers(it) && has_room(it)) {
        Some(open) => report::subnet(view, open.name())?,
        None => return add_segment(view, &settings, &record, facts),
    };
    settings.routed.shared_services.iter().try_for_each(|entry| shared::find(view, entry).map(drop))?;
    dns::state(view)
}

fn add_segment(view: &dyn View, settings: &Settings<'_>, record: &str, facts: &mut Facts) -> Outcome {
    let Some(nets) = ranges::next_segment(view, settings) else {
        return problem(
            "RangeExhausted",
            "routed.cidrs has no block left that no tenant, Subnet, Service range or older class uses; add a range",
        );
    };

    pending(format!("creating Subnet {}", create_segment(view, settings, &nets, record, facts)))
}

/// Returns its name.
pub(super) fn create_segment(
    view: &dyn View,
    settings: &Settings<'_>,
    nets: &[IpNet],
    record: &str,
    facts: &mut Facts,
) -> String {
    let class = &settings.class.meta.name;
    let cidrs = nets.iter().map(IpNet::to_string).collect::<Vec<_>>().join(",");
    let name = SegmentName::format(class, settings.block_bits, &digest(&cidrs));
    let body = json!({
        "apiVersion": crds::API_VERSION, "kind": "Subnet",
        "metadata": {
            "name": name, "finalizers": [keys::FINALIZER],
            "labels": { keys::ROUTED_CLASS_LABEL: class }, "annotations": { keys::ROUTED_SETTINGS: record },
        },
        // ACLs decide what may leave. A shared Service can have endpoints outside the cluster.
        "spec": {
            "vpc": view.config().cluster_router, "cidrBlock": cidrs,
            "natOutgoing": true, "enableLb": true, "disableInterConnection": true,
        },
    });

    let object = ObjectRef::cluster(Kind::Subnet, &*name);
    facts.kube.push(KubeFact { object, uid: None, gate: Gate::Now, fields: Fields::Created(body) });
    name
}

/// Deletes a segment that has no blocks and will get none.
pub(in crate::compile) fn collect_segment(view: &dyn View, name: &str, facts: &mut Facts) {
    let Some(segment) = Segment::named(view, name) else { return };

    let class = view.stores().named::<TenantNetworkClass>(segment.class);
    let is_wanted = match class.and_then(|class| Settings::of(view, class)) {
        Some(Ok(settings)) => settings.covers(&segment),
        Some(Err(_)) => true,
        None => false,
    };
    if !is_wanted
        && segment.used(view) == 0
        && report::readable(view, &[Kind::TenantNetworkClass, Kind::IpPool]).is_ok()
    {
        rows::kube(facts, &segment.reference(), &segment.meta.uid, Gate::Now, Fields::Absent);
    }
}

/// The ranges of all routed classes.
pub(in crate::compile) fn all_ranges(view: &dyn View) -> Vec<IpNet> {
    let classes = view.stores().list::<TenantNetworkClass>();
    classes.flat_map(|class| &class.spec.routed).flat_map(|routed| settings::cidrs(&routed.cidrs)).collect()
}
