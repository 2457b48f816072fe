//! `weir explain`: an object's state in a few lines.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::process::ExitCode;

use anyhow::{Context, Result};
use crds::keys;
use serde_json::{Value, json};

use crate::arguments::Explain;
use crate::diagnostics;
use crate::health::{Snapshot, network_warning};
use crate::kubectl::{Cluster, field, items};
use crate::output::paint;

/// Short name, kind and plural of the built-in kinds that have a short name, and whether they are namespaced.
const BUILT_IN: [(&str, &str, &str, bool); 10] = [
    ("po", "pod", "pods", true),
    ("no", "node", "nodes", false),
    ("ns", "namespace", "namespaces", false),
    ("svc", "service", "services", true),
    ("netpol", "networkpolicy", "networkpolicies", true),
    ("anp", "adminnetworkpolicy", "adminnetworkpolicies", false),
    ("banp", "baselineadminnetworkpolicy", "baselineadminnetworkpolicies", false),
    ("cnp", "clusternetworkpolicy", "clusternetworkpolicies", false),
    ("sts", "statefulset", "statefulsets", true),
    ("deploy", "deployment", "deployments", true),
];

/// The object that a command line names.
pub(crate) struct Subject {
    /// As the controller knows it.
    pub(crate) kind: String,
    /// As kubectl knows it.
    resource: String,
    pub(crate) namespace: String,
    pub(crate) name: String,
}

impl Subject {
    pub(crate) fn new(cluster: &Cluster, options: &Explain) -> Self {
        let word = options.kind.to_lowercase();
        let built_in =
            BUILT_IN.iter().find(|(short, kind, plural, _)| [short, kind, plural].contains(&&&*word));
        let custom = crds::KINDS.iter().find(|it| {
            [it.singular, it.plural].contains(&&*word)
                || it.kind.eq_ignore_ascii_case(&word)
                || it.short_names.contains(&&*word)
        });
        let (kind, resource, namespaced) = match (built_in, custom) {
            (Some((_, kind, plural, namespaced)), _) => (*kind, (*plural).to_owned(), *namespaced),
            (_, Some(it)) => {
                (it.kind, format!("{}.kubeovn.io", it.plural), it.scope == crds::Scope::Namespaced)
            }
            _ => (&*word, word.clone(), true),
        };
        let (namespace, name) =
            if namespaced { cluster.qualify(&options.name) } else { (String::new(), &*options.name) };
        Self { kind: kind.to_owned(), resource, namespace, name: name.to_owned() }
    }

    pub(crate) fn parameters(&self) -> Value {
        json!({"kind": self.kind, "namespace": self.namespace, "name": self.name})
    }

    pub(crate) fn path(&self) -> String {
        if self.namespace.is_empty() {
            self.name.clone()
        } else {
            format!("{}/{}", self.namespace, self.name)
        }
    }
}

pub(crate) fn run(cluster: &Cluster, options: &Explain) -> Result<ExitCode> {
    let subject = Subject::new(cluster, options);
    let object = cluster.find(&subject.resource, &subject.namespace, &subject.name)?;
    let object = object.with_context(|| {
        format!(
            "{} {} not found; --verbose shows what the controller still has",
            subject.kind,
            subject.path()
        )
    })?;
    let mut warnings = cluster.warnings(&object, "--all-namespaces")?;
    warnings.sort_by(|a, b| field(a, "/lastTimestamp").cmp(field(b, "/lastTimestamp")));

    let mut lines = Vec::new();
    let snapshot = Snapshot { objects: vec![object.clone()], ..Snapshot::default() };
    let mut problem = snapshot.failing().pop().map(|failing| failing.message);
    if object["kind"] == "Pod" && !object["status"]["podIP"].is_string() {
        let cause = network_warning(&object, warnings.iter())
            .map_or("it is not running yet", |it| field(it, "/message"));
        problem = Some(format!("no network: {cause}"));
    }
    describe(&object, &mut lines);
    lines.extend(
        snapshot
            .usage()
            .iter()
            .map(|it| ("Addresses", format!("{}: {} used, {} free", it.family, it.used, it.available))),
    );
    // The summary is still useful while the controller is down.
    match diagnostics::call(cluster, &options.recipient, "explain", subject.parameters()) {
        Ok(answer) if options.recipient.node.is_some() => interfaces(&answer, &mut lines),
        Ok(answer) => {
            lines.extend(policies(cluster, &object, &answer)?);
            lines.push(("OVN rows", rows(&answer)));
            problem = problem.or_else(|| {
                items(&answer["units"]).find_map(|unit| Some(unit["error"].as_str()?.to_owned()))
            });
            // A NetworkPolicy has no conditions to report a problem in.
            if object["kind"] == "NetworkPolicy" {
                let mut events = items(&answer["units"]).flat_map(|unit| items(&unit["events"]));
                problem = problem
                    .or_else(|| Some(field(events.find(|it| it["warning"] == true)?, "/message").to_owned()));
            }
        }
        Err(error) => lines.push(("OVN rows", format!("unknown: {error:#}"))),
    }
    let recent = warnings
        .iter()
        .rev()
        .filter(|it| problem.as_ref().is_none_or(|shown| !shown.contains(field(it, "/message"))));
    lines.extend(
        recent
            .take(3)
            .map(|it| ("Warning", format!("{} {}", field(it, "/lastTimestamp"), field(it, "/message")))),
    );

    let state = paint(problem.as_deref().unwrap_or("ok"), Some(problem.is_none()));
    let mut text = format!("{} {}: {state}\n", field(&object, "/kind"), subject.path());
    for (label, value) in lines.iter().filter(|(_, value)| !value.is_empty()) {
        let _ = writeln!(text, "  {label:10} {value}");
    }
    crate::print(&text)?;
    Ok(ExitCode::SUCCESS)
}

type Lines = Vec<(&'static str, String)>;

/// The main fields of the spec, and one line per interface.
fn describe(object: &Value, lines: &mut Lines) {
    let fields = [
        ("Node", "/spec/nodeName"),
        ("VPC", "/spec/vpc"),
        ("Subnet", "/spec/subnet"),
        ("CIDR", "/spec/cidrBlock"),
        ("Gateway", "/spec/gateway"),
        ("Egress", "/spec/gatewayType"),
        ("VLAN", "/spec/vlan"),
        ("ClusterIP", "/spec/clusterIP"),
        ("Groups", "/metadata/annotations/ovn.kubernetes.io~1security_groups"),
        ("VIP", "/spec/vip"),
        ("Ports", "/status/ports"),
        ("OvnEip", "/spec/ovnEip"),
        ("EIP", "/spec/eip"),
        ("Address", "/status/ip"),
        ("Gateway", "/spec/natGwDp"),
        ("Gateway", "/status/natGwDp"),
        ("Workload", "/status/workload/name"),
    ];
    lines.extend(fields.map(|(label, pointer)| (label, field(object, pointer).to_owned())));
    let annotations = &object["metadata"]["annotations"];
    for (key, addresses) in annotations.as_object().into_iter().flatten() {
        if let Some(prefix) =
            key.strip_suffix("ip_address").filter(|prefix| prefix.ends_with(".kubernetes.io/"))
        {
            let value = |name: &str| annotations[format!("{prefix}{name}")].as_str().unwrap_or("-");
            let (subnet, vpc) = (value("logical_switch"), value("logical_router"));
            let vpc = if vpc == "-" { String::new() } else { format!(" of Vpc {vpc}") };
            let label = if key == keys::IP_ADDRESS { "Address" } else { "Secondary" };
            lines.push((
                label,
                format!("{} in Subnet {subnet}{vpc}, MAC {}", field(addresses, ""), value("mac_address")),
            ));
        }
    }
}

/// The policies whose port groups a pod is in.
fn policies(cluster: &Cluster, object: &Value, answer: &Value) -> Result<Lines> {
    if object["kind"] != "Pod" {
        return Ok(Lines::new());
    }
    let memberships = items(&answer["units"]).flat_map(|unit| items(&unit["memberships"]));
    let groups: Vec<_> = memberships.map(|member| field(member, "/row/key")).collect();
    let namespace = field(object, "/metadata/namespace");
    let policies = cluster.list(&["networkpolicies", "--namespace", namespace])?;
    let selecting = policies.iter().filter(|policy| {
        let group = crds::names::policy_group(namespace, field(policy, "/metadata/name"));
        // A hash follows if two policies would share the name.
        groups
            .iter()
            .any(|it| it.strip_prefix(&group).is_some_and(|rest| rest.is_empty() || rest.starts_with('_')))
    });
    let lines = selecting.map(|policy| {
        let types: Vec<_> = items(&policy["spec"]["policyTypes"]).filter_map(Value::as_str).collect();
        ("Policy", format!("{} ({})", field(policy, "/metadata/name"), types.join(", ")))
    });
    let cluster_wide = groups.iter().filter_map(|group| crds::names::admin_policy(group));
    Ok(lines.chain(cluster_wide.map(|(kind, name)| ("Policy", format!("{kind} {name}")))).collect())
}

/// Counts an object's rows by their state.
fn rows(answer: &Value) -> String {
    let mut states = BTreeMap::<_, usize>::new();
    for row in items(&answer["units"]).flat_map(|unit| items(&unit["rows"])) {
        *states.entry(field(row, "/state")).or_default() += 1;
    }
    let states: Vec<_> = states.iter().map(|(state, count)| format!("{count} {state}")).collect();
    format!(
        "{}; details with --verbose",
        if states.is_empty() { "none of its own".to_owned() } else { states.join(", ") }
    )
}

/// What a node's daemon says about a pod.
fn interfaces(answer: &Value, lines: &mut Lines) {
    lines.push(("Waiting", [field(answer, "/add/reason"), field(answer, "/add/fails")].concat()));
    for it in items(&answer["interfaces"]) {
        let (name, state) = (field(it, "/name"), field(it, "/link_state"));
        lines.push((
            "Interface",
            format!("{name}, {state}, OpenFlow port {} {}", it["ofport"], field(it, "/error")),
        ));
    }
    let limits =
        items(&answer["interfaces"]).chain([answer]).map(|it| &it["limits"]).filter(|it| it.is_object());
    lines.extend(limits.map(|limits| {
        ("Limits", crate::text::render(limits).split_whitespace().collect::<Vec<_>>().join(" "))
    }));
}
