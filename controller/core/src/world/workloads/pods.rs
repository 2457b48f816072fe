//! Pod and namespace updates.

use std::sync::Arc;

use crds::{keys, names, net};

use super::backups;
use crate::ipam::Prefix;
use crate::model::config::Config;
use crate::model::projected::PodView;
use crate::model::watched::{Meta, Namespace, Pod};
use crate::world::{ReadKey, Stored, World, project};

/// The CIDRs with which the daemon has configured a pod's interfaces.
fn prefixes(config: &Config, pod: &Meta, view: &PodView) -> Vec<Prefix> {
    let base = view.machine(config).unwrap_or(&pod.name);
    let mut prefixes = Vec::new();
    for (key, text) in pod.annotations.iter() {
        let Some(provider) = key.strip_suffix(".kubernetes.io/cidr") else { continue };
        let port: Arc<str> = names::pod_port(base, &pod.namespace, provider).into();
        prefixes.extend(
            net::parse_dual_cidrs(text).unwrap_or_default().iter().map(|net| (net.trunc(), port.clone())),
        );
    }
    prefixes
}

impl World {
    pub(in crate::world) fn set_pod(&mut self, unix_s: i64, pod: Arc<Pod>) {
        let (namespace, name) = (pod.meta.namespace.clone(), pod.meta.name.clone());
        let mut view = project::pod(&pod, unix_s, self.config.keep_vm_ip);
        view.previous_ips = project::previous_ips(&pod, &self.config.previous_pod_cidrs);
        view.networks |= self.config.secondary;
        view.networks |= self.port_taken(&namespace, view.machine(&self.config).unwrap_or(&name)).is_some();
        let old = self.stored_pod(&namespace, &name).map(|s| (s.view.clone(), s.object.meta.deleting_at));
        let answers = |pod: &Pod| pod.meta.annotations.get(keys::AAPS).cloned();
        let before = self.stored_pod(&namespace, &name).and_then(|s| answers(&s.object));
        let now = answers(&pod);
        if let Some(at) = old.as_ref().and_then(|(_, at)| *at) {
            self.intake.set_grace(&namespace, &name, at, false);
        }
        if let Some(at) = pod.meta.deleting_at.filter(|_| view.wants_network) {
            self.intake.set_grace(&namespace, &name, at, true);
        }
        self.emit_security_change(&pod);
        let former =
            self.stored_pod(&namespace, &name).map(|it| prefixes(&self.config, &it.object.meta, &it.view));
        let current = prefixes(&self.config, &pod.meta, &view);
        if former.as_ref() != Some(&current) {
            self.ipam.replace_prefixes(&former.unwrap_or_default(), current);
        }
        let stored = self.stored_pod(&namespace, &name);
        if stored.is_some_and(|stored| backups::is_withdrawn(&stored.object.meta, &pod.meta)) {
            self.allocations.retry_refused();
        }
        let same = old.as_ref().is_some_and(|(old, _)| **old == view);
        let view = match old {
            Some((old, _)) if same => old,
            _ => Arc::new(view),
        };
        self.providers.note_agent(&namespace, &name, Some(&pod));
        self.pods.entry(namespace.clone()).or_default().insert(name.clone(), Stored { object: pod, view });
        self.note_vm(&namespace, &name);
        self.project_interfaces(&namespace, &name);
        self.note_port_vips(&namespace, &name);
        if !same {
            self.changed.insert(ReadKey::Pod(namespace.clone(), name.clone()));
            self.want_pod(&namespace, &name);
        }
        if before.is_some() || now.is_some() {
            self.note_answering(&namespace, &name, before.as_deref(), now.as_deref());
        }
    }

    pub(in crate::world) fn remove_pod(&mut self, namespace: &Arc<str>, name: &Arc<str>) {
        let Some(pods) = self.pods.get_mut(namespace) else { return };
        let Some(stored) = pods.remove(name) else { return };
        if pods.is_empty() {
            self.pods.remove(namespace);
        }
        self.ipam.replace_prefixes(&prefixes(&self.config, &stored.object.meta, &stored.view), Vec::new());
        if let Some(at) = stored.object.meta.deleting_at {
            self.intake.set_grace(namespace, name, at, false);
        }
        self.providers.note_agent(namespace, name, None);
        self.changed.insert(ReadKey::Pod(namespace.clone(), name.clone()));
        self.project_interfaces(namespace, name);
        self.note_port_vips(namespace, name);
        self.want_pod(namespace, name);
        // The calls above find a VM's ports through its pod. So a pod joins its VM first, and leaves it last.
        self.note_vm(namespace, name);
        if let Some(answering) = stored.object.meta.annotations.get(keys::AAPS) {
            self.note_answering(namespace, name, Some(&**answering), None);
        }
    }

    pub(in crate::world) fn set_namespace(&mut self, namespace: Arc<Namespace>) {
        let name = namespace.meta.name.clone();
        let view = (namespace.meta.uid.clone(), namespace.meta.labels.clone());
        let old = self.namespaces.get(&name).map(|s| s.view.clone());
        let known = old.as_ref().is_some_and(|old| old.0 == view.0);
        let pools = |it: &Namespace| it.meta.annotations.get(keys::IP_POOL).cloned();
        if self.namespaces.get(&name).is_some_and(|old| pools(&old.object) != pools(&namespace)) {
            // Restored pods wait for the blocks that it names.
            self.allocations.retry_refused();
        }
        if old.is_some_and(|old| *old == view) {
            if let Some(stored) = self.namespaces.get_mut(&name) {
                stored.object = namespace;
            }
            return;
        }
        self.namespaces.insert(name.clone(), Stored { object: namespace, view: Arc::new(view) });
        if !known {
            self.changed.insert(ReadKey::Namespace(name.clone()));
        }
        self.bind(&name);
    }

    pub(in crate::world) fn stored_pod(&self, namespace: &str, name: &str) -> Option<&Stored<Pod, PodView>> {
        self.pods.get(namespace)?.get(name)
    }
}
