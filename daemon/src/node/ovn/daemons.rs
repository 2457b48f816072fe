//! Liveness of ovs-vswitchd and ovn-controller. (ovsdb-server is covered by the [`Ovs`](crate::ovs::Ovs) session.)
//!
//! An open connection to each control socket detects an exit at once, and a periodic request detects a hang.

use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::node::init::StepError;

/// The interval between liveness requests.
const ASK: Duration = Duration::from_secs(10);
/// The request timeout; ovs-vswitchd can be busy for seconds during large changes.
const ANSWER: Duration = Duration::from_secs(8);
/// The interval between full recomputes of ovn-controller.
pub(crate) const RECOMPUTE: Duration = Duration::from_secs(600);
/// The reconnect interval.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The liveness of a process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Alive {
    /// Its run directory does not exist.
    #[default]
    Unknown,
    /// It answers.
    Yes,
    /// It does not, for this reason.
    No(String),
}

/// The liveness of both processes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Daemons {
    /// ovs-vswitchd: carries packets.
    pub vswitchd: Alive,
    /// ovn-controller: writes its flows.
    pub(crate) ovn_controller: Alive,
}

impl Daemons {
    /// The processes that are down.
    pub fn missing(&self) -> Vec<StepError> {
        let remedy = "check that the ovs-ovn pod is running on this node, and its log";
        [
            ("vswitchd", "ovs-vswitchd", &self.vswitchd),
            ("ovn-controller", "ovn-controller", &self.ovn_controller),
        ]
        .into_iter()
        .filter_map(|(step, name, alive)| match alive {
            Alive::No(reason) => Some(StepError::new(step, format!("{name} is down: {reason}"), remedy)),
            Alive::Yes | Alive::Unknown => None,
        })
        .collect()
    }
}

/// Where ovn-controller has its control socket: `OVN_RUNDIR`, else `/run/ovn`.
pub(crate) fn ovn_folder() -> PathBuf {
    std::env::var_os("OVN_RUNDIR").map_or_else(|| PathBuf::from("/run/ovn"), PathBuf::from)
}

/// The version of the running ovn-controller, if it answers.
pub(crate) async fn ovn_controller_version() -> Option<String> {
    let socket = ovsdb::unixctl::socket_of(&ovn_folder(), "ovn-controller").ok()?;
    let text = ovsdb::unixctl::call(&socket, "version", &[], ANSWER).await.ok()?;
    text.lines().next().and_then(|line| line.split_whitespace().nth(1)).map(str::to_owned)
}

/// Monitors both processes until cancelled.
pub(crate) async fn follow(
    ovs: PathBuf,
    ovn: PathBuf,
    reported: watch::Sender<Daemons>,
    cancel: CancellationToken,
) {
    let vswitchd = follow_one(&ovs, "ovs-vswitchd", |alive| {
        reported.send_if_modified(|all| report(&mut all.vswitchd, alive));
    });
    let controller = follow_one(&ovn, "ovn-controller", |alive| {
        reported.send_if_modified(|all| report(&mut all.ovn_controller, alive));
    });
    tokio::select! {
        () = cancel.cancelled() => {}
        () = vswitchd => {}
        () = controller => {}
    }
}

/// Periodically triggers a full recompute in ovn-controller, as Kube-OVN does, in case its incremental engine missed
/// something.
pub(crate) async fn recompute(folder: PathBuf, every: Duration, cancel: CancellationToken) {
    loop {
        tokio::select! {
            () = cancel.cancelled() => return,
            () = tokio::time::sleep(every) => {}
        }
        let asked = async {
            let socket = ovsdb::unixctl::socket_of(&folder, "ovn-controller")?;
            ovsdb::unixctl::call(&socket, "inc-engine/recompute", &[], ANSWER).await
        };
        match asked.await {
            Ok(_) => tracing::info!("triggered an ovn-controller recompute"),
            // Liveness is reported by `follow`.
            Err(error) => tracing::debug!(%error, "failed to trigger an ovn-controller recompute"),
        }
    }
}

fn report(known: &mut Alive, now: Alive) -> bool {
    let changed = *known != now;
    *known = now;
    changed
}

async fn follow_one(folder: &Path, name: &str, report: impl Fn(Alive)) {
    let mut lived = None;
    loop {
        let reason = if folder.is_dir() {
            let report_alive = || {
                if lived.replace(true) != Some(true) {
                    tracing::info!(program = name, "process is responding");
                }
                report(Alive::Yes);
            };
            Some(hold(folder, name, ANSWER, report_alive).await)
        } else {
            None
        };
        match reason {
            Some(reason) => {
                if lived.replace(false) != Some(false) {
                    tracing::warn!(program = name, reason, "process is not responding");
                }
                report(Alive::No(reason));
            }
            None => report(Alive::Unknown),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Holds a connection while the process is alive and returns why it ended.
async fn hold(folder: &Path, name: &str, answer: Duration, mut alive: impl FnMut()) -> String {
    let socket = match ovsdb::unixctl::socket_of(folder, name) {
        Ok(socket) => socket,
        Err(error) => return error.to_string(),
    };
    let mut connection = match UnixStream::connect(&socket).await {
        Ok(connection) => connection,
        Err(error) => return format!("{}: {error}", socket.display()),
    };
    let mut nothing = [0; 64];
    loop {
        if let Err(error) = ovsdb::unixctl::call(&socket, "version", &[], answer).await {
            return format!("{}: {error}", socket.display());
        }
        alive();
        // The process never writes unprompted, so this read ends only with the connection.
        match tokio::time::timeout(ASK, connection.read(&mut nothing)).await {
            Err(_) => {}
            Ok(Ok(length)) if length > 0 => {}
            Ok(_) => return "the process exited".to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncWriteExt;
    use tokio::net::UnixListener;

    /// A fake process with a control socket. It hangs unless `answers`.
    fn program(folder: &Path, pid: u32, answers: bool) -> tokio::task::JoinHandle<()> {
        let socket = folder.join(format!("ovn-controller.{pid}.ctl"));
        let _ = std::fs::remove_file(&socket);
        let listener = UnixListener::bind(&socket).unwrap();
        std::fs::write(folder.join("ovn-controller.pid"), format!("{pid}\n")).unwrap();
        tokio::spawn(async move {
            let mut calls = tokio::task::JoinSet::new();
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                calls.spawn(async move {
                    let mut buffer = [0; 1024];
                    while stream.read(&mut buffer).await.is_ok_and(|length| length > 0) {
                        if answers {
                            stream.write_all(br#"{"id":0,"result":"x 1.0","error":null}"#).await.unwrap();
                        }
                    }
                });
            }
        })
    }

    #[tokio::test]
    async fn an_exit_and_a_restart_are_detected() {
        let (ovs, ovn) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let nowhere = ovs.path().join("none");
        let (reported, mut known) = watch::channel(Daemons::default());
        let cancel = CancellationToken::new();
        let _guard = cancel.clone().drop_guard();
        let first = program(ovn.path(), 7, true);
        tokio::spawn(follow(nowhere, ovn.path().to_owned(), reported, cancel));
        let wait = async |known: &mut watch::Receiver<Daemons>, alive: fn(&Alive) -> bool| {
            let waiting = known.wait_for(|daemons| alive(&daemons.ovn_controller));
            tokio::time::timeout(Duration::from_secs(30), waiting).await.unwrap().unwrap().clone()
        };
        let alive = wait(&mut known, |alive| *alive == Alive::Yes).await;
        assert_eq!(
            (alive.missing(), alive.vswitchd),
            (vec![], Alive::Unknown),
            "nothing is said of what is not there"
        );
        first.abort();
        let dead = wait(&mut known, |alive| matches!(alive, Alive::No(_))).await;
        let missing = dead.missing();
        assert_eq!((missing[0].step, missing.len()), ("ovn-controller", 1));
        assert!(missing[0].reason.contains("ovn-controller is down") && !missing[0].remedy.is_empty());
        let _second = program(ovn.path(), 8, true);
        wait(&mut known, |alive| *alive == Alive::Yes).await;
    }

    #[tokio::test]
    async fn ovn_controller_recomputes_periodically() {
        let folder = tempfile::tempdir().unwrap();
        let listener = UnixListener::bind(folder.path().join("ovn-controller.3.ctl")).unwrap();
        std::fs::write(folder.path().join("ovn-controller.pid"), "3").unwrap();
        let cancel = CancellationToken::new();
        let _guard = cancel.clone().drop_guard();
        tokio::spawn(recompute(folder.path().to_owned(), Duration::from_millis(5), cancel));
        for _ in 0..2 {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut asked = vec![0; 1024];
            let length = stream.read(&mut asked).await.unwrap();
            assert!(String::from_utf8_lossy(&asked[..length]).contains("\"inc-engine/recompute\""));
            stream.write_all(br#"{"id":0,"result":"","error":null}"#).await.unwrap();
        }
    }

    #[tokio::test]
    async fn a_hanging_process_counts_as_down() {
        let folder = tempfile::tempdir().unwrap();
        let _program = program(folder.path(), 9, false);
        let reason =
            hold(folder.path(), "ovn-controller", Duration::from_millis(100), || panic!("it never answered"))
                .await;
        assert!(reason.contains("no reply"), "{reason}");
    }
}
