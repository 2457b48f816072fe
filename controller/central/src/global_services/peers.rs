//! The connections to the other clusters' API servers. Each runs in tasks of its own, so none waits for another.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use k8s_openapi::ByteString;
use kube::api::ListParams;
use kube::config::{KubeConfigOptions, Kubeconfig};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::exports::{self, Exports, Source};
use super::local::Kubeconfigs;
use super::store::{Changed, Outdated};

/// An idle watch looks like a hung one, so a peer also gets requests.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

struct Connection {
    source: Source,
    probed: watch::Receiver<Result<(), Outdated>>,
    _probes: JoinSet<()>,
}

impl Connection {
    async fn open(kubeconfig: &[u8], changed: &Changed) -> Result<Self> {
        let config =
            kube::Config::from_custom_kubeconfig(parse(kubeconfig)?, &KubeConfigOptions::default()).await?;
        let client = crate::api::kube_client(&config)?;
        let api = exports::api(&client);

        let (sender, probed) = watch::channel(Ok(()));
        let mut probes = JoinSet::new();
        probes.spawn(async move {
            loop {
                let reply = timeout(PROBE_TIMEOUT, api.list_metadata(&ListParams::default().limit(1))).await;
                let outcome = match reply {
                    Ok(Ok(_)) => Ok(()),
                    Ok(Err(error)) => Err(error.to_string()),
                    Err(_) => Err(format!("its API server gave no answer in {PROBE_TIMEOUT:?}")),
                };
                sender
                    .send_modify(|probed| *probed = outcome.map_err(|error| Outdated { error: Some(error) }));
                sleep(PROBE_INTERVAL).await;
            }
        });
        Ok(Self { source: Source::watch(&client, changed), probed, _probes: probes })
    }
}

/// A kubeconfig comes from another cluster, so it may neither run a command nor send a file of this pod.
pub(super) fn parse(kubeconfig: &[u8]) -> Result<Kubeconfig> {
    // The parser's message could quote a credential.
    let parsed = std::str::from_utf8(kubeconfig).ok().and_then(|text| Kubeconfig::from_yaml(text).ok());
    let kubeconfig = parsed.ok_or_else(|| anyhow::anyhow!("failed to parse it"))?;

    for user in kubeconfig.auth_infos.iter().filter_map(|named| named.auth_info.as_ref()) {
        let files = [&user.token_file, &user.client_certificate, &user.client_key];
        ensure!(
            user.exec.is_none() && user.auth_provider.is_none() && files.iter().all(|file| file.is_none()),
            "its credentials must be a token or embedded certificates, not a file or a plugin"
        );
    }
    for cluster in kubeconfig.clusters.iter().filter_map(|named| named.cluster.as_ref()) {
        ensure!(cluster.certificate_authority.is_none(), "its certificate authority must be embedded");
    }
    Ok(kubeconfig)
}

#[derive(Default, PartialEq)]
pub(super) struct Health {
    pub(super) error: Option<String>,
    /// It has not been up to date for longer than the timeout.
    pub(super) is_lost: bool,
}

pub(super) struct Peer {
    kubeconfig: ByteString,
    connection: Result<Connection>,
    last_current: Instant,
    pub(super) health: Health,
}

impl Peer {
    fn check(&self) -> Result<&Source, Outdated> {
        let invalid = |error| Outdated { error: Some(format!("its kubeconfig is invalid: {error}")) };
        let connection = self.connection.as_ref().map_err(invalid)?;
        connection.probed.borrow().clone()?;
        connection.source.check()?;
        Ok(&connection.source)
    }

    /// The exports that the peer itself has found valid, if they are up to date.
    pub(super) fn exports(&self, name: &str) -> Option<Exports> {
        let source = self.check().ok()?;
        let mut exports = source.read(name);
        exports.retain(|key, export| {
            let stored = source.exports.get(key);
            let mut conditions = stored.iter().flat_map(|stored| &stored.conditions);
            export.is_ok() && conditions.any(|it| it.type_ == "Valid" && it.status == "True")
        });
        Some(exports)
    }
}

pub(super) struct Peers {
    pub(super) by_name: BTreeMap<String, Peer>,
    timeout: Duration,
    changed: Changed,
}

impl Peers {
    pub(super) fn new(timeout: Duration, changed: Changed) -> Self {
        Self { by_name: BTreeMap::new(), timeout, changed }
    }

    /// Follows the Secret. All clusters may have the same one, so this cluster's own entry is skipped.
    pub(super) async fn configure(&mut self, mut kubeconfigs: Kubeconfigs, own: &str) {
        kubeconfigs.remove(own);
        self.by_name.retain(|name, peer| kubeconfigs.get(name) == Some(&peer.kubeconfig));
        kubeconfigs.retain(|name, _| !self.by_name.contains_key(name));

        for (name, kubeconfig) in kubeconfigs {
            let connection = Connection::open(&kubeconfig.0, &self.changed).await;
            let peer =
                Peer { kubeconfig, connection, last_current: Instant::now(), health: Health::default() };
            self.by_name.insert(name, peer);
        }
    }

    /// Returns whether the health of any peer has changed.
    pub(super) fn update_health(&mut self, is_connected: bool) -> bool {
        let mut has_changed = false;
        for peer in self.by_name.values_mut() {
            let error = match peer.check() {
                Err(outdated) => outdated.error,
                Ok(_) if !is_connected => Some("this cluster's interconnection is down".into()),
                Ok(_) => {
                    peer.last_current = Instant::now();
                    None
                }
            };
            let health = Health { error, is_lost: peer.last_current.elapsed() > self.timeout };
            has_changed |= std::mem::replace(&mut peer.health, health) != peer.health;
        }
        has_changed
    }
}
