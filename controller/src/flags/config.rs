//! Reads the flags of the core's configuration.

use controller_core::model::config::Config;

use super::Flags;
use super::settings::{SettingError, invalid};

pub(super) const TYPE: &str = "OVS_DATAPATH_TYPE";
pub(super) const MTU: &str = "OVERLAY_MTU";
pub(super) const SAMPLE_PERCENT: &str = "WEIR_FLOW_SAMPLE_PERCENT";
pub(super) const PREVIOUS_POD_CIDRS: &str = "WEIR_PREVIOUS_POD_CIDRS";
const CLUSTER_DNS: &str = "WEIR_CLUSTER_DNS";
const PULL_SECRETS: &str = "WEIR_IMAGE_PULL_SECRETS";

impl Flags {
    /// All of the configuration except [`Config::base`].
    pub(crate) fn core_config(&self, env: impl Fn(&str) -> Option<String>) -> Result<Config, SettingError> {
        let mut config = Config::default();
        config.encrypted = self.values.enable_ovn_ipsec;
        config.flow_based_tunnels = self.values.flow_based_tunnels;
        config.secondary = self.values.non_primary_cni_mode;
        for text in crds::spelling::entries(&env(PREVIOUS_POD_CIDRS).unwrap_or_default()) {
            let error =
                |_| invalid("--previous-pod-cidrs", format!("`{text}` is not a CIDR"), "give ADDRESS/LENGTH");
            config.previous_pod_cidrs.push(text.parse().map_err(error)?);
        }
        for text in crds::spelling::entries(&env(CLUSTER_DNS).unwrap_or_default()) {
            let error = |_| {
                invalid(CLUSTER_DNS, format!("`{text}` is not an IP address"), "correct agent.clusterDNS")
            };
            config.nameservers.push(text.parse().map_err(error)?);
        }
        config.provider_pools = self.values.enable_lb_svc;
        let pull_secrets = env(PULL_SECRETS).unwrap_or_default();
        config.pull_secrets = crds::spelling::entries(&pull_secrets).map(Into::into).collect();
        config.flows = switch(crds::flows::ENABLED, &env)?;
        if let Some(text) = env(SAMPLE_PERCENT).filter(|text| !text.is_empty()) {
            config.sample_percent = match text.trim().trim_end_matches('%').parse() {
                Ok(100) => None,
                Ok(percent @ 1..100) => Some(percent),
                _ => {
                    return Err(invalid(
                        "--flow-sample-percent",
                        format!("`{text}` is out of range"),
                        "give 1 to 100",
                    ));
                }
            };
        }
        config.stateless_pods = self.values.enable_stateless_pods;
        if config.stateless_pods && config.flows {
            let problem = "flow records need connection tracking".to_owned();
            return Err(invalid("--enable-stateless-pods", problem, "turn one of them off"));
        }
        let probe_sources = self.values.probe_source_ips.trim();
        if !probe_sources.is_empty() {
            let ips = crds::net::parse_dual_ips(probe_sources).map_err(|error| {
                invalid("--probe-source-ips", error.to_string(), "give one address per family")
            })?;
            config.probe_sources = ips.iter().collect();
        }
        let shards = self.values.service_shards.trim();
        config.automatic_shards = shards.eq_ignore_ascii_case("auto");
        if !config.automatic_shards {
            let error = |_| {
                invalid("--service-shards", format!("{shards} is out of range"), "give 0 to 255, or auto")
            };
            config.service_shards = shards.parse().map_err(error)?;
        }
        if let Some(text) = env(MTU).filter(|text| !text.is_empty()) {
            let error = |_| invalid(MTU, format!("`{text}` is not an MTU"), "give a number of bytes");
            config.mtu = Some(text.parse().map_err(error)?).filter(|mtu| *mtu != 0);
        }
        config.userspace = match &*env(TYPE).unwrap_or_default() {
            "" => None,
            "system" => Some(false),
            "netdev" => Some(true),
            other => return Err(invalid(TYPE, format!("`{other}` is unknown"), "use system or netdev")),
        };
        Ok(config)
    }
}

/// Reads a boolean variable as the daemon does.
pub(super) fn switch(name: &str, env: &impl Fn(&str) -> Option<String>) -> Result<bool, SettingError> {
    let text = env(name).unwrap_or_default();
    crds::spelling::switch(&text)
        .map_err(|_| invalid(name, format!("`{text}` is not a boolean"), "give true or false"))
}
