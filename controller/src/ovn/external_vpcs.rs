//! `--enable-external-vpc`: shows the routers of other systems as Vpcs with the label `vpc_external`.
//!
//! It only reads the database, and the core writes no rows for such a Vpc.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crds::keys;
use ovsdb::{Event, Options, Replica, Row, Session};
use serde_json::{Value, json};
use tokio::time::MissedTickBehavior;
use tracing::warn;

use crate::flags::settings::Settings;
use crate::kube::client::{Api, ApiError};
use crate::kube::leader_election::LeaderGuard;

const ROUTER: &str = "Logical_Router";
const PORT: &str = "Logical_Router_Port";
const VPCS: &str = "/apis/kubeovn.io/v1/vpcs";
const INTERVAL: Duration = Duration::from_secs(2);
/// How often the Vpcs are compared while the routers do not change.
const RESYNC: Duration = Duration::from_secs(300);
const TIMEOUT: Duration = Duration::from_secs(30);

/// The names of each router's switches.
type Routers = BTreeMap<String, BTreeSet<String>>;

pub(crate) fn options(settings: &Settings) -> Result<Options, String> {
    Ok(super::northbound_options(settings)?
        .table(ROUTER, ["name", "external_ids", "ports"])
        .table(PORT, ["external_ids"]))
}

pub(crate) async fn run(options: Options, api: Api, default_vpc: Arc<str>, authority: LeaderGuard) {
    let (_session, mut events) = Session::connect(options);
    let mut current = None;
    let mut written: Option<(Routers, Instant)> = None;
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            event = events.next() => match event {
                Some(Event::Replaced { replica, .. } | Event::Updated { replica, .. }) => current = Some(replica),
                Some(Event::Disconnected { .. } | Event::Resync { .. }) => current = None,
                Some(_) => {}
                None => return,
            },
            _ = ticks.tick() => {
                let Some(replica) = current.as_ref().filter(|_| authority.epoch().is_some()) else { continue };
                let routers = foreign_routers(replica, &default_vpc);
                if written.as_ref().is_some_and(|(last, at)| *last == routers && at.elapsed() < RESYNC) {
                    continue;
                }
                let result = mirror(&api, &routers).await;
                if let Err(error) = &result {
                    warn!(%error, "failed to show other systems' routers as Vpcs; retrying");
                }
                written = result.is_ok().then(|| (routers, Instant::now()));
            }
        }
    }
}

/// Neutron names the switch in each router port, which saves following all switch ports.
fn foreign_routers(replica: &Replica, default_vpc: &str) -> Routers {
    let switches = |router: &Row| {
        let ports = router.get("ports").into_iter().flat_map(|ports| ports.set_uuids());
        let names = ports
            .filter_map(|port| replica.row(PORT, &port)?.map_get("external_ids", "neutron:network_name"));
        names.map(str::to_owned).collect()
    };
    replica
        .rows(ROUTER)
        .filter(|router| router.map_get("external_ids", "vendor") != Some(keys::VENDOR))
        .filter_map(|router| {
            Some((router.str("name").filter(|name| *name != default_vpc)?.to_owned(), switches(router)))
        })
        .collect()
}

/// A Vpc that the API server refuses does not hold up the others.
async fn mirror(api: &Api, routers: &Routers) -> Result<(), ApiError> {
    let list = api.get(&format!("{VPCS}?labelSelector={}%3Dtrue", keys::VPC_EXTERNAL_LABEL), TIMEOUT).await?;
    let list: Value = serde_json::from_slice(&list).unwrap_or_default();
    let vpcs = list["items"].as_array().into_iter().flatten();
    let vpcs = vpcs.filter(|vpc| vpc["metadata"]["labels"][keys::VPC_EXTERNAL_LABEL] == "true");
    let existing = BTreeMap::from_iter(vpcs.filter_map(|vpc| Some((vpc["metadata"]["name"].as_str()?, vpc))));
    let mut outcome = Ok(());
    for (name, switches) in routers {
        outcome = outcome.and(write(api, name, switches, existing.get(name.as_str()).copied()).await);
    }
    for (name, vpc) in existing.iter().filter(|(name, _)| !routers.contains_key(**name)) {
        outcome = outcome.and(delete(api, name, &vpc["metadata"]).await);
    }
    outcome
}

async fn write(
    api: &Api,
    name: &str,
    switches: &BTreeSet<String>,
    existing: Option<&Value>,
) -> Result<(), ApiError> {
    if existing.is_none() {
        let metadata = json!({"name": name, "labels": {keys::VPC_EXTERNAL_LABEL: "true"}});
        let vpc = json!({"apiVersion": crds::API_VERSION, "kind": "Vpc", "metadata": metadata, "spec": {}});
        match api.create(VPCS, &vpc, TIMEOUT).await {
            // The name is invalid or taken.
            Err(error) if matches!(error.code(), Some(400 | 409 | 422)) => {
                warn!(router = name, %error, "cannot represent this external router as a Vpc object");
                return Ok(());
            }
            result => drop(result?),
        }
    }
    let status = json!({"router": name, "standby": true, "subnets": switches});
    if existing.is_none_or(|vpc| ["router", "subnets"].iter().any(|key| vpc["status"][key] != status[key])) {
        api.merge_patch(&format!("{VPCS}/{name}/status"), &json!({"status": status}), TIMEOUT).await?;
    }
    Ok(())
}

/// Also removes the finalizer that Kube-OVN may have set.
async fn delete(api: &Api, name: &str, metadata: &Value) -> Result<(), ApiError> {
    let path = format!("{VPCS}/{name}");
    if let Some(all) = metadata["finalizers"].as_array() {
        let others = Vec::from_iter(
            all.iter().filter(|it| *it != keys::FINALIZER && *it != keys::DEPRECATED_FINALIZER),
        );
        let patch =
            json!({"metadata": {"resourceVersion": metadata["resourceVersion"], "finalizers": others}});
        api.merge_patch(&path, &patch, TIMEOUT).await?;
    }
    api.delete(&path, &json!({"preconditions": {"uid": metadata["uid"]}}), TIMEOUT).await.map(drop)
}
