//! The settings that describe the nodes' datapath.

use controller_core::model::datapath::Datapath;

use super::Flags;
use super::settings::{SettingError, invalid};

/// A variable, because the chart may be used with an older image, which would reject a new flag.
const TYPE: &str = "OVS_DATAPATH_TYPE";

impl Flags {
    /// How the nodes forward packets.
    ///
    /// # Errors
    /// If `OVS_DATAPATH_TYPE` is invalid.
    pub fn datapath(&self, env: impl Fn(&str) -> Option<String>) -> Result<Datapath, SettingError> {
        let mut datapath = Datapath::default();
        datapath.encrypted = self.values.enable_ovn_ipsec;
        datapath.userspace = match &*env(TYPE).unwrap_or_default() {
            "" => None,
            "system" => Some(false),
            "netdev" => Some(true),
            other => return Err(invalid(TYPE, format!("`{other}` is unknown"), "use system or netdev")),
        };
        Ok(datapath)
    }
}
