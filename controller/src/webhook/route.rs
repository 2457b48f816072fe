//! How the API server reaches the leader's webhook.

use std::net::SocketAddr;

use serde_json::{Value, json};

use super::{NAME, TIMEOUT};
use crate::kube::client::{Api, ApiError};

const SERVICE_PORT: u16 = 443;

/// A way from the API server to the webhook.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    /// By the controller's own address.
    Direct,
    /// By a Service. Konnectivity carries no other calls.
    Service,
}

impl Route {
    pub(super) const ALL: [Self; 2] = [Self::Direct, Self::Service];
}

/// Where this process serves the webhook.
pub(super) struct Listener {
    pub(super) address: SocketAddr,
    /// The first segment of its paths.
    pub(super) secret: String,
    pub(super) namespace: String,
}

impl Listener {
    /// The name that the API server expects in the certificate.
    pub(super) fn server_name(&self, route: Route) -> String {
        match route {
            Route::Direct => self.address.ip().to_string(),
            Route::Service => format!("{NAME}.{}.svc", self.namespace),
        }
    }

    /// Each route has its own path, which shows by which one a request came.
    pub(super) fn path(&self, route: Route) -> String {
        match route {
            Route::Direct => format!("/{}/direct", self.secret),
            Route::Service => format!("/{}/service", self.secret),
        }
    }

    /// A webhook's `clientConfig`, without the certificate.
    pub(super) fn client_config(&self, route: Route) -> Value {
        let path = self.path(route);
        match route {
            Route::Direct => json!({ "url": format!("https://{}{path}", self.address) }),
            Route::Service => {
                json!({ "service": { "namespace": self.namespace, "name": NAME, "path": path, "port": SERVICE_PORT } })
            }
        }
    }

    /// Points the Service at this process, or deletes it if the route is direct. It has no selector, because only the
    /// leader has the registered certificate.
    pub(super) async fn reconcile_service(
        &self,
        api: &Api,
        route: Route,
        owners: &Value,
    ) -> Result<(), ApiError> {
        let family = if self.address.is_ipv4() { "IPv4" } else { "IPv6" };
        let port = |number: u16| json!([{ "name": "https", "port": number, "protocol": "TCP" }]);
        let spec = json!({ "ipFamilies": [family], "ports": port(SERVICE_PORT) });
        let subsets =
            json!([{ "addresses": [{ "ip": self.address.ip() }], "ports": port(self.address.port()) }]);

        for (plural, kind, field, content) in
            [("services", "Service", "spec", spec), ("endpoints", "Endpoints", "subsets", subsets)]
        {
            let path = format!("/api/v1/namespaces/{}/{plural}/{NAME}", self.namespace);
            let stored = super::find(api, &path).await?;
            let metadata = json!({ "name": NAME, "ownerReferences": owners });
            let body = json!({ "apiVersion": "v1", "kind": kind, "metadata": metadata, field: content });
            let is_owned = stored["metadata"]["ownerReferences"] == *owners;

            match route {
                Route::Service if !is_owned || stored["subsets"] != body["subsets"] => {
                    api.apply(&path, &body, TIMEOUT).await?;
                }
                Route::Direct if is_owned => match api.delete(&path, &json!({}), TIMEOUT).await {
                    // Kubernetes deletes the Endpoints with their Service.
                    Err(error) if !error.is_not_found() => return Err(error),
                    _ => {}
                },
                _ => {}
            }
        }
        Ok(())
    }
}
