//! `weir explain`: an object's state in a few lines.

mod egress_ip;
mod global_services;
mod routed;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::process::ExitCode;

use anyhow::{Context, Result};
use crds::keys;
use crds::service_link::EXPORT_SUFFIX;
use k8s_openapi::api::core::v1::{Event, Pod};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Value, json};

use super::recipient::Recipient;
use crate::cluster::{Cluster, EventExt, MetaExt, Nic, Object, PodExt, Target, rpc, split_interface};
use crate::health::{Snapshot, network_warning};
use crate::util::json::{decode, field, items};
use crate::util::output::{paint, print};
use crate::util::text::render;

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

/// The words for a KubeVirt VM, which is explained by the pod that it runs in.
const VM: [&str; 6] = ["vm", "vms", "vmi", "virtualmachine", "virtualmachines", "virtualmachineinstance"];

/// Options of `explain`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  weir explain pod web/a-0\n  weir explain vm web/erp@backup\n  weir explain subnet ovn-default\n  weir explain node n1"
)]
pub(crate) struct Options {
    /// Kind, as kubectl knows it: pod, vm, svc, subnets, Vpc, …
    kind: String,
    /// Name, or NAMESPACE/NAME for a namespaced kind; for a pod or VM, @INTERFACE selects one
    #[arg(value_name = "[NAMESPACE/]NAME")]
    name: String,
    /// Show every row and field that Weir computes for the object, and what it read
    #[arg(short, long)]
    verbose: bool,
    #[command(flatten)]
    recipient: Recipient,
}

/// The object that a command line names.
struct Subject {
    /// As the controller knows it.
    kind: String,
    /// As kubectl knows it.
    resource: String,
    namespace: String,
    name: String,
    /// The interface of a pod, if the user named one.
    nic: Option<Nic>,
}

impl Subject {
    fn new(cluster: &Cluster, options: &Options) -> Self {
        let word = options.kind.to_lowercase();
        let built_in =
            BUILT_IN.iter().find(|(short, kind, plural, _)| [short, kind, plural].contains(&&&*word));
        let custom = crds::KINDS.iter().find(|it| {
            [it.singular, it.plural, &it.plural.replace('-', "")].contains(&&*word)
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
        Self { kind: kind.to_owned(), resource, namespace, name: name.to_owned(), nic: None }
    }

    /// Replaces a running VM with its pod, and resolves a named interface.
    fn resolve(self, cluster: &Cluster) -> Result<Self> {
        let (name, interface) = split_interface(&self.name);
        let Target { pod, nic } = if VM.contains(&&*self.kind) {
            match cluster.vm(&self.namespace, name, interface)? {
                Some(target) => target,
                None => {
                    let (kind, resource) = ("virtualmachine".into(), "virtualmachines.kubevirt.io".into());
                    return Ok(Self { kind, resource, name: name.into(), ..self });
                }
            }
        } else if self.kind == "pod" && interface.is_some() {
            cluster.target(&self.path())?
        } else {
            return Ok(self);
        };
        Ok(Self {
            kind: "pod".into(),
            resource: "pods".into(),
            name: pod.metadata.name().into(),
            nic,
            ..self
        })
    }

    fn parameters(&self) -> Value {
        json!({"kind": self.kind, "namespace": self.namespace, "name": self.name})
    }

    fn path(&self) -> String {
        if self.namespace.is_empty() {
            self.name.clone()
        } else {
            format!("{}/{}", self.namespace, self.name)
        }
    }
}

pub(crate) fn run(cluster: &Cluster, options: &Options) -> Result<ExitCode> {
    let (subject, recipient) = (Subject::new(cluster, options), &options.recipient);
    let subject = if recipient.is_local() { subject } else { subject.resolve(cluster)? };
    if !(options.verbose || recipient.format.is_json() || recipient.is_local()) {
        return summarize(cluster, recipient, &subject);
    }
    recipient.run(cluster, &["explain", &subject.kind, &subject.path()], async |client| {
        let answer = rpc::request(client, "explain", subject.parameters()).await?;
        recipient.format.print(&answer, || render(&answer))?;
        Ok(ExitCode::SUCCESS)
    })
}

fn summarize(cluster: &Cluster, recipient: &Recipient, subject: &Subject) -> Result<ExitCode> {
    let object = cluster.find_any(&subject.resource, &subject.namespace, &subject.name)?;
    let object = object.with_context(|| {
        format!(
            "{} {} not found; --verbose shows what the controller still has",
            subject.kind,
            subject.path()
        )
    })?;
    let (metadata, pod) = (decode::<ObjectMeta>(&object.0["metadata"]), object.downcast::<Pod>());
    let mut warnings = cluster.warnings(&metadata, "--all-namespaces")?;
    warnings.sort_by(|a, b| a.last_timestamp.cmp(&b.last_timestamp));

    let mut lines = Vec::new();
    global_services::describe(cluster, &object, &metadata, &mut lines)?;
    if global_services::is_own_kind(&object) {
        return show(&object, subject, global_services::problem(&object), &lines);
    }

    let snapshot = Snapshot { objects: vec![object.clone()], ..Snapshot::default() };
    let mut problem = snapshot.failing().pop().map(|failing| failing.message);
    if pod.as_ref().is_some_and(|pod| !pod.has_ip()) {
        let cause =
            network_warning(&metadata, warnings.iter()).map_or("it is not running yet", Event::message);
        problem = Some(format!("no network: {cause}"));
    }
    describe(&object, &mut lines);
    lines.extend(metadata.generated_for().map(|(kind, name)| ("Owner", format!("{kind} {name}"))));
    if let Some(vip) = metadata.annotation(keys::LOAD_BALANCER_VIP) {
        // A second family from another pool has a Vip of its own.
        for suffix in ["", "-ipv4", "-ipv6"] {
            load_balancer(cluster, &format!("{vip}{suffix}"), &mut lines)?;
        }
    }
    service_link(cluster, &object, &metadata, &mut lines)?;
    routed::describe(cluster, &object, &metadata, &mut lines)?;
    egress_ip::describe(&object, &mut lines);
    match &pod {
        Some(pod) => interfaces_of(pod, subject.nic.as_ref(), &mut lines),
        None if object.kind() == "VirtualMachine" => retained(cluster, &metadata, &mut lines)?,
        None => lines.extend(address(&metadata, keys::DEFAULT_PROVIDER).map(|text| ("Address", text))),
    }
    lines.extend(
        snapshot
            .usage()
            .iter()
            .map(|it| ("Addresses", format!("{}: {} used, {} free", it.family, it.used, it.available))),
    );
    // The summary is still useful while the controller is down.
    match recipient.call(cluster, "explain", subject.parameters()) {
        Ok(answer) if recipient.node.is_some() => interfaces(&answer, &mut lines),
        Ok(answer) => {
            if pod.is_some() {
                lines.extend(policies(cluster, metadata.namespace(), &answer)?);
                egress_ip::of_pod(cluster, &answer, &mut lines)?;
            }
            lines.push(("OVN rows", rows(&answer)));
            problem = problem.or_else(|| {
                items(&answer["units"]).find_map(|unit| Some(unit["error"].as_str()?.to_owned()))
            });
            // These have no conditions to report a problem in.
            if object.kind() == "NetworkPolicy"
                || matches!(field(&object.0, "/spec/type"), "LoadBalancer" | "NodePort")
            {
                let mut events = items(&answer["units"]).flat_map(|unit| items(&unit["events"]));
                problem = problem
                    .or_else(|| Some(field(events.find(|it| it["warning"] == true)?, "/message").to_owned()));
            }
        }
        Err(error) => lines.push(("OVN rows", format!("unknown: {error:#}"))),
    }
    let recent =
        warnings.iter().rev().filter(|it| problem.as_ref().is_none_or(|shown| !shown.contains(it.message())));
    lines.extend(recent.take(3).map(|it| {
        let time = it.last_timestamp.as_ref().map(|time| time.0.to_string()).unwrap_or_default();
        ("Warning", format!("{time} {}", it.message()))
    }));

    show(&object, subject, problem, &lines)
}

fn show(object: &Object, subject: &Subject, problem: Option<String>, lines: &Lines) -> Result<ExitCode> {
    let state = paint(problem.as_deref().unwrap_or("ok"), Some(problem.is_none()));
    let mut text = format!("{} {}: {state}\n", object.kind(), subject.path());
    for (label, value) in lines.iter().filter(|(_, value)| !value.is_empty()) {
        let _ = writeln!(text, "  {label:10} {value}");
    }
    print(&text)?;
    Ok(ExitCode::SUCCESS)
}

type Lines = Vec<(&'static str, String)>;

/// The main fields, in whichever kind has them.
fn describe(object: &Object, lines: &mut Lines) {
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
    lines.extend(fields.map(|(label, pointer)| (label, field(&object.0, pointer).to_owned())));
    if let Some(crds::TenantNetwork { status, .. }) = object.downcast() {
        lines.extend([("VPC", status.vpc), ("Subnet", status.subnet), ("CIDR", status.cidr)]);
        lines.extend([("External", status.external_ips), ("Namespaces", status.namespaces.join(", "))]);
        lines.push(("Peers", status.peers.join(", ")));
    }
}

/// The service link of a Vpc or TenantNetwork, or the one that exports a Service.
fn service_link(cluster: &Cluster, object: &Object, metadata: &ObjectMeta, lines: &mut Lines) -> Result<()> {
    let vpc = match object.kind() {
        "Vpc" => metadata.name(),
        "TenantNetwork" => field(&object.0, "/status/vpc"),
        "Service" => metadata.annotation(keys::VPC).unwrap_or_default(),
        _ => return Ok(()),
    };
    let Some(link) = cluster.service_links()?.into_iter().find(|link| link.vpc == vpc) else { return Ok(()) };
    let Some(Object(vpc)) = cluster.find_any("vpcs.kubeovn.io", "", vpc)? else { return Ok(()) };
    let texts = |list: &Value| Vec::from_iter(items(list).filter_map(Value::as_str).map(String::from));
    let settings = &vpc["spec"]["serviceLink"];
    let exported = texts(&vpc["spec"]["exportedServices"]);
    let whole_namespace = format!("{}/*", metadata.namespace.as_deref().unwrap_or_default());
    if object.kind() != "Service" {
        lines.push(("Shared", texts(&settings["sharedServices"]).join(", ")));
        lines.push(("Exported", exported.join(", ")));
        if settings["natOutgoing"] == true {
            lines.push(("Outside", format!("through node {}", link.node)));
            lines.push(("Private", texts(&settings["privateCIDRs"]).join(", ")));
            lines.push(("Blocked", texts(&settings["blockedCIDRs"]).join(", ")));
        }
    } else if exported.contains(&metadata.full_name()) || exported.contains(&whole_namespace) {
        lines.push(("Exported", format!("Service {}{EXPORT_SUFFIX} lists its pods", metadata.name())));
    } else {
        lines.push(("Exported", "no; only its own network reaches it".into()));
        return Ok(());
    }
    let mut clients = ["namespaces", "cidrs"].map(|list| texts(&settings["exportTo"][list])).concat();
    clients.extend((settings["exportTo"]["hostNetwork"] == true).then(|| "the host network".into()));
    lines.push(("Clients", clients.join(", ")));
    lines.push(("Link", format!("{} on node {}", link.addresses.join(" "), link.node)));
    Ok(())
}

/// The addresses of a LoadBalancer Service, and who announces them.
fn load_balancer(cluster: &Cluster, vip: &str, lines: &mut Lines) -> Result<()> {
    let Some(crds::Vip { metadata, spec, status }) = cluster.find("", vip)? else { return Ok(()) };
    let value = |key| metadata.annotation(key).filter(|text| !text.is_empty());
    let pool =
        value(keys::IP_POOL).map_or(format!("Subnet {}", spec.subnet), |pool| format!("IPPool {pool}"));
    let ips = [status.v4_ip, status.v6_ip].join(" ");
    lines.push(("External", format!("{} from {pool}, held by Vip {vip}", ips.trim())));
    lines.extend(
        value(keys::LAYER2_NODES).map(|nodes| ("ARP", format!("by the first node that is up of {nodes}"))),
    );
    lines.extend(
        value(keys::LAYER2_PROBERS)
            .map(|nodes| ("ARP", format!("waits for {nodes} to check that no host has the address"))),
    );
    lines.extend(value(keys::BGP_NODES).map(|nodes| ("BGP", format!("from {nodes}"))));
    Ok(())
}

fn address(metadata: &ObjectMeta, provider: &str) -> Option<String> {
    let value = |name| metadata.annotation(&keys::pod_key(provider, name));
    let [subnet, mac] = ["logical_switch", "mac_address"].map(|name| value(name).unwrap_or("-"));
    let vpc = value("logical_router").map(|vpc| format!(" of Vpc {vpc}")).unwrap_or_default();
    Some(format!("{} in Subnet {subnet}{vpc}, MAC {mac}", value("ip_address")?))
}

/// One line per interface of a pod, or for `only` one.
fn interfaces_of(pod: &Pod, only: Option<&Nic>, lines: &mut Lines) {
    let mut owners = pod.metadata.owner_references.iter().flatten();
    lines.extend(owners.find(|it| it.kind == "VirtualMachineInstance").map(|it| ("VM", it.name.clone())));
    for nic in only.map_or_else(|| Nic::all(pod), |nic| vec![nic.clone()]) {
        match address(&pod.metadata, &nic.provider) {
            Some(text) if nic.provider == keys::DEFAULT_PROVIDER => lines.push(("Address", text)),
            Some(text) => {
                let name =
                    if nic.name.is_empty() { String::new() } else { format!(", interface {}", nic.name) };
                lines.push(("Secondary", format!("{text}{name}, provider {}", nic.provider)));
            }
            None if only.is_some() => {
                lines.push(("Interface", format!("{} has no address from Weir", nic.name)))
            }
            None => {}
        }
    }
}

/// The addresses of a stopped VM.
fn retained(cluster: &Cluster, vm: &ObjectMeta, lines: &mut Lines) -> Result<()> {
    lines.push(("State", "not running".into()));
    for crds::Ip { spec, .. } in cluster.list(&[])? {
        if (&*spec.pod_type, &*spec.namespace, &*spec.pod_name)
            == ("VirtualMachine", vm.namespace(), vm.name())
        {
            lines.push((
                "Retained",
                format!("{} in Subnet {}, MAC {}", spec.ip_address, spec.subnet, spec.mac_address),
            ));
        }
    }
    Ok(())
}

/// The policies whose port groups a pod is in.
fn policies(cluster: &Cluster, namespace: &str, answer: &Value) -> Result<Lines> {
    let memberships = items(&answer["units"]).flat_map(|unit| items(&unit["memberships"]));
    let groups: Vec<_> = memberships.map(|member| field(member, "/row/key")).collect();
    let policies = cluster.list::<NetworkPolicy>(&["--namespace", namespace])?;
    let selecting = policies.iter().filter(|policy| {
        let group = crds::names::policy_group(namespace, policy.metadata.name());
        // A hash follows if two policies would share the name.
        groups
            .iter()
            .any(|it| it.strip_prefix(&group).is_some_and(|rest| rest.is_empty() || rest.starts_with('_')))
    });
    let lines = selecting.map(|policy| {
        let types = policy.spec.as_ref().and_then(|spec| spec.policy_types.as_deref()).unwrap_or_default();
        ("Policy", format!("{} ({})", policy.metadata.name(), types.join(", ")))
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
    lines.extend(
        limits.map(|limits| ("Limits", render(limits).split_whitespace().collect::<Vec<_>>().join(" "))),
    );
}
