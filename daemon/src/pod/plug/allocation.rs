//! Checks a pod's annotations against the controller's IP object.
//!
//! Anyone who can create or edit a pod can write its annotations, so they only signal that the controller may be
//! done. An interface gets an IP, a MAC and a logical switch port only if that port's IP object records them for
//! this pod.

use std::sync::Arc;

use cni::api::CniRequest;

use super::desired::{DesiredInterface, Readiness, readiness_again};
use super::error::{PlugError, Stage};
use super::{Plugger, names};
use crate::kube::{IpView, PodView, SubnetView};
use crate::ovs::PortQos;

/// Returns `wanted` with the IP object's subnet if that object confirms it.
///
/// A mismatch is an error rather than overridden, because the IP object may still belong to an earlier pod of the
/// same name.
fn confirm(
    wanted: &DesiredInterface,
    pod: &PodView,
    ip: Option<&IpView>,
) -> Result<DesiredInterface, String> {
    let name = &wanted.port_name;
    let Some(ip) = ip.filter(|ip| !ip.deleting) else {
        return Err(format!(
            "the controller has not confirmed the pod's annotations: IP object {name} not found"
        ));
    };
    if !ip.belongs_to(pod) {
        return Err(format!("IP object {name} was not allocated to this pod"));
    }
    let differing = if wanted.addresses.iter().any(|net| !ip.addresses.contains(&net.addr())) {
        "ip_address"
    } else if wanted.is_ovn && ip.mac != Some(wanted.mac) {
        "mac_address"
    } else if !wanted.subnet.is_empty() && wanted.subnet != ip.subnet {
        "logical_switch"
    } else {
        // A migration skips the checks from inside the pod, because the port is still active on another node.
        let migrating = wanted.migrating && ip.vm;
        return Ok(DesiredInterface { subnet: ip.subnet.clone(), migrating, ..wanted.clone() });
    };
    Err(format!(
        "annotation {differing} differs from IP object {name}: it was copied from another pod or edited"
    ))
}

/// The pod with the annotations that the controller writes for `ip` under `provider`.
fn annotated(pod: &PodView, provider: &str, ip: &IpView, subnet: &SubnetView) -> PodView {
    let addresses: Vec<String> = ip.addresses.iter().map(ToString::to_string).collect();
    let cidr = if addresses.is_empty() { "" } else { &subnet.cidr_block };
    let mut pod = pod.clone();
    for (key, value) in [
        ("allocated", "true"),
        ("routed", "true"),
        ("ip_address", &addresses.join(",")),
        ("mac_address", &ip.mac.map(|mac| mac.to_string()).unwrap_or_default()),
        ("logical_switch", &ip.subnet),
        ("cidr", cidr),
        ("gateway", &subnet.gateway),
        ("virtualmachine", &ip.owner),
    ] {
        pod.annotations.insert(crds::keys::pod_key(provider, key), value.to_owned());
    }
    pod
}

impl Plugger {
    /// Checks `wanted` against the watched IP objects.
    ///
    /// # Errors
    /// Why it is not confirmed.
    pub(crate) fn confirm(
        &self,
        wanted: &DesiredInterface,
        pod: &PodView,
    ) -> Result<DesiredInterface, String> {
        confirm(wanted, pod, self.cluster.ips.object(&wanted.port_name.as_str().into()).as_deref())
    }

    /// Like [`Self::confirm`], falling back to the API server. The watch misses IP objects labelled with another
    /// node (during VM migration) or with none (from Kube-OVN's controller).
    pub(super) async fn confirm_or_fetch(
        &self,
        wanted: &DesiredInterface,
        pod: &PodView,
    ) -> Result<DesiredInterface, String> {
        let watched = self.confirm(wanted, pod);
        let (Err(reason), Some(lookup)) = (&watched, &self.lookup) else { return watched };
        let ip = lookup.ip(&wanted.port_name).await.map_err(|error| format!("{reason}; {error}"))?;
        let confirmed = confirm(wanted, pod, ip.as_ref())?;
        let (pods, fetched) = (self.cluster.pods.get(), &self.cluster.fetched_ips);
        for (name, old) in fetched.get().objects.iter() {
            if !pods.objects.values().any(|pod| old.belongs_to(pod)) {
                fetched.put(name.clone(), None);
            }
        }
        fetched.put(wanted.port_name.as_str().into(), ip);
        Ok(confirmed)
    }

    /// The interface of a running pod. If its annotations were edited, the IP object decides.
    pub(super) async fn desired_for_repair(
        &self,
        request: &CniRequest,
        pod: &PodView,
        limits: &PortQos,
    ) -> Result<DesiredInterface, PlugError> {
        if let Readiness::Ready(wanted) = readiness_again(request, pod, limits.clone())
            && let Ok(wanted) = self.confirm_or_fetch(&wanted, pod).await
        {
            return Ok(wanted);
        }
        let missing =
            || PlugError::new(Stage::WaitAddress, "the pod's IP object or its subnet was not found");
        match readiness_again(request, &self.as_allocated(request, pod).ok_or_else(missing)?, limits.clone())
        {
            Readiness::Ready(wanted) => Ok(*wanted),
            Readiness::Failed(error) => Err(error),
            Readiness::Waiting(stage, reason) => Err(PlugError::new(stage, reason)),
        }
    }

    fn as_allocated(&self, request: &CniRequest, pod: &PodView) -> Option<PodView> {
        let base = if request.provider.is_empty() { crds::keys::DEFAULT_PROVIDER } else { &request.provider };
        let suffix = format!(".{}", names::in_pod(&request.if_name));
        let mut pod = pod.clone();
        // It would select the names of a repeated attachment.
        pod.annotations.remove(&crds::keys::pod_key(&format!("{base}{suffix}"), "ip_address"));
        let owners = pod.vmi.iter().chain([&pod.name]);
        owners.flat_map(|owner| [(owner, suffix.as_str()), (owner, "")]).find_map(|(owner, suffix)| {
            let port: Arc<str> = (crds::names::pod_port(owner, &pod.namespace, base) + suffix).into();
            let ip = self.cluster.ips.object(&port).filter(|ip| ip.belongs_to(&pod))?;
            let subnet = self.cluster.subnets.object(&ip.subnet.as_str().into())?;
            Some(annotated(&pod, &format!("{base}{suffix}"), &ip, &subnet))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::desired::readiness;
    use super::*;

    fn ip() -> IpView {
        IpView {
            namespace: "web".into(),
            owner: "db".into(),
            subnet: "default".into(),
            addresses: vec!["10.16.0.5".parse().unwrap()],
            mac: "0a:58:0a:10:00:05".parse().ok(),
            ..IpView::default()
        }
    }

    /// Why `ip` does not confirm a pod that has the annotations of [`ip`], with `edits`.
    fn refusal(name: &str, vmi: Option<&str>, edits: &[(&str, &str)], ip: Option<&IpView>) -> String {
        let subnet = SubnetView { cidr_block: "10.16.0.0/16".into(), ..SubnetView::default() };
        let vmi = vmi.map(str::to_owned);
        let pod = PodView { namespace: "web".into(), name: name.into(), vmi, ..PodView::default() };
        let mut pod = annotated(&pod, "ovn", &self::ip(), &subnet);
        pod.annotations
            .extend(edits.iter().map(|(key, value)| (crds::keys::pod_key("ovn", key), (*value).into())));
        let request =
            CniRequest { pod_name: name.into(), pod_namespace: "web".into(), ..CniRequest::default() };
        let Readiness::Ready(wanted) = readiness(&request, &pod) else { panic!("{pod:?}") };
        confirm(&wanted, &pod, ip).err().unwrap_or_default()
    }

    #[test]
    fn annotations_must_match_the_ip_object() {
        assert_eq!(refusal("db", None, &[], Some(&ip())), "");
        assert!(refusal("db", None, &[], None).contains("db.web not found"));
        assert!(refusal("db", None, &[], Some(&IpView { deleting: true, ..ip() })).contains("not found"));
        for edit in [
            ("ip_address", "10.16.0.6"),
            ("ip_address", "10.16.0.5,10.16.0.6"),
            ("mac_address", "0a:58:0a:10:00:06"),
            ("logical_switch", "other"),
        ] {
            assert!(refusal("db", None, &[edit], Some(&ip())).contains(edit.0), "{edit:?}");
        }
    }

    #[test]
    fn the_ip_object_must_belong_to_the_pod() {
        let vm = IpView { vm: true, ..ip() };
        assert_eq!(refusal("launcher", Some("db"), &[], Some(&vm)), "");
        for (name, vmi, ip) in [
            ("copy", None, &ip()),
            ("copy", Some("db"), &ip()),
            ("copy", None, &vm),
            ("db", None, &vm),
            ("launcher", Some("other"), &vm),
            ("db", None, &IpView { namespace: "prod".into(), ..ip() }),
        ] {
            assert!(refusal(name, vmi, &[], Some(ip)).contains("not allocated to this pod"), "{name} {ip:?}");
        }
    }

    #[test]
    fn only_a_virtual_machine_migrates() {
        let subnet = SubnetView { cidr_block: "10.16.0.0/16".into(), ..SubnetView::default() };
        let pod = PodView {
            namespace: "web".into(),
            name: "db".into(),
            vmi: Some("db".into()),
            ..PodView::default()
        };
        for key in ["kubevirt.io/migrationJobName", crds::keys::ACTIVATION_STRATEGY] {
            let mut pod = annotated(&pod, "ovn", &ip(), &subnet);
            pod.annotations.insert(key.into(), "x".into());
            let Readiness::Ready(wanted) = readiness(&CniRequest::default(), &pod) else { panic!("{pod:?}") };
            for vm in [false, true] {
                assert_eq!(confirm(&wanted, &pod, Some(&IpView { vm, ..ip() })).unwrap().migrating, vm);
            }
        }
    }
}
