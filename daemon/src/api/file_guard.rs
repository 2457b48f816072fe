//! Restores the CNI socket and the CNI configuration if they are removed or changed.
//!
//! Uses inotify, or polling if no inotify instance is available.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use tokio::net::UnixListener;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::api::readiness::Readiness;
use crate::base::flags::Flags;
use crate::base::socket::{self, SocketFile};
use crate::host::install;
use crate::host::sys::FolderWatch;
use crate::node::other_plugin::previous_plugin::has_switched;

/// The resync interval.
const POLL_INTERVAL: Duration = Duration::from_secs(60);
/// The polling interval without inotify.
const POLL_WITHOUT_INOTIFY: Duration = Duration::from_secs(3);
/// The retry delay.
const RETRY: Duration = Duration::from_secs(3);
/// The debounce delay.
const DEBOUNCE: Duration = Duration::from_millis(20);

/// Wakes on changes in a directory.
struct Folder(Option<FolderWatch>);

impl Folder {
    fn watch(folder: &Path) -> Self {
        let watch = FolderWatch::new(folder).inspect_err(|error| {
            tracing::debug!(folder = %folder.display(), %error, "inotify is unavailable; polling instead");
        });
        Self(watch.ok())
    }

    /// Returns after an event, or after a while.
    async fn changed(&self) {
        let Some(watch) = &self.0 else {
            tokio::time::sleep(POLL_WITHOUT_INOTIFY).await;
            return;
        };
        if let Ok(Ok(())) = tokio::time::timeout(POLL_INTERVAL, watch.changed()).await {
            tokio::time::sleep(DEBOUNCE).await;
            watch.drain();
        }
    }
}

/// Serves on a Unix socket until cancelled, rebinding it if its file is removed. Requests on the old socket finish.
///
/// # Errors
/// If a server panics.
pub(crate) async fn serve(
    path: PathBuf,
    first: (UnixListener, SocketFile),
    router: Router,
    cancel: CancellationToken,
) -> std::io::Result<()> {
    let folder = path.parent().map(Path::to_owned).unwrap_or_default();
    let mut servers = JoinSet::new();
    let (listener, mut file) = first;
    let start = |servers: &mut JoinSet<()>, listener: UnixListener| {
        let stop = cancel.child_token();
        servers.spawn(runtime::serve::http(listener, router.clone(), stop.clone()));
        stop
    };
    let mut current = start(&mut servers, listener);
    let mut watch = Folder::watch(&folder);
    while !cancel.is_cancelled() {
        if !path.exists() {
            match socket::bind(&path) {
                Ok((listener, new)) => {
                    tracing::warn!(path = %path.display(), "the socket file was removed; rebound it");
                    file = new;
                    let former = std::mem::replace(&mut current, start(&mut servers, listener));
                    former.cancel();
                    // The directory itself may be a new one.
                    watch = Folder::watch(&folder);
                }
                Err(error) => {
                    tracing::warn!(path = %path.display(), error = %error, "failed to rebind the socket; retrying");
                    tokio::select! {
                        () = cancel.cancelled() => break,
                        () = tokio::time::sleep(RETRY) => continue,
                    }
                }
            }
        }
        tokio::select! {
            () = cancel.cancelled() => break,
            () = watch.changed() => {}
            // The server of an earlier socket has finished.
            Some(ended) = servers.join_next() => ended.map_err(std::io::Error::other)?,
        }
    }
    while servers.join_next().await.is_some() {}
    drop(file);
    Ok(())
}

/// Installs the CNI configuration once the daemon is ready, since that makes the node Ready, and keeps it in place.
pub(crate) async fn conflist(flags: Arc<Flags>, readiness: Readiness, cancel: CancellationToken) {
    if flags.non_primary_cni_mode {
        // With it, the runtime or Multus could take Weir for the primary network.
        remove_conflist(&flags);
        return cancel.cancelled().await;
    }
    tokio::select! {
        () = cancel.cancelled() => return,
        // A task has failed and the process is exiting.
        ready = readiness.ready() => if !ready { return },
    }
    keep_conflist(&flags, cancel).await;
}

/// Like [`conflist`] while the node has switched from the previous plugin. Otherwise keeps the configuration away.
pub(crate) async fn conflist_if_switched(flags: Arc<Flags>, readiness: Readiness, cancel: CancellationToken) {
    let name: Arc<str> = flags.node_name().into();
    let nodes = &readiness.cluster.nodes;
    let mut changes = nodes.subscribe();
    // While the Node is unknown, the file stays as it is.
    let read = || nodes.object(&name).as_deref().map(has_switched);

    loop {
        let switched = read();
        if switched == Some(false) {
            remove_conflist(&flags);
        }

        let relabelled = async { while read() == switched && changes.changed().await.is_ok() {} };
        tokio::select! {
            () = cancel.cancelled() => return,
            () = conflist(flags.clone(), readiness.clone(), cancel.clone()), if switched == Some(true) => return,
            () = relabelled => {}
        }
    }
}

fn remove_conflist(flags: &Flags) {
    if let Err(error) = install::conflist::remove(&flags.cni_conf_dir, &flags.cni_conf_name) {
        tracing::warn!(error = %error, "failed to remove Weir's CNI configuration");
    }
}

async fn keep_conflist(flags: &Flags, cancel: CancellationToken) {
    let mut watch: Option<Folder> = None;
    loop {
        let installed = install::conflist::content(&flags.cni_conf_file, &flags.bind_socket)
            .and_then(|content| install::chain::install(&flags.cni_conf_dir, &flags.cni_conf_name, &content));
        let retry = match installed {
            Ok(install::Outcome::Unchanged) if watch.is_some() => false,
            Ok(outcome) => {
                let name = flags.cni_conf_name.as_str();
                tracing::info!(?outcome, name, again = watch.is_some(), "installed the CNI configuration");
                // Only now the directory is sure to exist; it may be a new one.
                watch = Some(Folder::watch(&flags.cni_conf_dir));
                // It may have gone between the installation and the watch.
                !flags.cni_conf_dir.join(name).exists()
            }
            Err(error) => {
                tracing::warn!(error = %error, "failed to install the CNI configuration; retrying");
                true
            }
        };
        let pause = async {
            match &watch {
                Some(watch) if !retry => watch.changed().await,
                _ => tokio::time::sleep(RETRY).await,
            }
        };
        tokio::select! {
            () = cancel.cancelled() => return,
            () = pause => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;
    use tokio::net::UnixStream;

    /// Waits for something that must happen before the guard's periodic check.
    async fn until(what: &str, holds: impl AsyncFnMut() -> bool) {
        assert!(test_support::WAIT.within(POLL_INTERVAL / 2).until(holds).await, "timed out: {what}");
    }

    #[tokio::test]
    async fn a_removed_socket_is_bound_again_and_gone_at_the_end() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("run/s.sock");
        let router = Router::new().route("/", axum::routing::get(|| async { "x" }));
        let cancel = CancellationToken::new();
        let bound = socket::bind(&path).unwrap();
        // A hard link to the first socket, to check whether its listener still runs.
        let first = folder.path().join("first");
        std::fs::hard_link(&path, &first).unwrap();
        let serving = tokio::spawn(serve(path.clone(), bound, router, cancel.clone()));
        for round in 0..3 {
            until("it accepts", async || UnixStream::connect(&path).await.is_ok()).await;
            if round == 1 {
                // Remove the whole directory.
                std::fs::remove_dir_all(path.parent().unwrap()).unwrap();
            } else {
                std::fs::remove_file(&path).unwrap();
            }
        }
        until("it accepts", async || UnixStream::connect(&path).await.is_ok()).await;
        until("the first listener is gone", async || UnixStream::connect(&first).await.is_err()).await;
        cancel.cancel();
        serving.await.unwrap().unwrap();
        assert!(!path.exists());
    }

    #[tokio::test]
    async fn a_removed_or_altered_configuration_comes_back() {
        let folder = tempfile::tempdir().unwrap();
        let (dir, file) = (folder.path().join("net.d"), folder.path().join("net.d/01-kube-ovn.conflist"));
        let flags = Flags::parse_from([
            "x",
            &format!("--cni-conf-dir={}", dir.display()),
            &format!("--cni-conf-file={}", folder.path().join("none").display()),
        ]);
        let cancel = CancellationToken::new();
        let stop = cancel.clone();
        let keeping = tokio::spawn(async move { keep_conflist(&flags, stop).await });
        let there =
            async || std::fs::read_to_string(&file).is_ok_and(|text| text.contains("kube-ovn-daemon.sock"));
        until("it is installed", there).await;
        std::fs::remove_file(&file).unwrap();
        until("it is back", there).await;
        std::fs::write(&file, "{}").unwrap();
        until("it is right again", there).await;
        // Rename it away.
        std::fs::rename(&file, dir.join("elsewhere")).unwrap();
        until("it is back again", there).await;
        cancel.cancel();
        keeping.await.unwrap();
    }
}
