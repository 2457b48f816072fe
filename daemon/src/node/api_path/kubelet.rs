//! Finds the URL by which the kubelet reaches the API server, which may differ from the daemon's.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use kube::config::Kubeconfig;

const RESCAN: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Kubelet {
    server: Option<String>,
    scanned: Option<Instant>,
}

impl Kubelet {
    /// The last known URL. There is none if the kubelet is part of another program, as in k3s.
    pub(super) async fn server(&mut self) -> Option<String> {
        if self.scanned.is_none_or(|time| time.elapsed() >= RESCAN) {
            self.scanned = Some(Instant::now());
            if let Ok(Some(server)) = tokio::task::spawn_blocking(|| server_of(&process()?)).await {
                self.server = Some(server);
            }
        }
        self.server.clone()
    }
}

/// Any pod can name a process `kubelet`, but not in the host's namespaces, which the daemon shares.
fn process() -> Option<PathBuf> {
    let namespaces = |process: &Path| ["ns/pid", "ns/net"].map(|link| fs::read_link(process.join(link)).ok());
    let own = namespaces(Path::new("/proc/thread-self"));
    let mut all = fs::read_dir("/proc").ok()?.flatten().map(|entry| entry.path());
    all.find(|process| {
        fs::read(process.join("comm")).is_ok_and(|name| name == b"kubelet\n") && namespaces(process) == own
    })
}

fn server_of(process: &Path) -> Option<String> {
    let arguments = fs::read_to_string(process.join("cmdline")).ok()?;
    let path = arguments.split(['\0', '=']).skip_while(|word| *word != "--kubeconfig").nth(1)?;
    let config = Kubeconfig::read_from(process.join("root").join(path.trim_start_matches('/'))).ok()?;
    let context =
        config.contexts.into_iter().find(|it| Some(&it.name) == config.current_context.as_ref())?.context?;
    let server = config.clusters.into_iter().find(|it| it.name == context.cluster)?.cluster?.server?;
    Some(server.parse::<hyper::Uri>().ok()?.to_string())
}
