//! The parameters that a pod's port was created with, read from its row or from [`super::journal`].

use cni::api::{CniRequest, PLUGIN_TYPE};

use super::sandbox::{self, Absent};
use super::{ATTACHED, CONTAINER_ID, IF_NAME, NETNS, NETNS_ID, NETWORK, POD_UID, PROVIDER, ROUTES};
use crate::host::sys::Namespace;
use crate::ovs::{Interface, PortQos, PortSpec, View, qos};

/// Everything needed to recreate a port.
#[derive(Clone, Debug, Default)]
pub(super) struct Origin {
    /// The call that made it.
    pub(super) request: CniRequest,
    /// The identity of its namespace, if recorded.
    pub(super) namespace: Option<String>,
    /// When it was attached, if recorded.
    pub(super) attached: Option<String>,
    /// The device is made by ovs-vswitchd.
    pub(super) internal: bool,
    /// The limits in its rows, used if the annotations are invalid.
    pub(super) limits: PortQos,
}

impl Origin {
    /// Reads the origin from a row; `None` if Weir did not create the port.
    pub(super) fn of(view: &View, interface: &Interface) -> Option<Self> {
        Some(Self {
            request: request_of(interface)?,
            namespace: interface.external_id(NETNS_ID).map(str::to_owned),
            attached: interface.external_id(ATTACHED).map(str::to_owned),
            internal: interface.kind() == "internal",
            limits: qos::of(view, interface.name()),
        })
    }

    /// The origin of a port being created.
    pub(super) fn new(spec: &PortSpec, request: &CniRequest) -> Self {
        Self {
            request: request.clone(),
            namespace: spec.external_ids.get(NETNS_ID).cloned(),
            attached: spec.external_ids.get(ATTACHED).cloned(),
            internal: spec.kind == "internal",
            limits: spec.qos.clone().unwrap_or_default(),
        }
    }

    /// The pod's namespace.
    pub(super) fn open(&self, host: &Namespace) -> Result<Namespace, Absent> {
        sandbox::open(&self.request.net_ns, self.namespace.as_deref(), host)
    }
}

/// Reconstructs the ADD request from a row; `None` if Weir did not create the port.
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
