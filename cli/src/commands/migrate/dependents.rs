//! Other workloads that use Kube-OVN's accounts, sockets or databases.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crds::keys;
use serde_json::Value;

use super::checks::{self, Unsupported};
use super::installation::Installation;
use super::plan::LEFTOVERS;
use crate::util::object::{abridged, host_path, id, items, kind, name, namespace, pod_spec, qualified, text};

/// Weir narrows or removes the permissions of these.
const ACCOUNTS: [&str; 4] = ["ovn", "ovn-ovs", "kube-ovn-cni", "kube-ovn-app"];
/// Harvester's and Cozystack's programs that ask the database servers for `cluster/status`.
const RAFT_CLIENTS: [&str; 2] = ["kubeovn-operator", "ovn-plunger"];

/// The workloads that are not Kube-OVN's own.
fn others(found: &Installation) -> impl Iterator<Item = &Value> {
    let own = found.workloads().into_iter().chain(checks::components(found)).map(id);
    let own = BTreeSet::from_iter(own.chain(LEFTOVERS.map(String::from)));
    found
        .all_workloads
        .iter()
        .filter(move |it| namespace(it) != namespace(&found.central) || !own.contains(&id(it)))
}

pub(super) fn need_raft(found: &Installation) -> bool {
    others(found).any(|workload| RAFT_CLIENTS.iter().any(|client| name(workload).contains(client)))
}

pub(super) fn unsupported(found: &Installation, values: &Value) -> Vec<Unsupported> {
    let uses_account = |workload: &&Value| {
        let account = |field| pod_spec(workload)[field].as_str();
        namespace(workload) == namespace(&found.central)
            && account("serviceAccountName")
                .or(account("serviceAccount"))
                .is_some_and(|it| ACCOUNTS.contains(&it))
    };
    let all = [
        Unsupported {
            name: "database-clients".into(),
            consequence:
                "Weir closes the databases to pods; list their namespaces in the value ovn.clientNamespaces"
                    .into(),
            objects: database_clients(found, values),
        },
        Unsupported {
            name: "database-tls".into(),
            consequence: "the databases will require TLS; give these clients the files of the Secret kube-ovn-tls, which \
                `weir tls create` makes beforehand"
                .into(),
            objects: if found.tls() { Vec::new() } else { plain_clients(found) },
        },
        Unsupported {
            name: "service-accounts".into(),
            consequence:
                "Kube-OVN's accounts lose permissions, such as pods/exec; give these their own account".into(),
            objects: others(found).filter(uses_account).map(qualified).collect(),
        },
    ];
    all.into_iter().filter(|it| !it.objects.is_empty()).collect()
}

/// The clients that would be shut out. None is admitted automatically, because any tenant could pose as one.
fn database_clients(found: &Installation, values: &Value) -> Vec<String> {
    let is_admitted =
        |namespace: &str| items(&values["ovn"]["clientNamespaces"]).iter().any(|it| it == namespace);
    let mut clients = Vec::new();
    // Weir does not filter the pods of another plugin.
    for workload in others(found).filter(|_| values["networking"]["secondary"] != true) {
        let spec = pod_spec(workload);
        if spec["hostNetwork"] != true && !is_admitted(namespace(workload)) && names_a_database(spec) {
            clients.push(qualified(workload));
        }
    }
    for ip in found.resources.iter().filter(|it| kind(it) == "IP") {
        let namespace = text(ip, "/spec/namespace");
        let pod = text(ip, "/spec/podName");
        let mut addresses = text(ip, "/spec/ipAddress").split(',').flat_map(str::parse);
        if addresses.any(|address| found.database_peers.contains(&address))
            && !namespace.is_empty()
            && !is_admitted(namespace)
            && !pod.starts_with("kube-ovn-pinger-")
        {
            clients.push(format!("Pod/{namespace}/{pod}"));
        }
    }
    clients
}

/// Everything but Kube-OVN itself that is known to use the databases.
fn plain_clients(found: &Installation) -> Vec<String> {
    let workloads = others(found).filter(|workload| names_a_database(pod_spec(workload))).map(qualified);

    let nodes = found.of_kind("Node").flat_map(|node| {
        let addresses = items(&node["status"]["addresses"]).iter().map(|address| text(address, "/address"));
        addresses.chain(node["metadata"]["annotations"][keys::IP_ADDRESS].as_str())
    });
    let pingers =
        found.resources.iter().filter(|it| text(it, "/spec/podName").starts_with("kube-ovn-pinger-"));
    let own = nodes.chain(pingers.map(|ip| text(ip, "/spec/ipAddress")));
    let own: BTreeSet<IpAddr> = own.flat_map(|list| list.split(',')).flat_map(str::parse).collect();

    let peers = found.database_peers.iter().filter(|peer| !peer.is_loopback() && !own.contains(peer));
    workloads.chain(peers.map(|peer| format!("Address/{peer}"))).collect()
}

/// Whether an argument or a variable has an address with a database's port, or is named after one. The address itself
/// may be in a Secret.
fn names_a_database(spec: &Value) -> bool {
    let has_port =
        |word: &str| [":6641", ":6642"].iter().any(|port| word.len() > port.len() && word.ends_with(port));
    let is_variable = |word: &str| ["OVN_NB", "OVN_SB", "OVN_DB"].iter().any(|start| word.starts_with(start));

    let text = format!("{}{}", spec["containers"], spec["initContainers"]);
    text.split(['"', ',', ' ', '\\', '\'']).any(|word| has_port(word) || is_variable(word))
}

/// Names the workloads that mount the sockets or files of OVS and OVN.
pub(super) fn warnings(found: &Installation) -> Option<String> {
    let directories =
        [(&found.ovs, "/run/openvswitch"), (&found.ovs, "/run/ovn"), (&found.central, "/etc/ovn")];
    let directories =
        Vec::from_iter(directories.into_iter().filter_map(|(owner, path)| host_path(owner, path)));
    let is_shared = |volume: &Value| {
        let path = std::path::Path::new(text(volume, "/hostPath/path").trim_start_matches("/var"));
        directories.iter().any(|directory| path.starts_with(directory.trim_start_matches("/var")))
    };
    let users = others(found).filter(|workload| items(&pod_spec(workload)["volumes"]).iter().any(is_shared));
    let users = Vec::from_iter(users.map(qualified));
    (!users.is_empty()).then(|| format!("the sockets and files of OVS and OVN keep their paths, but will belong to root; they are mounted by {}", abridged(&users)))
}
