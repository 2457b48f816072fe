//! Starts the tasks that follow Services, NAT rules and gateways.

use std::collections::BTreeSet;
use std::sync::Arc;

use ipnet::IpNet;
use tokio::sync::{broadcast, watch};
use tokio_util::sync::CancellationToken;

use crate::base::flags::{Flags, ProxyFlags};
use crate::base::supervise::Tasks;
use crate::conntrack::Flows;
use crate::host::hostnet::HostNet;
use crate::host::netlink::Change;
use crate::kube::routed::Segment;
use crate::kube::rules::RuleWatches;
use crate::kube::service_links::ServiceLink;
use crate::kube::services::ProxyWatches;
use crate::kube::{Cluster, Recorder, Reflector};
use crate::node::{bgp, daemons, rerouted};
use crate::ovs::Ovs;
use crate::proxy;
use crate::telemetry::metrics::Metrics;

pub(super) struct Services {
    pub(super) flags: Arc<Flags>,
    pub(super) links: Arc<Reflector<ServiceLink>>,
    pub(super) segments: Arc<Reflector<Segment>>,
    pub(super) rules: Arc<RuleWatches>,
    pub(super) settings: ProxyFlags,
    pub(super) client: kube::Client,
    pub(super) cluster: Arc<Cluster>,
    pub(super) ovs: Ovs,
    pub(super) host: HostNet,
    pub(super) metrics: Arc<Metrics>,
    pub(super) changes: broadcast::Receiver<Change>,
    pub(super) recorder: Recorder,
}

impl Services {
    /// Returns the rerouted pods and the watches of Services, for the host's firewall.
    pub(super) fn start(
        self,
        tasks: &mut Tasks,
        cancel: &CancellationToken,
    ) -> (watch::Receiver<Option<BTreeSet<IpNet>>>, Arc<ProxyWatches>) {
        let Self {
            flags,
            links,
            segments,
            rules,
            settings,
            client,
            cluster,
            ovs,
            host,
            metrics,
            changes,
            recorder,
        } = self;
        let watches = ProxyWatches::new();
        let watches = Arc::new(if flags.kube_proxy_replacement {
            watches
        } else {
            watches.reduced(&flags.node_name())
        });
        let namespace = flags.env.pod_namespace.clone().unwrap_or_else(|| "kube-system".to_owned());
        let flows = Flows {
            node: flags.node_name(),
            cluster_router: flags.cluster_router.clone(),
            secondary: flags.non_primary_cni_mode,
            cluster: cluster.clone(),
            services: watches.clone(),
            links,
            segments,
            namespace: namespace.clone(),
            rules: rules.clone(),
            ovs: ovs.clone(),
            folder: daemons::ovs_folder(&flags),
        };
        tasks.keep("stale flow loop", flows.run());
        let revoked =
            crate::conntrack::revoked::run(cluster.clone(), ovs.clone(), daemons::ovs_folder(&flags));
        tasks.keep("revoked flow loop", revoked);
        let sessions = bgp::Reporter {
            node: flags.node_name(),
            namespace,
            client: client.clone(),
            cluster: cluster.clone(),
            rules: rules.clone(),
            ovs: ovs.clone(),
            host: host.namespace,
            metrics,
        };
        tasks.keep("BGP session loop", sessions.run());
        let (publish, rerouted) = watch::channel(None);
        let router = flags.cluster_router.clone();
        tasks.keep("rerouted pod loop", rerouted::follow(cluster.clone(), rules.clone(), router, publish));
        let ((publish, node_ports), cidrs) = (watch::channel(None), settings.nodeport_addresses.clone());
        if !cidrs.is_empty() {
            tasks.keep(
                "NodePort address loop",
                proxy::node_ports::follow(cidrs, host.netlink, changes, publish),
            );
        }
        let tenants = secure::Tenants::new(client.clone());
        let sources =
            proxy::Sources { settings, watches: watches.clone(), ovs: Some(ovs), node_ports, tenants };
        let (node, proxies, cancel) = (flags.node_name(), flags.kube_proxy_replacement, cancel.clone());
        tasks.keep("Service proxy", proxy::run_with(flags, cluster, sources, recorder, cancel.clone()));
        let shared = watches.clone();
        tasks.keep("Service and rule watch", async move {
            let own = proxies.then_some(&*node);
            tokio::join!(watches.follow(&client, own, &cancel), rules.follow(&client, &node, &cancel));
        });
        (rerouted, shared)
    }
}
