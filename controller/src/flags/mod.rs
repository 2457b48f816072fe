//! Command line and environment.
//!
//! [`Flags`] parses Go-style arguments (`--flag=value`, `--flag value`, `--bool`). [`settings::Settings`]
//! validates them together with the environment.

mod addresses;
mod config;
mod database;
mod isolation;
pub mod settings;
pub(crate) mod syntax;
pub mod table;

use clap::{Arg, Args, Command, FromArgMatches};

use syntax::{parse_bool, parse_duration};
use table::{Effect, FLAGS, Flag, Type, Values};

/// Parsed flag values.
#[derive(Clone, Debug)]
pub struct Flags {
    values: Values,
    /// Whether `--enable-flow-records` is on the command line.
    flows_given: bool,
    /// Each value as it was written, for warnings.
    texts: Vec<(&'static Flag, String)>,
}

/// Builds the command line from the flag table.
pub fn command() -> Command {
    Values::augment_args(Command::new("kube-ovn-controller"))
        .version(env!("CARGO_PKG_VERSION"))
        .about("Weir's cluster controller. Reconciles Kubernetes objects into the OVN northbound database.")
        .after_help(
            "Flags have Kube-OVN's names, so `weir migrate` carries them over when it switches a cluster. \
             The defaults are Kube-OVN's too, except where a flag says otherwise. Flags marked \
             (no effect) are accepted, and log a warning if their value would have changed behaviour.\
             \n\nEnvironment: POD_NAME, POD_NAMESPACE, POD_UID, NODE_NAME, POD_IP, POD_IPS, \
             ENABLE_BIND_LOCAL_IP, OVS_DATAPATH_TYPE, OVERLAY_MTU, OVN_DB_IPS, KUBE_OVN_NB_PORT, KUBE_OVN_SB_PORT, \
             OVN_NB_ADDR, OVN_NB_SERVICE_HOST, OVN_NB_SERVICE_PORT, OVN_SB_ADDR, \
             OVN_SB_SERVICE_HOST, OVN_SB_SERVICE_PORT, ENABLE_SSL, WEIR_TLS_DIRECTORY, \
             KUBERNETES_SERVICE_HOST, KUBERNETES_SERVICE_PORT, WEIR_LOG, WEIR_LOG_FORMAT, \
             WEIR_DIAGNOSTICS_SOCKET, WEIR_FLOWS, WEIR_IMAGE_PULL_SECRETS, WEIR_WEBHOOK_PORT.\n\nDiagnostics: `curl localhost:10660/metrics`, `weir status`.",
        )
        .args_override_self(true)
        .mut_args(|arg| match FLAGS.iter().find(|flag| arg.get_id() == flag.name) {
            Some(flag) => describe(arg, flag),
            None => arg,
        })
}

/// Adds a flag's help text and its Go-style forms.
fn describe(mut arg: Arg, flag: &Flag) -> Arg {
    arg = arg
        .help(match flag.effect {
            Effect::Active => flag.help.to_owned(),
            Effect::None(..) => format!("{} (no effect)", flag.help),
            Effect::Klog => format!("{} (ignored)", flag.help),
        })
        .help_heading(flag.group);
    if flag.name == "v" {
        // Go's flag library gives one-letter flags a short form.
        arg = arg.short('v');
    }
    match flag.ty {
        Type::Bool => {
            arg.num_args(0..=1).require_equals(true).default_missing_value("true").value_name("true|false")
        }
        Type::Text => arg.allow_hyphen_values(true).value_name("TEXT"),
        Type::Number => arg.value_name("N"),
        Type::Duration(_) => arg.value_name("DURATION"),
    }
}

impl Flags {
    /// Parses arguments, starting with the program name.
    ///
    /// # Errors
    /// If an argument is invalid, or is `--help` or `--version`.
    pub fn parse_from<I, T>(arguments: I) -> Result<Self, clap::Error>
    where
        I: IntoIterator<Item = T>,
        T: Into<std::ffi::OsString> + Clone,
    {
        let matches = command().try_get_matches_from(arguments)?;
        let text = |flag: &Flag| Some(matches.get_raw(flag.name)?.next()?.to_str()?.to_owned());
        let texts = FLAGS.iter().map(|flag| (flag, text(flag).unwrap_or_default())).collect();
        let flows_given =
            matches.value_source("enable-flow-records") == Some(clap::parser::ValueSource::CommandLine);
        Ok(Self { values: Values::from_arg_matches(&matches)?, flows_given, texts })
    }

    /// Starts logging as the flags and the environment say. `env` reads a variable.
    ///
    /// # Errors
    /// If the format or the filter is invalid.
    pub fn start_logging(&self, env: impl Fn(&str) -> Option<String>) -> Result<(), String> {
        let format = env("WEIR_LOG_FORMAT").filter(|text| !text.is_empty());
        let format = match format.as_deref().unwrap_or(&self.values.log_format) {
            "text" => runtime::logging::Format::Text,
            "json" => runtime::logging::Format::Json,
            other => return Err(format!("--log-format: `{other}` is unknown; use text or json")),
        };

        let filter = settings::or_variable(&self.values.log_filter, "WEIR_LOG", &env);
        crate::telemetry::logs::start(format, &filter, self.values.verbosity)
    }

    /// Warnings for flags that have no effect but were set to a value that would change behaviour.
    pub fn warnings(&self) -> Vec<String> {
        let terms = [
            ("--tls-min-version", &self.values.tls_min_version),
            ("--tls-max-version", &self.values.tls_max_version),
            ("--tls-cipher-suites", &self.values.tls_cipher_suites),
        ];
        let terms = terms
            .into_iter()
            .filter(|(_, value)| !value.is_empty() && !self.values.secure_serving)
            .map(|(flag, value)| {
                format!(
                    "flag {flag}={value} has no effect: metrics are served without TLS; add --secure-serving"
                )
            });
        let inert = self.texts.iter().filter_map(|(flag, value)| {
            let Effect::None(harmless, remedy) = flag.effect else { return None };
            let same = |other: &str| match flag.ty {
                Type::Bool => parse_bool(value) == parse_bool(other),
                Type::Duration(unit) => parse_duration(value, unit) == parse_duration(other, unit),
                Type::Text | Type::Number => value == other,
            };
            (!same(flag.default) && !harmless.iter().any(|other| same(other)))
                .then(|| format!("flag --{}={value} has no effect in this version: {remedy}", flag.name))
        });
        inert.chain(terms).collect()
    }

    /// The klog flags that were set and are ignored.
    pub fn tolerated(&self) -> Vec<&'static str> {
        self.texts
            .iter()
            .filter(|(flag, value)| flag.effect == Effect::Klog && value != flag.default)
            .map(|(flag, _)| flag.name)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use std::time::Duration;

    fn parse(arguments: &[&str]) -> Flags {
        Flags::parse_from(std::iter::once("kube-ovn-controller").chain(arguments.iter().copied())).unwrap()
    }

    #[test]
    fn the_table_is_consistent() {
        command().debug_assert();
        let names: std::collections::BTreeSet<_> = FLAGS.iter().map(|flag| flag.name).collect();
        assert_eq!(names.len(), FLAGS.len());
        assert!(parse(&[]).warnings().is_empty(), "defaults produce no warnings");
        assert!(parse(&[]).tolerated().is_empty());
    }

    #[rstest]
    #[case(&["--enable-lb"], true)]
    #[case(&["--enable-lb=true"], true)]
    #[case(&["--enable-lb=1"], true)]
    #[case(&["--enable-lb=false"], false)]
    #[case(&["--enable-lb=F"], false)]
    #[case(&["--enable-lb=true", "--enable-lb=false"], false)]
    #[case(&["--enable-lb=false", "--enable-lb"], true)]
    fn booleans_parse_as_in_go(#[case] arguments: &[&str], #[case] expected: bool) {
        assert_eq!(parse(arguments).values.enable_lb, expected);
    }

    #[rstest]
    #[case(&["--default-cidr=10.1.0.0/16"])]
    #[case(&["--default-cidr", "10.1.0.0/16"])]
    #[case(&["--default-cidr=x", "--default-cidr=10.1.0.0/16"])]
    fn strings_accept_both_forms_and_the_last_wins(#[case] arguments: &[&str]) {
        assert_eq!(parse(arguments).values.default_cidr, "10.1.0.0/16");
    }

    #[rstest]
    #[case("15s", 15_000)]
    #[case("15", 15_000)]
    #[case("1m30s", 90_000)]
    #[case("1.5s", 1_500)]
    #[case("300ms", 300)]
    #[case("1h0m0s", 3_600_000)]
    fn durations_parse_as_in_go(#[case] text: &str, #[case] milliseconds: u64) {
        let flags = parse(&[&format!("--leader-elect-lease-duration={text}")]);
        assert_eq!(flags.values.leader_elect_lease_duration, Duration::from_millis(milliseconds));
    }

    #[rstest]
    #[case("--enable-lb=maybe", "enable-lb")]
    #[case("--leader-elect-lease-duration=soon", "leader-elect-lease-duration")]
    #[case("--leader-elect-lease-duration=-3s", "leader-elect-lease-duration")]
    #[case("--leader-elect-lease-duration=", "leader-elect-lease-duration")]
    #[case("--worker-num=-1", "worker-num")]
    #[case("--no-such-flag", "no-such-flag")]
    fn errors_name_the_flag(#[case] argument: &str, #[case] name: &str) {
        let error = Flags::parse_from(["kube-ovn-controller", argument]).unwrap_err();
        assert!(error.to_string().contains(name), "{error}");
    }

    #[rstest]
    #[case("--enable-np=false", 0)]
    #[case("--enable-np=true", 0)]
    #[case("--enable-anp=true", 0)]
    #[case("--enable-anp=false", 1)]
    #[case("--enable-dns-name-resolver=true", 1)]
    #[case("--gc-interval=360", 0)]
    #[case("--gc-interval=6m", 0)]
    #[case("--gc-interval=60", 1)]
    #[case("--worker-num=10", 1)]
    #[case("--enable-lb=false", 0)]
    #[case("--tls-min-version=TLS13", 1)]
    #[case("--tls-cipher-suites=x", 1)]
    fn flags_without_effect_warn_with_a_remedy(#[case] argument: &str, #[case] count: usize) {
        let warnings = parse(&[argument]).warnings();
        assert_eq!(warnings.len(), count, "{warnings:?}");
        for warning in warnings {
            let name = argument.split('=').next().unwrap();
            assert!(warning.contains(name) && warning.contains(": "), "{warning}");
        }
    }

    #[test]
    fn kube_ovn_manifest_flags_are_accepted() {
        let flags = parse(&[
            "--default-ls=ovn-default",
            "--default-cidr=10.16.0.0/16",
            "--default-gateway=10.16.0.1",
            "--default-gateway-check=true",
            "--default-logical-gateway=false",
            "--default-u2o-interconnection=false",
            "--default-exclude-ips=",
            "--cluster-router=ovn-cluster",
            "--node-switch=join",
            "--node-switch-cidr=100.64.0.0/16",
            "--service-cluster-ip-range=10.96.0.0/12",
            "--network-type=geneve",
            "--default-provider-name=provider",
            "--default-interface-name=",
            "--default-exchange-link-name=false",
            "--default-vlan-name=ovn-vlan",
            "--default-vlan-id=100",
            "--ls-dnat-mod-dl-dst=true",
            "--pod-nic-type=veth-pair",
            "--enable-lb=true",
            "--enable-np=true",
            "--enable-eip-snat=true",
            "--gc-interval=360",
            "--inspect-interval=20",
            "--log_file=/var/log/kube-ovn/kube-ovn-controller.log",
            "--log_file_max_size=200",
            "--logtostderr=false",
            "--alsologtostderr=true",
            "--stderrthreshold=0",
            "-v=3",
            "--image=registry/kube-ovn:v1",
        ]);
        assert_eq!(flags.values.verbosity, 3);
        assert_eq!(flags.tolerated().len(), 5);
        assert_eq!(flags.warnings(), [""; 0]);
    }
}
