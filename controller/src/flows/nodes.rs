//! Asks the daemons for their flow records.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use crds::flows::{Batch, MAX_RECORDS, NODE_PORT, Query, Record};
use futures::StreamExt;
use http_body_util::{BodyExt, Limited};

/// A token that only the daemons accept. Their certificates are self-signed, so it must be worth no more.
const TOKEN: &str = "/run/weir-flows/token";
const TIMEOUT: Duration = Duration::from_secs(3);
const AT_ONCE: usize = 64;
const MAX_ANSWER: usize = 16 << 20;
const MAX_WARNINGS: usize = 10;

#[derive(Default)]
pub(super) struct Nodes(Mutex<HashMap<IpAddr, kube::Client>>);

impl Nodes {
    fn client(&self, ip: IpAddr) -> anyhow::Result<kube::Client> {
        let mut clients = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(client) = clients.get(&ip) {
            return Ok(client.clone());
        }
        let mut config = kube::Config::new(format!("https://{}", SocketAddr::new(ip, NODE_PORT)).parse()?);
        (config.accept_invalid_certs, config.root_cert) = (true, Some(Vec::new()));
        config.auth_info.token_file = Some(TOKEN.into());
        let timeouts = runtime::kube::Timeouts {
            connect: TIMEOUT,
            keepalive_idle: TIMEOUT,
            keepalive_interval: TIMEOUT,
            keepalive_retries: 1,
            user_timeout: TIMEOUT,
            pool_idle: TIMEOUT,
        };
        Ok(clients
            .entry(ip)
            .insert_entry(runtime::kube::connect(&config, timeouts, |http| http)?)
            .get()
            .clone())
    }

    async fn ask(&self, ip: IpAddr, query: &Query) -> anyhow::Result<Batch<Record>> {
        let namespace = query.namespace.as_ref().map(|name| format!("&namespace={name}")).unwrap_or_default();
        let path = format!("/flows?from={}&to={}&merge={}{namespace}", query.from, query.to, query.merge);
        let response = self.client(ip)?.send(hyper::Request::get(path).body(Vec::new().into())?).await?;
        anyhow::ensure!(response.status().is_success(), "{}", response.status());
        let body = Limited::new(response.into_body(), MAX_ANSWER)
            .collect()
            .await
            .map_err(anyhow::Error::from_boxed)?;
        Ok(serde_json::from_slice(&body.to_bytes())?)
    }

    /// The newest records of all nodes, each with its node.
    pub(super) async fn records(
        &self,
        nodes: Vec<(Arc<str>, IpAddr)>,
        query: &Query,
    ) -> Batch<(Arc<str>, Record)> {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .retain(|ip, _| nodes.iter().any(|node| node.1 == *ip));
        let ask =
            |(node, ip)| async move { (node, tokio::time::timeout(TIMEOUT, self.ask(ip, query)).await) };
        let (mut answers, mut all) =
            (futures::stream::iter(nodes).map(ask).buffer_unordered(AT_ONCE), Batch::new(query.to));
        let mut omitted = 0;
        while let Some((node, answer)) = answers.next().await {
            let node: Arc<str> = node;
            let mut batch = match answer.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                Ok(batch) => batch,
                Err(error) => {
                    tracing::debug!(%node, "failed to get flow records: {error:#}");
                    all.warnings.push(format!("node {node} does not answer on port {NODE_PORT}"));
                    continue;
                }
            };
            if batch.time < query.to {
                batch.warnings.push(format!("its clock is {} s behind", query.to - batch.time));
            }
            all.warnings.extend(batch.warnings.iter().map(|warning| format!("node {node}: {warning}")));
            all.items.extend(batch.items.into_iter().map(|record| (node.clone(), record)));
            all.items.sort_by_key(|(_, (_, time, _))| *time);
            omitted += all.items.drain(..all.items.len().saturating_sub(MAX_RECORDS)).count();
        }
        all.warnings.truncate(MAX_WARNINGS);
        all.warnings
            .extend((omitted > 0).then(|| format!("{omitted} records are left out; ask for a shorter time")));
        all
    }
}
