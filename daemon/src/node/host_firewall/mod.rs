//! Enforces the HostFirewalls that select this node, and reports what they deny.

mod rules;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use crds::flows::{Connection, Verdict, protocol_name};
use kube::core::{Selector, SelectorExt};
use serde_json::Value;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use self::rules::{AUDITED, DENIED, TABLE};
use super::context::NodeContext;
use crate::host::firewall::{Result, Tools};
use crate::host::nft;
use crate::kube::firewalls::{self, Firewall};
use crate::kube::{Reflector, Subscriptions};
use crate::records::Records;

/// How often the table is read, and restored if it is gone.
const CHECK: Duration = Duration::from_secs(3);
/// The least time between two events about audited connections, and how many one names.
const EVENT_INTERVAL: Duration = Duration::from_secs(30);
const NAMED: usize = 5;

/// Deletes the table, and returns whether it existed.
pub(crate) async fn remove() -> Result<bool> {
    nft::delete_table(TABLE).await
}

pub(crate) async fn run(
    context: NodeContext,
    client: kube::Client,
    records: Records,
    cancel: CancellationToken,
) {
    let all = Reflector::new("host-firewalls").optional();
    tokio::select! {
        () = firewalls::follow(&all, &client, cancel) => {}
        () = enforce(&context, &all, &records) => {}
    }
}

/// The script for this node, which is empty without a firewall. `None` while that is unknown, so the table stays.
fn wanted(context: &NodeContext, all: &Reflector<Firewall>) -> Option<String> {
    let (all, node) = (all.get(), context.cluster.own_node.object(&context.node.as_str().into())?);
    // An invalid selector protects too many nodes rather than too few.
    let selects = |spec: &&crds::HostFirewallSpec| {
        Selector::try_from(spec.node_selector.clone())
            .ok()
            .is_none_or(|selector| selector.matches(&node.labels))
    };
    let own = Vec::from_iter(all.objects.values().map(|firewall| &firewall.0).filter(selects));
    // Without the chart's apiServer, this is the port of the Service.
    let api_port = std::env::var("KUBERNETES_SERVICE_PORT")
        .ok()
        .and_then(|port| port.parse().ok())
        .filter(|port| *port != 443);
    all.synced.then(|| if own.is_empty() { String::new() } else { rules::script(&own, api_port) })
}

async fn enforce(context: &NodeContext, all: &Reflector<Firewall>, records: &Records) {
    let mut objects = Subscriptions::default().and(all.subscribe()).and(context.cluster.own_node.subscribe());
    let (mut applied, mut check, mut next_event) = (None, Instant::now(), Instant::now());
    loop {
        objects.mark_unchanged();
        let wanted = wanted(context, all);
        if let Some(script) = wanted.as_ref().filter(|_| wanted != applied) {
            match if script.is_empty() { remove().await.map(drop) } else { nft::apply(script).await } {
                Ok(()) => applied.clone_from(&wanted),
                Err(error) => {
                    context.warn("HostFirewallFailed", format!("failed to apply the HostFirewalls: {error}"))
                }
            }
        }
        tokio::select! {
            _ = objects.changed() => continue,
            () = sleep_until(check), if wanted.is_some_and(|script| !script.is_empty() || applied != Some(script)) => {}
        }
        check = Instant::now() + CHECK;
        let Some(mut seen) = take_connections().await else {
            applied = None;
            continue;
        };
        seen.iter().for_each(|connection| records.add(connection.clone()));
        seen.retain(|connection| connection.verdict == Verdict::Audited);
        if !seen.is_empty() && next_event <= Instant::now() {
            next_event = Instant::now() + EVENT_INTERVAL;
            let name = |it: &Connection| {
                format!(
                    "{} from {} to {}",
                    protocol_name(it.protocol),
                    it.addresses[0],
                    SocketAddr::new(it.addresses[1], it.port)
                )
            };
            let named = Vec::from_iter(seen.iter().take(NAMED).map(name)).join(", ");
            context.warn(
                "AuditMode",
                format!("a HostFirewall in audit mode would deny {} connections: {named}", seen.len()),
            );
        }
    }
}

/// Reads and empties the sets. `None` if the table or its rules are gone.
async fn take_connections() -> Option<Vec<Connection>> {
    let text = Tools::system()
        .run("nft", &["--json", "--numeric", "list", "table", "inet", TABLE], None)
        .await
        .ok()?;
    let table: Value = serde_json::from_str(&text).ok()?;
    let objects =
        table["nftables"].as_array().filter(|all| all.iter().any(|object| object["rule"].is_object()))?;
    let (mut seen, mut flush) = (Vec::new(), String::new());
    for (name, verdict) in [(DENIED, Verdict::Denied), (AUDITED, Verdict::Audited)] {
        for set in [4, 6].map(|version| format!("{name}{version}")) {
            let elements = objects
                .iter()
                .find(|it| it["set"]["name"] == set)
                .and_then(|it| it["set"]["elem"].as_array());
            seen.extend(
                elements.into_iter().flatten().filter_map(|element| connection(&element["concat"], verdict)),
            );
            flush.extend(elements.map(|_| format!("flush set inet {TABLE} {set}\n")));
        }
    }
    nft::apply(&flush).await.ok()?;
    Some(seen)
}

fn connection(fields: &Value, verdict: Verdict) -> Option<Connection> {
    let address = |at: usize| fields[at].as_str()?.parse::<IpAddr>().ok();
    let protocol = u8::try_from(fields[2].as_u64()?).ok()?;
    let port =
        fields[3].as_u64().and_then(|port| port.try_into().ok()).filter(|_| [6, 17, 132].contains(&protocol));
    let mut connection =
        Connection::new(Arc::default(), [address(0)?, address(1)?], (protocol, port.unwrap_or_default()), 0);
    connection.verdict = verdict;
    Some(connection)
}
