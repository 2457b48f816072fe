//! Decoding of the kinds of policy.networking.k8s.io.
//!
//! As that API requires, a rule that cannot be enforced fails closed: an Allow rule leaves out what is not
//! understood, and a Deny or Pass rule denies all traffic.

use std::collections::BTreeSet;

use crds::keys;
use ipnet::IpNet;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use serde::Deserialize;

use super::wire::WireConditions;
use super::{BadObject, Decoder, Raw};
use crate::model::compiled::Kind;
use crate::model::labels::Labels;
use crate::model::port_options;
use crate::model::selector::{PodSelector, Scope};
use crate::model::strings::digest;
use crate::model::watched::{
    Action, AdminPolicy, AdminRule, AdminSpec, DomainName, Meta, Peer, PolicyRule, Ports, Protocol, RANKS,
};

const LAST_PRIORITY: u16 = 1000;
/// Each domain name of a policy is an object that all nodes watch.
const MAX_DOMAIN_NAMES: usize = 100;

#[derive(Default, Deserialize)]
#[serde(default)]
struct WireSpec {
    tier: String,
    priority: u16,
    subject: WirePeer,
    ingress: Vec<WireRule>,
    egress: Vec<WireRule>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct WireRule {
    action: String,
    #[serde(alias = "to")]
    from: Vec<WirePeer>,
    #[serde(alias = "protocols")]
    ports: Vec<WirePort>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct WirePeer {
    namespaces: Option<LabelSelector>,
    pods: Option<WirePods>,
    nodes: Option<LabelSelector>,
    networks: Vec<String>,
    domain_names: Vec<String>,
    /// How the names of its DNSNameResolvers start, or why it may have none.
    #[serde(skip)]
    resolvers: Option<Result<String, String>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct WirePods {
    namespace_selector: LabelSelector,
    pod_selector: LabelSelector,
}

/// An item of `ports` or of `protocols`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct WirePort {
    #[serde(alias = "portRange")]
    port_number: Option<WireRange>,
    #[serde(alias = "destinationNamedPort")]
    named_port: Option<String>,
    tcp: Option<WireProtocol>,
    udp: Option<WireProtocol>,
    sctp: Option<WireProtocol>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct WireProtocol {
    destination_port: Option<WireRange>,
}

/// A number or a range, in any of their forms.
#[derive(Default, Deserialize)]
#[serde(default)]
struct WireRange {
    protocol: String,
    #[serde(alias = "port", alias = "number")]
    start: u16,
    end: Option<u16>,
    range: Option<Box<WireRange>>,
}

impl Decoder {
    pub(crate) fn admin_policy(&mut self, meta: Meta, raw: &Raw<'_>) -> Result<AdminPolicy, BadObject> {
        let mut wire: WireSpec = raw.spec()?;
        wire.name_resolvers(&format!("{}-{:.200}", raw.kind.short_name(), meta.name));
        let status: WireConditions = raw.status().unwrap_or_default();
        let mut problems = Vec::new();
        // The one BaselineAdminNetworkPolicy follows all ClusterNetworkPolicies.
        let last = raw.kind == Kind::BaselineAdminNetworkPolicy;
        let spec = AdminSpec {
            baseline: last || wire.tier == "Baseline",
            priority: if last { LAST_PRIORITY + 1 } else { wire.priority.min(LAST_PRIORITY) },
            subject: wire.subject.pods().ok_or_else(|| BadObject {
                object: raw.object.clone(),
                problem: "spec.subject has neither namespaces nor pods".into(),
            })?,
            ingress: rules("ingress", &wire.ingress, &mut problems),
            egress: rules("egress", &wire.egress, &mut problems),
            audit: port_options::flag(&meta.annotations, keys::AUDIT).is_some_and(|flag| {
                flag.unwrap_or_else(|_| {
                    problems.push(format!(
                        "annotation {} is not true or false, so the policy is enforced",
                        keys::AUDIT
                    ));
                    false
                })
            }),
            logged: logged(&meta, &mut problems),
            log_rate: meta.annotations.get(keys::ACL_LOG_METER_RATE).map_or(0, |text| {
                text.trim().parse().unwrap_or_else(|_| {
                    problems.push(format!("annotation {} is not a number", keys::ACL_LOG_METER_RATE));
                    0
                })
            }),
            problems,
        };
        Ok(AdminPolicy { meta, spec, conditions: status.conditions.unwrap_or_default() })
    }
}

impl WireSpec {
    /// Admits the domain names of the egress rules that allow, up to the limit.
    fn name_resolvers(&mut self, prefix: &str) {
        let rules = self.egress.iter_mut().filter(|rule| matches!(&*rule.action, "Allow" | "Accept"));
        let mut names = BTreeSet::new();
        for peer in rules.flat_map(|rule| &mut rule.from) {
            names.extend(peer.domain_names.clone());
            peer.resolvers = Some(match names.len() {
                ..=MAX_DOMAIN_NAMES => Ok(prefix.trim_end_matches('.').into()),
                _ => Err(format!("the policy has more than {MAX_DOMAIN_NAMES} domainNames")),
            });
        }
    }
}

fn domain_name(text: &str, prefix: &str) -> Result<DomainName, String> {
    let name = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.trim_matches('-') == label
            && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
    };
    let labels = name.strip_prefix("*.").unwrap_or(&name).split('.');
    if name.len() > 253 || labels.clone().count() < 2 || !labels.clone().all(is_label) {
        return Err(format!("domainNames: {text:?} is not a name such as example.com or *.example.com"));
    }
    Ok(DomainName { resolver: format!("{prefix}-{}", digest(&(prefix, &name))), pattern: name + "." })
}

fn logged(meta: &Meta, problems: &mut Vec<String>) -> Vec<Action> {
    let words = super::policy::list(meta.annotations.get(keys::LOG_ACL_ACTIONS).map_or("", |text| text));
    let actions = words.filter_map(|word| match word {
        "allow" | "allow-related" => Some(Action::Allow),
        "drop" => Some(Action::Deny),
        "pass" => Some(Action::Pass),
        _ => {
            problems
                .push(format!("annotation {}: {word:?} is not allow, drop or pass", keys::LOG_ACL_ACTIONS));
            None
        }
    });
    actions.collect()
}

/// Where there are more rules than ranks, neighbors with the same action share one.
fn rules(field: &str, wire: &[WireRule], problems: &mut Vec<String>) -> Vec<AdminRule> {
    let mut rules: Vec<AdminRule> = Vec::new();
    for (index, rule) in wire.iter().enumerate() {
        let (action, traffic, problem) = rule.parse();
        problems.extend(problem.map(|problem| format!("{field}[{index}]: {problem}")));
        let shares = |last: &AdminRule| wire.len() > RANKS.into() && last.action == action;
        let rank = rules.last().map_or(0, |last| last.rank + u16::from(!shares(last)));
        if rank == RANKS - 1 && wire[index..].iter().any(|later| later.parse().0 != action) {
            problems.push(format!(
                "{field} changes its action more than {} times, so {field}[{index}] denies all traffic; \
                 split the policy",
                RANKS - 1
            ));
            rules.push(AdminRule { index, rank, action: Action::Deny, traffic: PolicyRule::default() });
            break;
        }
        rules.push(AdminRule { index, rank, action, traffic });
    }
    rules
}

impl WireRule {
    /// What the rule does, to which traffic, and how that differs from the spec.
    fn parse(&self) -> (Action, PolicyRule, Option<String>) {
        let (peers, ports) = (self.from.iter().map(WirePeer::parse), self.ports.iter().map(WirePort::parse));
        let problem = peers.clone().find_map(Result::err).or_else(|| ports.clone().find_map(Result::err));
        let mut traffic =
            PolicyRule { peers: peers.flatten().collect(), ports: ports.flatten().flatten().collect() };
        // An empty list would match everything.
        if traffic.peers.is_empty() || (traffic.ports.is_empty() && !self.ports.is_empty()) {
            traffic.peers = [Peer::Cidrs(Vec::new())].into();
        }
        let deny_all = |problem| {
            (Action::Deny, PolicyRule::default(), Some(format!("{problem}, so the rule denies all traffic")))
        };
        match (&*self.action, problem) {
            ("Allow" | "Accept", problem) => (
                Action::Allow,
                traffic,
                problem.map(|problem| format!("{problem}, so that part allows nothing")),
            ),
            ("Deny", None) => (Action::Deny, traffic, None),
            ("Pass", None) => (Action::Pass, traffic, None),
            ("Deny" | "Pass", Some(problem)) => deny_all(problem),
            (other, _) => deny_all(format!("action {other:?} is unknown")),
        }
    }
}

impl WirePeer {
    fn pods(&self) -> Option<PodSelector> {
        let (namespaces, labels) = match &self.pods {
            Some(pods) => (&pods.namespace_selector, Labels::from(&pods.pod_selector)),
            None => (self.namespaces.as_ref()?, Labels::default()),
        };
        Some(PodSelector { scope: Scope::Namespaces(Labels::from(namespaces)), labels, ..PodSelector::all() })
    }

    fn parse(&self) -> Result<Peer, String> {
        if let Some(pods) = self.pods() {
            Ok(Peer::Pods(pods))
        } else if let Some(nodes) = &self.nodes {
            Ok(Peer::Nodes(Labels::from(nodes)))
        } else if !self.networks.is_empty() {
            let parse = |text: &String| {
                text.parse::<IpNet>().map(|net| net.trunc()).map_err(|_| format!("{text:?} is not a CIDR"))
            };
            self.networks.iter().map(parse).collect::<Result<_, _>>().map(Peer::Cidrs)
        } else if self.domain_names.is_empty() {
            Err("a peer has no known field".into())
        } else {
            let prefix =
                self.resolvers.clone().ok_or("only egress rules that allow can have domainNames")??;
            self.domain_names
                .iter()
                .map(|name| domain_name(name, &prefix))
                .collect::<Result<_, _>>()
                .map(Peer::Domains)
        }
    }
}

impl WirePort {
    fn parse(&self) -> Result<Vec<(Protocol, Ports)>, String> {
        let protocols =
            [(Protocol::Tcp, &self.tcp), (Protocol::Udp, &self.udp), (Protocol::Sctp, &self.sctp)];
        if let Some(name) = &self.named_port {
            return Ok(protocols.map(|(protocol, _)| (protocol, Ports::Named(name.as_str().into()))).into());
        }
        if let Some(number) = &self.port_number {
            let protocol = Protocol::parse(&number.protocol)
                .ok_or_else(|| format!("protocol {:?} is not TCP, UDP or SCTP", number.protocol))?;
            return Ok(vec![(protocol, number.parse()?)]);
        }
        let (protocol, wire) = protocols
            .into_iter()
            .find_map(|(protocol, wire)| Some((protocol, wire.as_ref()?)))
            .ok_or("a port has no known field")?;
        Ok(vec![(protocol, wire.destination_port.as_ref().map_or(Ok(Ports::All), WireRange::parse)?)])
    }
}

impl WireRange {
    fn parse(&self) -> Result<Ports, String> {
        let Self { start, end, .. } = self.range.as_deref().unwrap_or(self);
        match (*start, end.unwrap_or(*start)) {
            (start @ 1.., end) if start <= end => Ok(Ports::Range(start, end)),
            (start, end) => Err(format!("{start} to {end} is not a range of ports")),
        }
    }
}
