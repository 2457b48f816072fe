//! The leader's webhook configurations. They belong to the ClusterRole that lets it write them, so Kubernetes deletes
//! them when the chart's value is turned off, or the release is rolled back or uninstalled.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use k8s_openapi::ByteString;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::route::Route;
use super::{NAME, TIMEOUT, probe};
use crate::kube::client::{Api, ApiError};
use crate::kube::leader_election::LeaderGuard;

/// The annotation of the configurations that records `--webhook-ordering`.
const ORDERING: &str = "weir.kubeovn.io/ordering";
/// How often a leader checks that it is still registered.
const CHECK: Duration = Duration::from_secs(30);

pub(super) struct Registration {
    pub(super) api: Api,
    pub(super) route: Arc<Route>,
    pub(super) certificate: String,
    /// Whether `--webhook-ordering` asks for a strict order.
    pub(super) configured: Option<bool>,
    /// The choice in effect.
    pub(super) strict: Arc<AtomicBool>,
}

/// A configuration without the annotation comes from a release that knew only the strict order.
fn was_strict(stored: &Value) -> bool {
    !stored.is_null() && stored["metadata"]["annotations"][ORDERING] != "any"
}

fn rule(group: &str, resources: &[&str], operations: &[&str]) -> Value {
    json!({ "apiGroups": [group], "apiVersions": ["v1"], "resources": resources, "operations": operations })
}

impl Registration {
    pub(super) async fn keep(self, leader: LeaderGuard) {
        let mut due = Instant::now();
        loop {
            if !leader.valid() {
                due = Instant::now();
            } else if due <= Instant::now() {
                let Some(result) = leader.while_leading(self.register()).await else { continue };
                due = Instant::now() + if result.is_ok() { CHECK } else { TIMEOUT };
                if let Err(error) = result {
                    warn!(%error, "failed to register the webhook, so objects are not checked on admission");
                }
            }
            sleep(Duration::from_millis(250)).await;
        }
    }

    async fn get(&self, path: &str) -> Result<Value, ApiError> {
        Ok(serde_json::from_slice(&self.api.get(path, TIMEOUT).await?).unwrap_or_default())
    }

    async fn register(&self) -> Result<(), ApiError> {
        let role = self.get(&format!("/apis/rbac.authorization.k8s.io/v1/clusterroles/{NAME}")).await?;
        let owners = json!([{
            "apiVersion": role["apiVersion"], "kind": role["kind"], "name": NAME, "uid": role["metadata"]["uid"],
        }]);
        self.route.reconcile(&self.api, &owners).await?;
        let mut chosen = self.configured;
        for (kind, webhooks) in self.configurations() {
            let path = format!("/apis/admissionregistration.k8s.io/v1/{}s/{NAME}", kind.to_lowercase());
            let stored = super::find(&self.api, &path).await?;
            let strict = *chosen.get_or_insert(was_strict(&stored));
            self.strict.store(strict, Ordering::Relaxed);
            let annotations = json!({ ORDERING: if strict { "strict" } else { "any" } });
            if stored["webhooks"][0]["clientConfig"] != self.client_config()
                || stored["metadata"]["ownerReferences"] != owners
            {
                let body = json!({
                    "apiVersion": "admissionregistration.k8s.io/v1",
                    "kind": kind,
                    "metadata": { "name": NAME, "annotations": annotations, "ownerReferences": owners },
                    "webhooks": webhooks,
                });
                self.api.apply(&path, &body, TIMEOUT).await?;
                info!(kind, "registered the webhook");
            }
        }
        Ok(())
    }

    fn configurations(&self) -> [(&'static str, Value); 2] {
        let write = ["CREATE", "UPDATE"];
        let namespace = &self.route.namespace;
        // Weir's and Kubernetes' own controllers, which must be able to finish what users have started.
        let by_user = format!(
            "!request.userInfo.username.startsWith('system:serviceaccount:{namespace}:ovn') && \
             !request.userInfo.username.endsWith(':kube-system:generic-garbage-collector')"
        );
        let deletable = ["subnets", "vpcs", "vpc-nat-gateways", "iptables-eips"];
        let kinds = Vec::from_iter(crds::KINDS.iter().map(|kind| kind.plural));
        let objects = [rule(crds::GROUP, &kinds, &write), rule(crds::GROUP, &deletable, &["DELETE"])];
        let workloads = [
            rule("apps", &["deployments", "statefulsets", "daemonsets"], &write),
            rule("batch", &["jobs", "cronjobs"], &write),
        ];
        let annotated = "dyn(request.kind.kind == 'CronJob' ? dyn(object).spec.jobTemplate : dyn(object))\
                         .spec.template.?metadata.?annotations.orValue({}).exists(key, key.contains('.kubernetes.io/'))";
        let services = [rule("", &["services"], &write)];
        let validating = json!([
            self.webhook("objects", &objects, &format!("({by_user}) || request.name == '{}'", probe::OBJECT)),
            self.webhook("workloads", &workloads, &format!("{annotated} && {by_user}")),
            self.webhook("services", &services, &format!("object.spec.type == 'LoadBalancer' && {by_user}")),
        ]);
        let pods = [rule("", &["pods"], &["CREATE"])];
        let mutating = json!([self.webhook("pods", &pods, "!object.spec.?hostNetwork.orValue(false)")]);
        [("ValidatingWebhookConfiguration", validating), ("MutatingWebhookConfiguration", mutating)]
    }

    fn client_config(&self) -> Value {
        let mut config = self.route.client_config();
        config["caBundle"] = json!(ByteString(self.certificate.clone().into()));
        config
    }

    fn webhook(&self, name: &str, rules: &[Value], condition: &str) -> Value {
        let exempt = json!({
            "key": "kubernetes.io/metadata.name", "operator": "NotIn", "values": [self.route.namespace, "kube-system"],
        });
        json!({
            "name": format!("{name}.weir.kubeovn.io"),
            "clientConfig": self.client_config(),
            "rules": rules,
            "matchConditions": [{ "name": "concerns-weir", "expression": condition }],
            "namespaceSelector": { "matchExpressions": [exempt] },
            "failurePolicy": "Ignore",
            "timeoutSeconds": 2,
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
        })
    }
}
