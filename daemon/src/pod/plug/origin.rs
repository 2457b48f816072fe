//! What a pod's port was made of: all that is needed to make it again.
//!
//! In: the port's row while it is there, or the note of one that is being made again ([`super::journal`]).

use cni::api::{CniRequest, PLUGIN_TYPE};

use super::sandbox::{self, Absent};
use super::{CONTAINER_ID, IF_NAME, NETNS, NETNS_ID, NETWORK, POD_UID, PROVIDER, ROUTES};
use crate::host::sys::Namespace;
use crate::ovs::{Interface, PortQos, PortSpec, View, qos};

/// What a port was made of.
#[derive(Clone, Debug, Default)]
pub(super) struct Origin {
    /// The call that made it.
    pub(super) request: CniRequest,
    /// What its namespace is told from others by, if that was noted.
    pub(super) namespace: Option<String>,
    /// The device is made by ovs-vswitchd.
    pub(super) internal: bool,
    /// Limits that its rows ask for: what holds where annotations can't be read.
    pub(super) limits: PortQos,
}

impl Origin {
    /// As the row tells. `None`: a port that Weir has not made.
    pub(super) fn of(view: &View, interface: &Interface) -> Option<Self> {
        Some(Self {
            request: request_of(interface)?,
            namespace: interface.external_id(NETNS_ID).map(str::to_owned),
            internal: interface.kind() == "internal",
            limits: qos::of(view, interface.name()),
        })
    }

    /// Of a port that a call makes.
    pub(super) fn new(spec: &PortSpec, request: &CniRequest) -> Self {
        Self {
            request: request.clone(),
            namespace: spec.external_ids.get(NETNS_ID).cloned(),
            internal: spec.kind == "internal",
            limits: spec.qos.clone().unwrap_or_default(),
        }
    }

    /// The pod's namespace.
    pub(super) fn open(&self, host: &Namespace) -> Result<Namespace, Absent> {
        sandbox::open(&self.request.net_ns, self.namespace.as_deref(), host)
    }
}

/// The call that made a port, as far as the row tells. `None`: a port that
/// Weir has not made.
pub(super) fn request_of(interface: &Interface) -> Option<CniRequest> {
    request_from(|key| interface.external_id(key).map(str::to_owned))
}

/// The same from the row's external ids.
pub(super) fn request_from(id: impl Fn(&str) -> Option<String>) -> Option<CniRequest> {
    Some(CniRequest {
        cni_type: PLUGIN_TYPE.to_owned(),
        pod_name: id("pod_name")?,
        pod_namespace: id("pod_namespace")?,
        container_id: id(CONTAINER_ID)?,
        if_name: id(IF_NAME)?,
        net_ns: id(NETNS)?,
        provider: id(PROVIDER)?,
        network: id(NETWORK).unwrap_or_default(),
        routes: id(ROUTES).and_then(|json| serde_json::from_str(&json).ok()).unwrap_or_default(),
        pod_uid: id(POD_UID).unwrap_or_default(),
        ..CniRequest::default()
    })
}
