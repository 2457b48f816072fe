//! Errors of CNI commands.

use cni::api::{CniRequest, CniResponse};

/// The stage at which a command failed, as named in Kube-OVN's events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The request itself.
    ValidateRequest,
    /// The provider has no subnet.
    Provider,
    /// The pod is not known.
    GetPod,
    /// Addresses in the annotations.
    ParseAddress,
    /// Routes in the annotations.
    ParseRoutes,
    /// No address in time.
    WaitAddress,
    /// Not routed in time.
    WaitRoute,
    /// The subnet is not known.
    GetSubnet,
    /// The subnet's underlay-to-overlay IP is not known.
    U2oAddress,
    /// The Node, whose label holds the provider network's MTU, is not known.
    GetNode,
    /// The MTU is not known.
    Mtu,
    /// The address of the subnet's tunnels on this node.
    EncapIp,
    /// The interface itself.
    ConfigureNic,
    /// Routing rules of the subnet's egress gateway.
    Egress,
    /// The default route of a delegating plugin.
    RemoveDefaultRoute,
    /// Removal of the interface.
    DeleteNic,
}

impl Stage {
    /// The stage's name in events.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::ValidateRequest => "validate-request",
            Self::Provider => "provider",
            Self::GetPod => "get-pod",
            Self::ParseAddress => "parse-address",
            Self::ParseRoutes => "parse-routes",
            Self::WaitAddress => "wait-address",
            Self::WaitRoute => "wait-route",
            Self::GetSubnet => "get-subnet",
            Self::U2oAddress => "u2o-address",
            Self::GetNode => "get-node",
            Self::Mtu => "mtu",
            Self::EncapIp => "encap-ip",
            Self::ConfigureNic => "configure-nic",
            Self::Egress => "egress",
            Self::RemoveDefaultRoute => "remove-default-route",
            Self::DeleteNic => "delete-nic",
        }
    }

    /// The default remedy for a failure at this stage.
    fn remedy(self, request: &CniRequest) -> String {
        let pod = format!("-n {} get pod {}", request.pod_namespace, request.pod_name);
        match self {
            Self::ValidateRequest => {
                "the container runtime sent an invalid request; check its CNI configuration and log".into()
            }
            Self::Provider => "check `kubectl get subnets`: one of them must have this spec.provider".into(),
            Self::GetPod => format!(
                "check that `kubectl {pod} -o wide` shows the pod on this node; if it does, check the \
                 kube-ovn-cni log for a lagging watch"
            ),
            Self::ParseAddress | Self::ParseRoutes => {
                format!("correct the annotations that `kubectl {pod} -o yaml` shows, or recreate the pod")
            }
            Self::WaitAddress | Self::WaitRoute => {
                "check the pod's events and `kubectl -n kube-system logs deploy/kube-ovn-controller`".into()
            }
            Self::GetSubnet | Self::U2oAddress => {
                "check `kubectl get subnets` and the pod's logical_switch annotation".into()
            }
            Self::GetNode => {
                "check that `kubectl get nodes` lists this node under the daemon's NODE_NAME, and check \
                 the kube-ovn-cni log"
                    .into()
            }
            Self::Mtu | Self::EncapIp => "check the daemon's `weir status` or /readyz".into(),
            Self::ConfigureNic | Self::Egress | Self::RemoveDefaultRoute | Self::DeleteNic => {
                "the runtime will retry; if this persists, check the kube-ovn-cni and ovs-vswitchd logs \
                 on this node"
                    .into()
            }
        }
    }

    /// HTTP status of a failure here.
    pub fn status(self) -> u16 {
        match self {
            Self::ValidateRequest | Self::Provider => 400,
            _ => 500,
        }
    }
}

/// A failed request.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{}: {message}", stage.as_str())]
pub struct PlugError {
    /// The failed stage.
    pub stage: Stage,
    /// The cause.
    pub message: String,
    /// CNI error code; 0 leaves it to the executable (11, try again later).
    pub code: u32,
    /// What an operator can do; may be empty.
    pub remedy: String,
}

impl PlugError {
    /// A failure that a retry may cure.
    pub fn new(stage: Stage, message: impl Into<String>) -> Self {
        Self { stage, message: message.into(), code: 0, remedy: String::new() }
    }

    /// Sets the CNI error code.
    #[must_use]
    pub fn code(mut self, code: u32) -> Self {
        self.code = code;
        self
    }

    /// Sets the remedy.
    #[must_use]
    pub fn remedy(mut self, remedy: impl Into<String>) -> Self {
        self.remedy = remedy.into();
        self
    }

    /// Prefixes the message with the pod and interface and fills in a default remedy, for the CNI response.
    #[must_use]
    pub(crate) fn about(mut self, request: &CniRequest) -> Self {
        if self.remedy.is_empty() {
            self.remedy = self.stage.remedy(request);
        }
        let pod = match request.pod_name.as_str() {
            // A DEL may carry only the container ID.
            "" => format!("container {}", request.container_id),
            name => format!("pod {}/{name}", request.pod_namespace),
        };
        let interface = match request.if_name.as_str() {
            "" => String::new(),
            name => format!(" interface {name}"),
        };
        self.message = format!("{pod}{interface}: {}", self.message);
        self
    }

    /// As [`PlugError::about`], for a call that is about a whole network.
    #[must_use]
    pub(crate) fn about_network(mut self, network: &str) -> Self {
        if self.remedy.is_empty() {
            self.remedy = self.stage.remedy(&CniRequest::default());
        }
        self.message = format!("network {network}: {}", self.message);
        self
    }

    /// The body of the answer.
    pub(crate) fn response(&self) -> CniResponse {
        CniResponse::failure(&self.message).with_code(self.code).with_remedy(&self.remedy)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_invalid_requests_are_client_errors() {
        for (stage, status) in [
            (Stage::ValidateRequest, 400),
            (Stage::Provider, 400),
            (Stage::GetPod, 500),
            (Stage::WaitAddress, 500),
            (Stage::WaitRoute, 500),
            (Stage::ConfigureNic, 500),
            (Stage::DeleteNic, 500),
        ] {
            assert_eq!(stage.status(), status, "{}", stage.as_str());
        }
        let answer = PlugError::new(Stage::Provider, "no such").code(7).remedy("make it").response();
        assert!(answer.error.contains("no such") && !answer.error.is_empty(), "never an empty answer");
    }

    #[test]
    fn every_failure_names_its_pod_and_a_remedy() {
        let request = CniRequest {
            pod_name: "web-0".into(),
            pod_namespace: "shop".into(),
            container_id: "c1".into(),
            if_name: "eth0".into(),
            ..CniRequest::default()
        };
        for stage in [
            Stage::ValidateRequest,
            Stage::Provider,
            Stage::GetPod,
            Stage::ParseAddress,
            Stage::ParseRoutes,
            Stage::WaitAddress,
            Stage::WaitRoute,
            Stage::GetSubnet,
            Stage::U2oAddress,
            Stage::GetNode,
            Stage::Mtu,
            Stage::EncapIp,
            Stage::ConfigureNic,
            Stage::Egress,
            Stage::RemoveDefaultRoute,
            Stage::DeleteNic,
        ] {
            let error = PlugError::new(stage, "it broke").about(&request);
            assert_eq!(error.message, "pod shop/web-0 interface eth0: it broke");
            assert!(!error.remedy.is_empty(), "{}", stage.as_str());
        }
        let unknown = PlugError::new(Stage::GetPod, "not known").about(&request);
        assert!(unknown.remedy.contains("kubectl -n shop get pod web-0"), "{}", unknown.remedy);
        let own = PlugError::new(Stage::GetPod, "x").remedy("do this").about(&request);
        assert_eq!(own.remedy, "do this", "who failed knows better");
        let bare = CniRequest { container_id: "c1".into(), ..CniRequest::default() };
        assert_eq!(PlugError::new(Stage::DeleteNic, "x").about(&bare).message, "container c1: x");
    }
}
