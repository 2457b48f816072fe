//! Reads the certificates of a PEM bundle.

use std::ops::Range;
use std::time::{Duration, SystemTime};

use sha2::{Digest, Sha256};
use x509_parser::time::ASN1Time;

/// One X.509 certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// Its PEM block, with a final newline.
    pub pem: String,
    /// The first 64 bits of its SHA-256 hash, in hexadecimal.
    pub fingerprint: String,
    /// The subject's common name, if it has one.
    pub name: String,
    /// The subject's key, without its algorithm.
    pub public_key: Vec<u8>,
    /// When it is valid.
    pub validity: Range<SystemTime>,
}

impl Certificate {
    /// The readable certificates in a text, in order.
    pub fn all(text: &str) -> Vec<Self> {
        text.split_inclusive("-----END CERTIFICATE-----").filter_map(Self::parse).collect()
    }

    fn parse(block: &str) -> Option<Self> {
        let pem = format!("{}\n", &block[block.rfind("-----BEGIN CERTIFICATE-----")?..]);
        let (_, der) = x509_parser::pem::parse_x509_pem(pem.as_bytes()).ok()?;
        let parsed = der.parse_x509().ok()?;
        let time = |time: ASN1Time| {
            SystemTime::UNIX_EPOCH + Duration::from_secs(time.timestamp().try_into().unwrap_or_default())
        };
        let name = parsed.subject().iter_common_name().find_map(|name| name.as_str().ok());
        Some(Self {
            fingerprint: Sha256::digest(&der.contents)[..8]
                .iter()
                .map(|byte| format!("{byte:02x}"))
                .collect(),
            name: name.unwrap_or_default().to_owned(),
            public_key: parsed.public_key().subject_public_key.data.to_vec(),
            validity: time(parsed.validity().not_before)..time(parsed.validity().not_after),
            pem,
        })
    }

    /// Whether more than this share of its lifetime has passed.
    pub fn is_older_than(&self, share: f64) -> bool {
        let Range { start, end } = self.validity;
        start + end.duration_since(start).unwrap_or_default().mul_f64(share) < SystemTime::now()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_keys_and_damaged_blocks_are_skipped() {
        let (key, mut parameters) =
            (rcgen::KeyPair::generate().unwrap(), rcgen::CertificateParams::default());
        let days = |days: u64| Duration::from_hours(24 * days);
        parameters.not_before = (SystemTime::now() - days(6)).into();
        parameters.not_after = (SystemTime::now() + days(4)).into();
        let pem = parameters.self_signed(&key).unwrap().pem();
        let damaged = pem.replacen("MII", "AAA", 1);
        let all = Certificate::all(&format!("Certificate:\n{}{pem}{damaged}{pem}", key.serialize_pem()));
        assert_eq!(all.iter().map(|it| &it.pem).collect::<Vec<_>>(), [&pem, &pem]);
        assert_eq!(all[0].public_key, key.public_key_raw());
        assert_eq!([0.5, 0.9].map(|share| all[0].is_older_than(share)), [true, false]);
    }
}
