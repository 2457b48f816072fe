//! The addresses of an EgressIP.
//!
//! Each is held by a generated Vip, which also tells the nodes what to announce and translate. A family has two Vip
//! names, so that its address stays in effect until a new one is allocated and no other host has answered for it.

use std::net::IpAddr;
use std::sync::Arc;

use crds::keys;
use crds::net::{self, Family};
use serde_json::json;

use super::Egress;
use crate::compile::build::acl::FAMILIES;
use crate::compile::build::generated::Generated;
use crate::compile::build::report::{self, Outcome, conflict, invalid, pending, problem};
use crate::compile::external::{layer2, steering};
use crate::compile::service::pools::{self, Pool};
use crate::compile::view::View;
use crate::model::compiled::{Facts, Kind, ObjectRef};
use crate::model::projected::{Allocation, AllocationStatus};
use crate::model::settings::Modes;
use crate::model::watched::Vip;

#[derive(Clone)]
struct Address<'a> {
    vip: String,
    family: Family,
    pool: Pool<'a>,
    /// The allocated address, or else the requested one.
    ip: Option<IpAddr>,
    in_effect: bool,
}

pub(super) struct Addresses<'a> {
    all: Vec<Address<'a>>,
    /// The nodes that check those that are not in effect yet.
    probers: Vec<Arc<str>>,
    /// Whether those in effect are what the spec asks for.
    pub(super) outcome: Outcome,
    /// Why it does not get an address that it had.
    pub(super) replaced: Vec<String>,
}

impl<'a> Addresses<'a> {
    pub(super) fn choose(egress: &Egress<'a>) -> Self {
        let existing = existing(egress);
        let mut all: Vec<_> = existing.iter().filter(|address| address.in_effect).cloned().collect();
        let mut probers = Vec::new();

        let mut replaced = Vec::new();
        let outcome = wanted(egress, &existing, &mut replaced).and_then(|wanted| {
            let new: Vec<_> = wanted.iter().filter(|address| !address.in_effect).collect();
            all.extend(new.iter().copied().cloned());
            for address in &new {
                allocation(egress.view, &address.vip)?;
            }

            let unchecked =
                new.iter().find(|it| it.ip.is_some_and(|ip| !layer2::is_found_free(egress.view, ip)));
            if let Some(nodes) =
                unchecked.and_then(|it| layer2::probers(egress.view, &it.pool.subnet_name, &egress.meta.uid))
            {
                probers = nodes;
                return pending("the nodes are checking that no other host has the address");
            }

            all = wanted.into_iter().map(|address| Address { in_effect: true, ..address }).collect();
            Ok(())
        });
        Self { all, probers, outcome, replaced }
    }

    fn in_effect(&self) -> impl Iterator<Item = &Address<'a>> {
        self.all.iter().filter(|address| address.in_effect)
    }

    /// The pool of those in effect.
    pub(super) fn pool(&self) -> Option<&Pool<'a>> {
        self.in_effect().next().map(|address| &address.pool)
    }

    /// Those in effect.
    pub(super) fn ips(&self) -> Vec<IpAddr> {
        self.in_effect().filter_map(|address| address.ip).collect()
    }

    /// States the Vips. They have the form of a LoadBalancer Service's, so the nodes announce them alike.
    pub(super) fn state(
        &self,
        egress: &Egress<'_>,
        hop_mac: &str,
        nodes: &[Arc<str>],
        generated: &mut Generated<'_>,
        facts: &mut Facts,
    ) -> Outcome {
        for Address { vip, family, pool, ip, in_effect } in &self.all {
            let annotations = json!({
                keys::EGRESS_IP: egress.meta.name,
                keys::EGRESS_HOP: if *in_effect { hop_mac } else { "" },
                keys::IP_POOL: report::text(pool.ip_pool()),
                keys::IP_FAMILY: keyword(*family),
                keys::LOAD_BALANCER: "layer2",
                keys::LOAD_BALANCER_INTERFACE: pool.settings.interface().valid().unwrap_or_default(),
                keys::LAYER2_NODES: report::text(in_effect.then(|| nodes.join(","))),
                keys::LAYER2_PROBERS: report::text((!in_effect).then(|| self.probers.join(","))),
            });
            let field = if *family == Family::V4 { "v4ip" } else { "v6ip" };
            let body = json!({
                "metadata": { "labels": { keys::LOAD_BALANCER_LABEL: "true" }, "annotations": annotations },
                "spec": { "subnet": pool.subnet_name, field: report::text(*ip) },
            });
            generated.apply(facts, ObjectRef::cluster(Kind::Vip, vip.as_str()), body)?;
        }
        Ok(())
    }
}

/// The addresses of a Vip, or why it has none.
pub(super) fn allocation(view: &dyn View, name: &str) -> Outcome<Arc<Allocation>> {
    let vip = view.vip(name).filter(|vip| !vip.deleting);
    if let Some(allocation) = vip.as_ref().and_then(|vip| vip.lease.clone()) {
        return Ok(allocation);
    }
    match vip.map(|vip| view.lease(&vip.port)) {
        Some(AllocationStatus::Refused(reason, message)) => problem(&reason, &*message),
        _ => pending(format!("allocating the address of Vip {name}")),
    }
}

fn keyword(family: Family) -> &'static str {
    if family == Family::V4 { "ipv4" } else { "ipv6" }
}

fn vip_names(egress: &Egress<'_>, family: Family) -> [String; 2] {
    ["a", "b"].map(|letter| egress.vip_name(&format!("{}-{letter}", keyword(family))))
}

/// The addresses that the Vips hold, except those that another host has.
fn existing<'a>(egress: &Egress<'a>) -> Vec<Address<'a>> {
    let view = egress.view;
    let read = |name: String, family| {
        let ip = allocation(view, &name).ok()?.ips().next()?;
        let vip = view.stores().named::<Vip>(&name)?;
        let pool = pools::of_vip(view, &vip.meta, &vip.spec.subnet.as_str().into())?;
        let in_effect = vip.meta.annotations.get(keys::EGRESS_HOP).is_some_and(|mac| !mac.is_empty());

        let is_usable = layer2::conflict(view, ip, in_effect).is_none();
        is_usable.then_some(Address { vip: name, family, pool, ip: Some(ip), in_effect })
    };
    FAMILIES
        .into_iter()
        .flat_map(|family| vip_names(egress, family).map(|name| read(name, family)))
        .flatten()
        .collect()
}

/// One address for each family that both the pool and the cluster have.
fn wanted<'a>(
    egress: &Egress<'a>,
    existing: &[Address<'a>],
    replaced: &mut Vec<String>,
) -> Outcome<Vec<Address<'a>>> {
    let pool = named_pool(egress)?;
    let join = steering::cidrs(egress.view, &egress.view.config().node_switch);

    let mut wanted = Vec::new();
    for family in FAMILIES {
        let requested = egress.settings.requested.iter().find(|ip| Family::of(ip) == family);
        if !pool.has(family) || !join.iter().any(|net| Family::of(&net.addr()) == family) {
            if let Some(ip) = requested {
                return invalid(format!("{} or the cluster lacks the family of {ip}", pool.reference()));
            }
            continue;
        }

        let suitable = existing.iter().filter(|address| {
            address.family == family
                && address.pool.reference() == pool.reference()
                && (requested.is_none() || requested == address.ip)
        });
        wanted.push(match suitable.max_by_key(|address| address.in_effect) {
            Some(address) => address.clone(),
            None if requested.is_none() && existing.iter().all(|address| address.family != family) => {
                request_former(egress, &pool, family, replaced)?
            }
            None => request(egress, &pool, family, requested)?,
        });
    }

    if wanted.is_empty() {
        return invalid(format!("{} has no IP family of the cluster", pool.reference()));
    }
    Ok(wanted)
}

fn named_pool<'a>(egress: &Egress<'a>) -> Outcome<Pool<'a>> {
    let view = egress.view;
    let name = egress.settings.pool.as_str();
    let of_kind = |kind| view.stores().object(&ObjectRef::cluster(kind, name));
    let object = report::found(of_kind(Kind::IpPool).or_else(|| of_kind(Kind::Subnet)), "IPPool", name)?;

    let Some(pool) = Pool::new(view, object, Modes::default()) else {
        return pending(format!("the Subnet of {} does not exist", object.reference()));
    };
    if pool.unsuitable().is_some() {
        return invalid(format!(
            "Subnet {} is an overlay; use a pool in the nodes' network",
            pool.subnet_name
        ));
    }
    Ok(pool)
}

/// Asks for the address in the annotation, which a backup keeps, or else for any.
fn request_former<'a>(
    egress: &Egress<'a>,
    pool: &Pool<'a>,
    family: Family,
    replaced: &mut Vec<String>,
) -> Outcome<Address<'a>> {
    let recorded =
        egress.meta.annotations.get(keys::EGRESS_ASSIGNED).and_then(|it| net::parse_dual_ips(it).ok());
    let Some(former) = recorded.and_then(|ips| ips.iter().find(|ip| Family::of(ip) == family)) else {
        return request(egress, pool, family, None);
    };

    // The Vip of a deleted EgressIP with the same name may still hold the former address.
    let holder = egress.view.holder(&pool.subnet_name, former);
    let is_held = |name: &String| {
        egress.view.vip(name).is_some_and(|vip| vip.deleting && holder.as_ref() == Some(&vip.port))
    };
    if vip_names(egress, family).iter().any(is_held) {
        return pending(format!("its former address {former} is still being released"));
    }

    match request(egress, pool, family, Some(former)) {
        Err(problem) if !problem.is_pending() => {
            let other = request(egress, pool, family, None)?;
            replaced.push(format!(
                "it gets another address instead of its former one: {}; to return to {former}, free it and set \
                 spec.egressIPs",
                problem.message
            ));
            Ok(other)
        }
        outcome => outcome,
    }
}

fn request<'a>(
    egress: &Egress<'a>,
    pool: &Pool<'a>,
    family: Family,
    ip: Option<IpAddr>,
) -> Outcome<Address<'a>> {
    let view = egress.view;
    if !pool.is_open(view) {
        return problem(
            "AcquireAddressFailed",
            format!("{} is closed, invalid or being deleted", pool.reference()),
        );
    }

    if let Some(ip) = ip {
        if !pool.contains(view, ip, false) {
            return invalid(format!("{} does not have the address {ip}", pool.reference()));
        }
        if let Some(message) = layer2::conflict(view, ip, false) {
            return conflict(message);
        }
        if let Some(port) = view.holder(&pool.subnet_name, ip) {
            return conflict(format!("{ip} is in use by {port}"));
        }
    }

    // A Vip's request can change until it has an address.
    let is_free = |name: &String| view.vip(name).is_none_or(|vip| !vip.deleting && vip.lease.is_none());
    let free = vip_names(egress, family).into_iter().filter(is_free);
    match free.min_by_key(|name| view.vip(name).is_none()) {
        Some(vip) => Ok(Address { vip, family, pool: pool.clone(), ip, in_effect: false }),
        None => pending("releasing a former address"),
    }
}
