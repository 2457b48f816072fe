//! Reports when certificates expire. The files are read each time, since they can be rotated.

use std::path::{Path, PathBuf};
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use x509_parser::pem::Pem;
use x509_parser::time::ASN1Time;

/// How long before its end a certificate gets a warning.
const NOTICE: Duration = Duration::from_hours(30 * 24);

/// PEM files of certificates. Those that cannot be read are left out.
#[derive(Clone, Debug)]
pub struct Expiry(Vec<PathBuf>);

impl Expiry {
    /// Watches these files.
    pub fn of(files: impl IntoIterator<Item = PathBuf>) -> Self {
        Self(files.into_iter().collect())
    }

    /// A message for each file with a certificate that has expired or soon will.
    pub fn warnings(&self) -> Vec<String> {
        let now = ASN1Time::now();
        let describe = |(file, end): (&Path, ASN1Time)| {
            let verb = if end < now { "expired" } else { "expires" };
            format!("a certificate in {} {verb} on {}", file.display(), end.to_datetime().date())
        };
        self.ends().filter(|(_, end)| end.to_datetime() < now.to_datetime() + NOTICE).map(describe).collect()
    }

    fn ends(&self) -> impl Iterator<Item = (&Path, ASN1Time)> {
        self.0.iter().filter_map(|file| {
            let text = std::fs::read(file).ok()?;
            let blocks = Pem::iter_from_buffer(&text).map_while(Result::ok);
            let end = blocks.filter_map(|pem| Some(pem.parse_x509().ok()?.validity().not_after)).min()?;
            Some((file.as_path(), end))
        })
    }
}

impl Collector for Expiry {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let (name, help) =
            ("weir_certificate_expiry_timestamp_seconds", "When the first certificate of a file expires");
        let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        self.ends().try_for_each(|(file, end)| {
            ConstGauge::new(end.timestamp())
                .encode(metric.encode_family(&[("file", file.display().to_string())])?)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_warning_starts_thirty_days_before_the_end() {
        let (file, key) = (tempfile::NamedTempFile::new().unwrap(), rcgen::KeyPair::generate().unwrap());
        let warnings = [29, 31].map(|days| {
            let mut parameters = rcgen::CertificateParams::default();
            parameters.not_after = ASN1Time::now().to_datetime() + Duration::from_hours(24 * days);
            std::fs::write(&file, key.serialize_pem() + &parameters.self_signed(&key).unwrap().pem())
                .unwrap();
            Expiry::of([file.path().into(), "missing".into()]).warnings().len()
        });
        assert_eq!(warnings, [1, 0]);
    }
}
