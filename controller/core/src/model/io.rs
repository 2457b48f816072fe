//! Inputs and outputs of the pipeline. The same core runs under tokio and in the deterministic simulator.

use std::collections::BTreeSet;
use std::sync::Arc;

use ovsdb::{Operation, OperationResult, Replica, RowChange, Schema, TransactError};
use serde::Serialize;

use crate::model::compiled::{EventFact, Kind, ObjectRef};
use crate::model::objects::Object;

/// Validated settings from flags and environment. New ones go into [`super::config::Config`].
#[derive(Clone, Debug, Default, Serialize)]
#[allow(missing_docs)]
pub struct Config {
    /// `--cluster-router`.
    pub cluster_router: Arc<str>,
    /// `--node-switch` and its CIDR (dual string) and gateway (dual, maybe empty).
    pub node_switch: Arc<str>,
    pub node_switch_cidr: Arc<str>,
    pub node_switch_gateway: Arc<str>,
    /// `--default-ls`, CIDR, gateway, excludes.
    pub default_ls: Arc<str>,
    pub default_cidr: Arc<str>,
    pub default_gateway: Arc<str>,
    pub default_exclude_ips: Arc<str>,
    /// `--default-gateway-check`.
    pub default_gateway_check: bool,
    /// `--external-gateway-switch`: the external network of `enableExternal`.
    pub external_gateway_switch: Arc<str>,
    /// `--external-gateway-net` and `--external-gateway-vlanid`: the physical network of
    /// that switch where its Subnet names no Vlan.
    pub external_gateway_net: Arc<str>,
    pub external_gateway_vlan: u16,
    /// `--external-gateway-config-ns`.
    pub external_gateway_config_ns: Arc<str>,
    /// `--enable-eip-snat`.
    pub enable_eip_snat: bool,
    /// The controller's namespace, which holds its settings and most generated workloads.
    pub namespace: Arc<str>,
    /// `--image`: the image of gateway pods.
    pub image: Arc<str>,
    /// `--bfd-min-tx`, `--bfd-min-rx`, in milliseconds, and `--detect-mult`.
    pub bfd_min_tx: u32,
    pub bfd_min_rx: u32,
    pub bfd_detect_mult: u32,
    /// `--service-cluster-ip-range` (dual string).
    pub service_cluster_ip_range: Arc<str>,
    /// `--network-type`.
    pub network_type: Arc<str>,
    /// `--pod-nic-type`.
    pub pod_nic_type: Arc<str>,
    /// `--enable-lb`.
    pub enable_lb: bool,
    /// Names of the default VPC's load balancers: TCP, UDP and SCTP, without and with session affinity.
    pub cluster_load_balancers: [[Arc<str>; 3]; 2],
    /// `--enable-ovn-lb-prefer-local`.
    pub lb_prefer_local: bool,
    /// `--enable-np`.
    pub enable_np: bool,
    /// `--np-enforcement=lax`.
    pub np_lax: bool,
    pub underlay: DefaultUnderlay,
    /// `--enable-ecmp`.
    pub enable_ecmp: bool,
    /// `--keep-vm-ip`: a VM's ports are named after the VM and outlive its pods.
    pub keep_vm_ip: bool,
    /// `--ls-dnat-mod-dl-dst`, `--ls-ct-skip-dst-lport-ips`.
    pub ls_dnat_mod_dl_dst: bool,
    pub ls_ct_skip_dst_lport_ips: bool,
    /// `--node-local-dns-ip`, comma list, may be empty.
    pub node_local_dns_ip: Arc<str>,
    /// `NB_Global options:northd-backoff-interval-ms`.
    pub northd_backoff_ms: u32,
    /// Seed of generated names and MACs: random in production, fixed in tests.
    pub seed: u64,
    /// This controller's version, for `NB_Global external_ids:kube-ovn-version`.
    pub version: Arc<str>,
}

/// The physical network of the default subnet with `--network-type=vlan`.
#[derive(Clone, Debug, Default, Serialize)]
pub struct DefaultUnderlay {
    /// `--default-provider-name`, also the provider of any Vlan that names none.
    pub provider: Arc<str>,
    /// `--default-interface-name`.
    pub interface: Arc<str>,
    /// `--default-exchange-link-name`.
    pub exchange_link_name: bool,
    /// `--default-vlan-name`.
    pub vlan: Arc<str>,
    /// `--default-vlan-id`.
    pub vlan_id: u16,
    /// `--default-logical-gateway`.
    pub logical_gateway: bool,
    /// `--default-u2o-interconnection`.
    pub u2o: bool,
}

/// The gateway nodes that do not answer probes.
pub type UnreachableNodes = Arc<BTreeSet<Arc<str>>>;

/// An input of the pipeline.
#[derive(Clone, Debug)]
pub enum Input {
    /// A watch delivered an object (added or changed).
    Applied(Object),
    /// A watch delivered a deletion.
    Deleted(ObjectRef),
    /// A watch (re)listed: exactly these objects exist; all others of the kind are gone.
    Listed(Kind, Vec<Object>),
    /// The database session is connected and loaded (first time or after a resync).
    NbLoaded {
        /// Replica after the load.
        replica: Replica,
        /// What differs from the replica before (everything, the first time).
        changes: Vec<RowChange>,
        /// The server's schema.
        schema: Arc<Schema>,
    },
    /// The database changed.
    NbChanged {
        /// Replica after the change.
        replica: Replica,
        /// The change.
        changes: Vec<RowChange>,
    },
    /// The session is lost: transactions in flight have an unknown outcome.
    NbLost,
    /// A transaction was answered. Its own updates came before.
    NbReply {
        /// The tag given in [`Output::Transact`].
        tag: u64,
        /// The answer.
        result: Result<Vec<OperationResult>, TransactError>,
    },
    /// This replica is the leader. It fences the database by writing the token to
    /// `NB_Global.external_ids:weir-epoch`.
    Elected {
        /// A token that is unique per term.
        epoch: Arc<str>,
    },
    /// The list that [`Output::Refresh`] requested under this number has been delivered.
    Fresh(Kind, u64),
    /// Leadership is lost or given up: nothing may be written any more.
    Deposed,
    /// A Kubernetes write was answered.
    KubeReply {
        /// The id given in [`Output::Kube`].
        id: u64,
        /// Outcome.
        result: Result<(), KubeError>,
    },
    /// The complete set of gateway nodes that fail probes.
    Silent(UnreachableNodes),
    /// Time passed (the deadline asked for by [`Output::WakeAt`]).
    Tick,
}

/// Why a Kubernetes write failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KubeError {
    /// The object is gone, or another one has its name (UID precondition).
    Gone,
    /// It exists already (create).
    Exists,
    /// A transient failure: conflict, throttling, network or timeout.
    Retry(String),
    /// The API server refuses this content.
    Invalid(String),
}

/// A write to Kubernetes.
#[derive(Clone, Debug, PartialEq)]
pub enum KubeWrite {
    /// Merge patch of metadata/spec (`status` = false) or of the status subresource.
    Patch {
        /// The object.
        object: ObjectRef,
        /// UID that must match (`metadata.uid` is put into the patch).
        uid: Arc<str>,
        /// Patch the status subresource.
        status: bool,
        /// The merge patch without `metadata.uid`.
        patch: serde_json::Value,
    },
    /// Create an object (cluster-scoped kubeovn.io kinds).
    Create {
        /// The object.
        object: ObjectRef,
        /// Its content.
        body: serde_json::Value,
    },
    /// Server-side apply.
    Apply {
        /// The object.
        object: ObjectRef,
        /// UID that must match; `None` for a new object.
        uid: Option<Arc<str>>,
        /// Its content.
        body: serde_json::Value,
    },
    /// Delete with a UID precondition.
    Delete {
        /// The object.
        object: ObjectRef,
        /// UID that must match.
        uid: Arc<str>,
    },
}

/// What the core asks for.
#[derive(Clone, Debug)]
pub enum Output {
    /// Send a transaction to the northbound database. The first operation is the
    /// epoch fence.
    Transact {
        /// Comes back in [`Input::NbReply`].
        tag: u64,
        /// The operations.
        operations: Vec<Operation>,
    },
    /// Send a write to Kubernetes. A bounded number is in flight.
    Kube {
        /// Comes back in [`Input::KubeReply`].
        id: u64,
        /// The write.
        write: KubeWrite,
    },
    /// Record an event (best effort, never answered).
    Event(EventFact),
    /// Call again with [`Input::Tick`] at this time (milliseconds since the start).
    WakeAt(u64),
    /// Relist a kind, then send [`Input::Fresh`] with this increasing number.
    Refresh(Kind, u64),
    /// Another leader has fenced the database: stop writing and exit.
    Fenced,
}
