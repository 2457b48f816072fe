//! The leader's webhook configurations. They belong to the ClusterRole that lets it write them, so Kubernetes deletes
//! them when the chart's value is turned off, or the release is rolled back or uninstalled.
//!
//! A webhook that the API server cannot reach would delay each new pod by its timeout. So the leader first registers
//! only its probe, by one route after the other, and adds the other webhooks once that has arrived.

use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::ByteString;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::probe::{self, Probe, Reach};
use super::route::{Listener, Route};
use super::{NAME, TIMEOUT};
use crate::kube::client::{Api, ApiError};
use crate::kube::leader_election::LeaderGuard;

/// How often a leader checks that it is still registered, or tries the routes again.
const CHECK: Duration = Duration::from_secs(30);
/// How long a route is tried. The API server and kube-proxy learn of it by their watches.
const TRIAL: Duration = Duration::from_secs(5);
const TICK: Duration = Duration::from_millis(250);

const VALIDATING: &str = "ValidatingWebhookConfiguration";
const MUTATING: &str = "MutatingWebhookConfiguration";

pub(super) struct Registration {
    pub(super) api: Api,
    pub(super) listener: Listener,
    pub(super) probe: Arc<Probe>,
    pub(super) certificate: String,
    /// Whether `--webhook-route` asks to try the Service first.
    pub(super) prefers_service: bool,
}

/// The webhooks of both configurations.
struct Webhooks {
    validating: Vec<Value>,
    mutating: Vec<Value>,
}

fn path(kind: &str) -> String {
    format!("/apis/admissionregistration.k8s.io/v1/{}s/{NAME}", kind.to_lowercase())
}

fn rule(group: &str, resources: &[&str], operations: &[&str]) -> Value {
    json!({ "apiGroups": [group], "apiVersions": ["v1"], "resources": resources, "operations": operations })
}

/// Compares only the names and routes, since the API server adds defaults to the rest.
fn are_registered(webhooks: &[Value], stored: &Value) -> bool {
    let stored = stored["webhooks"].as_array().map_or(&[][..], Vec::as_slice);
    let is_stored = |wanted: &Value| {
        stored.iter().any(|it| it["name"] == wanted["name"] && it["clientConfig"] == wanted["clientConfig"])
    };
    stored.len() == webhooks.len() && webhooks.iter().all(is_stored)
}

impl Registration {
    pub(super) async fn keep(self, leader: LeaderGuard) {
        let mut due = Instant::now();
        loop {
            if !leader.valid() {
                due = Instant::now();
                self.probe.set_reach(Reach::Unknown);
            } else if self.probe.take_retry() || due <= Instant::now() {
                let Some(result) = leader.while_leading(self.register()).await else { continue };
                due = Instant::now() + if result.is_ok() { CHECK } else { TIMEOUT };
                if let Err(error) = result {
                    warn!(%error, "failed to register the webhook, so objects are not checked on admission");
                }
            }
            sleep(TICK).await;
        }
    }

    async fn register(&self) -> Result<(), ApiError> {
        let owners = self.owners().await?;
        let before = self.probe.reach();
        let route = match before {
            Reach::By(route) => Some(route),
            Reach::Unknown | Reach::None => self.find_route(&owners).await?,
        };

        let Some(route) = route else {
            if before != Reach::None {
                let address = self.listener.address;
                warn!(%address, "the API server does not reach the webhook, so bad objects are stored; open that port");
            }
            self.probe.set_reach(Reach::None);
            return Ok(());
        };

        self.write(self.all_webhooks(route), &owners).await?;
        self.listener.reconcile_service(&self.api, route, &owners).await?;
        if before != Reach::By(route) {
            self.probe.set_reach(Reach::By(route));
            info!(?route, "registered the webhook");
        }
        Ok(())
    }

    async fn owners(&self) -> Result<Value, ApiError> {
        let path = format!("/apis/rbac.authorization.k8s.io/v1/clusterroles/{NAME}");
        let role: Value = serde_json::from_slice(&self.api.get(&path, TIMEOUT).await?).unwrap_or_default();
        Ok(json!([{
            "apiVersion": role["apiVersion"], "kind": role["kind"], "name": NAME, "uid": role["metadata"]["uid"],
        }]))
    }

    /// The first route by which the probe arrives.
    async fn find_route(&self, owners: &Value) -> Result<Option<Route>, ApiError> {
        let mut routes = Route::ALL;
        if self.prefers_service {
            routes.reverse();
        }

        for route in routes {
            if route == Route::Service {
                self.listener.reconcile_service(&self.api, route, owners).await?;
            }
            let only_probe = Webhooks { validating: vec![self.probe_webhook(route)], mutating: Vec::new() };
            self.write(only_probe, owners).await?;

            let end = Instant::now() + TRIAL;
            while Instant::now() < end {
                if self.probe.answers(route).await? {
                    return Ok(Some(route));
                }
                sleep(TICK).await;
            }
        }
        Ok(None)
    }

    async fn write(&self, webhooks: Webhooks, owners: &Value) -> Result<(), ApiError> {
        for (kind, webhooks) in [(VALIDATING, webhooks.validating), (MUTATING, webhooks.mutating)] {
            let path = path(kind);
            let stored = super::find(&self.api, &path).await?;
            if are_registered(&webhooks, &stored) && stored["metadata"]["ownerReferences"] == *owners {
                continue;
            }

            let body = json!({
                "apiVersion": "admissionregistration.k8s.io/v1",
                "kind": kind,
                "metadata": { "name": NAME, "ownerReferences": owners },
                "webhooks": webhooks,
            });
            self.api.apply(&path, &body, TIMEOUT).await?;
        }
        Ok(())
    }

    fn probe_webhook(&self, route: Route) -> Value {
        let vpcs = [rule(crds::GROUP, &["vpcs"], &["CREATE"])];
        let condition = format!("object.metadata.?name.orValue('') == '{}'", probe::OBJECT);
        self.webhook(route, "probe", &vpcs, &condition)
    }

    fn all_webhooks(&self, route: Route) -> Webhooks {
        let write = ["CREATE", "UPDATE"];
        let namespace = &self.listener.namespace;
        // Weir's and Kubernetes' own controllers, which must be able to finish what users have started.
        let by_user = format!(
            "!request.userInfo.username.startsWith('system:serviceaccount:{namespace}:ovn') && \
             !request.userInfo.username.endsWith(':kube-system:generic-garbage-collector')"
        );

        let deletable = ["subnets", "vpcs", "vpc-nat-gateways", "iptables-eips"];
        let kinds: Vec<_> = crds::KINDS.iter().map(|kind| kind.plural).collect();
        let objects = [rule(crds::GROUP, &kinds, &write), rule(crds::GROUP, &deletable, &["DELETE"])];
        let workloads = [
            rule("apps", &["deployments", "statefulsets", "daemonsets"], &write),
            rule("batch", &["jobs", "cronjobs"], &write),
        ];
        let annotated = "dyn(request.kind.kind == 'CronJob' ? dyn(object).spec.jobTemplate : dyn(object))\
                         .spec.template.?metadata.?annotations.orValue({}).exists(key, key.contains('.kubernetes.io/'))";
        let services = [rule("", &["services"], &write)];
        let balanced = format!("object.spec.type == 'LoadBalancer' && {by_user}");
        let pods = [rule("", &["pods"], &["CREATE"])];

        Webhooks {
            validating: vec![
                self.probe_webhook(route),
                self.webhook(route, "objects", &objects, &by_user),
                self.webhook(route, "workloads", &workloads, &format!("{annotated} && {by_user}")),
                self.webhook(route, "services", &services, &balanced),
            ],
            mutating: vec![self.webhook(route, "pods", &pods, "!object.spec.?hostNetwork.orValue(false)")],
        }
    }

    fn webhook(&self, route: Route, name: &str, rules: &[Value], condition: &str) -> Value {
        let mut client = self.listener.client_config(route);
        client["caBundle"] = json!(ByteString(self.certificate.clone().into()));
        let exempt = json!({
            "key": "kubernetes.io/metadata.name", "operator": "NotIn", "values": [self.listener.namespace, "kube-system"],
        });

        json!({
            "name": format!("{name}.weir.kubeovn.io"),
            "clientConfig": client,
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
