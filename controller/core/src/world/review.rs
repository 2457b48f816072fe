//! Tries an object that is not stored yet against the accepted specs and the allocations. Nothing changes.

use std::sync::Arc;

use crds::{keys, names};

use super::addresses::allocations::Owner;
use super::addresses::availability::Term;
use super::addresses::ip_requests::{Demand, RequestState, Requested};
use super::addresses::{eips, missing, vips};
use super::subnets::defaults;
use super::subnets::vpcs;
use super::tenants::holders;
use super::workloads::backups;
use super::{World, project};
use crate::ipam::{Choice, Error, Request};
use crate::model::compiled::Kind;
use crate::model::links::Link;
use crate::model::projected::{PodView, nat_port};
use crate::model::reasons::ADDRESS_REPLACED;
use crate::model::review::Severity::{Refusal, Warning};
use crate::model::review::{Finding, Missing};
use crate::model::settings::PoolSettings;
use crate::model::validate::accepted::STAYS_IN_EFFECT;
use crate::model::watched::{Ip, IpPool, Meta, Object, Pod, Subnet};

fn finding(error: &Error) -> Finding {
    match error {
        Error::Exhausted { .. } | Error::PoolExhausted { .. } | Error::ListExhausted { .. } => {
            Warning.of(error)
        }
        Error::Blocked(_) | Error::NoSubnet(_) | Error::NoPool { .. } => Warning.of(error),
        _ => Refusal.of(error),
    }
}

/// The problems that only the world can see.
pub(crate) fn objections(world: &World, object: &Object) -> Vec<Finding> {
    let request = |port: &str| Request { port: port.into(), ..Request::default() };
    let mut found = Vec::new();
    let asked = match object {
        Object::Pod(pod) => return pod_objections(world, pod),
        Object::Subnet(subnet) => return subnet_objections(world, subnet),
        Object::IpPool(pool) => return pool_objections(world, pool),
        Object::Vpc(vpc) => {
            let rejected = vpcs::project(&world.config, vpc, world.vpc(&vpc.meta.name).as_deref()).rejected;
            let suffix = format!(". {STAYS_IN_EFFECT}");
            return Vec::from_iter(rejected.map(|message| Refusal.of(message.trim_end_matches(&suffix))));
        }
        Object::Vip(vip) => {
            found.extend(vips::changed(vip).map(|message| Refusal.of(message)));
            world.vip_request(vip, request(&world.vip_port(vip)))
        }
        Object::OvnEip(eip) => {
            found.extend(world.changed_eip(eip).map(|message| Refusal.of(message)));
            world.eip_request(eip, request(&eips::allocation_name(eip)))
        }
        Object::IptablesEip(eip) => world.nat_request(eip, request(&nat_port(&eip.meta.name))),
        Object::Ip(ip) => {
            found.extend(world.ips.get(&ip.meta.name).and_then(|old| changed_record(old, ip)));
            world.reservation_request(ip).map(Some)
        }
        _ => Ok(None),
    };
    let checked = asked.and_then(|request| request.map_or(Ok(()), |request| world.ipam.check(&request)));
    found.extend(
        checked.err().map(|error| finding(&error).because(missing::of_address(world, object, &error))),
    );
    found
}

fn subnet_objections(world: &World, subnet: &Subnet) -> Vec<Finding> {
    let name = &subnet.meta.name;
    let rejected = world.with_context(true, |around| world.acceptance.try_out(around, subnet));
    let rejected = rejected.map(|(message, awaits_vpc)| match awaits_vpc {
        true => Warning.of(message).because(missing::vpc(world, &subnet.spec.vpc)),
        false => Refusal.of(message),
    });
    let gateway = defaults::normalise(&world.config, name, &subnet.spec).0.gateway;
    let moves = world.subnet_views.get(name).is_some_and(|now| {
        now.spec.gateway.split_terminator(',').any(|old| !gateway.split(',').any(|new| new == old))
    });
    let stranded = (moves && rejected.is_none()).then(|| running_pod(world, name)).flatten().map(|pod| {
        Refusal.of(format!(
            "subnet {name}: pod {pod} would keep the old gateway; delete the subnet's pods first"
        ))
    });
    let settings =
        PoolSettings::of_subnet(subnet, false).problems().into_iter().map(|message| Refusal.of(message));
    rejected.into_iter().chain(stranded).chain(settings).collect()
}

fn pool_objections(world: &World, pool: &IpPool) -> Vec<Finding> {
    let (name, subnet) = (&pool.meta.name, Arc::from(&*pool.spec.subnet));
    let mut others = world.pools.in_ipam.get(&subnet).cloned().unwrap_or_default();
    others.remove(name);
    let severity = match world.subnet_views.get(&subnet) {
        Some(view) if view.invalid.is_none() => Refusal,
        _ => Warning,
    };
    let rejected = world.check_pool(&subnet, pool, &others).err();
    let rejected = rejected.map(|problem| {
        severity.of(format!("IPPool {name}: {problem}")).because(missing::subnet(world, &subnet))
    });
    let settings =
        PoolSettings::of_pool(pool, false).problems().into_iter().map(|message| Refusal.of(message));
    rejected.into_iter().chain(settings).collect()
}

/// What each interface of a new pod would ask for, with its owner.
fn requests_of(world: &World, pod: &Pod) -> Vec<(Owner, Requested)> {
    let (meta, mut all) = (&pod.meta, Vec::new());
    // A request is made only for a pod that has a node.
    let view = PodView { node: "any".into(), ..project::pod(pod, 0, world.config.keep_vm_ip) };
    if !view.wants_network {
        return all;
    }
    let request = |provider: &str| {
        let port =
            names::pod_port(view.machine(&world.config).unwrap_or(&meta.name), &meta.namespace, provider);
        Request { port: port.into(), ..Request::default() }
    };
    let named = view.networks || world.config.secondary;
    let interfaces = named.then(|| world.interfaces_of(meta).0).flatten();
    if interfaces.as_ref().map_or(!world.config.secondary, |interfaces| interfaces.default) {
        let owner = Owner::Pod(meta.namespace.clone(), meta.name.clone());
        all.push((owner, world.pod_request(&view, meta, request(keys::DEFAULT_PROVIDER))));
    }
    for interface in interfaces.iter().flat_map(|interfaces| &interfaces.list) {
        let provider = &interface.provider;
        let owner = Owner::Attachment(meta.namespace.clone(), meta.name.clone(), provider.clone());
        all.push((
            owner,
            world.attachment_request((&view, meta), provider, Some(interface), request(provider)),
        ));
    }
    all
}

fn pod_objections(world: &World, pod: &Pod) -> Vec<Finding> {
    let (namespace, mut found) = (&pod.meta.namespace, Vec::new());
    for (owner, asked) in requests_of(world, pod) {
        let demand = match RequestState::from(asked) {
            RequestState::Demand(demand) => demand,
            // The pod waits for its subnet, which may come later in the same manifest.
            RequestState::Refuse(error @ Error::Blocked(_)) => {
                found.push(Warning.of(error).because(missing::subnet_of_pod(world, &pod.meta, &owner)));
                continue;
            }
            RequestState::Refuse(error) => {
                let vip = pod.meta.annotations.get(keys::VIP).map(|name| name.trim());
                found.push(match vip.filter(|name| error == vips::missing(name)) {
                    Some(name) => Warning.of(error).because(Some(Missing::object(Kind::Vip, name))),
                    None => finding(&error).because(missing::pool(world, &error)),
                });
                continue;
            }
            RequestState::Wait => continue,
        };
        if let Some(replacement) = backups::replacement(world, pod, &owner, &demand.request) {
            found.push(Warning.of(replacement.message));
            continue;
        }
        match world.admit(&owner, demand) {
            RequestState::Demand(demand) => found.extend(address_objections(world, namespace, *demand)),
            RequestState::Refuse(error) => found.push(Warning.of(error)),
            RequestState::Wait => {}
        }
    }
    found
}

fn address_objections(
    world: &World,
    namespace: &Arc<str>,
    Demand { mut request, from }: Demand,
) -> Vec<Finding> {
    if from.is_some() || world.ipam.lease(&request.port).is_some_and(|held| world.fits(held, &request)) {
        return Vec::new();
    }
    if let Err(why) = world.narrow_to(None, &mut request) {
        return vec![Warning.of(why)];
    }
    let mut choices = std::mem::take(&mut request.choices);
    choices.extend(choices.is_empty().then_some(Choice { v4: request.v4, v6: request.v6 }));
    // The Subnet that will serve the namespace instead may come later in the same manifest.
    let has_default_subnet = request.subnets.first() == Some(&world.config.default_ls);
    let errors = choices.iter().filter_map(|choice| {
        (request.v4, request.v6) = (choice.v4, choice.v6);
        world.ipam.check(&request).err()
    });
    // The holder may be a predecessor: a pod that is terminating, or one whose address is retained.
    let passes = |holder: &str| match world.allocations.wanted.get(holder) {
        Some(Owner::Pod(..) | Owner::Attachment(..)) => running(world, holder).is_none(),
        Some(_) => false,
        None => world.ips.get(holder).is_some_and(|ip| ip.spec.namespace == *namespace),
    };
    let lasting = errors.filter(|error| !matches!(error, Error::Conflict { holder, .. } if passes(holder)));
    lasting
        .map(|error| match error {
            Error::OutOfRange { .. } | Error::InvalidFamily { .. } if has_default_subnet => Warning.of(error),
            _ => finding(&holders::hide(world, namespace, error)),
        })
        .collect()
}

/// For each interface of a new pod, the alternatives for its node.
pub(crate) fn node_requirements(world: &World, pod: &Pod) -> Vec<Vec<Term>> {
    let terms = |(owner, asked): (Owner, Requested)| {
        let (mut request, from) = asked.ok()??;
        if let Some(replacement) = backups::replacement(world, pod, &owner, &request) {
            request.mac = None;
            if replacement.reason == ADDRESS_REPLACED {
                (request.v4, request.v6) = (None, None);
            }
        }
        let RequestState::Demand(mut demand) = world.admit(&owner, Box::new(Demand { request, from })) else {
            return None;
        };
        if world.ipam.lease(&demand.request.port).is_none() {
            world.narrow_to(None, &mut demand.request).ok()?;
        }
        Some(world.node_terms(&demand.request))
    };
    requests_of(world, pod).into_iter().filter_map(terms).collect()
}

/// The pod that has a port, unless it or its namespace is being deleted.
fn running<'a>(world: &'a World, port: &str) -> Option<&'a Meta> {
    let owner = world.allocations.wanted.get(port);
    let pod =
        world.owner_meta(owner.filter(|owner| matches!(owner, Owner::Pod(..) | Owner::Attachment(..)))?)?;
    let namespace = &world.namespaces.get(&pod.namespace)?.object.meta;
    (pod.deleting_at.is_none() && namespace.deleting_at.is_none()).then_some(pod)
}

/// A user's pod that runs in a subnet. Generated pods end with the objects that they run for.
fn running_pod(world: &World, subnet: &str) -> Option<String> {
    let ports = world.ipam.holders(subnet, usize::MAX);
    let mut pods = ports.iter().filter_map(|port| running(world, port));
    let pod = pods.find(|pod| !pod.labels.contains_key(keys::OWNER_UID_LABEL))?;
    Some(format!("{}/{}", pod.namespace, pod.name))
}

/// Why an object should not be deleted yet.
pub(crate) fn deletion_objection(world: &World, object: &Object) -> Option<Finding> {
    let name = &object.meta().name;
    let user = |kinds: &[Kind], link: Link| {
        let mut users = kinds.iter().flat_map(|kind| world.stores().linked_objects(*kind, link.clone()));
        Some(users.find(|user| user.meta().deleting_at.is_none())?.reference().to_string())
    };
    let pod = |subnet: &Arc<str>| running_pod(world, subnet).map(|pod| format!("Pod {pod}"));
    let user = match object.kind() {
        _ if object.meta().deleting_at.is_some() => None,
        Kind::Subnet => pod(name),
        Kind::Vpc => world.vpc_subnets(name).iter().find_map(pod),
        Kind::VpcNatGateway => user(&[Kind::IptablesEip], Link::Gateway(name.clone())),
        Kind::IptablesEip => user(
            &[Kind::IptablesFipRule, Kind::IptablesDnatRule, Kind::IptablesSnatRule],
            Link::Eip(name.clone()),
        ),
        _ => None,
    }?;
    Some(Warning.of(format!("{} is in use by {user}; delete its users first", object.reference())))
}

/// An IP object records an allocation, which an edit does not move.
fn changed_record(old: &Ip, new: &Ip) -> Option<Finding> {
    let fields = |ip: &Ip| {
        let spec = ip.spec.clone();
        [
            ("subnet", spec.subnet),
            ("namespace", spec.namespace),
            ("podName", spec.pod_name),
            ("podType", spec.pod_type),
            ("v4IpAddress", spec.v4_ip_address),
            ("v6IpAddress", spec.v6_ip_address),
            ("macAddress", spec.mac_address),
        ]
    };
    let ((field, _), _) =
        fields(old).into_iter().zip(fields(new)).find(|(old, new)| !old.1.is_empty() && old != new)?;
    Some(Refusal.of(format!("IP {}: spec.{field} cannot change; recreate the object", new.meta.name)))
}
