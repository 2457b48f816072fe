//! The connection to the API server.

use std::time::Duration;

use anyhow::{Context, Result};
use kube::runtime::watcher;
use kube::{Client, Resource};
use runtime::kube::Timeouts;

const TIMEOUTS: Timeouts = Timeouts {
    connect: Duration::from_secs(5),
    keepalive_idle: Duration::from_secs(5),
    keepalive_interval: Duration::from_secs(3),
    keepalive_retries: 3,
    user_timeout: Duration::from_secs(15),
    pool_idle: Duration::from_secs(60),
};

pub(crate) async fn connect() -> Result<Client> {
    let config = kube::Config::infer().await.context("failed to load the API server configuration")?;
    Ok(runtime::kube::connect(&config, TIMEOUTS, |http| http)?)
}

/// Reports a failed watch. A growing pause would leave new tenants without DNS after an outage.
pub(crate) async fn pause_after<K: Resource<DynamicType = ()>>(error: watcher::Error) {
    tracing::warn!("cannot watch {}: {error}", K::plural(&()));
    tokio::time::sleep(Duration::from_secs(1)).await;
}
