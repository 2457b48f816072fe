//! A copy of some tables of a database, and a Unix socket that leads to the same server.

use std::convert::Infallible;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use ovsdb::{Event, EventStream, Operation, Options, Replica, Session, TlsFiles};
use tokio::net::UnixListener;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::process::TICK;

/// How long a connection or a write may take.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct Mirror {
    options: Options,
    session: Session,
    events: EventStream,
    replica: Option<Replica>,
    /// When the session began, or was last seen in sync.
    alive: Instant,
    /// The task of [`Self::expose`], which ends with this.
    proxy: JoinSet<Infallible>,
    socket: Option<std::path::PathBuf>,
}

/// The files `cacert`, `cert` and `key`.
pub(crate) fn certificates(directory: &Path) -> TlsFiles {
    let files =
        TlsFiles::new(directory.join("cacert")).identity(directory.join("cert"), directory.join("key"));
    files.reconnect_when_changed(TIMEOUT)
}

impl Mirror {
    pub(crate) fn new(options: Options) -> Self {
        let (session, events) = Session::connect(options.clone());
        Self {
            options,
            session,
            events,
            replica: None,
            alive: Instant::now(),
            proxy: JoinSet::new(),
            socket: None,
        }
    }

    /// Lets programs that know neither the servers nor their certificates reach the leader at this path.
    pub(crate) fn expose(&mut self, path: &Path) -> Result<()> {
        let _ = std::fs::remove_file(path);
        let listener =
            UnixListener::bind(path).with_context(|| format!("failed to listen on {}", path.display()))?;
        (self.socket, self.proxy) = (Some(path.to_owned()), JoinSet::new());
        self.proxy.spawn(proxy(listener, self.session.clone(), self.options.tls.clone()));
        Ok(())
    }

    /// Takes in what has arrived, and returns whether there was anything.
    pub(crate) fn update(&mut self) -> Result<bool> {
        let mut changed = false;
        while let Some(event) = self.events.try_next() {
            match event {
                Event::Replaced { replica, .. } | Event::Updated { replica, .. } => {
                    self.replica = Some(replica)
                }
                Event::Disconnected { .. } => self.replica = None,
                _ => continue,
            }
            changed = true;
        }
        if self.replica.is_some() {
            self.alive = Instant::now();
        } else if self.alive.elapsed() > TIMEOUT * 6 {
            // Only a new session accepts a cluster that was rebuilt.
            let socket = self.socket.take();
            *self = Self::new(self.options.clone());
            socket.map(|path| self.expose(&path)).transpose()?;
        }
        Ok(changed)
    }

    pub(crate) fn content(&self) -> Result<&Replica> {
        self.replica.as_ref().with_context(|| {
            let why = self.session.state().last_error.unwrap_or_else(|| "no answer yet".into());
            format!("not connected to {}: {why}", self.options.database)
        })
    }

    /// Whether it has no content yet, and no failure either.
    pub(crate) fn is_connecting(&self) -> bool {
        self.replica.is_none() && self.session.state().last_error.is_none() && self.alive.elapsed() < TIMEOUT
    }

    pub(crate) async fn write(&self, operations: Vec<Operation>) -> Result<()> {
        if !operations.is_empty() {
            let context = || format!("failed to write to {}", self.options.database);
            timeout(TIMEOUT, self.session.transact(operations))
                .await
                .with_context(context)?
                .with_context(context)?;
        }
        Ok(())
    }
}

/// Clients are disconnected when the session is, since it notices a dead server or a new leader before them.
async fn proxy(listener: UnixListener, session: Session, tls: Option<TlsFiles>) -> Infallible {
    let mut clients = JoinSet::new();
    let mut server = None;
    loop {
        let client = timeout(TICK, listener.accept()).await;
        let state = session.state();
        let current = state.endpoint.filter(|_| state.synced);
        if server != current {
            (clients, server) = (JoinSet::new(), current);
        }
        while clients.try_join_next().is_some() {}
        match (client, server.clone()) {
            (Ok(Ok((client, _))), Some(server)) => {
                let tls = tls.clone();
                clients.spawn(async move { server.forward(client, tls).await });
            }
            (Ok(Err(_)), _) => sleep(TICK).await,
            _ => {}
        }
    }
}
