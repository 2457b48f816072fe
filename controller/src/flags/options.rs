//! The settings beyond [`super::settings::Settings`], and the flags that replace environment variables.

use std::net::IpAddr;

use controller_core::model::config::Config;
use controller_core::model::isolation::Isolation;

use super::Flags;
use super::settings::{SettingError, invalid};

const WEBHOOK_PORT: &str = "WEIR_WEBHOOK_PORT";
const WEBHOOK_ROUTE: &str = "WEIR_WEBHOOK_ROUTE";

/// The controller's further settings.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// The core's configuration. Its `base` is taken from the settings.
    pub core: Config,
    /// What namespaces may use.
    pub isolation: Isolation,
    pub(crate) webhook: Option<Webhook>,
    /// `--enable-external-vpc`.
    pub(crate) external_vpcs: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Webhook {
    pub(crate) ip: IpAddr,
    pub(crate) port: u16,
    /// Whether the route through a Service is tried before the direct one.
    pub(crate) via_service: bool,
}

impl Webhook {
    /// `None` if the webhook is off.
    pub(crate) fn read(env: impl Fn(&str) -> Option<String>) -> Result<Option<Self>, SettingError> {
        let via_service = match &*env(WEBHOOK_ROUTE).unwrap_or_default().to_lowercase() {
            "" | "direct" => false,
            "service" => true,
            other => {
                return Err(invalid(
                    "--webhook-route",
                    format!("`{other}` is unknown"),
                    "use direct or service",
                ));
            }
        };
        let Some(port) = env(WEBHOOK_PORT).filter(|text| !text.is_empty()) else { return Ok(None) };
        let port = port
            .parse()
            .map_err(|_| invalid("--webhook-port", format!("`{port}` is not a port"), "give a number"))?;
        let ip = env("POD_IP").and_then(|ip| ip.parse().ok());
        let ip = ip.ok_or_else(|| {
            invalid("POD_IP", "the webhook needs an address".to_owned(), "set it from status.podIP")
        })?;
        Ok(Some(Self { ip, port, via_service }))
    }
}

impl Flags {
    /// The value of the flag that replaces an environment variable, if that flag is given. The chart passes variables,
    /// because it may be used with an older image, which would reject a new flag.
    pub fn instead_of(&self, variable: &str) -> Option<String> {
        let values = &self.values;
        let text = match variable {
            crds::flows::ENABLED => return self.flows_given.then(|| values.enable_flow_records.to_string()),
            super::config::TYPE => &values.datapath_type,
            super::config::MTU => &values.overlay_mtu,
            super::config::SAMPLE_PERCENT => &values.flow_sample_percent,
            super::config::PREVIOUS_POD_CIDRS => &values.previous_pod_cidrs,
            WEBHOOK_ROUTE => &values.webhook_route,
            WEBHOOK_PORT => &values.webhook_port,
            "WEIR_TLS_DIRECTORY" => &values.tls_directory,
            "WEIR_LOG" => &values.log_filter,
            _ => return None,
        };
        (!text.is_empty()).then(|| text.clone())
    }

    /// Reads the options from the flags and the environment.
    ///
    /// # Errors
    /// If a value is invalid.
    pub fn options(&self, env: impl Fn(&str) -> Option<String>) -> Result<Options, SettingError> {
        let env = |name: &str| self.instead_of(name).or_else(|| env(name));
        Ok(Options {
            core: self.core_config(env)?,
            isolation: self.isolation()?,
            webhook: Webhook::read(env)?,
            external_vpcs: self.values.enable_external_vpc,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_switch_is_read_as_the_daemon_reads_it() {
        let flows = |value: &str| {
            let env = |name: &str| (name == "WEIR_FLOWS").then(|| value.to_owned());
            Flags::parse_from(["x"]).unwrap().options(env).ok().map(|options| options.core.flows)
        };
        assert_eq!(
            ["1", "True", "0", "", "on"].map(flows),
            [Some(true), Some(true), Some(false), Some(false), None]
        );
    }

    #[test]
    fn a_flag_wins_over_its_variable() {
        let variables =
            [("WEIR_FLOWS", "true"), ("OVERLAY_MTU", "1400"), (WEBHOOK_PORT, "1"), ("POD_IP", "::1")];
        let env = |name: &str| variables.iter().find(|it| it.0 == name).map(|it| it.1.to_owned());
        let read = |line: &str| {
            let options = Flags::parse_from(line.split(' ')).unwrap().options(env).ok()?;
            Some((options.core.flows, options.core.mtu?, options.webhook?.port))
        };
        assert_eq!(read("x"), Some((true, 1400, 1)));
        let line = "x --enable-flow-records=false --overlay-mtu=1300 --webhook-port=2 --webhook-ordering=Any";
        assert_eq!(read(line), Some((false, 1300, 2)));
        assert_eq!(read("x --webhook-route=tunnel"), None);
    }
}
