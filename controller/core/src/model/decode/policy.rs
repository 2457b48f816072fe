//! Decoding of NetworkPolicies. What cannot be parsed allows nothing and is reported.

use std::sync::Arc;

use crds::keys;
use ipnet::IpNet;
use k8s_openapi::api::networking::v1::{IPBlock, NetworkPolicyPeer, NetworkPolicyPort, NetworkPolicySpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::service::protocol;
use super::{BadObject, Decoder, Raw, parsed};
use crate::model::labels::Labels;
use crate::model::selector::{PodSelector, Scope};
use crate::model::watched::{Meta, Parsed, Peer, PolicyRule, PolicySpec, Ports, Protocol};

struct Parser<'a> {
    meta: &'a Meta,
    providers: Option<Arc<[String]>>,
    problems: Vec<String>,
}

impl Decoder {
    pub(crate) fn network_policy(
        &mut self,
        meta: Meta,
        raw: &Raw<'_>,
    ) -> Result<Parsed<PolicySpec>, BadObject> {
        Ok(parsed(policy(&meta, raw.spec()?), meta))
    }
}

fn policy(meta: &Meta, spec: NetworkPolicySpec) -> PolicySpec {
    let mut parser = Parser { meta, providers: None, problems: Vec::new() };
    parser.providers = parser.annotation(
        keys::POLICY_FOR,
        "a list of ovn and <namespace>/<network>; the policy applies to all networks",
        |text| list(text).map(provider).collect(),
    );
    let lax = parser.annotation(keys::POLICY_ENFORCEMENT, "standard or lax; standard applies", |text| {
        matches!(text, "standard" | "lax").then_some(text == "lax")
    });
    let log = parser.annotation(keys::ENABLE_LOG, "true or false", |text| text.parse().ok()) == Some(true);
    let audit =
        parser.annotation(keys::AUDIT, "true or false; the policy is enforced", |text| text.parse().ok());
    let log_allows = parser.annotation(keys::LOG_ACL_ACTIONS, "a list of allow and drop", |text| {
        list(text).all(|action| matches!(action, "allow" | "drop")).then(|| text.contains("allow"))
    });
    let log_rate = parser
        .annotation(keys::ACL_LOG_METER_RATE, "a number of packets per second", |text| text.parse().ok());
    // Kube-OVN's guide has these names, but its controller does not read them either.
    for (misspelled, key) in [
        ("ovn.kubernetes.io/enforcement", keys::POLICY_ENFORCEMENT),
        ("ovn.kubernetes.io/policy-for", keys::POLICY_FOR),
    ] {
        if meta.annotations.contains_key(misspelled) {
            parser.problems.push(format!("annotation {misspelled} has no effect; use {key}"));
        }
    }

    let (ingress, egress) = (spec.ingress.unwrap_or_default(), spec.egress.unwrap_or_default());
    let types = spec.policy_types.unwrap_or_default();
    let isolates = |name: &str, default| types.iter().any(|t| t == name) || (types.is_empty() && default);
    PolicySpec {
        uid: meta.uid.clone(),
        subject: parser.selector(None, spec.pod_selector),
        ingress: isolates("Ingress", true)
            .then(|| ingress.into_iter().map(|rule| parser.rule(rule.from, rule.ports)).collect()),
        egress: isolates("Egress", !egress.is_empty())
            .then(|| egress.into_iter().map(|rule| parser.rule(rule.to, rule.ports)).collect()),
        lax: parser.text(keys::POLICY_ENFORCEMENT).map(|_| lax == Some(true)),
        audit: audit == Some(true),
        log_drops: log,
        log_allows: log && log_allows == Some(true),
        log_rate: log_rate.filter(|_| log).unwrap_or_default(),
        problems: parser.problems,
    }
}

impl<'a> Parser<'a> {
    fn text(&self, key: &str) -> Option<&'a str> {
        self.meta.annotations.get(key).map(|text| text.trim()).filter(|text| list(text).next().is_some())
    }

    fn annotation<T>(&mut self, key: &str, expected: &str, parse: impl Fn(&str) -> Option<T>) -> Option<T> {
        let text = self.text(key)?;
        let parsed = parse(&text.to_ascii_lowercase());
        if parsed.is_none() {
            self.problems.push(format!("invalid annotation {key}={text:?}: expected {expected}"));
        }
        parsed
    }

    fn selector(&self, namespaces: Option<LabelSelector>, pods: Option<LabelSelector>) -> PodSelector {
        PodSelector {
            scope: match namespaces {
                Some(selector) => Scope::Namespaces(Labels::from(&selector)),
                None => Scope::Namespace(self.meta.namespace.clone()),
            },
            labels: Labels::from(&pods.unwrap_or_default()),
            providers: self.providers.clone(),
            port: None,
        }
    }

    fn rule(
        &mut self,
        peers: Option<Vec<NetworkPolicyPeer>>,
        ports: Option<Vec<NetworkPolicyPort>>,
    ) -> PolicyRule {
        let peers = peers.into_iter().flatten().map(|peer| match peer.ip_block {
            Some(block) => ip_block(&block).unwrap_or_else(|text| {
                self.problems.push(format!("ipBlock {} allows nothing: {text:?} is not a CIDR", block.cidr));
                Peer::Cidrs(Vec::new())
            }),
            None if peer.namespace_selector.is_none() && peer.pod_selector.is_none() => {
                self.problems.push("a peer without ipBlock or selector allows nothing".into());
                Peer::Cidrs(Vec::new())
            }
            None => Peer::Pods(self.selector(peer.namespace_selector, peer.pod_selector)),
        });
        PolicyRule { peers: peers.collect(), ports: ports.into_iter().flatten().map(port).collect() }
    }
}

pub(super) fn list(text: &str) -> impl Iterator<Item = &str> {
    crds::spelling::entries(text)
}

/// The provider of `ovn` or of the attachment network `<namespace>/<name>`.
fn provider(network: &str) -> Option<String> {
    match network.split('/').collect::<Vec<_>>()[..] {
        [keys::DEFAULT_PROVIDER] => Some(network.into()),
        [namespace, name] if !namespace.is_empty() && !name.is_empty() => {
            Some(format!("{name}.{namespace}.ovn"))
        }
        _ => None,
    }
}

fn port(port: NetworkPolicyPort) -> (Protocol, Ports) {
    let number = |port: i32| u16::try_from(port).unwrap_or_default();
    let ports = match port.port {
        None => Ports::All,
        Some(IntOrString::String(name)) => Ports::Named(name.into()),
        Some(IntOrString::Int(first)) => Ports::Range(number(first), number(port.end_port.unwrap_or(first))),
    };
    (protocol(port.protocol.as_deref()), ports)
}

fn ip_block(block: &IPBlock) -> Result<Peer, String> {
    let parse = |text: &String| text.parse::<IpNet>().map(|net| net.trunc()).map_err(|_| text.clone());
    let mut except: Box<[IpNet]> = block.except.iter().flatten().map(parse).collect::<Result<_, _>>()?;
    except.sort();
    Ok(Peer::Block(parse(&block.cidr)?, except))
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use crds::net::subtract;

    use super::*;
    use crate::tests::sim::Rng;

    #[test]
    fn subtraction_leaves_each_other_address_exactly_once() {
        let mut rng = Rng::new(1);
        let ip = |last: u8| IpAddr::from([10, 0, 0, last]);
        for _ in 0..200 {
            let mut net =
                |spread| IpNet::new(ip(rng.below(256) as u8), 24 + rng.below(spread) as u8).unwrap().trunc();
            let (block, except) = (net(3), [net(9), net(9), net(9)]);
            let left = subtract(block, &except);
            for ip in (0..=255).map(ip) {
                let allowed = block.contains(&ip) && !except.iter().any(|net| net.contains(&ip));
                assert_eq!(left.iter().filter(|net| net.contains(&ip)).count(), usize::from(allowed));
            }
        }
    }
}
