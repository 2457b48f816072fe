//! TLS for an aggregated API, which only the API server may call. It has authorized each request by then.

use std::io;
use std::sync::Arc;
use std::time::SystemTime;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, ServerConfig,
    SignatureScheme,
};

use super::tls::Renewed;

/// Admits the clients that an authority in PEM has certified under one of the common `names`, or any if there are none.
///
/// # Errors
/// If the text has no usable authority.
pub fn front_proxy_config(authorities: &str, names: Vec<String>) -> io::Result<Arc<ServerConfig>> {
    let (provider, mut roots) = (Arc::new(super::crypto_provider()), RootCertStore::empty());
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(authorities.as_bytes()).flatten());
    let inner = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone()).build();
    let verifier = Named { inner: inner.map_err(io::Error::other)?, names };
    let builder = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.map_err(io::Error::other)?.with_client_cert_verifier(Arc::new(verifier));
    Ok(Arc::new(builder.with_cert_resolver(Arc::new(Renewed::new("weir", SystemTime::now())?))))
}

#[derive(Debug)]
struct Named {
    inner: Arc<dyn ClientCertVerifier>,
    names: Vec<String>,
}

impl ClientCertVerifier for Named {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.inner.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.inner.verify_client_cert(own, chain, now)?;
        let (_, parsed) =
            x509_parser::parse_x509_certificate(own).map_err(|_| CertificateError::BadEncoding)?;
        let name = parsed.subject().iter_common_name().last().and_then(|name| name.as_str().ok());
        if self.names.is_empty() || self.names.iter().any(|allowed| Some(&**allowed) == name) {
            return Ok(verified);
        }
        Err(CertificateError::ApplicationVerificationFailure.into())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}
