//! Starts the loops that make the host a node: its tunnels, provider networks, routes and database connection.

use futures::FutureExt;
use tokio::sync::watch;

use super::{Daemon, preflight};
use crate::base::supervise::Tasks;
use crate::node::api_path::ApiPath;
use crate::node::hostloop::HostLoop;
use crate::node::init::Initialiser;
use crate::node::ovn::{certificate, daemons, database_clients, database_guard, version};
use crate::node::rerouted;
use crate::node::tunnels::ipsec::Ipsec;
use crate::node::tunnels::{flow_tunnels, wireguard};
use crate::node::underlay::Underlay;
use crate::node::underlay::managers::Managers;
use crate::routing::DefaultVpcTracker;

impl Daemon {
    /// `applied` is set once the host's routes and firewall have been written.
    pub(super) async fn start_node(
        &self,
        tasks: &mut Tasks,
        initialiser: Initialiser,
        applied: watch::Sender<bool>,
    ) -> anyhow::Result<()> {
        let Self { flags, client, context, plugger, readiness, changes, cancel, .. } = self;

        let ipsec = Ipsec::new(context.clone(), client.clone(), flags.clone());
        let initialise = initialiser.run(cancel.clone());
        tasks.keep("node initialisation loop", ipsec.guarded().then(|()| initialise));
        tasks.keep("IPsec loop", ipsec.run(cancel.clone()));
        tasks.keep("tunnel port loop", flow_tunnels::run(context.clone()));
        tasks.keep("WireGuard loop", wireguard::run(context.clone()));

        let server = crate::kube::load_config(&flags.kubeconfig).await?.cluster_url.to_string();
        let api_path = ApiPath::new(server, flags.diagnostics_socket.parent().map(Into::into));
        tasks.keep("protected address loop", api_path.clone().follow(context.clone()));
        let underlay = Underlay::new(context.clone(), flags.clone(), Managers::default(), &api_path);
        tasks.keep("provider network loop", underlay.run(changes.subscribe(), cancel.clone()));

        let router = &flags.cluster_router;
        let (publish, clients) = watch::channel(None);
        let namespaces = flags.features.database_clients.clone();
        tasks.keep(
            "database client watch",
            database_clients::follow(client.clone(), namespaces, router.clone(), publish),
        );
        if flags.features.node_certificates {
            tasks.keep("certificate renewal", certificate::run(context.clone(), client.clone()));
            let guard =
                database_guard::run(context.clone(), client.clone(), flags.namespace(), clients.clone());
            tasks.keep("database guard loop", guard);
        }

        let (publish, rerouted) = watch::channel(None);
        let follow = rerouted::follow(context.cluster.clone(), self.rules.clone(), router.clone(), publish);
        tasks.keep("rerouted pod loop", follow);
        let host_loop = HostLoop {
            flags: flags.clone(),
            plugger: plugger.clone(),
            changes: changes.subscribe(),
            reports: changes.clone(),
            applied,
            feed: context.feed.clone(),
            status: context.status.clone(),
            counters: self.counters.clone(),
            home: DefaultVpcTracker::new(std::time::Instant::now()),
            rerouted,
            database_clients: clients,
            api_path,
        };
        tasks.keep("host network loop", host_loop.run(cancel.clone()));

        let recompute = daemons::recompute(daemons::ovn_folder(), daemons::RECOMPUTE, cancel.clone());
        tasks.keep("ovn-controller recompute", recompute);
        let liveness = readiness.daemons.clone();
        let versions =
            version::report(plugger.clone(), client.clone(), flags.namespace(), liveness, cancel.clone());
        tasks.keep("OVN version monitor", versions);
        let sources = preflight::Sources {
            flags: flags.clone(),
            plugger: plugger.clone(),
            client: client.clone(),
            status: context.status.clone(),
            daemons: readiness.daemons.clone(),
        };
        tasks.once(
            "preflight check",
            cancel.clone().run_until_cancelled_owned(preflight::tell(sources)).map(drop),
        );
        Ok(())
    }
}
