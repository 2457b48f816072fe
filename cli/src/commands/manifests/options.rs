//! The flags of `weir manifests`, and the chart values that they stand for.

use std::net::IpAddr;
use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use clap::{Args, ValueEnum};
use crds::net::parse_dual_cidrs;
use serde::Serialize;
use serde_json::{Value, json};

use crate::changes::Allow;
use crate::manifests::{self, Part};

/// The OVS datapath type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Datapath {
    /// The kernel's openvswitch module
    System,
    /// The userspace datapath, for kernels without the module
    Netdev,
}

/// The tunnel encapsulation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Tunnel {
    /// UDP 6081
    Geneve,
    /// UDP 4789
    Vxlan,
    /// TCP 7471; removed in OVN 25.09
    Stt,
}

/// What to install, and where. The defaults are the chart's, so that a flag overrides `--values` only if it
/// is given.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Label the nodes that run the databases first:\n  \
        kubectl label node NODE kube-ovn/role=master\n  \
        weir manifests --ovn-db-ips ADDRESS-OF-NODE | kubectl apply --server-side -f -\n\n\
        For a namespace other than kube-system: weir -n NAMESPACE manifests ...")]
pub(crate) struct Options {
    /// Addresses of the 1, 3 or 5 nodes labelled kube-ovn/role=master, which run the databases; an IPv4 and
    /// an IPv6 address together stand for one node
    #[arg(long, value_name = "IP[,IP...]", required_unless_present_any = ["part", "values"])]
    ovn_db_ips: Option<String>,
    /// No effect: the databases always use TLS
    #[arg(long = "tls", hide = true)]
    _tls: bool,
    /// YAML file with values of the Helm chart; may be repeated, and flags override it
    #[arg(long, value_name = "FILE")]
    values: Vec<PathBuf>,
    /// Image of all pods [default: docker.io/weir/weir:v0.5.0]
    #[arg(long, value_name = "NAME")]
    image: Option<String>,
    /// OVS datapath type [default: system]
    #[arg(long, value_enum)]
    datapath: Option<Datapath>,
    /// Interface that carries tunnels [default: the one with the node's address]; with
    /// --datapath netdev the agent moves it into the bridge of --dpdk-tunnel-iface
    #[arg(long, value_name = "NAME")]
    iface: Option<String>,
    /// Bridge that carries tunnels with --datapath netdev [default: br-phy]
    #[arg(long, value_name = "NAME")]
    dpdk_tunnel_iface: Option<String>,
    /// Encapsulation between nodes [default: geneve]
    #[arg(long, value_enum)]
    tunnel_type: Option<Tunnel>,
    /// Pod MTU; 0 derives it from the tunnel interface [default: 0]
    #[arg(long)]
    mtu: Option<u32>,
    /// CIDR(s) of the default subnet [default: 10.16.0.0/16]
    #[arg(long, value_name = "CIDR[,CIDR]")]
    pod_cidr: Option<String>,
    /// Gateway(s) of the default subnet [default: first address]
    #[arg(long, value_name = "IP[,IP]")]
    pod_gateway: Option<String>,
    /// CIDR(s) of the subnet that connects nodes [default: 100.64.0.0/16]
    #[arg(long, value_name = "CIDR[,CIDR]")]
    join_cidr: Option<String>,
    /// The cluster's Service CIDR(s) [default: 10.96.0.0/12]
    #[arg(long, value_name = "CIDR[,CIDR]")]
    svc_cidr: Option<String>,
    /// API server address for Weir's pods, to avoid depending on kube-proxy; its certificate must name HOST
    #[arg(long, value_name = "HOST:PORT")]
    api_server: Option<String>,
    /// No effect: the probe proxy always runs
    #[arg(long = "enable-tproxy", hide = true)]
    _enable_tproxy: bool,
    /// Serve Services on the nodes, so that kube-proxy is not needed; requires --api-server
    #[arg(long)]
    kube_proxy_replacement: bool,
    /// Leave out the admission policy for restricted namespaces, whose kind Kubernetes 1.29 lacks
    #[arg(long)]
    no_admission_policy: bool,
    /// Extra argument for kube-ovn-controller; may be repeated
    #[arg(long, value_name = "ARG", allow_hyphen_values = true)]
    controller_arg: Vec<String>,
    /// Extra argument for kube-ovn-daemon; may be repeated
    #[arg(long, value_name = "ARG", allow_hyphen_values = true)]
    daemon_arg: Vec<String>,
    /// Number of controller replicas; one leads [default: one per database member]
    #[arg(long)]
    replicas: Option<u32>,
    /// The kubelet's directory [default: /var/lib/kubelet]
    #[arg(long, value_name = "PATH")]
    kubelet_dir: Option<String>,
    /// The container runtime's CNI configuration directory [default: /etc/cni/net.d]
    #[arg(long, value_name = "PATH")]
    cni_conf_dir: Option<String>,
    /// The container runtime's CNI plugin directory [default: /opt/cni/bin]
    #[arg(long, value_name = "PATH")]
    cni_bin_dir: Option<String>,
    /// Log filter for the controller, the daemon and weir-central [default: info]
    #[arg(long, value_name = "FILTER")]
    log_level: Option<String>,
    /// Print only these documents, may be repeated
    #[arg(long, value_enum)]
    part: Vec<Part>,
    #[command(flatten)]
    pub(super) allow: Allow,
}

impl Options {
    /// Whether a part is to be printed.
    pub(super) fn wants(&self, part: Part) -> bool {
        self.part.is_empty() || self.part.contains(&part)
    }

    /// The chart's defaults, overridden by the files and then by the flags.
    pub(super) fn values(&self) -> Result<Value> {
        let mut values = manifests::defaults()?;
        for file in &self.values {
            let context = || format!("failed to read --values {}", file.display());
            json_patch::merge(&mut values, &manifests::read_values(file).with_context(context)?);
        }
        json_patch::merge(&mut values, &self.flags()?);
        for (workload, arguments) in [("controller", &self.controller_arg), ("agent", &self.daemon_arg)] {
            if let Some(Value::Array(list)) = values.pointer_mut(&format!("/{workload}/extraArgs")) {
                list.extend(arguments.iter().map(|argument| json!(argument)));
            }
        }
        Ok(values)
    }

    /// The values of the flags that were given.
    fn flags(&self) -> Result<Value> {
        self.check()?;
        let members = self.ovn_db_ips.as_deref().map(members).transpose()?;
        let (host, port) = self.api_server.as_deref().map(host_and_port).transpose()?.unzip();
        let flags = json!({
            "image": self.image.as_ref().map(|image| json!({"repository": image, "tag": ""})),
            "apiServer": {"host": host, "port": port},
            "logLevel": self.log_level,
            "ovn": {"members": members},
            "networking": {
                "podCIDR": self.pod_cidr,
                "podGateway": self.pod_gateway,
                "joinCIDR": self.join_cidr,
                "serviceCIDR": self.svc_cidr,
                "tunnelType": self.tunnel_type,
                "tunnelInterface": self.iface,
                "mtu": self.mtu,
                "datapath": self.datapath,
                "tunnelBridge": self.dpdk_tunnel_iface,
            },
            "hostPaths": {"kubelet": self.kubelet_dir, "cniConf": self.cni_conf_dir, "cniBin": self.cni_bin_dir},
            "admissionPolicy": {"enabled": self.no_admission_policy.then_some(false)},
            "controller": {"replicas": self.replicas},
            "agent": {
                "kubeProxyReplacement": self.kube_proxy_replacement.then_some(true),
            },
        });
        // Merging into nothing drops the nulls, which would otherwise delete defaults.
        let mut values = Value::Null;
        json_patch::merge(&mut values, &flags);
        Ok(values)
    }

    /// Reports mistakes by the name of the flag, where the chart would name its value.
    fn check(&self) -> Result<()> {
        for (flag, cidrs) in
            [("--pod-cidr", &self.pod_cidr), ("--join-cidr", &self.join_cidr), ("--svc-cidr", &self.svc_cidr)]
        {
            if let Some(cidrs) = cidrs {
                ensure!(!parse_dual_cidrs(cidrs).context(flag)?.is_empty(), "{flag} is empty");
            }
        }
        if let Some(mtu) = self.mtu {
            ensure!(
                mtu == 0 || (576..=65_535).contains(&mtu),
                "--mtu {mtu}: the MTU must be 576 to 65535, or 0"
            );
        }
        for (flag, path) in [
            ("--kubelet-dir", &self.kubelet_dir),
            ("--cni-conf-dir", &self.cni_conf_dir),
            ("--cni-bin-dir", &self.cni_bin_dir),
        ] {
            if let Some(path) = path {
                ensure!(path.starts_with('/'), "{flag} {path}: give an absolute path");
            }
        }
        Ok(())
    }
}

fn members(text: &str) -> Result<Vec<IpAddr>> {
    let parse =
        |ip: &str| ip.trim().parse().with_context(|| format!("--ovn-db-ips: {ip:?} is not an IP address"));
    text.split(',').map(parse).collect()
}

/// `host:port`, `[v6]:port`; the host without brackets.
fn host_and_port(text: &str) -> Result<(&str, u16)> {
    let wrong = || format!("--api-server {text}: give HOST:PORT, an IPv6 address in brackets");
    let (host, port) = text.rsplit_once(':').with_context(wrong)?;
    let port = port.parse().with_context(wrong)?;
    let host = match host.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']').with_context(wrong)?,
        None if host.contains(':') => bail!(wrong()),
        None => host,
    };
    ensure!(!host.is_empty(), wrong());
    Ok((host, port))
}
