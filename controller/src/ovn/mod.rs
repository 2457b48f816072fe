//! The connections to the OVN databases, and probes of gateway nodes.

pub mod chassis;
pub(crate) mod copp;
pub(crate) mod external_vpcs;
pub(crate) mod gateway_probe;
pub mod northbound;
pub(crate) mod plain;
mod reconcile;
pub(crate) mod samples;

use ovsdb::{Endpoint, Options};

use crate::flags::settings::Settings;

/// The options that all database sessions share. `flag` names the source of `endpoints` in errors.
fn session_options(
    settings: &Settings,
    flag: &str,
    endpoints: &str,
    database: &str,
) -> Result<Options, String> {
    let endpoints = Endpoint::parse_list(endpoints).map_err(|error| {
        format!("{flag}: {error}; specify tcp:HOST:PORT, ssl:HOST:PORT or unix:PATH, separated by commas")
    })?;
    let mut options = Options::new(endpoints, database);
    options.leader_only = true;
    options.connect_timeout = settings.nb_connect_timeout;
    options.request_timeout = settings.nb_request_timeout;
    options.probe_interval = settings.nb_probe_interval;
    options.client_name = format!("weir-controller {}", settings.pod_name);
    Ok(options)
}

/// The options of a further session with the northbound database.
fn northbound_options(settings: &Settings) -> Result<Options, String> {
    let mut options =
        session_options(settings, "--ovn-nb-addr", &settings.nb_endpoints, northbound::DATABASE)?;
    options.tls = settings.nb_tls.clone();
    Ok(options)
}
