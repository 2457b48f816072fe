//! Closes a member's database ports to all but nodes and listed clients, for as long as they do without TLS.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use crds::databases::{self, GUARD_TABLE};
use crds::{keys, net};
use futures::StreamExt;
use ipnet::IpNet;
use k8s_openapi::api::core::v1::Pod;
use kube::runtime::WatchStreamExt;
use kube::runtime::watcher::{Config, watcher};
use kube::{Api, Client};
use tokio::sync::watch;

use crate::host::nft::{KeptTable, Table};
use crate::node::context::NodeContext;

pub(crate) const TABLE: Table = Table::inet(GUARD_TABLE);
/// How soon a failure is retried, and a deleted table restored.
const CHECK: Duration = Duration::from_secs(5);

/// `clients` has the addresses of the pods that may connect, once they are known.
pub(crate) async fn run(
    context: NodeContext,
    client: Client,
    namespace: String,
    mut clients: watch::Receiver<Option<BTreeSet<IpNet>>>,
) {
    let local =
        Config::default().labels("app=ovn-central").fields(&format!("spec.nodeName={}", context.node));
    let mut members = watcher(Api::<Pod>::namespaced(client, &namespace), local)
        .default_backoff()
        .applied_objects()
        .boxed();
    let mut nodes = context.cluster.nodes.subscribe();

    // Between two pods, and until a new one has decided, the table stays as it is.
    let mut is_plain = None;
    let mut table = KeptTable::new(TABLE);
    loop {
        tokio::select! {
            Some(member) = members.next() => is_plain = member.ok().as_ref().and_then(databases::serves_plain).or(is_plain),
            Ok(()) = nodes.changed(), if is_plain == Some(true) => {}
            Ok(()) = clients.changed(), if is_plain == Some(true) => {}
            () = tokio::time::sleep(CHECK), if is_plain.is_some() => {}
        }

        let admitted =
            (is_plain == Some(true)).then(|| admitted(&context, clients.borrow().as_ref()?)).flatten();
        let outcome = match (is_plain, admitted) {
            (Some(true), Some(admitted)) => table.ensure(&databases::guard_script(&admitted)).await,
            (Some(false), _) => TABLE.remove().await.inspect(|_| is_plain = None).map_err(Into::into),
            _ => continue,
        };
        if let Err(error) = outcome {
            context
                .warn("DatabaseGuardFailed", format!("failed to update the table {GUARD_TABLE}: {error:#}"));
        }
    }
}

/// `None` until the nodes are known.
fn admitted(context: &NodeContext, clients: &BTreeSet<IpNet>) -> Option<BTreeSet<IpAddr>> {
    let nodes = context.cluster.nodes.get();
    let mut admitted: BTreeSet<_> = clients.iter().map(IpNet::addr).collect();

    for node in nodes.objects.values() {
        admitted.extend(&node.internal_ips);
        admitted.extend(
            net::parse_dual_ips(node.annotation(keys::IP_ADDRESS).unwrap_or_default())
                .unwrap_or_default()
                .iter(),
        );
    }
    nodes.synced.then_some(admitted)
}
