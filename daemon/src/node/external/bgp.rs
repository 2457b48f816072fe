//! Reports the BGP sessions of the node's speaker and gateway pods, which have no right to write to the API.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crds::bgp::{SOCKET, SPEAKER, Session, Sessions};
use crds::keys;
use futures::future::join_all;
use socket2::{Domain, SockAddr, Socket, Type};
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;
use tokio::time::{sleep, timeout};

use crate::host::sys::Namespace;
use crate::kube::rules::RuleWatches;
use crate::kube::{Cluster, report_bgp};
use crate::ovs::Ovs;
use crate::pod::attachments::pod_of;
use crate::pod::plug::sandbox;
use crate::telemetry::metrics::Metrics;

const INTERVAL: Duration = Duration::from_secs(2);
const PATIENCE: Duration = Duration::from_secs(10);
const MAX_ANSWER: u64 = 64 << 10;

pub(crate) struct Reporter {
    pub(crate) node: String,
    /// Weir's namespace.
    pub(crate) namespace: String,
    pub(crate) client: kube::Client,
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) rules: Arc<RuleWatches>,
    pub(crate) ovs: Ovs,
    pub(crate) host: Namespace,
    pub(crate) metrics: Arc<Metrics>,
}

impl Reporter {
    pub(crate) async fn run(self) {
        loop {
            sleep(INTERVAL).await;
            let Some((node, holders)) =
                self.cluster.nodes.object(&self.node.as_str().into()).zip(self.holders())
            else {
                continue;
            };
            let asked =
                holders.into_iter().map(|(name, netns)| async move { Some((name, ask(&netns).await?)) });
            let mut sessions: Sessions = join_all(asked).await.into_iter().flatten().collect();
            self.metrics.bgp.set(&sessions);
            sessions.values_mut().flatten().for_each(|it| (it.learned, it.announced) = (0, 0));
            let text = serde_json::to_string(&sessions).ok().filter(|_| !sessions.is_empty());
            if node.annotation(keys::BGP_SESSIONS) == text.as_deref() {
                continue;
            }
            let failures = sessions
                .get(SPEAKER)
                .map(|own| Vec::from_iter(own.iter().filter_map(Session::failure)).join("; "));
            let condition = failures.as_deref().map(|failures| Some(failures).filter(|it| !it.is_empty()));
            if let Err(error) = report_bgp(&self.client, &self.node, text.as_deref(), condition).await {
                tracing::warn!("failed to {error}");
            }
        }
    }

    /// The network namespaces to ask, once they are known. Only pods in a gateway's own namespace count.
    fn holders(&self) -> Option<Vec<(String, Namespace)>> {
        let (pods, view) = (self.cluster.pods.get(), self.ovs.view());
        let mut holders = vec![(SPEAKER.to_owned(), self.host.clone())];
        if !pods.objects.values().any(|pod| pod.annotations.contains_key(keys::BGP_GATEWAY)) {
            return pods.settled().then_some(holders);
        }
        let (rules, mut known) = (self.rules.get()?, BTreeSet::new());
        let gateways = BTreeSet::from_iter(rules.iter().filter_map(|rule| {
            let (uid, namespace) = rule.bgp.as_ref()?;
            Some((uid, if namespace.is_empty() { &self.namespace } else { namespace }))
        }));
        holders.extend(view.interfaces().filter_map(|interface| {
            let pod = pod_of(&interface, &pods)?;
            let name = format!("{}/{}", pod.namespace, pod.name);
            let own = gateways.contains(&(pod.annotations.get(keys::BGP_GATEWAY)?, &pod.namespace));
            (own && known.insert(name.clone()))
                .then(|| Some((name, sandbox::of(&interface, &self.host).ok()?)))?
        }));
        Some(holders)
    }
}

/// `None` if nothing listens there.
async fn ask(netns: &Namespace) -> Option<Vec<Session>> {
    let connect = || {
        let socket = Socket::new(Domain::UNIX, Type::STREAM.nonblocking(), None)?;
        socket.connect(&SockAddr::unix(format!("\0{SOCKET}"))?).map(|()| socket)
    };
    let socket = netns.run_async(connect).await.ok()?.ok()?;
    let (mut stream, mut answer) = (UnixStream::from_std(socket.into()).ok()?.take(MAX_ANSWER), Vec::new());
    timeout(PATIENCE, stream.read_to_end(&mut answer)).await.ok()?.ok()?;
    serde_json::from_slice(&answer).ok()
}
