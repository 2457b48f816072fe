//! SR-IOV virtual functions that another plugin moves into a pod, with Weir as its IPAM.
//!
//! Weir sets the function's MAC, VLAN and rate. It first records their earlier values in `Open_vSwitch:external_ids`,
//! so that they are restored even if no DEL arrives.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use cni::api::CniRequest;
use serde::{Deserialize, Serialize};

use super::add::failed;
use super::desired::DesiredInterface;
use super::error::PlugError;
use super::{Plugger, sandbox};
use crate::host::netlink::{Mac, Netlink, VfSetting};
use crate::host::sys::{Namespace, boot_id};
use crate::kube::SubnetView;
use crate::ovs::{View, plan};

/// The key prefix; the PCI address follows.
const KEY: &str = "weir-vf-";
/// How often, and at which interval, a driver is asked to take a MAC.
const MAC_ATTEMPTS: u32 = 20;
const MAC_PAUSE: std::time::Duration = std::time::Duration::from_millis(100);
/// The plugins that hand over an Ethernet device by its PCI address.
const PLUGINS: [&str; 2] = ["sriov", "host-device"];

fn device_folder(address: &str) -> PathBuf {
    Path::new("/sys/bus/pci/devices").join(address)
}

/// Whether another plugin gives the pod a virtual function.
pub(super) fn is_requested(request: &CniRequest) -> bool {
    let address = &request.device_id;
    PLUGINS.contains(&request.cni_type.as_str())
        && address.contains(':')
        && address.chars().all(|c| c.is_ascii_hexdigit() || matches!(c, ':' | '.'))
        && device_folder(address).join("physfn").exists()
}

/// The name of a device's interface, if that is in the host's namespace.
fn interface_name(device: &Path) -> Option<String> {
    std::fs::read_dir(device.join("net")).ok()?.next()?.ok()?.file_name().into_string().ok()
}

/// A virtual function, as its physical function knows it.
#[derive(Clone, Copy)]
struct Function {
    link: u32,
    number: u32,
}

impl Function {
    async fn find(netlink: &Netlink, address: &str) -> Result<Self, PlugError> {
        let parent = device_folder(address).join("physfn");
        let targets =
            (0..).map_while(|n: u32| Some((n, parent.join(format!("virtfn{n}")).read_link().ok()?)));
        let number = targets.filter(|(_, target)| target.ends_with(address)).map(|(number, _)| number).next();
        let Some((name, number)) = interface_name(&parent).zip(number) else {
            return Err(failed("the virtual function's physical function has no interface on the node"));
        };
        Ok(Self { link: netlink.require_link(&name).await.map_err(failed)?.index, number })
    }
}

/// The settings that Weir changes. What is `None` belongs to the other plugin.
#[derive(Default, Serialize, Deserialize)]
struct Settings {
    mac: Option<[u8; 6]>,
    vlan: Option<(u32, u32)>,
    rate: Option<(u32, u32)>,
}

impl Settings {
    fn list(&self) -> impl Iterator<Item = VfSetting> {
        let vlan = self.vlan.map(|(id, priority)| VfSetting::Vlan(id, priority));
        let rate = self.rate.map(|(lowest, highest)| VfSetting::Rate(lowest, highest));
        [vlan, rate, self.mac.map(|mac| VfSetting::Mac(Mac(mac)))].into_iter().flatten()
    }

    /// Keeps what the other plugin has set and these settings do not name. Returns a warning for each value that they
    /// override.
    fn merge(&mut self, present: &[VfSetting], subnet: &SubnetView) -> Vec<String> {
        let mut warnings = Vec::new();
        for setting in present {
            match *setting {
                VfSetting::Vlan(id, priority) => warnings.extend(self.merge_vlan(id, priority, subnet)),
                VfSetting::Rate(lowest, highest) => warnings.extend(self.merge_rate(lowest, highest)),
                _ => {}
            }
        }
        warnings
    }

    fn merge_vlan(&mut self, present: u32, priority: u32, subnet: &SubnetView) -> Option<String> {
        let (id, _) = self.vlan.filter(|_| present != 0)?;
        if id == present {
            // Setting it again would turn an 802.1ad tag into an 802.1Q one.
            self.vlan = None;
            return None;
        }

        self.vlan = Some((id, if id == 0 { 0 } else { priority }));
        let effect = if id == 0 { "leaves it untagged" } else { "replaces that" };
        Some(format!(
            "the virtual function had VLAN {present}, but Vlan {} of subnet {} has the ID {id}, which {effect}: set \
             the VLAN only in the Subnet or only in the NetworkAttachmentDefinition",
            subnet.vlan, subnet.name
        ))
    }

    fn merge_rate(&mut self, lowest: u32, highest: u32) -> Option<String> {
        let (_, limit) = self.rate?;
        self.rate = Some((lowest.min(limit), limit));

        let is_overridden = lowest > limit || (highest != 0 && highest != limit);
        is_overridden.then(|| {
            format!(
                "the virtual function had min_tx_rate {lowest} and max_tx_rate {highest}, but the pod's egress_rate \
                 sets its limit to {limit} Mbit/s: set the rate only on the pod or only in the \
                 NetworkAttachmentDefinition"
            )
        })
    }

    /// The values in `present` of the settings that this one has.
    fn values_in(&self, present: &[VfSetting]) -> Self {
        let mut values = Self::default();
        for setting in present {
            match *setting {
                VfSetting::Mac(mac) => values.mac = self.mac.and(Some(mac.0)),
                VfSetting::Vlan(id, priority) => values.vlan = self.vlan.and(Some((id, priority))),
                VfSetting::Rate(lowest, highest) => values.rate = self.rate.and(Some((lowest, highest))),
            }
        }
        values
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Record {
    /// A reboot resets the function.
    boot: String,
    container: String,
    interface: String,
    namespace: String,
    namespace_id: Option<String>,
    applied: Settings,
    earlier: Settings,
    /// The MAC that its interface had. A function that is bound to vfio-pci has no interface.
    earlier_link_mac: Option<[u8; 6]>,
}

fn records(view: &View) -> Vec<(String, Record)> {
    let entries = view.root_external_ids();
    entries
        .filter_map(|(key, text)| Some((key.strip_prefix(KEY)?.to_owned(), serde_json::from_str(text).ok()?)))
        .collect()
}

/// Gives an interface a MAC. Some drivers take the one that the physical function imposes only when they are reset,
/// and some, such as iavf, a moment later.
async fn set_link_mac(netlink: &Netlink, name: &str, mac: Mac) -> Result<(), PlugError> {
    let Some(link) = netlink.link(name).await.map_err(failed)?.filter(|link| link.mac != Some(mac)) else {
        return Ok(());
    };
    let Err(refusal) = netlink.set_mac(link.index, mac).await else { return Ok(()) };
    netlink.set_up(link.index).await.map_err(failed)?;
    netlink.set_down(link.index).await.map_err(failed)?;
    if link.up {
        netlink.set_up(link.index).await.map_err(failed)?;
    }

    for _ in 0..MAC_ATTEMPTS {
        let has_mac = netlink.require_link(name).await.map_err(failed)?.mac == Some(mac);
        if has_mac || netlink.set_mac(link.index, mac).await.is_ok() {
            return Ok(());
        }
        tokio::time::sleep(MAC_PAUSE).await;
    }
    Err(failed(refusal))
}

impl Plugger {
    /// Configures the function. After a failure, it is as it was.
    pub(super) async fn plug_function(
        &self,
        request: &CniRequest,
        wanted: &mut DesiredInterface,
        subnet: &SubnetView,
    ) -> Result<(), PlugError> {
        self.refuse_restricted(request, "SR-IOV virtual functions").await?;
        let mut applied = self.function_settings(request, wanted, subnet)?;
        if wanted.qos.discipline.is_some() {
            wanted.warnings.push("a virtual function can limit only the traffic that the pod sends".into());
        }
        let namespace = self.open_namespace(request)?;
        let inside = Netlink::in_namespace(&namespace).await.map_err(failed)?;
        let address = &request.device_id;
        let _turn = self.functions.lock().await;
        if !self.wait_ovs_loaded().await {
            return Err(failed("not connected to the local OVS database"));
        }
        // Its last pod may have ended without a DEL.
        self.restore_each(|other, _| other == address).await?;
        let function = Function::find(&self.host.netlink, address).await?;
        let present = self.host.netlink.vf_settings(function.link, function.number).await.map_err(failed)?;
        wanted.warnings.extend(applied.merge(&present, subnet));
        let link = inside.link(&wanted.if_name).await.map_err(failed)?;
        let record = Record {
            boot: boot_id().to_owned(),
            container: request.container_id.clone(),
            interface: wanted.if_name.clone(),
            namespace: request.net_ns.clone(),
            namespace_id: namespace.identity(),
            earlier: applied.values_in(&present),
            earlier_link_mac: link.and_then(|link| applied.mac.and(link.mac)).map(|mac| mac.0),
            applied,
        };
        let entry =
            BTreeMap::from([(format!("{KEY}{address}"), serde_json::to_string(&record).map_err(failed)?)]);
        self.ovs.apply(|view| plan::set_root_external_ids(view, &entry)).await.map_err(failed)?;
        let configured = async {
            for setting in record.applied.list() {
                self.host.netlink.set_vf(function.link, function.number, setting).await.map_err(failed)?;
            }
            match record.applied.mac {
                Some(mac) => set_link_mac(&inside, &wanted.if_name, Mac(mac)).await,
                None => Ok(()),
            }
        };
        let Err(error) = configured.await else { return Ok(()) };
        if let Err(error) = self.restore(address, &record).await {
            tracing::warn!(address, error = error.message, "failed to restore a virtual function");
        }
        Err(error.remedy("check that the NIC supports this setting, and that its physical function is up"))
    }

    fn function_settings(
        &self,
        request: &CniRequest,
        wanted: &DesiredInterface,
        subnet: &SubnetView,
    ) -> Result<Settings, PlugError> {
        let vlan = match subnet.vlan.as_str() {
            "" => None,
            name => Some(self.cluster.vlans.object(&name.into()).ok_or_else(|| {
                failed(format!("Vlan {name} of subnet {} does not exist", subnet.name))
                    .remedy("create the Vlan")
            })?),
        };
        let kilobits = wanted.qos.policing_rate;
        Ok(Settings {
            // The other plugin sets a MAC that the pod asks for.
            mac: request.runtime_mac.is_empty().then_some(wanted.mac.0),
            vlan: vlan.map(|vlan| (vlan.id.into(), 0)),
            rate: (kilobits > 0).then(|| (0, kilobits.div_ceil(1000))),
        })
    }

    /// Restores the function of a DEL, if it has one.
    pub(super) async fn unplug_function(&self, request: &CniRequest) -> Result<(), PlugError> {
        let is_own =
            |record: &Record| record.container == request.container_id && record.interface == request.if_name;
        // Every DEL comes here, and must not wait for another pod's function.
        if !records(&self.ovs.view()).iter().any(|(_, record)| is_own(record)) {
            return Ok(());
        }
        let _turn = self.functions.lock().await;
        self.restore_each(|_, record| is_own(record)).await
    }

    /// Restores the functions whose pods' namespaces are gone. The kernel has already returned them to the node.
    pub(super) async fn restore_lost_functions(&self) {
        let _turn = self.functions.lock().await;
        let is_lost =
            |address: &str, record: &Record| !sandbox::may_stand(address, self.namespace_of(record));
        if let Err(error) = self.restore_each(is_lost).await {
            tracing::warn!(error = error.message, "failed to restore a virtual function");
        }
    }

    fn namespace_of(&self, record: &Record) -> Result<Namespace, sandbox::Absent> {
        sandbox::open(&record.namespace, record.namespace_id.as_deref(), &self.host.namespace)
    }

    async fn restore_each(&self, selected: impl Fn(&str, &Record) -> bool) -> Result<(), PlugError> {
        let mut result = Ok(());
        for (address, record) in records(&self.ovs.view()) {
            if selected(&address, &record) {
                result = result.and(self.restore(&address, &record).await);
            }
        }
        result
    }

    /// Undoes the settings that nobody has changed since, and erases the record.
    async fn restore(&self, address: &str, record: &Record) -> Result<(), PlugError> {
        let netlink = &self.host.netlink;
        if record.boot == boot_id() && device_folder(address).exists() {
            let function = Function::find(netlink, address).await?;
            let present = netlink.vf_settings(function.link, function.number).await.map_err(failed)?;
            let pairs = record.applied.list().zip(record.earlier.list());
            for (_, earlier) in pairs.filter(|(applied, _)| present.contains(applied)) {
                netlink.set_vf(function.link, function.number, earlier).await.map_err(failed)?;
            }
            if let Err(error) = self.restore_link_mac(address, record).await {
                tracing::warn!(
                    address,
                    error = error.message,
                    "failed to restore the MAC of a virtual function"
                );
            }
        }
        let key = format!("{KEY}{address}");
        self.ovs.apply(|view| plan::delete_root_external_ids(view, &[&key])).await.map_err(failed)
    }

    async fn restore_link_mac(&self, address: &str, record: &Record) -> Result<(), PlugError> {
        let Some(mac) = record.earlier_link_mac.map(Mac) else { return Ok(()) };
        if let Some(name) = interface_name(&device_folder(address)) {
            return set_link_mac(&self.host.netlink, &name, mac).await;
        }
        let Ok(namespace) = self.namespace_of(record) else { return Ok(()) };
        set_link_mac(&Netlink::in_namespace(&namespace).await.map_err(failed)?, &record.interface, mac).await
    }
}

#[cfg(test)]
mod tests {
    use rstest::rstest;

    use super::*;

    #[rstest]
    #[case::untagged(
        Some(0),
        VfSetting::Vlan(100, 3),
        Some(VfSetting::Vlan(0, 0)),
        Some("leaves it untagged")
    )]
    #[case::another(Some(300), VfSetting::Vlan(100, 3), Some(VfSetting::Vlan(300, 3)), Some("had VLAN 100"))]
    #[case::the_same(Some(100), VfSetting::Vlan(100, 3), None, None)]
    #[case::only_in_the_subnet(Some(300), VfSetting::Vlan(0, 0), Some(VfSetting::Vlan(300, 0)), None)]
    #[case::only_in_the_attachment(None, VfSetting::Vlan(100, 3), None, None)]
    fn overriding_a_vlan_is_reported(
        #[case] id: Option<u32>,
        #[case] present: VfSetting,
        #[case] applied: Option<VfSetting>,
        #[case] warning: Option<&str>,
    ) {
        let settings = Settings { vlan: id.map(|id| (id, 0)), ..Settings::default() };
        check(settings, present, applied, warning);
    }

    #[rstest]
    #[case::guaranteed(VfSetting::Rate(100, 0), VfSetting::Rate(100, 500), None)]
    #[case::guaranteed_more(VfSetting::Rate(800, 0), VfSetting::Rate(500, 500), Some("min_tx_rate 800"))]
    #[case::limited(VfSetting::Rate(0, 200), VfSetting::Rate(0, 500), Some("max_tx_rate 200"))]
    fn overriding_a_rate_is_reported(
        #[case] present: VfSetting,
        #[case] applied: VfSetting,
        #[case] warning: Option<&str>,
    ) {
        check(Settings { rate: Some((0, 500)), ..Settings::default() }, present, Some(applied), warning);
    }

    fn check(mut settings: Settings, present: VfSetting, applied: Option<VfSetting>, warning: Option<&str>) {
        let warnings = settings.merge(&[present], &SubnetView::default());

        assert_eq!(settings.list().next(), applied);
        match warning {
            Some(words) => assert!(warnings.concat().contains(words), "{warnings:?}"),
            None => assert!(warnings.is_empty(), "{warnings:?}"),
        }
    }
}
