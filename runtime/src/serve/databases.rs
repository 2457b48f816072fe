//! The certificate that OVN's databases and the controllers share.

use std::time::{Duration, SystemTime};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

const DAY: Duration = Duration::from_hours(24);

/// The contents of the TLS Secret, in PEM format.
#[derive(Clone, Debug)]
pub struct DatabaseFiles {
    /// The CAs that are trusted.
    pub cacert: String,
    /// A certificate for servers and clients.
    pub cert: String,
    /// Its key.
    pub key: String,
}

impl DatabaseFiles {
    /// A new CA and a certificate from it, valid for ten years. The CA's key is discarded, so nobody can issue another.
    ///
    /// # Errors
    /// If no key can be generated.
    pub fn generate() -> Result<Self, rcgen::Error> {
        let now = SystemTime::now();
        let parameters = |name: String| {
            let mut parameters = CertificateParams::default();
            parameters.distinguished_name.push(DnType::CommonName, name);
            parameters.not_before = (now - DAY).into();
            parameters.not_after = (now + DAY * 3653).into();
            parameters
        };

        // OpenSSL finds an issuer by its name, so an old and a new CA need different ones.
        let created = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_micros();
        let mut authority = parameters(format!("Weir CA {created}"));
        authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate()?)?;

        let key = KeyPair::generate()?;
        let cert = parameters("ovn".to_owned()).signed_by(&key, &authority)?;
        Ok(Self { cacert: authority.pem(), cert: cert.pem(), key: key.serialize_pem() })
    }
}
