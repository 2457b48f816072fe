//! Serves the southbound database to nodes that have their own certificates, under OVN's RBAC.
//!
//! An `ovsdb-server` trusts the same CAs on all its ports, and its Raft port has no RBAC. So the nodes connect to
//! [relays](crate::relays), the only servers that trust their CA.

mod authority;
mod bfd;

use std::fs;
use std::io::Write;

use anyhow::Result;
use kube::{Api, Client};
use tokio::time::timeout;

use self::authority::Authority;
use crate::process::{REFRESH, repeat};
use crate::relays::file;
use crate::settings::{Paths, Settings};
use crate::signer::Signer;

/// Runs the signer and keeps the relays' certificates, if node certificates are on.
pub(crate) async fn run(paths: &Paths, settings: &Settings, client: Option<Client>) {
    let Some(client) = &client.filter(|_| settings.node_certificates) else { return };
    let signer = Signer { name: crds::keys::CHASSIS_SIGNER, client, namespace: &settings.namespace, paths };
    let secrets = Api::namespaced(client.clone(), &settings.namespace);
    let refresh = async || install(paths, &timeout(REFRESH, Authority::load(&secrets)).await??);
    let issue = async |chassis: &str, key: &_, _| Authority::load(&secrets).await?.for_node(chassis, key);
    tokio::join!(
        repeat("load the node CA", refresh),
        repeat("assign BFD sessions to their nodes", async || bfd::assign(paths).await),
        repeat("sign node certificates", async || signer.run(&issue).await)
    );
}

fn install(paths: &Paths, authority: &Authority) -> Result<()> {
    if fs::read_to_string(file(paths, "ca")).is_ok_and(|installed| installed == authority.certificate) {
        return Ok(());
    }
    for (extension, text) in [("pem", &authority.for_relay()?), ("ca", &authority.certificate)] {
        let mut draft = tempfile::NamedTempFile::new_in(&paths.run)?;
        draft.write_all(text.as_bytes())?;
        draft.persist(file(paths, extension))?;
    }
    Ok(())
}
