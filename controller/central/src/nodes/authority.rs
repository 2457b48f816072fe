//! The CA of the node certificates. The first member to find its Secret empty generates it.

use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use k8s_openapi::api::core::v1::Secret;
use kube::api::{Api, Patch, PatchParams};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    PublicKeyData,
};
use serde_json::json;

const SECRET: &str = "kube-ovn-node-ca";
const DAY: Duration = Duration::from_hours(24);
const NODE_DAYS: u32 = 90;
const CA_DAYS: u32 = 3653;

pub(super) struct Authority {
    /// In PEM format.
    pub(super) certificate: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    pub(super) async fn load(secrets: &Api<Secret>) -> Result<Self> {
        let mut secret = secrets.get(SECRET).await?;
        if secret.data.as_ref().is_none_or(|data| data.is_empty()) {
            let (key, version) = (KeyPair::generate()?, secret.metadata.resource_version.unwrap_or_default());
            // OpenSSL finds an issuer by its name, so each CA needs another.
            let mut parameters = parameters(&format!("Weir node CA {version}"), CA_DAYS);
            parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
            let data = json!({"cacert": parameters.self_signed(&key)?.pem(), "key": key.serialize_pem()});
            let patch = json!({"metadata": {"resourceVersion": version}, "stringData": data});
            secret = secrets.patch(SECRET, &PatchParams::default(), &Patch::Merge(patch)).await?;
        }
        let mut data = secret.data.unwrap_or_default();
        let mut text = |key: &str| {
            let value = data.remove(key).with_context(|| format!("Secret {SECRET} has no key {key}"))?;
            anyhow::Ok(String::from_utf8(value.0)?)
        };
        let certificate = text("cacert")?;
        Ok(Self {
            issuer: Issuer::from_ca_cert_pem(&certificate, KeyPair::from_pem(&text("key")?)?)?,
            certificate,
        })
    }

    /// A certificate followed by the CA's. It is for clients only, so that a node cannot pose as the database.
    pub(super) fn for_node(&self, chassis: &str, key: &impl PublicKeyData) -> Result<String> {
        let mut parameters = parameters(chassis, NODE_DAYS);
        parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        Ok(parameters.signed_by(key, &self.issuer)?.pem() + &self.certificate)
    }

    /// A server certificate followed by its key.
    pub(super) fn for_relay(&self) -> Result<String> {
        let (key, mut parameters) = (KeyPair::generate()?, parameters("ovn-sb-relay", CA_DAYS));
        parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        Ok(parameters.signed_by(&key, &self.issuer)?.pem() + &key.serialize_pem())
    }
}

fn parameters(name: &str, days: u32) -> CertificateParams {
    let (mut parameters, now) = (CertificateParams::default(), SystemTime::now());
    parameters.distinguished_name.push(DnType::CommonName, name);
    (parameters.not_before, parameters.not_after) = ((now - DAY).into(), (now + DAY * days).into());
    parameters
}
