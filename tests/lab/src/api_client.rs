//! HTTP connections to a lab's API server. They stay open, since a handshake costs more than most requests.

use std::collections::BTreeMap;
use std::fs;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use ureq::Agent;
use ureq::http::{Request, StatusCode};
use ureq::tls::{Certificate, ClientCert, PrivateKey, RootCerts, TlsConfig};

use crate::state::Lab;

/// A file in the lab's folder, with the URL of an API server that replaces the lab's own.
pub(crate) const OTHER_URL: &str = "run/api-url";

const READ_TIMEOUT: Duration = Duration::from_secs(10);
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

/// By the administrator's certificate, which also tells two labs of the same name apart.
static AGENTS: Mutex<BTreeMap<Vec<u8>, Agent>> = Mutex::new(BTreeMap::new());

pub(crate) struct Answer {
    /// The method and the path, for errors.
    request: String,
    status: StatusCode,
    body: String,
}

impl Answer {
    pub(crate) fn is_not_found(&self) -> bool {
        self.status == StatusCode::NOT_FOUND
    }

    /// Fails unless the status is 2xx.
    pub(crate) fn text(self) -> Result<String> {
        let code = self.status.as_u16();
        ensure!(self.status.is_success(), "{}: status {code}: {}", self.request, self.body.trim());
        Ok(self.body)
    }

    pub(crate) fn json(self) -> Result<Value> {
        let request = self.request.clone();
        self.text()?.parse().with_context(|| format!("{request}: not JSON"))
    }
}

/// Sends a request as the administrator. `PATCH` applies the body server-side.
pub(crate) fn send(lab: &Lab, method: &str, path: &str, body: Option<&Value>) -> Result<Answer> {
    let agent = agent(lab)?;
    let request = format!("{method} {path}");
    let server = fs::read_to_string(lab.path(OTHER_URL)).unwrap_or_else(|_| lab.plan.api_url());
    let mut head = Request::builder().method(method).uri(format!("{server}{path}"));
    if let Some((user, group)) = crate::api::impersonated(lab) {
        head = head.header("Impersonate-User", user).header("Impersonate-Group", group);
    }

    let response = match body {
        None => agent.run(head.body(())?),
        Some(body) => {
            let format = if method == "PATCH" { "application/apply-patch+yaml" } else { "application/json" };
            let write = head.header("Content-Type", format).body(body.to_string())?;
            agent.run(agent.configure_request(write).timeout_global(Some(WRITE_TIMEOUT)).build())
        }
    };

    let mut response = response.with_context(|| request.clone())?;
    let bytes = response.body_mut().with_config().read_to_vec().with_context(|| request.clone())?;
    Ok(Answer { request, status: response.status(), body: String::from_utf8_lossy(&bytes).into_owned() })
}

fn agent(lab: &Lab) -> Result<Agent> {
    let read = |name: &str| {
        fs::read(lab.path("pki").join(name)).with_context(|| format!("failed to read the lab's {name}"))
    };
    let certificate = read("admin.crt")?;
    let mut agents = AGENTS.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(agent) = agents.get(&certificate) {
        return Ok(agent.clone());
    }

    let key = PrivateKey::from_pem(&read("admin.key")?)?;
    #[expect(deprecated, reason = "ring lacks post-quantum key exchange")]
    let tls = TlsConfig::builder()
        .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .root_certs(RootCerts::new_with_certs(&[Certificate::from_pem(&read("ca.crt")?)?]))
        .client_cert(Some(ClientCert::new_with_certs(&[Certificate::from_pem(&certificate)?], key)));
    let config = Agent::config_builder()
        .tls_config(tls.build())
        .proxy(None)
        .user_agent("lab")
        .http_status_as_error(false)
        .timeout_global(Some(READ_TIMEOUT));

    Ok(agents.entry(certificate).or_insert(config.build().into()).clone())
}
