//! BGP in gateway pods and on nodes: checked settings, what a gateway announces and learns, and the state of sessions.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use ipnet::{IpNet, Ipv4Net};
use serde::{Deserialize, Serialize};

use crate::SecretKey;
use crate::{BgpConfSpec, EvpnConfSpec};

/// The key of a gateway's ConfigMap that holds its [`Routing`].
pub const CONFIG_KEY: &str = "bgp.json";
/// The file beside [`CONFIG_KEY`] in which a gateway pod finds the value of [`Peering::password_secret`].
pub const PASSWORD_FILE: &str = "bgp-password";
/// The abstract Unix socket on which a gateway pod or a speaker answers with its list of [`Session`]s.
pub const SOCKET: &str = "weir-bgp";
/// The condition of a gateway or a Node.
pub const CONDITION: &str = "BgpEstablished";
/// The key of the node's own speaker in [`Sessions`]. Those of pods are `NAMESPACE/NAME`.
pub const SPEAKER: &str = "speaker";
/// The most neighbors of one BgpConf, and the most route targets of an EvpnConf.
pub const MAX_ENTRIES: usize = 32;

/// The settings that the sessions with some neighbors share. All are safe to write into FRR's configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Peering {
    /// The own AS number.
    pub local_as: u32,
    /// That of the neighbors.
    pub peer_as: u32,
    /// The router ID, if it is not an own address.
    pub router_id: Option<Ipv4Addr>,
    /// The neighbors.
    pub neighbors: BTreeSet<IpAddr>,
    /// The TCP MD5 password; empty for none.
    pub password: String,
    /// The Secret that holds the password. No session may start before [`Self::set_secret_value`] has succeeded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password_secret: Option<SecretKey>,
    /// The hold time in seconds.
    pub hold: u16,
    /// The seconds between keepalives.
    pub keepalive: u16,
    /// The seconds between attempts to connect.
    pub connect: u16,
    /// The TTL of eBGP packets.
    pub ttl: u8,
    /// Neighbors keep the routes while the daemon restarts.
    pub graceful_restart: bool,
}

impl Peering {
    /// Checks a BgpConf.
    ///
    /// # Errors
    /// A message that names the field at fault, and never the password.
    pub fn new(spec: &BgpConfSpec) -> Result<Self, String> {
        if spec.local_asn == 0 || spec.peer_asn == 0 {
            return Err("both AS numbers must be 1 to 4294967295".into());
        }
        if !(1..=MAX_ENTRIES).contains(&spec.neighbours.len()) {
            return Err(format!("it must have 1 to {MAX_ENTRIES} neighbors"));
        }
        if !is_password(&spec.password) {
            return Err("password must have at most 80 ASCII characters, and no space".into());
        }
        let hold = seconds("holdTime", &spec.hold_time, 3)?.unwrap_or(90);
        let keepalive = seconds("keepaliveTime", &spec.keepalive_time, 1)?.unwrap_or(hold / 3);
        if keepalive >= hold {
            return Err(format!("keepaliveTime must be shorter than the holdTime of {hold}s"));
        }
        let router_id = Some(spec.router_id.trim()).filter(|text| !text.is_empty()).map(|text| {
            let id = text.parse().ok().filter(|id: &Ipv4Addr| !id.is_unspecified());
            id.ok_or_else(|| format!("routerId {text:?} is not an IPv4 address"))
        });
        Ok(Self {
            local_as: spec.local_asn,
            peer_as: spec.peer_asn,
            router_id: router_id.transpose()?,
            neighbors: spec.neighbours.iter().map(|text| neighbor(text)).collect::<Result<_, _>>()?,
            password: spec.password.clone(),
            password_secret: None,
            hold,
            keepalive,
            connect: seconds("connectTime", &spec.connect_time, 1)?.unwrap_or(5),
            ttl: if spec.ebgp_multi_hop { u8::MAX } else { 1 },
            graceful_restart: spec.graceful_restart,
        })
    }

    /// Replaces the password by a reference to a Secret, if there is one.
    ///
    /// # Errors
    /// If no Secret can have that name or key.
    pub fn with_secret(self, secret: Option<&SecretKey>) -> Result<Self, String> {
        let Some(secret) = secret else { return Ok(self) };
        if !secret.is_valid() {
            return Err(format!(
                "{:?} and {:?} are not a valid name and key of a Secret",
                secret.name,
                secret.key()
            ));
        }
        Ok(Self { password: String::new(), password_secret: Some(secret.clone()), ..self })
    }

    /// Takes the password from the value of [`Self::password_secret`], which `read` returns if it exists.
    ///
    /// # Errors
    /// If the value is missing or is not a valid password. The message never contains the value.
    pub fn set_secret_value(
        &mut self,
        read: impl FnOnce(&SecretKey) -> Option<String>,
    ) -> Result<(), String> {
        let Some(secret) = &self.password_secret else { return Ok(()) };
        let source = format!("the key {} of Secret {}", secret.key(), secret.name);
        let value = read(secret).ok_or_else(|| format!("{source} is missing"))?;
        // A Secret that was created from a file usually ends with a line break.
        let password = value.trim();
        if password.is_empty() || !is_password(password) {
            return Err(format!("{source} must have 1 to 80 ASCII characters, and no space"));
        }
        password.clone_into(&mut self.password);
        Ok(())
    }
}

fn is_password(text: &str) -> bool {
    text.len() <= 80 && text.bytes().all(|byte| byte.is_ascii_graphic())
}

fn neighbor(text: &str) -> Result<IpAddr, String> {
    let usable = |ip: &IpAddr| {
        let link_local = matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
        !(ip.is_unspecified() || ip.is_loopback() || ip.is_multicast() || link_local)
    };
    let ip = text.trim().parse().ok().filter(usable);
    ip.ok_or_else(|| format!("the neighbor {text:?} is not a unicast IP address"))
}

/// A duration in Go's syntax, or a number of seconds. `None` if it is empty or zero, which Go clients write for none.
fn seconds(field: &str, text: &str, least: u16) -> Result<Option<u16>, String> {
    let text = text.trim();
    let duration = || Some(Duration::from(text.parse::<kube_core::Duration>().ok()?).as_secs());
    match text.parse().ok().or_else(|| duration().filter(|_| !text.starts_with('-'))).map(u16::try_from) {
        _ if matches!(text, "" | "0" | "0s") => Ok(None),
        Some(Ok(seconds)) if seconds >= least => Ok(Some(seconds)),
        _ => Err(format!("{field} {text:?} is not a duration from {least}s to 65535s")),
    }
}

/// A layer 3 VPN.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Evpn {
    /// Its VXLAN network identifier.
    pub vni: u32,
    /// Imported and exported. Without any, FRR derives one from the AS number and the VNI.
    pub route_targets: BTreeSet<String>,
    /// The sources of VXLAN packets that are accepted although no learned route leads to them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub trusted_endpoints: Vec<Ipv4Net>,
}

impl Evpn {
    /// Checks an EvpnConf.
    ///
    /// # Errors
    /// A message that names the field at fault.
    pub fn new(spec: &EvpnConfSpec) -> Result<Self, String> {
        if !(1..1 << 24).contains(&spec.vni) {
            return Err("vni must be 1 to 16777215".into());
        }
        if spec.route_targets.len() > MAX_ENTRIES {
            return Err(format!("it may have at most {MAX_ENTRIES} routeTargets"));
        }
        let targets = spec.route_targets.iter().map(|text| {
            route_target(text.trim())
                .ok_or_else(|| format!("the route target {text:?} is not ASN:NUMBER or IPV4:NUMBER"))
        });
        Ok(Self { vni: spec.vni, route_targets: targets.collect::<Result<_, _>>()?, ..Self::default() })
    }

    /// Sets the trusted endpoints, each an address or a CIDR.
    ///
    /// # Errors
    /// A message that names the entry at fault.
    pub fn with_trusted_endpoints(self, entries: &[String]) -> Result<Self, String> {
        let parse = |text: &str| {
            let net = text.parse::<Ipv4Net>().or_else(|_| text.parse::<Ipv4Addr>().map(Ipv4Net::from));
            net.map_err(|_| format!("trustedEndpoints: {text:?} is not an IPv4 address or CIDR"))
        };
        let texts =
            entries.iter().flat_map(|entry| entry.split(',')).map(str::trim).filter(|text| !text.is_empty());
        let nets = texts.map(parse).collect::<Result<_, _>>()?;
        Ok(Self { trusted_endpoints: Ipv4Net::aggregate(&nets), ..self })
    }
}

/// Its two parts share six bytes.
fn route_target(text: &str) -> Option<String> {
    let (owner, number) = text.split_once(':')?;
    let number: u32 = number.parse().ok()?;
    if let Ok(owner) = owner.parse::<u16>() {
        return Some(format!("{owner}:{number}"));
    }
    let owner =
        owner.parse::<u32>().map(|it| it.to_string()).or(owner.parse::<Ipv4Addr>().map(|it| it.to_string()));
    Some(format!("{}:{}", owner.ok()?, u16::try_from(number).ok()?))
}

/// What a gateway pod announces and learns.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Routing {
    /// Its sessions.
    pub peering: Option<Peering>,
    /// The Secret that the pods mount. It stays while there is no peering, since a change replaces the pods.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mounted_secret: Option<SecretKey>,
    /// The VPC's packets may leave only through a VPN, even while there is none.
    pub tunnelled: bool,
    /// That VPN.
    pub evpn: Option<Evpn>,
    /// The prefixes that the pod itself forwards.
    pub announced: BTreeSet<IpNet>,
    /// Those that a port of the VPC's router serves, each group with that port's addresses.
    pub delegated: Vec<(Vec<IpAddr>, BTreeSet<IpNet>)>,
    /// Routes are learned within these.
    pub import: Vec<IpNet>,
    /// But not within these.
    pub refused: Vec<IpNet>,
}

/// The state of a session.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Session {
    /// The neighbor's address.
    pub peer: String,
    /// Why it is not established; empty if it is.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub problem: String,
    /// The prefixes that were accepted from it. Nodes leave this and the next out of their annotation.
    #[serde(skip_serializing_if = "crate::object::is_default")]
    pub learned: u32,
    /// The prefixes that were sent to it.
    #[serde(skip_serializing_if = "crate::object::is_default")]
    pub announced: u32,
}

impl Session {
    /// A session without prefixes.
    pub fn new(peer: impl Into<String>, problem: impl Into<String>) -> Self {
        Self { peer: peer.into(), problem: problem.into(), ..Self::default() }
    }

    /// Why it is down, with the neighbor's address.
    pub fn failure(&self) -> Option<String> {
        (!self.problem.is_empty()).then(|| format!("neighbor {}: {}", self.peer, self.problem))
    }
}

/// The value of a Node's annotation [`crate::keys::BGP_SESSIONS`].
pub type Sessions = BTreeMap<String, Vec<Session>>;

#[cfg(test)]
mod tests {
    use rstest::rstest;
    use serde_json::{Value, from_value, json};

    use super::*;

    fn peering(field: &str, value: Value) -> Result<Peering, String> {
        let mut spec = json!({"localASN": 65000, "peerASN": 65001, "neighbours": [" 192.0.2.1"]});
        spec[field] = value;
        Peering::new(&from_value(spec).unwrap())
    }

    #[rstest]
    #[case("1m30s", 90, 30)]
    #[case("9", 9, 3)]
    #[case("0s", 90, 30)]
    fn the_hold_time_has_several_spellings(#[case] text: &str, #[case] hold: u16, #[case] keepalive: u16) {
        let peering = peering("holdTime", json!(text)).unwrap();
        assert_eq!((peering.hold, peering.keepalive), (hold, keepalive));
    }

    #[rstest]
    #[case("localASN", json!(0), "AS numbers")]
    #[case("neighbours", json!([]), "1 to 32 neighbors")]
    #[case("neighbours", json!(["192.0.2.1\nexit"]), "unicast")]
    #[case("neighbours", json!(["fe80::1"]), "unicast")]
    #[case("password", json!("secret\n network 10.0.0.0/8"), "no space")]
    #[case("holdTime", json!("2s"), "holdTime")]
    #[case("holdTime", json!("-9s"), "holdTime")]
    #[case("keepaliveTime", json!("2m"), "shorter")]
    #[case("routerId", json!("fd00::1"), "routerId")]
    fn bad_settings_are_named(#[case] field: &str, #[case] value: Value, #[case] words: &str) {
        let error = peering(field, value).unwrap_err();
        assert!(error.contains(words) && !error.contains("secret"), "{error}");
    }

    #[rstest]
    #[case("bgp", Some("hunter2\n"), true)]
    #[case("bgp", Some("hunter2\nexit"), false)]
    #[case("bgp", Some("\n"), false)]
    #[case("bgp", None, false)]
    #[case("../bgp", Some("hunter2"), false)]
    fn a_secret_must_hold_a_password(#[case] name: &str, #[case] value: Option<&str>, #[case] valid: bool) {
        let read = || -> Result<String, String> {
            let secret = SecretKey { name: name.into(), key: None };
            let mut peering = peering("password", json!("inline"))?.with_secret(Some(&secret))?;
            peering.set_secret_value(|_| value.map(Into::into))?;
            Ok(peering.password)
        };
        match read() {
            Ok(password) => assert!(valid && password == "hunter2"),
            Err(error) => assert!(!valid && !error.contains("hunter2"), "{error}"),
        }
    }

    #[rstest]
    #[case("65000:4000000000", true)]
    #[case("4200000000:1", true)]
    #[case("192.0.2.1:1", true)]
    #[case("4200000000:65536", false)]
    #[case("65000:1\nexit", false)]
    #[case("65000", false)]
    fn route_targets_fit_six_bytes(#[case] text: &str, #[case] valid: bool) {
        assert_eq!(route_target(text), valid.then(|| text.to_owned()));
    }
}
