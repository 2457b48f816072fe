//! The plugins that a cluster can switch from, and the settings that each needs meanwhile.

use std::collections::BTreeSet;
use std::fmt;

use anyhow::{Result, bail, ensure};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::report::Report;
use super::snapshot::Snapshot;
use crate::cluster::MetaExt;
use crate::setup::found::{Distribution, Found, cidrs};
use crate::util::json::field;

/// Other values of `type` in these plugins' CNI configurations. Weir does the same work.
const STANDARD_TYPES: [&str; 5] = ["portmap", "bandwidth", "host-local", "calico-ipam", "k8s"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Plugin {
    Flannel,
    /// Flannel inside k3s, usually with k3s's policy controller.
    K3s,
    Cilium,
    Calico,
}

impl fmt::Display for Plugin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Flannel => "Flannel",
            Self::K3s => "k3s's Flannel",
            Self::Cilium => "Cilium",
            Self::Calico => "Calico",
        })
    }
}

/// The values that the nodes' surveys have for a key.
pub(super) fn surveyed<'a>(found: &'a Found, key: &'a str) -> BTreeSet<&'a str> {
    found.surveys.values().flat_map(|survey| survey.all(key)).collect()
}

impl Plugin {
    pub(super) fn detect(found: &Found) -> Result<Self> {
        let types = surveyed(found, "cni-type");
        let types: Vec<_> = types.into_iter().filter(|name| !STANDARD_TYPES.contains(name)).collect();

        let plugin = match types[..] {
            [] => bail!("the nodes have no network plugin; use `weir install`"),
            ["flannel"] if Self::K3s.is_installed(found) => Self::K3s,
            ["flannel"] => Self::Flannel,
            ["cilium-cni"] => Self::Cilium,
            ["calico"] => Self::Calico,
            _ => bail!(
                "unknown setup: the nodes' CNI configuration runs {}; only Flannel, Cilium or Calico alone can be switched",
                types.join(", ")
            ),
        };
        ensure!(
            plugin.is_installed(found),
            "unknown setup: the nodes use {plugin}, but its DaemonSet was not found"
        );
        Ok(plugin)
    }

    pub(super) fn daemon_set(self, found: &Found) -> Option<&Value> {
        found.daemon_sets.iter().find(|daemon_set| {
            let name = field(daemon_set, "/metadata/name");
            match self {
                Self::Flannel => name.starts_with("kube-flannel"),
                Self::Cilium => name == "cilium",
                Self::Calico => name == "calico-node",
                Self::K3s => false,
            }
        })
    }

    pub(super) fn is_installed(self, found: &Found) -> bool {
        if self != Self::K3s {
            return self.daemon_set(found).is_some();
        }
        let is_off = found.server_option("--flannel-backend").last().is_some_and(|backend| backend == "none");
        found.distribution == Distribution::K3s && !is_off
    }

    /// What the user does to remove it.
    pub(super) fn removal(self) -> String {
        match self {
            Self::K3s => {
                "restart k3s's servers with --flannel-backend=none --disable-network-policy and then its agents".into()
            }
            _ => format!("uninstall {self}"),
        }
    }

    /// Its name in `node.sh`.
    pub(super) fn keyword(self) -> &'static str {
        match self {
            Self::Flannel | Self::K3s => "flannel",
            Self::Cilium => "cilium",
            Self::Calico => "calico",
        }
    }

    pub(super) fn ranges(self, snapshot: &Snapshot) -> Vec<IpNet> {
        let found = &snapshot.found;
        let texts: Vec<&str> = match self {
            Self::Flannel | Self::K3s => ["FLANNEL_NETWORK", "FLANNEL_IPV6_NETWORK"]
                .iter()
                .flat_map(|key| surveyed(found, key))
                .collect(),
            // Its default pool is all of 10.0.0.0/8, which may contain the nodes and other hosts.
            Self::Cilium => return with_room(&snapshot.cilium_subnets),
            Self::Calico => {
                let pools = snapshot.vendor_objects.iter().filter(|object| object["kind"] == "IPPool");
                pools.map(|pool| field(pool, "/spec/cidr")).collect()
            }
        };
        IpNet::aggregate(&texts.into_iter().flat_map(cidrs).collect())
    }

    pub(super) fn enforces_policies(self, snapshot: &Snapshot) -> bool {
        match self {
            Self::Flannel => false,
            Self::K3s => snapshot.found.has_policy_controller(),
            Self::Cilium => {
                cilium_setting(snapshot, "enable-policy") != "never"
                    && cilium_setting(snapshot, "enable-k8s-networkpolicy") != "false"
            }
            Self::Calico => true,
        }
    }

    /// Reports the plugin's settings that matter. `values` are Weir's.
    pub(super) fn check(self, snapshot: &Snapshot, values: &Value, report: &mut Report) {
        let status = self.daemon_set(&snapshot.found).map_or(&Value::Null, |agents| &agents["status"]);
        let count = |key: &str| status[key].as_u64().unwrap_or_default();
        let unready = count("desiredNumberScheduled").saturating_sub(count("numberReady"));
        if unready > 0 {
            report
                .problems
                .push(format!("{self} is not ready on {unready} node(s); repair or delete them first"));
        }

        let features = match self {
            Self::Flannel | Self::K3s => check_flannel(&snapshot.found, report),
            Self::Cilium => check_cilium(snapshot, report),
            Self::Calico => check_calico(snapshot, report),
        };

        if values["ipsec"]["enabled"] != true {
            let consequence =
                "traffic between nodes is no longer encrypted, unless you add --set ipsec.enabled=true";
            report.differ("encryption", consequence, features.encrypts.then(|| self.to_string()));
        }
        let consequence =
            "outside hosts see the nodes' addresses instead of the pods', and have no route to Weir's pods";
        report.differ("routed-pods", consequence, features.is_routed.then(|| self.to_string()));
    }
}

/// The nodes' subnets, each widened to hold those of 16 nodes, so that a node that joins meanwhile is likely inside.
fn with_room(subnets: &[IpNet]) -> Vec<IpNet> {
    let widened =
        subnets.iter().flat_map(|subnet| IpNet::new(subnet.addr(), subnet.prefix_len().saturating_sub(4)));
    IpNet::aggregate(&widened.map(|range| range.trunc()).collect())
}

/// What a plugin may do that Weir does not do by default.
struct Features {
    encrypts: bool,
    /// Outside hosts see the pods' own addresses.
    is_routed: bool,
}

fn check_flannel(found: &Found, report: &mut Report) -> Features {
    const BACKEND: &str = "flannel.alpha.coreos.com/backend-type";
    let backends: BTreeSet<_> =
        found.nodes.iter().filter_map(|node| node.metadata.annotation(BACKEND)).collect();

    for backend in backends.iter().filter(|backend| !["vxlan", "host-gw", "wireguard"].contains(backend)) {
        report
            .problems
            .push(format!("unknown setup: Flannel's backend is {backend}, not vxlan, host-gw or wireguard"));
    }
    Features { encrypts: backends.contains("wireguard"), is_routed: false }
}

fn cilium_setting<'a>(snapshot: &'a Snapshot, key: &str) -> &'a str {
    snapshot.cilium.get(key).map_or("", String::as_str)
}

fn check_cilium(snapshot: &Snapshot, report: &mut Report) -> Features {
    let setting = |key: &str| cilium_setting(snapshot, key);
    let is_on = |key: &str| matches!(setting(key), "true" | "strict");

    let ipam = setting("ipam");
    if !["cluster-pool", "kubernetes"].contains(&ipam) {
        report
            .problems
            .push(format!("unknown setup: Cilium's ipam is {ipam:?}, not cluster-pool or kubernetes"));
    }

    let mut require = |holds: bool, value: &str, reason: &str| {
        if !holds {
            report
                .problems
                .push(format!("Cilium {reason}; set its chart value {value}, and restart its pods"));
        }
    };
    require(!is_on("cni-exclusive"), "cni.exclusive=false", "would remove Weir's CNI configuration");
    require(
        !is_on("enable-bpf-masquerade"),
        "bpf.masquerade=false",
        "would hide its pods' addresses from Weir",
    );
    require(
        is_on("enable-host-legacy-routing") || !is_on("kube-proxy-replacement"),
        "bpf.hostLegacyRouting=true",
        "could bypass the nodes' rules for Weir's pods",
    );
    require(
        matches!(setting("unmanaged-pod-watcher-interval"), "0" | "0s"),
        "operator.unmanagedPodWatcher.restart=false",
        "would keep deleting the DNS pods that use Weir",
    );
    require(
        setting("enable-policy") != "always",
        "policyEnforcementMode=default",
        "denies by default, unlike Weir",
    );

    report.differ(
        "kube-proxy",
        "a switch is untested while Cilium replaces kube-proxy; install kube-proxy before you uninstall Cilium",
        is_on("kube-proxy-replacement").then(|| "kube-proxy-replacement".into()),
    );
    let features = ["enable-ingress-controller", "enable-gateway-api", "enable-host-firewall"];
    let is_meshed = !matches!(setting("cluster-id"), "" | "0");
    let used = features.into_iter().filter(|key| is_on(key)).chain(is_meshed.then_some("cluster-id"));
    report.differ("features", "these settings of Cilium are not converted", used.map(String::from));

    Features {
        encrypts: is_on("enable-ipsec") || is_on("enable-wireguard"),
        is_routed: setting("enable-ipv4-masquerade") == "false" || setting("routing-mode") == "native",
    }
}

fn check_calico(snapshot: &Snapshot, report: &mut Report) -> Features {
    report.differ(
        "calico",
        "a switch from Calico is untested; its address detection must not pick the link ovn0, and its packet marks \
         must leave out Weir's, 0x90000",
        ["DaemonSet calico-node".into()],
    );

    let mut nodes = snapshot.found.nodes.iter();
    let mut pools = snapshot.vendor_objects.iter().filter(|object| object["kind"] == "IPPool");
    Features {
        encrypts: nodes
            .any(|node| node.metadata.annotation("projectcalico.org/WireguardPublicKey").is_some()),
        is_routed: pools.any(|pool| pool["spec"]["natOutgoing"] != true),
    }
}
