//! `weir nbctl`, `weir vsctl` and the like: run a program of OVN or Open vSwitch in its pod.

use std::ffi::OsString;
use std::process::ExitCode;

use anyhow::Result;
use clap::Args;
use k8s_openapi::api::apps::v1::DaemonSet;

use crate::cluster::database::Database;
use crate::cluster::workloads::OVS;
use crate::cluster::{Cluster, program};

/// Arguments for a program in a pod.
#[derive(Debug, Args)]
pub(crate) struct Pass {
    /// Arguments to pass through
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub(crate) arguments: Vec<OsString>,
}

/// Arguments for a program on a node.
#[derive(Debug, Args)]
pub(crate) struct PassNode {
    /// The node to run on
    pub(crate) node: String,
    /// Arguments to pass through
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub(crate) arguments: Vec<OsString>,
}

/// Runs `ovn-nbctl` or `ovn-sbctl` on the leader.
pub(crate) fn ovn(cluster: &Cluster, database: Database, pass: &Pass) -> Result<ExitCode> {
    cluster.exec(&database.leader(cluster)?, &program(&database.ctl(), &pass.arguments))
}

/// Runs `ovn-ic-nbctl` or `ovn-ic-sbctl` where the shared database is served, or else where `ovn-ic` runs.
pub(crate) fn interconnection(cluster: &Cluster, database: Database, pass: &Pass) -> Result<ExitCode> {
    let name = format!("ovn-ic-{}ctl", database.short);
    cluster.exec(&database.interconnection(cluster)?, &program(&name, &pass.arguments))
}

/// Runs a program of Open vSwitch on a node.
pub(crate) fn ovs(cluster: &Cluster, name: &str, pass: &PassNode) -> Result<ExitCode> {
    cluster.exec(&cluster.ovs(&pass.node)?, &program(name, &pass.arguments))
}

/// `ovs-dpctl` only knows the kernel's datapath. The userspace one has the same commands in `ovs-appctl`.
pub(crate) fn dpctl(cluster: &Cluster, pass: &PassNode) -> Result<ExitCode> {
    let userspace =
        cluster.find(cluster.namespace(), OVS.name).ok().flatten().is_some_and(uses_userspace_datapath);
    let mut arguments = pass.arguments.clone();
    let command = arguments.iter().position(|word| !word.as_encoded_bytes().starts_with(b"-"));
    let Some(command) = command.filter(|_| userspace) else {
        return ovs(cluster, "ovs-dpctl", pass);
    };
    let command = format!("dpctl/{}", arguments.remove(command).display());
    arguments.insert(0, command.into());
    ovs(cluster, "ovs-appctl", &PassNode { node: pass.node.clone(), arguments })
}

fn uses_userspace_datapath(ovs: DaemonSet) -> bool {
    let environment = ovs.spec.and_then(|spec| spec.template.spec?.containers.into_iter().next()?.env);
    environment
        .iter()
        .flatten()
        .any(|it| it.name == "OVS_DATAPATH_TYPE" && it.value.as_deref() == Some("netdev"))
}
