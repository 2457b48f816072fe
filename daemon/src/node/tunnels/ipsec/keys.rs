//! The node's key, its certificate and the trusted CAs.
//!
//! They are in OVN's run directory, so the key reaches neither the API server nor a disk. Each certificate has
//! files of its own, `FINGERPRINT.{crt,key,ca}`, because OVS's monitor notices only a change of their names.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use kube::Client;
use ovsdb::{Atom, AtomMap, Operation};
use rcgen::KeyPair;
use runtime::serve::Certificate;
use tokio::time::Instant;

use super::tunnels::stroke;
use crate::host::firewall::Tools;
use crate::host::install::replace;
use crate::node::ovn::certificate::{Order, request};
use crate::ovs::{Ovs, PlanError, View};

/// The monitor's keys in `Open_vSwitch:other_config`, and the extensions of their files.
const SETTINGS: [(&str, &str); 3] = [("certificate", "crt"), ("private_key", "key"), ("ca_cert", "ca")];
/// The least time between two requests.
const PAUSE: Duration = Duration::from_secs(15);

pub(super) struct Keys {
    folder: PathBuf,
    /// The CAs that the IKE daemon is known to have read.
    loaded: Vec<Certificate>,
    /// When the last request failed, and why.
    failure: Option<(Instant, String)>,
}

fn read(file: &Path) -> Vec<Certificate> {
    Certificate::all(&fs::read_to_string(file).unwrap_or_default())
}

/// Whether a certificate may stay. `then` are the CAs that were trusted when it was issued, beginning with its own.
///
/// A new certificate ends all security associations, which a CA's removal would otherwise leave in place.
fn is_current(own: &Certificate, then: &[Certificate], chassis: &str, trusted: &[Certificate]) -> bool {
    own.name == chassis
        && !own.is_older_than(0.5)
        && then.first() == trusted.first()
        && then.iter().all(|authority| trusted.contains(authority))
}

/// Deletes a folder's files, except those named after one of these certificates.
fn prune(folder: &Path, kept: &[Certificate]) -> Result<()> {
    for entry in fs::read_dir(folder)? {
        let file = entry?.path();
        let stem = file.file_stem().unwrap_or_default();
        if file.is_file() && !kept.iter().any(|it| *it.fingerprint == *stem) {
            fs::remove_file(file)?;
        }
    }
    Ok(())
}

impl Keys {
    pub(super) fn in_folder(folder: PathBuf) -> Self {
        Self { folder, loaded: Vec::new(), failure: None }
    }

    /// The monitor's configured certificate, if it is in this folder.
    fn configured<'a>(&self, view: &'a View) -> Option<&'a Path> {
        let file = Path::new(view.root()?.map_get("other_config", "certificate")?);
        file.starts_with(&self.folder).then_some(file)
    }

    pub(super) fn is_configured(&self, view: &View) -> bool {
        self.configured(view).is_some()
    }

    /// The fingerprint of the CA that issued the certificate in use.
    pub(super) fn issuer(&self, view: &View) -> Option<String> {
        read(&self.configured(view)?.with_extension("ca")).into_iter().next().map(|it| it.fingerprint)
    }

    /// Has the IKE daemon trust exactly these CAs. It reads only one from each file.
    pub(super) async fn trust(&mut self, trusted: &[Certificate]) -> Result<()> {
        let folder = self.folder.join("cacerts");
        fs::create_dir_all(&folder)?;
        for authority in trusted {
            replace(&folder.join(format!("{}.pem", authority.fingerprint)), authority.pem.as_bytes(), 0o644)?;
        }
        prune(&folder, trusted)?;
        if self.loaded != trusted {
            stroke(&["rereadcacerts"]).await?;
            self.loaded = trusted.to_vec();
        }
        Ok(())
    }

    /// Obtains a new certificate if one is due. `lifetime` is in seconds.
    pub(super) async fn renew(
        &mut self,
        ovs: &Ovs,
        client: &Client,
        chassis: &str,
        trusted: &[Certificate],
        lifetime: u64,
    ) -> Result<()> {
        let current = self.configured(&ovs.view()).is_some_and(|file| {
            let then = read(&file.with_extension("ca"));
            read(file).first().is_some_and(|own| is_current(own, &then, chassis, trusted))
        });
        if current {
            return Ok(());
        }
        if self.failure.as_ref().is_none_or(|(time, _)| time.elapsed() >= PAUSE) {
            let installed = self.install(ovs, client, chassis, trusted, lifetime).await;
            self.failure = installed.err().map(|error| (Instant::now(), format!("{error:#}")));
        }
        match &self.failure {
            Some((_, reason)) => bail!("failed to get a certificate: {reason}"),
            None => Ok(()),
        }
    }

    async fn install(
        &self,
        ovs: &Ovs,
        client: &Client,
        chassis: &str,
        trusted: &[Certificate],
        lifetime: u64,
    ) -> Result<()> {
        // The monitor declares every key as RSA, which rcgen cannot generate.
        let generate = ["genpkey", "-quiet", "-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048"];
        let key = Tools::system().run("openssl", &generate, None).await?;
        let order = Order {
            prefix: "ovn-ipsec-",
            signer: crds::ipsec::SIGNER,
            usages: &["ipsec tunnel"],
            seconds: Some(lifetime.try_into().unwrap_or(i32::MAX)),
        };
        let chain = Certificate::all(&request(client, &order, chassis, &KeyPair::from_pem(&key)?).await?);
        let [own, issuer] = &chain[..] else { bail!("the answer is not a certificate and its CA") };
        anyhow::ensure!(
            trusted.first() == Some(issuer),
            "its CA is not the one that ovn-central has published"
        );
        let authorities: String = trusted.iter().map(|authority| &*authority.pem).collect();
        let file = |extension| self.folder.join(format!("{}.{extension}", own.fingerprint));
        // The pod ovn-ipsec waits for the certificate, so that comes last.
        for (extension, text) in [("key", &key), ("ca", &authorities), ("crt", &own.pem)] {
            replace(&file(extension), text.as_bytes(), 0o600).context("failed to store it")?;
        }
        let pair = |(key, extension)| (Atom::from(key), Atom::from(&*file(extension).to_string_lossy()));
        ovs.apply(|view| {
            let row = Operation::mutate("Open_vSwitch").by_uuid(view.root().ok_or(PlanError::NoRoot)?.uuid);
            Ok(vec![row.set_map("other_config", SETTINGS.into_iter().map(pair).collect::<AtomMap>()).build()])
        })
        .await?;
        tracing::info!(chassis, issuer = issuer.fingerprint, "installed a new certificate for IPsec");
        prune(&self.folder, &chain[..1])
    }

    /// Removes the files and the monitor's settings.
    pub(super) async fn remove(&mut self, ovs: &Ovs) -> Result<()> {
        if !self.is_configured(&ovs.view()) {
            return Ok(());
        }
        if self.folder.exists() {
            prune(&self.folder, &[])?;
        }
        self.loaded.clear();
        ovs.apply(|view| {
            let row = Operation::mutate("Open_vSwitch").by_uuid(view.root().ok_or(PlanError::NoRoot)?.uuid);
            Ok(vec![row.delete_map_keys("other_config", SETTINGS.map(|(key, _)| key)).build()])
        })
        .await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    /// It has `left` of its ten days left.
    fn certificate(name: &str, left: u64) -> Certificate {
        let mut parameters = rcgen::CertificateParams::default();
        parameters.distinguished_name.push(rcgen::DnType::CommonName, name);
        let end = SystemTime::now() + Duration::from_hours(24 * left);
        (parameters.not_before, parameters.not_after) =
            ((end - Duration::from_hours(240)).into(), end.into());
        Certificate::all(&parameters.self_signed(&KeyPair::generate().unwrap()).unwrap().pem()).remove(0)
    }

    #[test]
    fn a_rotation_renews_when_the_signer_changes_and_when_the_old_ca_goes() {
        let (own, authorities) = (certificate("a", 9), [certificate("old", 9), certificate("new", 9)]);
        let pick = |indexes: &[usize]| indexes.iter().map(|it| authorities[*it].clone()).collect::<Vec<_>>();
        let stays = |then, now| is_current(&own, &pick(then), "a", &pick(now));
        assert!(stays(&[0], &[0, 1]) && stays(&[1, 0], &[1, 0]) && stays(&[1], &[1]));
        assert!(!stays(&[0], &[1, 0]) && !stays(&[1, 0], &[1]) && !stays(&[], &[0]));
    }

    #[test]
    fn age_and_another_chassis_need_a_new_certificate() {
        let trusted = [certificate("ca", 9)];
        let stays = |name, left| is_current(&certificate(name, left), &trusted, "a", &trusted);
        assert_eq!([stays("a", 6), stays("a", 4), stays("b", 6)], [true, false, false]);
    }
}
