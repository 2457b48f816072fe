//! The options that select the controller or daemon to query.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::Args;
use jsonrpsee::core::client::Client;
use serde_json::Value;

use crate::cluster::Cluster;
use crate::cluster::rpc::{self, Target};
use crate::util::output::Format;

/// The process to query.
#[derive(Debug, Default, Args)]
pub(crate) struct Recipient {
    /// Query this node's daemon instead of the leading controller
    #[arg(long, value_name = "NODE")]
    pub(crate) node: Option<String>,
    /// Query this Unix socket instead of the cluster
    #[arg(long, value_name = "PATH", conflicts_with = "node")]
    pub(crate) socket: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) format: Format,
}

impl Recipient {
    /// Whether the options, or the pod that this runs in, select a single process rather than the cluster.
    pub(crate) fn is_local(&self) -> bool {
        self.socket.is_some() || rpc::is_beside_controller()
    }

    /// See [`Target::call`].
    pub(crate) fn call(&self, cluster: &Cluster, method: &str, parameters: Value) -> Result<Value> {
        self.target(cluster)?.call(cluster, method, parameters)
    }

    /// See [`Target::run`].
    pub(crate) fn run(
        &self,
        cluster: &Cluster,
        command: &[&str],
        work: impl AsyncFnOnce(&Client) -> Result<ExitCode>,
    ) -> Result<ExitCode> {
        self.target(cluster)?.run(cluster, command, self.format.is_json(), work)
    }

    fn target(&self, cluster: &Cluster) -> Result<Target> {
        Target::find(cluster, self.socket.as_deref(), self.node.as_deref())
    }
}

/// The controller to query.
#[derive(Debug, Args)]
pub(crate) struct Controller {
    /// Query this Unix socket instead of the cluster
    #[arg(long, value_name = "PATH")]
    pub(crate) socket: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) format: Format,
}

impl Controller {
    /// The leading controller, or the one at the socket.
    pub(crate) fn recipient(&self) -> Recipient {
        Recipient { node: None, socket: self.socket.clone(), format: self.format.clone() }
    }
}
