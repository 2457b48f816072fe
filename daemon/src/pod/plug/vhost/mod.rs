//! vhost-user ports on Open vSwitch with DPDK.
//!
//! The pod's program serves a socket in an emptyDir volume, and ovs-vswitchd connects to it, again after any restart.
//! There is no kernel device, so the row names no network namespace, and repairs and traffic shaping skip it.

mod folders;

use std::path::PathBuf;

use cni::api::{CniRequest, CniResponse};
use cni::error::code;
use ovsdb::{Operation, Value};

pub(crate) use self::folders::Folders;
use super::add::failed;
use super::choices::answer;
use super::del::without_port;
use super::error::{PlugError, Stage};
use super::target::Target;
use super::{NETNS, NETNS_ID, Plugger, names, port};
use crate::ovs::{View, plan};

/// The type of the OVS interface.
pub(super) const KIND: &str = "dpdkvhostuserclient";
const PATH_OPTION: &str = "vhost-server-path";
/// The volume of Kube-OVN's convention for VMs. KubeVirt itself does not create it.
const KUBEVIRT_VOLUME: &str = "vhostuser-sockets";
/// The longest path of a Unix socket.
const MAX_PATH: usize = 107;

/// Where a pod serves its socket.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Socket<'a> {
    volume: &'a str,
    file: &'a str,
}

impl<'a> Socket<'a> {
    /// `None` if the request is for another type of interface.
    ///
    /// # Errors
    /// If a name is missing, or could lead out of the volume.
    pub(super) fn of(request: &'a CniRequest) -> Result<Option<Self>, PlugError> {
        let invalid = |message: String| {
            let remedy = "correct the configuration in the NetworkAttachmentDefinition";
            Err(PlugError::new(Stage::ValidateRequest, message).code(code::INVALID_CONFIG).remedy(remedy))
        };
        let consumption = request.vhost_user_socket_consumption.trim();
        let socket = if consumption.eq_ignore_ascii_case("kubevirt") {
            Self { volume: KUBEVIRT_VOLUME, file: names::in_pod(&request.if_name) }
        } else if consumption.is_empty() {
            Self {
                volume: request.vhost_user_socket_volume_name.trim(),
                file: request.vhost_user_socket_name.trim(),
            }
        } else {
            return invalid(format!("vhost_user_socket_consumption {consumption:?} is not kubevirt"));
        };
        if socket.volume.is_empty() {
            return Ok(None);
        }
        for (key, name) in
            [("vhost_user_socket_volume_name", socket.volume), ("vhost_user_socket_name", socket.file)]
        {
            let is_plain = name.starts_with(|c: char| c.is_ascii_alphanumeric())
                && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-'));
            if !is_plain {
                return invalid(format!(
                    "{key} {name:?} must start with a letter or digit, and have only those, '_', '.' and '-'"
                ));
            }
        }
        Ok(Some(socket))
    }
}

/// The socket paths of all vhost-user ports, including those that Kube-OVN made.
fn paths(view: &View) -> Vec<PathBuf> {
    view.interfaces().filter_map(|interface| interface.option(PATH_OPTION).map(PathBuf::from)).collect()
}

impl Plugger {
    /// Creates the port and waits for its flows. The pod's program starts later, so the gateway is not checked.
    pub(super) async fn plug_vhost(
        &self,
        target: &mut Target<'_>,
        socket: &Socket<'_>,
    ) -> Result<CniResponse, PlugError> {
        let request = target.request;
        let wanted = target.wanted;
        // The switch maps the pod's memory and parses its queues.
        self.refuse_restricted(request, "vhost-user ports").await?;
        let view = self.ovs.view();
        let folders = view.has_dpdk().then_some(&self.vhost).ok_or_else(|| {
            failed("Open vSwitch on this node runs without DPDK, which vhost-user ports need").code(code::INVALID_CONFIG).remedy(
                "set the chart value dpdk.enabled, and give the pod the nodeSelector ovn.kubernetes.io/ovs_dp_type=userspace",
            )
        })?;
        if wanted.qos.discipline.is_some() {
            return Err(failed("a vhost-user port can limit only the traffic that the pod sends")
                .code(code::INVALID_CONFIG)
                .remedy("remove this network's ingress_rate, latency, jitter, limit and loss annotations"));
        }
        target.take_port(&names::free(&view, &request.container_id, &wanted.if_name, names::HOST));
        let path = folders.of_port(&target.port).join(socket.file);
        if path.as_os_str().len() > MAX_PATH {
            let message = format!("the socket's path {} is longer than {MAX_PATH} bytes", path.display());
            return Err(failed(message).code(code::INVALID_CONFIG).remedy("shorten vhost_user_socket_name"));
        }
        let mut spec = port::spec(target);
        spec.kind = KIND.to_owned();
        spec.mtu_request = target.interface.mtu;
        spec.external_ids.retain(|key, _| ![NETNS, NETNS_ID].contains(&key.as_str()));
        let planner = |view: &View| {
            let mut operations = plan::ensure_port(view, &spec)?;
            let options = Value::string_map([(PATH_OPTION, &*path.to_string_lossy())]);
            let interface = Operation::update("Interface").by("name", spec.name.as_str());
            operations.push(interface.column("options", options).build());
            Ok(operations)
        };
        let plugged = async {
            let turn = folders.turn.lock().await;
            folders.mount(&spec.name, &wanted.pod_uid, socket.volume)?;
            self.ovs.apply(planner).await.map_err(failed)?;
            drop(turn);
            self.wait_installed(&spec.name, self.patience.installed).await
        };
        if let Err(error) = plugged.await {
            if view.port(&spec.name).is_none() {
                // If this fails too, the runtime's DEL follows.
                let _ = self.ovs.apply(|view| Ok(without_port(view, &spec.name))).await;
                self.remove_vhost_folders().await;
            }
            return Err(error);
        }
        Ok(answer(wanted, &wanted.if_name, target.interface.mtu.map_or(0, i64::from), Vec::new()))
    }

    /// Unmounts the volumes that no port uses. Failures are logged, and the next call tries again.
    pub(super) async fn remove_vhost_folders(&self) {
        let folders = &self.vhost;
        if !folders.exist() {
            return;
        }

        let _turn = folders.turn.lock().await;
        let view = self.ovs.view();
        if view.is_connected()
            && let Err(error) = folders.keep_only(&paths(&view))
        {
            tracing::warn!(error = %error, "failed to unmount the volume of a vhost-user socket");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(volume: &str, file: &str, consumption: &str) -> CniRequest {
        CniRequest {
            if_name: "pod1a2b".into(),
            vhost_user_socket_volume_name: volume.into(),
            vhost_user_socket_name: file.into(),
            vhost_user_socket_consumption: consumption.into(),
            ..CniRequest::default()
        }
    }

    #[test]
    fn names_stay_within_the_volume() {
        assert_eq!(Socket::of(&request("", "", "")).unwrap(), None);
        let plain = request("sockets", "a.sock", "");
        assert_eq!(Socket::of(&plain).unwrap(), Some(Socket { volume: "sockets", file: "a.sock" }));
        let of_vm = request("other", "other", "KubeVirt");
        assert_eq!(Socket::of(&of_vm).unwrap(), Some(Socket { volume: KUBEVIRT_VOLUME, file: "pod1a2b" }));
        for bad in ["..", "../x", "/run/x", "a/b", ".", "a b", "a\0"] {
            assert_eq!(Socket::of(&request(bad, "a", "")).unwrap_err().code, 7, "{bad:?}");
            assert_eq!(Socket::of(&request("a", bad, "")).unwrap_err().code, 7, "{bad:?}");
        }
        assert!(Socket::of(&request("a", "", "")).unwrap_err().message.contains("vhost_user_socket_name"));
        assert!(Socket::of(&request("a", "b", "vm")).unwrap_err().message.contains("is not kubevirt"));
    }
}
