//! Turns the encryption of tunnels on and off, and signs the nodes' certificates; see `docs/tasks/encryption.md`.
//!
//! Every member does this. Each write names the version that it is based on, so only the first one counts.
//!
//! The pods that take part:
//!
//! - `ovn-central`: Sets `NB_Global.ipsec`, and publishes the trusted CAs in the ConfigMap `ovn-ipsec`
//! - `ovn-ipsec`: Runs strongSwan, and OVS's `ovs-monitor-ipsec`, which configures it for OVN's tunnels. `ipsec status`
//!   there lists the associations.
//! - `kube-ovn-cni`: Obtains the certificate, keeps the nftables table `inet weir-ipsec`, and starts idle tunnels
//!
//! Tunnels use IKEv2 and ESP in transport mode, with AES-256-GCM, between the nodes' tunnel addresses, whichever source
//! their routes prefer. The image keeps strongSwan's programs in `/usr/libexec/weir`, so the AppArmor profiles of a
//! host's own strongSwan do not apply to them.

mod authority;

use std::time::Duration;

use anyhow::{Context, Result};
use crds::ipsec::{CONFIG_MAP, ClusterState, NodeState, SECRET, SIGNER};
use crds::keys;
use k8s_openapi::api::core::v1::{ConfigMap, Node, Secret};
use kube::api::{Api, ListParams, Patch, PatchParams};
use kube::{Client, ResourceExt};
use serde_json::json;
use tokio::time::sleep;
use tracing::info;

use self::authority::{Authority, Nodes, Step, waiting_for};
use crate::process::{output, repeat};
use crate::settings::{Database, Paths, Settings};
use crate::signer::{Signer, is_conflict};

/// The pause while a step waits for nodes.
const RECHECK: Duration = Duration::from_secs(2);
/// A certificate's lifetime in seconds, unless its request has one.
const LIFETIME: i32 = 2 * 365 * 24 * 3600;
/// The key in `NB_Global:external_ids` that says that Weir has turned encryption on, and so may turn it off.
const OWNER: &str = "weir-ipsec";
/// The key in `NB_Global:options` that wraps ESP in UDP.
const FORCE_UDP: &str = "ipsec_forceencaps";

pub(crate) async fn run(paths: &Paths, settings: &Settings, client: Option<Client>) {
    let Some(client) = &client else { return };
    if !settings.ipsec {
        // The database may not be up yet, which is not worth a warning.
        while turn_off(paths).await.is_err() {
            sleep(RECHECK).await;
        }
        return;
    }
    let secrets = Api::<Secret>::namespaced(client.clone(), &settings.namespace);
    let signer = Signer { name: SIGNER, client, namespace: &settings.namespace, paths };
    let issue = async |chassis: &str, key: &_, seconds: Option<i32>| {
        let lifetime = Duration::from_secs(seconds.unwrap_or(LIFETIME).try_into()?);
        Authority::read(&secrets.get(SECRET).await?)?.issue(chassis, key, lifetime)
    };
    let coordinate = async || loop {
        match pass(paths, settings, client, &secrets).await {
            Ok(true) => return Ok(()),
            Err(error) if !is_conflict(&error) => return Err(error),
            _ => sleep(RECHECK).await,
        }
    };
    tokio::join!(
        repeat("set up IPsec", coordinate),
        repeat("sign IPsec certificates", async || signer.run(&issue).await)
    );
}

/// Takes the next step, and returns whether there was none to take or to wait for.
async fn pass(paths: &Paths, settings: &Settings, client: &Client, secrets: &Api<Secret>) -> Result<bool> {
    // Read first, so that its version refuses a write that is based on an older Secret.
    let maps = Api::<ConfigMap>::namespaced(client.clone(), &settings.namespace);
    let map = maps.get(CONFIG_MAP).await?;
    let published: ClusterState = serde_json::from_value(json!(map.data.clone().unwrap_or_default()))?;
    let mut secret = secrets.get(SECRET).await?;
    let patch = async |secret: &Secret, mut patch: serde_json::Value| {
        patch["metadata"]["resourceVersion"] = json!(secret.resource_version());
        secrets.patch(SECRET, &PatchParams::default(), &Patch::Merge(patch)).await
    };
    if secret.data.as_ref().is_none_or(|data| data.is_empty()) {
        secret = patch(&secret, Authority::initial()?).await?;
    }
    let authority = Authority::read(&secret)?;
    let global = Global::read(paths).await?;
    let nodes = if authority.is_rotating() || !global.on { nodes(client).await? } else { Nodes::new() };

    let mut state = ClusterState { cacert: authority.bundle(), ..ClusterState::default() };
    // A database that was restored from an older backup must not let clear text through.
    if global.on || published.is_on() {
        state.encryption = ClusterState::ON.into();
    } else if let Some(reason) = waiting_for(&nodes, "start IPsec", |node| authority.serves(node)) {
        state.waiting = reason;
    }
    let wanted = Global { on: true, owned: true, force_udp: settings.ipsec_force_udp };
    let turn_on = state.waiting.is_empty() && global != wanted;
    if turn_on {
        wanted.write(paths).await?;
        info!("turned the encryption of tunnels on");
    }
    match authority.step(&nodes)? {
        Step::Patch(change) => {
            patch(&secret, change).await?;
            info!("took the next step in the rotation of the IPsec CA");
            return Ok(false);
        }
        Step::Wait(reason) if !reason.is_empty() => state.waiting = reason,
        Step::Wait(_) => {}
    }
    if state != published {
        let change = json!({"metadata": {"resourceVersion": map.resource_version()}, "data": state});
        maps.patch(CONFIG_MAP, &PatchParams::default(), &Patch::Merge(change)).await?;
    }
    Ok(!turn_on && state.waiting.is_empty())
}

async fn nodes(client: &Client) -> Result<Nodes> {
    let nodes = Api::<Node>::all(client.clone()).list_metadata(&ListParams::default()).await?;
    let states = nodes.iter().filter(|node| node.annotations().contains_key(keys::CHASSIS)).map(|node| {
        let state = node.annotations().get(keys::IPSEC).and_then(|text| NodeState::parse(text));
        (node.name_any(), state.unwrap_or_default())
    });
    Ok(states.collect())
}

async fn turn_off(paths: &Paths) -> Result<()> {
    if Global::read(paths).await?.owned {
        Global::default().write(paths).await?;
        info!("turned the encryption of tunnels off");
    }
    Ok(())
}

/// The settings in `NB_Global`.
#[derive(Default, PartialEq)]
struct Global {
    on: bool,
    owned: bool,
    force_udp: bool,
}

impl Global {
    async fn read(paths: &Paths) -> Result<Self> {
        let line = format!("--if-exists get NB_Global . ipsec external_ids:{OWNER} options:{FORCE_UDP}");
        let text = nbctl(paths, &line).await?;
        let mut values = text.lines().map(|line| line.trim_matches('"') == "true");
        let mut next = || values.next().context("the northbound database is empty");
        Ok(Self { on: next()?, owned: next()?, force_udp: next()? })
    }

    async fn write(&self, paths: &Paths) -> Result<()> {
        let key = |column, key, set| match set {
            true => format!("-- set NB_Global . {column}:{key}=true"),
            false => format!("-- remove NB_Global . {column} {key}"),
        };
        let (owner, udp) =
            (key("external_ids", OWNER, self.owned), key("options", FORCE_UDP, self.force_udp));
        nbctl(paths, &format!("set NB_Global . ipsec={} {owner} {udp}", self.on)).await.map(drop)
    }
}

async fn nbctl(paths: &Paths, line: &str) -> Result<String> {
    let database = format!("--db={}", paths.socket(Database::Nb));
    let options = [&*database, "--no-leader-only", "--timeout=10", "--"];
    output("ovn-nbctl", &options.into_iter().chain(line.split(' ')).collect::<Vec<_>>()).await
}
