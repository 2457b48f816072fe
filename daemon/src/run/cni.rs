//! Starts what serves pods: the CNI socket, the health and diagnostics servers, and the loops that keep pods' ports.

use anyhow::{Context, Result};
use axum::middleware::from_fn_with_state;
use futures::FutureExt;
use runtime::serve::{self, Access, Terms};
use tokio::task::JoinSet;

use super::Daemon;
use crate::api::{conncheck, diagnostics, file_guard, health, server};
use crate::base::socket::{self, SocketFile};
use crate::base::supervise::Tasks;
use crate::pod::plug::{orphans, prepared, replug};
use crate::pod::{portloop, probes, trim};

type Servers = JoinSet<std::io::Result<()>>;

impl Daemon {
    /// Returns the file of the diagnostics socket, which is removed when dropped.
    pub(super) async fn start_cni(
        &self,
        tasks: &mut Tasks,
        servers: &mut Servers,
    ) -> Result<Option<SocketFile>> {
        let Self { flags, client, plugger, readiness, changes, cancel, .. } = self;
        let feed = &self.context.feed;

        let path = &flags.bind_socket;
        let bound = socket::bind(path).with_context(|| format!("bind {}", path.display()))?;
        let api =
            server::Api { plugger: plugger.clone(), readiness: readiness.clone(), changes: feed.clone() };
        servers.spawn(file_guard::serve(path.clone(), bound, server::router(api), cancel.clone()));
        self.serve_health(servers).await?;
        let mut checked = conncheck::listen(flags).await?;
        if !checked.is_empty() {
            tasks.keep("connectivity check listener", async move { drop(checked.join_next().await) });
        }
        let diagnostics_file = self.serve_diagnostics(tasks)?;

        let ports = portloop::keep_ports(plugger.clone(), flags.clone(), changes.subscribe(), cancel.clone());
        tasks.keep("port settings loop", ports);
        tasks.keep("probe proxy", probes::run(plugger.clone(), client.clone(), cancel.clone()));
        if flags.prepare_ports {
            tasks.keep("port preparation loop", prepared::run(plugger.clone(), cancel.clone()));
        }
        let replug = replug::run(plugger.clone(), changes.subscribe(), feed.clone(), cancel.clone());
        tasks.keep("port repair loop", replug);
        let orphans = orphans::run(plugger.clone(), changes.subscribe(), feed.clone(), cancel.clone());
        tasks.keep("orphan cleanup loop", orphans);
        tasks.keep("heap trimmer", trim::give_back(plugger.clone(), cancel.clone()));

        let configuration = match flags.is_switching() {
            true => {
                file_guard::conflist_if_switched(flags.clone(), readiness.clone(), cancel.clone()).boxed()
            }
            false => file_guard::conflist(flags.clone(), readiness.clone(), cancel.clone()).boxed(),
        };
        tasks.keep("CNI configuration guard", configuration);
        Ok(diagnostics_file)
    }

    /// Serves the health checks and the metrics.
    async fn serve_health(&self, servers: &mut Servers) -> Result<()> {
        let Self { flags, client, .. } = self;
        let health = health::Health {
            socket: flags.bind_socket.clone(),
            readiness: self.readiness.clone(),
            metrics: flags.enable_metrics.then(|| self.plugger.metrics.clone()),
            counters: self.counters.clone(),
        };
        let terms = Terms {
            min_version: &flags.tls_min_version,
            max_version: &flags.tls_max_version,
            cipher_suites: &flags.tls_cipher_suites,
        };
        let terms = if flags.secure_serving { terms } else { Terms::default() };
        let tls = serve::server_config(terms, &self.context.node)?;
        let open_metrics = serve::hide_names(health::figures(health.clone()), client.clone());

        for address in health::addresses(flags, flags.pprof_port) {
            let listener = health::bind(address).await.with_context(|| format!("bind {address}"))?;
            let stop = self.cancel.clone();
            let probes = health::probes(health.clone()).merge(self.layer2_health.router());
            if flags.secure_serving {
                let guard = from_fn_with_state(Access::new(client.clone()), serve::guard);
                let whole = probes.clone().merge(health::figures(health.clone()).layer(guard));
                servers.spawn(serve::serve(listener, tls.clone(), whole, probes, stop));
            } else {
                let router = probes.merge(open_metrics.clone());
                servers.spawn(serve::serve_with_optional_tls(listener, tls.clone(), router, stop).map(Ok));
            }
        }
        Ok(())
    }

    fn serve_diagnostics(&self, tasks: &mut Tasks) -> Result<Option<SocketFile>> {
        let source = diagnostics::Source {
            readiness: self.readiness.clone(),
            plugger: self.plugger.clone(),
            changes: self.context.feed.clone(),
        };
        let methods = diagnostics::module(source).context("diagnostics")?;

        match socket::bind(&self.flags.diagnostics_socket) {
            Ok((listener, file)) => {
                tasks.keep("diagnostics", diagnostics::serve(listener, methods));
                Ok(Some(file))
            }
            // Pods can be served without it.
            Err(error) => {
                let path = self.flags.diagnostics_socket.display().to_string();
                tracing::warn!(path, error = %error, "failed to bind the diagnostics socket; continuing without it");
                Ok(None)
            }
        }
    }
}
