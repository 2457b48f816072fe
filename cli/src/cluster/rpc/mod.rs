//! Queries the diagnostics socket of the controller or a daemon. In a pod, that pod's `weir` relays the query.

mod target;
mod transport;

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result};
use jsonrpsee::core::client::{Client, ClientT};
use jsonrpsee::core::params::ObjectParams;
use serde_json::Value;

use super::Cluster;
pub(crate) use target::{Target, is_beside_controller};

/// This program's path in the image.
const WEIR: &str = "/kube-ovn/weir";

impl Target {
    /// Calls a method and returns its answer.
    pub(crate) fn call(self, cluster: &Cluster, method: &str, parameters: Value) -> Result<Value> {
        match self {
            Self::Local(socket) => {
                connected(&socket, async |client| request(client, method, parameters).await)
            }
            Self::Pod(container, socket) => {
                // Pods of earlier releases have `status` but not `rpc`.
                let (command, input) = match method {
                    "status" => (vec![WEIR, method], String::new()),
                    _ => (vec![WEIR, "rpc", method], parameters.to_string()),
                };
                let program = [&command[..], &["--json", "--socket", socket]].concat();
                Ok(serde_json::from_slice(&cluster.run_in(&container, &program, input.as_bytes())?)?)
            }
        }
    }

    /// Runs `work` on a local socket, or becomes `weir COMMAND` in the target's pod.
    pub(crate) fn run(
        self,
        cluster: &Cluster,
        command: &[&str],
        json: bool,
        work: impl AsyncFnOnce(&Client) -> Result<ExitCode>,
    ) -> Result<ExitCode> {
        match self {
            Self::Local(socket) => connected(&socket, work),
            Self::Pod(container, socket) => {
                let mut program: Vec<OsString> = vec![WEIR.into()];
                program.extend(command.iter().map(OsString::from));
                program.extend(["--socket", socket].map(OsString::from));
                program.extend(json.then(|| OsString::from("--json")));
                cluster.exec(&container, &program)
            }
        }
    }
}

/// Calls a method with the fields of `parameters` as named parameters.
pub(crate) async fn request(client: &Client, method: &str, parameters: Value) -> Result<Value> {
    let mut named = ObjectParams::new();
    for (name, value) in parameters.as_object().into_iter().flatten() {
        named.insert(name, value)?;
    }
    client.request(method, named).await.map_err(|error| match error {
        jsonrpsee::core::ClientError::Call(error) => anyhow::anyhow!("{}", error.message()),
        other => other.into(),
    })
}

fn connected<T>(socket: &Path, work: impl AsyncFnOnce(&Client) -> Result<T>) -> Result<T> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let client = transport::connect(socket).await.with_context(|| {
            format!("cannot connect to {}; is the process running on this machine?", socket.display())
        })?;
        work(&client).await
    })
}
