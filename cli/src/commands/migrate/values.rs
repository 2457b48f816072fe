//! Derives Weir's chart values from the running installation.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::dependents;
use super::installation::{Installation, OVS_DPDK};
use crate::cluster::service_links;
use crate::util::flags::Flags;
use crate::util::object::{container, env, find, host_path, items, pod_spec, text, volume};

/// The agent's default `--cni-conf-name`.
pub(super) const CNI_CONFIGURATION: &str = "01-kube-ovn.conflist";

/// Flags that Weir lacks, refuses or ignores, and those that name Kube-OVN's image or a log directory that Weir does not mount.
const DROPPED_FLAGS: [&str; 13] = [
    "pod-default-fip-type",
    "cert-manager-ipsec-cert",
    "cert-manager-issuer-name",
    "skip-conntrack-dst-cidrs",
    "enable-anp",
    "enable-live-migration-optimize",
    "enable-tproxy",
    "image",
    "logtostderr",
    "alsologtostderr",
    "log_dir",
    "log_file",
    "log_file_max_size",
];

/// Variables that Weir's `ovs-ovn` reads too.
const OVS_VARIABLES: [&str; 3] = ["HW_OFFLOAD", "OVN_REMOTE_PROBE_INTERVAL", "OVN_REMOTE_OPENFLOW_INTERVAL"];

/// The chart's default `ovn.nodeLabel`.
pub(super) const MEMBER_LABEL: (&str, &str) = ("kube-ovn/role", "master");

const ENFORCEMENT: &str = "np-enforcement";

/// Settings whose effect, which Weir keeps, is not what they seem to say, and ranges that Weir would use too.
pub(super) fn warnings(found: &Installation) -> Vec<String> {
    let flags = Flags::of(container(&found.controller));
    unclear_enforcement(&flags).into_iter().chain(overlap_with_links(found, &flags)).collect()
}

fn overlap_with_links(found: &Installation, flags: &Flags) -> Option<String> {
    let of_flags =
        ["default-cidr", "node-switch-cidr", "service-cluster-ip-range"].map(|flag| flags.get(flag));
    let subnets = found.resources.iter().filter(|object| object["kind"] == "Subnet");
    let lists = of_flags.into_iter().flatten().chain(subnets.map(|subnet| text(subnet, "/spec/cidrBlock")));

    let in_use: Vec<_> =
        lists.flat_map(|list| list.split(',')).flat_map(|cidr| cidr.trim().parse()).collect();
    service_links::overlap_warning(&in_use)
}

fn unclear_enforcement(flags: &Flags) -> Option<String> {
    let unclear =
        flags.get(ENFORCEMENT).filter(|value| *value != "lax" && value.trim_matches('"') != "standard");
    unclear.map(|value| {
        format!(
            "Kube-OVN reads --{ENFORCEMENT}={value} as standard, which Weir keeps; see controller.extraArgs"
        )
    })
}

/// Flags that have a chart value become that value, and the others `extraArgs`.
pub(super) fn derive(found: &Installation) -> Result<Value> {
    let mut controller = Flags::of(container(&found.controller));
    let mut agent = Flags::of(container(&found.agent));
    let installer =
        items(&pod_spec(&found.agent)["initContainers"]).iter().find(|c| c["name"] == "install-cni");
    let installer = installer.map(Flags::of).unwrap_or_default();
    for flag in DROPPED_FLAGS {
        controller.take(flag);
        agent.take(flag);
    }
    // The chart passes this name. Another one follows it, and so wins.
    if controller.get("default-ls") == Some("ovn-default") {
        controller.take("default-ls");
    }
    // Kube-OVN takes any other value for `standard`, and chart v2 puts quotes into it.
    if controller.get(ENFORCEMENT).is_some_and(|value| value != "lax") {
        controller.set(ENFORCEMENT, "standard");
    }
    let networking = networking(found, &mut controller, &mut agent)?;
    let ipsec = take_switch("enable-ovn-ipsec", [&mut controller, &mut agent]);
    let kubelet = agent.take("kubelet-dir");
    // The chart supplies that file.
    agent.take("cni-conf-file");
    let mut agent = agent.into_arguments();
    if let Some(name) = installer.get("cni-conf-name").filter(|name| *name != CNI_CONFIGURATION) {
        agent.push(format!("--cni-conf-name={name}"));
    }
    let variable = |name| Some(json!({"name": name, "value": env(&found.ovs, name)?}));
    let secret = volume(&found.central, "/run/tls").map(|volume| &volume["secret"]["secretName"]);
    let label = found.member_label().filter(|label| *label != MEMBER_LABEL);
    let probe_interval = env(&found.central, "PROBE_INTERVAL");
    let mut values = json!({
        "image": {"pullSecrets": pull_secrets(found)},
        "apiServer": {
            "host": env(&found.controller, "KUBERNETES_SERVICE_HOST"),
            "port": number("KUBERNETES_SERVICE_PORT", env(&found.controller, "KUBERNETES_SERVICE_PORT"))?,
        },
        "ovn": {
            "members": found.members(),
            "nodeLabel": label.map(|(key, value)| json!({"key": key, "value": value})),
            "alwaysRaft": dependents::need_raft(found).then_some(true),
            "northdThreads": number("OVN_NORTHD_N_THREADS", env(&found.central, "OVN_NORTHD_N_THREADS"))?,
        },
        "tls": {"secretName": secret},
        "networking": networking,
        "ipsec": {"enabled": ipsec},
        "hostPaths": {
            "ovnData": host_path(&found.central, "/etc/ovn"),
            "ovsData": host_path(&found.ovs, "/etc/openvswitch"),
            "ovnRun": host_path(&found.ovs, "/run/ovn"),
            "ovsRun": host_path(&found.ovs, "/run/openvswitch"),
            "modules": host_path(&found.ovs, "/lib/modules"),
            "cniBin": host_path(&found.agent, "/opt/cni/bin"),
            "cniConf": host_path(&found.agent, installer.get("cni-conf-dir").unwrap_or("/etc/cni/net.d")),
            // The chart's default is the same directory.
            "netns": host_path(&found.agent, "/run/netns").filter(|path| *path != "/var/run/netns"),
            "kubelet": kubelet,
        },
        // Only these two run the same programs as before, and so need the same resources.
        "central": {
            "resources": container(&found.central)["resources"],
            "tolerations": pod_spec(&found.central)["tolerations"],
            "extraEnv": probe_interval.map(|value| [json!({"name": "PROBE_INTERVAL", "value": value})]),
        },
        "ovs": {
            "resources": container(&found.ovs)["resources"],
            "tolerations": pod_spec(&found.ovs)["tolerations"],
            "extraEnv": OVS_VARIABLES.into_iter().filter_map(variable).collect::<Vec<_>>(),
        },
        "dpdk": find(&found.objects, OVS_DPDK).map(|switch| json!({
            "enabled": true,
            // The nodes' config.cfg has the settings.
            "config": ["dpdk-init=true"],
            "configPath": host_path(switch, "/opt/ovs-config"),
            "resources": container(switch)["resources"],
        })),
        "controller": {
            "tolerations": controller_tolerations(found),
            "extraArgs": controller.into_arguments(),
        },
        "agent": {
            "tolerations": pod_spec(&found.agent)["tolerations"],
            "extraArgs": agent,
        },
    });
    prune(&mut values);
    Ok(values)
}

/// Removes a Boolean flag that a chart value replaces. `None` if it is off.
fn take_switch<const N: usize>(name: &str, mut all: [&mut Flags; N]) -> Option<bool> {
    let on = all.iter().any(|flags| flags.is_on(name));
    all.iter_mut().for_each(|flags| drop(flags.take(name)));
    on.then_some(true)
}

fn networking(found: &Installation, controller: &mut Flags, agent: &mut Flags) -> Result<Value> {
    // Without an interface there is no default provider network, which the chart's underlay mode needs.
    let is_vlan = controller.get("network-type") == Some("vlan");
    let mut underlay = Value::Null;
    if is_vlan && controller.get("default-interface-name").is_some() {
        underlay = json!({
            "interface": controller.take("default-interface-name"),
            "providerName": controller.take("default-provider-name"),
            "vlanName": controller.take("default-vlan-name"),
            // The flag's default differs from the chart's.
            "vlanID": number("--default-vlan-id", controller.take("default-vlan-id").as_deref())?.unwrap_or(1),
        });
        agent.take("default-interface-name");
        agent.take("default-provider-name");
    }
    if !is_vlan || !underlay.is_null() {
        controller.take("network-type");
    }
    agent.take("network-type");
    agent.take("service-cluster-ip-range");
    let excluded = controller.take("default-exclude-ips").unwrap_or_default();
    Ok(json!({
        "mode": if underlay.is_null() { "overlay" } else { "underlay" },
        "underlay": underlay,
        "podCIDR": controller.take("default-cidr"),
        "podGateway": controller.take("default-gateway"),
        "excludeIPs": excluded.split(',').filter(|range| !range.is_empty()).collect::<Vec<_>>(),
        "joinCIDR": controller.take("node-switch-cidr"),
        "serviceCIDR": controller.take("service-cluster-ip-range"),
        "datapath": found.userspace.then_some("netdev"),
        "tunnelType": env(&found.ovs, "TUNNEL_TYPE"),
        "secondary": take_switch("non-primary-cni-mode", [&mut *controller, &mut *agent]),
        "tunnelInterface": agent.take("iface"),
        "tunnelBridge": agent.take("dpdk-tunnel-iface"),
        "mtu": number("--mtu", agent.take("mtu").as_deref())?,
    }))
}

/// Adds the chart's entry that moves the controller off a dead node.
fn controller_tolerations(found: &Installation) -> Vec<Value> {
    let leave = json!({"key": "node.kubernetes.io/unreachable", "effect": "NoExecute", "value": "never"});
    [items(&pod_spec(&found.controller)["tolerations"]), &[leave]].concat()
}

/// The charts put them on the ServiceAccounts.
fn pull_secrets(found: &Installation) -> BTreeSet<&str> {
    let holders = found.workloads().into_iter().map(pod_spec).flat_map(|spec| {
        let account = find(&found.objects, &format!("ServiceAccount/{}", text(spec, "/serviceAccountName")));
        [Some(spec), account]
    });
    let secrets = holders.flatten().flat_map(|holder| items(&holder["imagePullSecrets"]));
    secrets.filter_map(|secret| secret["name"].as_str()).collect()
}

fn number(setting: &str, value: Option<&str>) -> Result<Option<u32>> {
    let parse = |value: &str| value.parse().with_context(|| format!("{setting} is `{value}`, not a number"));
    value.map(parse).transpose()
}

/// Removes empty values, so that the chart's defaults apply.
fn prune(value: &mut Value) {
    let Value::Object(map) = value else { return };
    map.values_mut().for_each(prune);
    map.retain(|_, value| !value.is_null() && *value != json!([]) && *value != json!({}));
}
