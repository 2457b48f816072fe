//! How the API server reaches the leader's webhook. Konnectivity carries only calls that are addressed to a Service.

use std::net::SocketAddr;

use serde_json::{Value, json};

use super::{NAME, TIMEOUT};
use crate::kube::client::{Api, ApiError};

const SERVICE_PORT: u16 = 443;

pub(super) struct Route {
    pub(super) address: SocketAddr,
    pub(super) path: String,
    pub(super) namespace: String,
    pub(super) via_service: bool,
}

impl Route {
    /// The name that the API server expects in the certificate.
    pub(super) fn server_name(&self) -> String {
        if self.via_service {
            format!("{NAME}.{}.svc", self.namespace)
        } else {
            self.address.ip().to_string()
        }
    }

    /// A webhook's `clientConfig`, without the certificate.
    pub(super) fn client_config(&self) -> Value {
        if self.via_service {
            json!({ "service": { "namespace": self.namespace, "name": NAME, "path": self.path, "port": SERVICE_PORT } })
        } else {
            json!({ "url": format!("https://{}{}", self.address, self.path) })
        }
    }

    /// Points the Service at this process, or deletes it if the route is direct. It has no selector, because only the
    /// leader has the registered certificate.
    pub(super) async fn reconcile(&self, api: &Api, owners: &Value) -> Result<(), ApiError> {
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
            if self.via_service && (!is_owned || stored["subsets"] != body["subsets"]) {
                api.apply(&path, &body, TIMEOUT).await?;
            } else if !self.via_service && is_owned {
                api.delete(&path, &json!({}), TIMEOUT).await?;
            }
        }
        Ok(())
    }
}
