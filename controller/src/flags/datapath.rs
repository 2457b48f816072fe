//! The settings that describe the nodes' datapath.

use controller_core::model::datapath::Datapath;

use super::Flags;
use super::settings::{SettingError, invalid};

pub(super) const TYPE: &str = "OVS_DATAPATH_TYPE";
pub(super) const MTU: &str = "OVERLAY_MTU";

impl Flags {
    /// How the nodes forward packets.
    ///
    /// # Errors
    /// If `--service-shards`, `OVS_DATAPATH_TYPE` or `OVERLAY_MTU` is invalid.
    pub fn datapath(&self, env: impl Fn(&str) -> Option<String>) -> Result<Datapath, SettingError> {
        let mut datapath = Datapath::default();
        datapath.encrypted = self.values.enable_ovn_ipsec;
        datapath.secondary = self.values.non_primary_cni_mode;
        datapath.provider_pools = self.values.enable_lb_svc;
        datapath.flows = env(crds::flows::ENABLED).is_some_and(|value| value == "true");
        let shards = self.values.service_shards;
        let error = |_| invalid("--service-shards", format!("{shards} is out of range"), "give 0 to 255");
        datapath.service_shards = shards.try_into().map_err(error)?;
        if let Some(text) = env(MTU).filter(|text| !text.is_empty()) {
            let error = |_| invalid(MTU, format!("`{text}` is not an MTU"), "give a number of bytes");
            datapath.mtu = Some(text.parse().map_err(error)?).filter(|mtu| *mtu != 0);
        }
        datapath.userspace = match &*env(TYPE).unwrap_or_default() {
            "" => None,
            "system" => Some(false),
            "netdev" => Some(true),
            other => return Err(invalid(TYPE, format!("`{other}` is unknown"), "use system or netdev")),
        };
        Ok(datapath)
    }
}
