//! The addresses that a LoadBalancer Service had, which a backup keeps in an annotation.
//!
//! A user can write it, so it only says which of the addresses that the Service could ask for it prefers.

use std::net::IpAddr;
use std::sync::Arc;

use crds::keys;
use crds::net::Family;

use super::Service;
use super::load_balancer::{Choice, NOT_ALLOCATED, dual};
use super::pools::Pool;
use crate::compile::build::report::{Outcome, problem};
use crate::compile::build::rows;
use crate::model::compiled::{Fields, Gate};
use crate::model::links::Link;
use crate::model::owner::GeneratedFor;
use crate::model::reasons::ADDRESS_REPLACED;
use crate::model::watched::{ASSIGNED_ADDRESSES, Ingress, LoadBalancer, Vip};

impl Service<'_> {
    /// The recorded addresses of the families that the Service's status lacks.
    pub(super) fn former(&self, asked: &LoadBalancer) -> Vec<IpAddr> {
        let is_shown =
            |family| asked.ingress.iter().filter_map(|it| it.ip).any(|ip| Family::of(&ip) == family);
        let is_lacking = |family| self.families().any(|own| own == family) && !is_shown(family);
        self.spec.assigned.iter().filter(|ip| is_lacking(Family::of(ip))).collect()
    }

    /// Whether one of them is free in a pool.
    pub(super) fn has_former_address_in(&self, asked: &LoadBalancer, pool: &Pool<'_>) -> bool {
        let is_free =
            |ip| pool.contains(self.view, ip, false) && self.view.holder(&pool.subnet_name, ip).is_none();
        self.former(asked).into_iter().any(is_free)
    }

    /// Waits while the Vip of a deleted Service holds one of them. A backup may have brought that Vip back too.
    pub(super) fn await_former(&self, asked: &LoadBalancer) -> Outcome {
        let view = self.view;
        let is_leftover = |vip: &Arc<Vip>, ip| {
            let holder = view.holder(&vip.spec.subnet, ip);
            GeneratedFor::of(&vip.meta).is_some_and(|owner| view.stores().owner(&owner).is_none())
                && view.vip(&vip.meta.name).is_some_and(|state| holder.as_ref() == Some(&state.port))
        };
        let is_awaited =
            |ip: &IpAddr| view.stores().linked::<Vip>(Link::Address(*ip)).any(|vip| is_leftover(vip, *ip));

        match self.former(asked).into_iter().find(is_awaited) {
            Some(ip) => problem(NOT_ALLOCATED, format!("its former address {ip} is still being released")),
            None => Ok(()),
        }
    }

    /// Reports the recorded addresses that the Service is about to lose, unless it asks for others.
    pub(super) fn report_replaced(&mut self, asked: &LoadBalancer, choice: &Choice<'_>) {
        let is_lost = |ip: &IpAddr| {
            asked.ips.is_empty()
                && choice.pool.has(Family::of(ip))
                && choice.ips.iter().all(|kept| kept != *ip)
        };
        for ip in self.former(asked).into_iter().filter(is_lost) {
            let message = format!(
                "the Service gets another address, since its former one, {ip}, is taken or in no pool that it may use; \
                 to return to it, correct that and set the annotation {}",
                keys::LOAD_BALANCER_IPS
            );
            self.report(ADDRESS_REPLACED, &message);
        }
    }

    /// Records the addresses of the status. A family that has none at the moment keeps its record.
    pub(super) fn record(&mut self, ingress: &[Ingress]) {
        let kept = self.spec.assigned.iter().filter(|ip| self.families().any(|own| own == Family::of(ip)));
        let ips = dual(ingress.iter().filter_map(|it| it.ip).chain(kept));
        if ips != self.spec.assigned {
            self.write_record((!ips.is_empty()).then(|| ips.to_string().into()));
        }
    }

    /// Removes the record from a Service that is no LoadBalancer any more.
    pub(super) fn forget_former(&mut self) {
        if !self.spec.assigned.is_empty() {
            self.write_record(None);
        }
    }

    fn write_record(&mut self, text: Option<Arc<str>>) {
        let fields = Fields::Annotations([(ASSIGNED_ADDRESSES.into(), text)].into());
        rows::kube(&mut self.facts, &self.object, &self.spec.uid, Gate::Committed, fields);
    }
}
