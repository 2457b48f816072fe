//! The objects that a migration writes and removes, and those that a rollback restores.

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::checks;
use super::installation::{CENTRAL, Installation, LEASE};
use super::order::Order;
use crate::cluster::{Api, is_recreated};
use crate::util::object::{env, find, id, kind};

/// Kube-OVN's components that carry no traffic. The webhook's registration goes before its server.
pub(super) const LEFTOVERS: [&str; 8] = [
    "ValidatingWebhookConfiguration/kube-ovn-webhook",
    "Deployment/kube-ovn-webhook",
    "Service/kube-ovn-webhook",
    "DaemonSet/kube-ovn-pinger",
    "Service/kube-ovn-pinger",
    "Deployment/kube-ovn-monitor",
    "Service/kube-ovn-monitor",
    "Deployment/ovn-ic-controller",
];

/// Permissions that Kube-OVN's pods need until the last node is switched.
const OLD_PERMISSIONS: [&str; 4] = [
    "ClusterRoleBinding/ovn-ovs",
    "ClusterRole/system:ovn-ovs",
    "RoleBinding/kube-ovn-cni-secret-reader",
    "Role/secret-reader-ovn-ipsec",
];

/// Permissions that the leftovers share with components that are left running.
const SHARED_PERMISSIONS: [&str; 3] =
    ["ClusterRoleBinding/kube-ovn-app", "RoleBinding/kube-ovn-app", "ClusterRole/system:kube-ovn-app"];

/// Fixed before the first write, so that resuming and rolling back do not depend on a half-switched cluster.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Plan {
    pub(super) values: Value,
    /// The Helm release that may take over Weir's objects.
    pub(super) release: String,
    pub(super) member_nodes: Vec<String>,
    /// Weir's objects.
    pub(super) wanted: Vec<Value>,
    /// Kube-OVN's objects of the same names.
    pub(super) replaced: Vec<Value>,
    pub(super) leftovers: Vec<Value>,
    pub(super) old_permissions: Vec<Value>,
    pub(super) release_records: Vec<Value>,
    #[serde(default)]
    pub(super) order: Order,
}

/// The plan's objects by what happens to them.
#[derive(Debug, Default, Serialize)]
pub(super) struct Changes {
    pub(super) create: Vec<String>,
    pub(super) update: Vec<String>,
    pub(super) recreate: Vec<String>,
    pub(super) remove: Vec<String>,
}

impl Plan {
    pub(super) fn new(found: &Installation, values: Value, namespace: &str, release: &str) -> Result<Self> {
        // The stored values stay as they are, so that Helm adds the policies once the cluster has their kind.
        let mut rendered = values.clone();
        rendered["admissionPolicy"] = json!({"enabled": found.serves_admission_policies});
        let mut wanted = crate::manifests::objects(&rendered, namespace).context("invalid chart values")?;
        for object in &mut wanted {
            // Helm adopts objects that are marked as its release's.
            let is_definition = kind(object) == "CustomResourceDefinition";
            let metadata = &mut object["metadata"];
            metadata["labels"]["app.kubernetes.io/managed-by"] = "Helm".into();
            metadata["annotations"]["meta.helm.sh/release-name"] = release.into();
            metadata["annotations"]["meta.helm.sh/release-namespace"] = namespace.into();
            if is_definition {
                metadata["annotations"]["helm.sh/resource-policy"] = "keep".into();
            }
        }
        let existing = |id: &str| find(&found.objects, id).map(restorable);
        let mut leftovers: Vec<_> = LEFTOVERS.into_iter().filter_map(existing).collect();
        for service in leftovers.iter_mut().filter(|object| object["spec"]["clusterIP"] != "None") {
            // Another Service may get the address before a rollback.
            remove(service, "/spec", &["clusterIP", "clusterIPs"]);
        }
        let mut permissions = OLD_PERMISSIONS.to_vec();
        if checks::components(found).next().is_none() {
            permissions.extend(SHARED_PERMISSIONS);
        }
        permissions.retain(|id| find(&wanted, id).is_none());
        Ok(Self {
            values,
            release: release.to_owned(),
            member_nodes: found.member_nodes(),
            replaced: wanted.iter().filter_map(|object| existing(&id(object))).collect(),
            wanted,
            leftovers,
            old_permissions: permissions.into_iter().filter_map(existing).collect(),
            release_records: found.release_records.iter().map(restorable).collect(),
            order: Order::default(),
        })
    }

    /// One of Weir's objects.
    pub(super) fn new_object(&self, id: &str) -> Result<&Value> {
        find(&self.wanted, id).with_context(|| format!("the plan lacks Weir's {id}"))
    }

    /// The DaemonSet `ovn-ipsec`, if tunnels are encrypted.
    pub(super) fn ipsec(&self) -> Option<&Value> {
        find(&self.wanted, &format!("DaemonSet/{}", crate::cluster::workloads::IPSEC))
    }

    /// Whether Kube-OVN's databases do without TLS.
    pub(super) fn starts_plain(&self) -> Result<bool> {
        Ok(env(self.old_object(CENTRAL)?, "ENABLE_SSL") != Some("true"))
    }

    /// One of Kube-OVN's objects.
    pub(super) fn old_object(&self, id: &str) -> Result<&Value> {
        find(&self.replaced, id).with_context(|| format!("the plan lacks Kube-OVN's {id}"))
    }

    /// Weir's objects that a rollback deletes. CRDs stay, because deleting one deletes its objects. So does
    /// the IPsec CA, which is Kube-OVN's.
    pub(super) fn added(&self) -> Vec<Value> {
        let is_new = |object: &&Value| find(&self.replaced, &id(object)).is_none();
        let added = self.wanted.iter().filter(is_new);
        let stays = |object: &Value| {
            kind(object) == "CustomResourceDefinition"
                || id(object) == format!("Secret/{}", crds::ipsec::SECRET)
        };
        added.filter(|object| !stays(object)).cloned().collect()
    }

    pub(super) fn changes(&self) -> Changes {
        let mut changes = Changes::default();
        for object in &self.wanted {
            let list = match find(&self.replaced, &id(object)) {
                None => &mut changes.create,
                Some(_) if is_recreated(object) => &mut changes.recreate,
                Some(_) => &mut changes.update,
            };
            list.push(id(object));
        }
        let removed = self.release_records.iter().chain(&self.leftovers).chain(&self.old_permissions);
        changes.remove = removed.map(id).collect();
        changes
    }

    /// Has the API server check the plan's writes, and that a rollback can create the originals again.
    pub(super) fn dry_run(&self, api: &Api, helper: Value) -> Result<()> {
        let recreated: Vec<_> = self.replaced.iter().filter(|object| is_recreated(object)).cloned().collect();
        let deleted = [&recreated[..], &self.leftovers, &self.old_permissions].concat();
        api.dry_run(&deleted, &[&self.wanted[..], &[helper]].concat())?;
        api.dry_run(&self.release_records, &[])?;
        api.run(&["delete", LEASE, "--ignore-not-found", "--dry-run=server"])?;
        api.dry_run(&[], &deleted).context("a rollback would fail")
    }
}

/// An object without the fields that the API server and its controllers assign.
fn restorable(object: &Value) -> Value {
    let mut object = object.clone();
    remove(&mut object, "", &["status"]);
    remove(&mut object, "/metadata", &["uid", "resourceVersion", "generation", "creationTimestamp"]);
    let counters = ["deployment.kubernetes.io/revision", "deprecated.daemonset.template.generation"];
    remove(&mut object, "/metadata/annotations", &counters);
    object
}

fn remove(object: &mut Value, pointer: &str, keys: &[&str]) {
    if let Some(Value::Object(map)) = object.pointer_mut(pointer) {
        map.retain(|key, _| !keys.contains(&key.as_str()));
    }
}

/// A DaemonSet that replaces no pod by itself.
pub(super) fn on_delete(daemon_set: &Value) -> Value {
    let mut daemon_set = daemon_set.clone();
    daemon_set["spec"]["updateStrategy"] = json!({"type": "OnDelete"});
    daemon_set
}
