//! `weir tls`: creates and rotates the certificates of the database connections.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::{Args, Subcommand};
use k8s_openapi::api::core::v1::Secret;
use runtime::serve::DatabaseFiles as Files;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use serde_json::json;

use crate::cluster::database::storage;
use crate::cluster::wait::Wait;
use crate::cluster::workloads::{OVS, SWITCH_PODS};
use crate::cluster::{Cluster, Container, PodExt};
use crate::util::output::print;

/// The pods that mount the Secret, by `app` label, with their container.
const USERS: [(&str, &str); 3] =
    [("ovn-central", "ovn-central"), ("kube-ovn-controller", "kube-ovn-controller"), ("ovs", "openvswitch")];

/// What to do with the certificates.
#[derive(Debug, Subcommand)]
pub(crate) enum Action {
    /// Create the Secret before installing, with your own certificate; ovn-central otherwise generates it
    Create(Options),
    /// Replace the CA, certificate and key without interrupting connections; safe to repeat
    Rotate(Options),
}

/// The Secret and its new contents, which are generated unless all three files are given.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// The Secret's name
    #[arg(long, value_name = "NAME", default_value = "kube-ovn-tls")]
    secret: String,
    /// Your own CA certificate, instead of a generated one that is valid for ten years
    #[arg(long, value_name = "FILE", requires_all = ["cert", "key"])]
    cacert: Option<PathBuf>,
    /// Your certificate for both server and client authentication
    #[arg(long, value_name = "FILE", requires = "cacert")]
    cert: Option<PathBuf>,
    /// Its private key
    #[arg(long, value_name = "FILE", requires = "cacert")]
    key: Option<PathBuf>,
}

fn string_data(files: &Files) -> serde_json::Value {
    json!({"cacert": files.cacert, "cert": files.cert, "key": files.key})
}

pub(crate) fn run(cluster: &Cluster, action: &Action) -> Result<ExitCode> {
    let (Action::Create(options) | Action::Rotate(options)) = action;
    if matches!(action, Action::Rotate(Options { cacert: None, .. })) {
        ensure!(
            storage(cluster)?.as_deref() != Some("external"),
            "the external databases would refuse a generated certificate; give --cacert, --cert and --key"
        );
    }
    let read = |path: &PathBuf| {
        std::fs::read_to_string(path).with_context(|| format!("failed to read {}", path.display()))
    };
    let new = match (&options.cacert, &options.cert, &options.key) {
        (Some(cacert), Some(cert), Some(key)) => {
            Files { cacert: read(cacert)?, cert: read(cert)?, key: read(key)? }
        }
        _ => Files::generate()?,
    };
    check(&new)?;
    if let Action::Rotate(_) = action {
        rotate(cluster, &options.secret, new)?;
    } else {
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": options.secret}, "stringData": string_data(&new)});
        cluster.pipe(&["create", "--filename=-"], secret.to_string().as_bytes())?;
        print(&format!("created Secret {}\n", options.secret))?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Rejects files that would lock the components out.
fn check(files: &Files) -> Result<()> {
    let parse = |pem: &str| CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>();
    let provider = Arc::new(runtime::serve::crypto_provider());
    let mut roots = rustls::RootCertStore::empty();
    ensure!(roots.add_parsable_certificates(parse(&files.cacert)?).0 > 0, "--cacert has no PEM certificate");
    let chain = parse(&files.cert)?;
    let leaf = chain.first().context("--cert has no PEM certificate")?;
    // OVS sends only the first certificate of its file, so --cacert must hold the intermediates.
    let (parsed, algorithms) =
        (ParsedCertificate::try_from(leaf)?, provider.signature_verification_algorithms);
    verify_server_cert_signed_by_trust_anchor(&parsed, &roots, &[], UnixTime::now(), algorithms.all)
        .context("--cert is not a valid server certificate from --cacert")?;
    let clients = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone()).build()?;
    clients.verify_client_cert(leaf, &[], UnixTime::now()).context("--cert is not valid for clients")?;
    let key = PrivateKeyDer::from_pem_slice(files.key.as_bytes()).context("--key has no PEM private key")?;
    rustls::sign::CertifiedKey::from_der(chain, key, &provider).context("--key does not match --cert")?;
    Ok(())
}

/// Each stage works with the one before it, and reaches every pod before the next begins.
fn rotate(cluster: &Cluster, name: &str, new: Files) -> Result<()> {
    let secret: Secret =
        serde_json::from_slice(&cluster.pipe(&["get", "secret", name, "--output=json"], b"")?)?;
    let mut data = secret.data.unwrap_or_default();
    let mut take = |key: &str| {
        let value = data.remove(key);
        let value = value.with_context(|| {
            format!("Secret {name} has no key {key}; rotate it with the tool that made it")
        })?;
        anyhow::Ok(String::from_utf8(value.0)?)
    };
    let both = format!("{}\n{}", take("cacert")?.trim_end(), new.cacert);
    let stages = [
        ("trusting the new CA", Files { cacert: both.clone(), cert: take("cert")?, key: take("key")? }),
        ("switching to the new certificate", Files { cacert: both, ..new.clone() }),
        ("removing the old CA", new),
    ];
    for (number, (what, files)) in (1..).zip(stages) {
        print(&format!("[{number}/3] {what}\n"))?;
        let patch = json!({"stringData": string_data(&files)}).to_string();
        cluster
            .pipe(&["patch", "secret", name, "--type=merge", "--patch-file=/dev/stdin"], patch.as_bytes())?;
        wait_until_mounted(cluster, &files)?;
    }
    Ok(print("rotated; open connections continue, and new ones need the new certificate\n")?)
}

fn wait_until_mounted(cluster: &Cluster, files: &Files) -> Result<()> {
    let expected = format!("{}{}", files.cacert, files.cert);
    for (app, container) in USERS {
        // A change to a pod makes the kubelet update its volumes now, instead of within a minute or two.
        let selector = if app == OVS.app() { SWITCH_PODS.to_owned() } else { format!("app={app}") };
        let stamp = jiff::Timestamp::now();
        let annotation = format!("ovn.kubernetes.io/tls-updated={stamp}");
        cluster.pipe(&["annotate", "--overwrite", "pods", "--selector", &selector, &annotation], b"")?;
        for pod in cluster.pods(&selector)? {
            let mut volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
            // ovs-ovn mounts it only with external databases.
            if app == "ovs" && !volumes.any(|volume| volume.name == "tls") {
                continue;
            }
            let container = Container::of(&pod, container);
            if !pod.is_ready() {
                print(&format!(
                    "  skipping pod {}, which is not ready; it gets the files later\n",
                    container.pod
                ))?;
                continue;
            }
            let read =
                || cluster.run_in(&container, &["cat", "/var/run/tls/cacert", "/var/run/tls/cert"], b"");
            let mounted =
                Wait::new(Duration::from_secs(300)).succeeds(|| Ok(read()? == expected.as_bytes()))?;
            ensure!(mounted, "pod {} did not get the new files; is this its Secret?", container.pod);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_files_that_belong_together_pass() {
        let (one, other) = (Files::generate().unwrap(), Files::generate().unwrap());
        check(&one).unwrap();
        check(&Files { cacert: format!("{}{}", other.cacert, one.cacert), ..one.clone() }).unwrap();
        for (files, message) in [
            (Files { cacert: other.cacert, ..one.clone() }, "not a valid server certificate"),
            (Files { key: other.key, ..one.clone() }, "does not match"),
            (Files { cert: "text".into(), ..one }, "no PEM certificate"),
        ] {
            assert!(check(&files).unwrap_err().to_string().contains(message), "{message}");
        }
    }
}
