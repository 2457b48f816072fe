//! A node for integration tests: private network namespaces with a real ovsdb-server and ovs-vswitchd (see
//! [`datapath`]) and the daemon's components. Needs root and `WEIR_OVS_ROOT`. The namespaces are unnamed, so
//! everything ends on drop.
#![allow(dead_code, unreachable_pub, clippy::unwrap_used, clippy::expect_used, clippy::panic)]

pub mod api;
pub mod crash;
pub mod drift;
pub mod ovn;
pub mod process;
pub mod rates;
pub mod services;
pub mod underlay;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::time::Duration;

use clap::Parser;
use cni::api::CniRequest;
use daemon::base::flags::Flags;
use daemon::host::hostnet::HostNet;
use daemon::host::netlink::{Netlink, Veth};
use daemon::host::sys::{EthtoolSocket, Namespace};
use daemon::kube::{Cluster, IpView, PodView, Projection, Recorder, SubnetView};
use daemon::ovs::{BR_INT, BridgeSpec, Ovs, PortSpec, View, plan};
use daemon::pod::plug::{NodeNetwork, Plugger, Timeouts};
use daemon::telemetry::metrics::Metrics;
use nix::sched::{CloneFlags, unshare};
use ovsdb::testing::real::{Root, Server};
use ovsdb::{AtomMap, Operation, Value};
use tokio::sync::watch;

/// How long the daemon may take to react. A longer wait would let its resync, every 60 s, hide a missed event.
pub const BEFORE_RESYNC: Duration = Duration::from_secs(30);

/// The datapath of the tests' bridges: `netdev`, which every machine has, or with `WEIR_DATAPATH=system` the kernel's.
pub fn datapath() -> &'static str {
    match std::env::var("WEIR_DATAPATH").as_deref() {
        Ok("system") => "system",
        Ok("netdev") | Err(_) => "netdev",
        Ok(other) => panic!("WEIR_DATAPATH is system or netdev, not {other}"),
    }
}

/// Whether [`datapath`] is the userspace one.
pub fn userspace() -> bool {
    datapath() == "netdev"
}

/// A plain bridge of [`datapath`].
pub fn bridge(name: &str) -> BridgeSpec {
    BridgeSpec { name: name.into(), datapath_type: datapath().into(), ..BridgeSpec::default() }
}

/// A command's words, for a shell; none of them may need quotes.
pub fn command_line(command: &std::process::Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    words.map(|word| word.to_str().unwrap()).collect::<Vec<_>>().join(" ")
}

/// A new network namespace that lives as long as the handle.
pub fn new_namespace() -> Namespace {
    std::thread::spawn(|| {
        unshare(CloneFlags::CLONE_NEWNET).expect("these tests need root");
        Namespace::current().unwrap()
    })
    .join()
    .unwrap()
}

/// The path by which others can open a namespace while the handle lives.
pub fn path_of(namespace: &Namespace) -> String {
    format!("/proc/{}/fd/{}", std::process::id(), namespace.raw_fd())
}

/// The test's wait: on views of the database, never by sleeping.
pub async fn wait_view(ovs: &Ovs, what: &str, condition: impl Fn(&View) -> bool) {
    let mut views = ovs.subscribe();
    tokio::time::timeout(BEFORE_RESYNC, views.wait_for(|view| condition(view)))
        .await
        .unwrap_or_else(|_| panic!("timed out: {what}"))
        .unwrap();
}

/// A process that dies with the value.
pub struct Process(pub Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub struct Node {
    pub namespace: Namespace,
    pub host: HostNet,
    pub ovs: Ovs,
    pub server: Server,
    pub vswitchd: Option<Process>,
    pub gateway: Namespace,
    /// Handing it `None` makes the node uninitialised.
    pub network: watch::Sender<Option<NodeNetwork>>,
    pub plugger: Arc<Plugger>,
}

pub const SUBNET: &str = "ovn-default";
pub const MTU: u32 = 1400;

/// Starts ovs-vswitchd inside `namespace` on the server's database.
pub fn start_vswitchd(namespace: &Namespace, server: &Server) -> Process {
    let directory = server.directory().to_owned();
    // The name in usr/sbin is a link to an absolute path, the host's.
    let mut command = server.root().command("usr/lib/openvswitch-switch/ovs-vswitchd", &directory).unwrap();
    let log = std::fs::File::create(directory.join("vswitchd.log")).unwrap();
    command
        .arg(format!("unix:{}", server.socket().display()))
        // With its control socket beside it, named by the pid, where the daemon looks.
        .arg(format!("--pidfile={}", directory.join("ovs-vswitchd.pid").display()))
        .arg("--overwrite-pidfile")
        .arg("--no-chdir")
        .stdout(Stdio::null())
        .stderr(log);
    // The child inherits the namespace of the thread that starts it.
    Process(namespace.run(move || command.spawn()).unwrap().unwrap())
}

/// Deletes a device in `holder`. An internal port of the kernel's datapath goes only by the datapath, which is in `host`.
pub async fn delete_device(host: &Namespace, holder: &Namespace, name: &str) {
    let inside = Netlink::in_namespace(holder).await.unwrap();
    let link = inside.require_link(name).await.unwrap();
    if link.kind.as_deref() != Some("openvswitch") {
        return inside.delete_link(name).await.unwrap();
    }
    let root = Root::from_env().unwrap();
    let delete =
        move || root.run("usr/bin/ovs-dpctl", &std::env::temp_dir(), &["del-if", "ovs-system", &link.name]);
    host.run(delete).unwrap().unwrap();
}

/// Makes the database's root row, as `ovs-vsctl init` does.
pub async fn make_root(ovs: &Ovs) {
    let ids = Value::string_map([("system-id", "chassis-1")]);
    ovs.commit(vec![Operation::insert("Open_vSwitch").column("external_ids", ids).build()]).await.unwrap();
}

impl Node {
    /// A node with `br-int` and a gateway at 10.16.0.1 and fd00::1 behind it.
    pub async fn start() -> Self {
        Self::on(datapath()).await
    }

    /// The same for a test of what only one datapath does.
    pub async fn on(datapath: &str) -> Self {
        let namespace = new_namespace();
        let server = Server::vswitch().unwrap();
        let vswitchd = Some(start_vswitchd(&namespace, &server));
        let host = HostNet::open(namespace.clone()).await.unwrap();
        let ovs = Ovs::connect(vec![server.endpoint()]);
        ovs.connected().await;
        make_root(&ovs).await;
        wait_view(&ovs, "the root row", |view| view.root().is_some()).await;
        let bridge =
            BridgeSpec { name: BR_INT.into(), datapath_type: datapath.into(), ..BridgeSpec::default() };
        ovs.apply(|view| plan::ensure_bridge(view, &bridge)).await.unwrap();
        wait_view(&ovs, "br-int", |view| view.interface(BR_INT).is_some_and(|i| i.ofport().is_some())).await;
        let gateway = new_namespace();
        add_gateway(&host, &ovs, &gateway).await;

        let cluster = Arc::new(Cluster::default());
        cluster.pods.replace(BTreeMap::new());
        cluster.ips.replace(BTreeMap::new());
        cluster.nodes.replace(BTreeMap::new());
        cluster.service_cidrs.replace(BTreeMap::new());
        let subnet = SubnetView {
            name: SUBNET.into(),
            cidr_block: "10.16.0.0/16,fd00::/112".into(),
            gateway: "10.16.0.1,fd00::1".into(),
            validated: true,
            ..SubnetView::default()
        };
        cluster.subnets.replace(BTreeMap::from([(SUBNET.into(), subnet)]));
        let (network, receiver) = watch::channel(Some(NodeNetwork {
            mtu: MTU,
            userspace: datapath == "netdev",
            node_networks: BTreeMap::new(),
        }));
        let socket = format!("--ovs-socket={}", server.endpoint());
        let flags = Arc::new(Flags::parse_from(["x", "--node-name=n1", &socket]));
        let plugger = Arc::new(new_plugger(flags, cluster, &ovs, &host, receiver));
        Self { namespace, host, ovs, server, vswitchd, gateway, network, plugger }
    }

    /// Simulates a daemon restart: in-memory state and namespaces are lost, and the watches keep their objects.
    pub fn restart_daemon(&mut self) {
        let old = &self.plugger;
        let new =
            new_plugger(old.flags.clone(), old.cluster.clone(), &self.ovs, &self.host, old.network.clone());
        self.plugger = Arc::new(new);
    }

    /// A fake API server that receives the current daemon's events.
    pub fn take_events(&mut self) -> api::FakeApi {
        let (api, url) = api::FakeApi::start(&Namespace::current().unwrap(), "127.0.0.1");
        let client = kube::Client::try_from(kube::Config::new(url.parse().unwrap())).unwrap();
        let (sink, recorder) = daemon::kube::EventSink::new(client, "n1");
        tokio::spawn(sink.run());
        Arc::get_mut(&mut self.plugger).unwrap().recorder = recorder;
        api
    }

    /// Simulates ovn-controller, until the guard is dropped.
    pub fn play_ovn_controller(&self) -> Controller {
        play_ovn_controller(&self.ovs)
    }

    pub fn vswitchd_pid(&self) -> nix::unistd::Pid {
        nix::unistd::Pid::from_raw(self.vswitchd.as_ref().unwrap().0.id().cast_signed())
    }

    /// Adds a pod as the controller leaves it after routing.
    pub fn route_pod(&self, pod: &PodView) {
        for ip in ip_objects(pod) {
            let name = ip["metadata"]["name"].as_str().unwrap();
            self.plugger.cluster.ips.put(name.into(), Some(IpView::decode(&ip).unwrap()));
        }
        self.write_pod(pod);
    }

    /// Adds or edits a pod as a user would.
    pub fn write_pod(&self, pod: &PodView) {
        self.plugger.cluster.pods.put(PodView::key(&pod.namespace, &pod.name), Some(pod.clone()));
    }

    /// Subnets whose gateway need not answer.
    pub fn without_gateway_check(&self) {
        let subnets = &self.plugger.cluster.subnets;
        let mut subnet = SubnetView::clone(&subnets.object(&SUBNET.into()).unwrap());
        subnet.disable_gateway_check = true;
        subnets.put(SUBNET.into(), Some(subnet));
    }

    /// The interface of a pod in OVS.
    pub fn interface(&self, name: &str) -> Option<daemon::ovs::Interface> {
        self.ovs.view().interface(name)
    }

    /// Names of the ports on br-int that are pods'.
    pub fn pod_ports(&self) -> Vec<String> {
        self.ovs
            .view()
            .port_names(BR_INT)
            .into_iter()
            .filter(|name| name != "gw-port" && name != BR_INT)
            .collect()
    }

    /// Names of the host ends of pods' links.
    pub async fn pod_links(&self) -> Vec<String> {
        let links = self.host.netlink.links().await.unwrap();
        let pods = |name: &String| name.ends_with("_h") || name.ends_with("_c") || name.starts_with("wp");
        links.into_iter().map(|link| link.name).filter(pods).collect()
    }
}

fn new_plugger(
    flags: Arc<Flags>,
    cluster: Arc<Cluster>,
    ovs: &Ovs,
    host: &HostNet,
    network: watch::Receiver<Option<NodeNetwork>>,
) -> Plugger {
    let mut plugger = Plugger::new(
        flags,
        None,
        cluster,
        ovs.clone(),
        host.clone(),
        network,
        Recorder::disabled(),
        Arc::new(Metrics::new("n1")),
    );
    plugger.patience = Timeouts {
        annotations: Duration::from_secs(20),
        watch: Duration::from_secs(20),
        unknown_pod: Duration::from_millis(500),
        installed: Duration::from_secs(20),
        gateway: Duration::from_secs(20),
        unique: Duration::from_secs(20),
        whole: Duration::from_secs(90),
    };
    plugger
}

/// Simulates ovn-controller: marks every interface with an `iface-id` as
/// installed, until the guard is dropped.
pub fn play_ovn_controller(ovs: &Ovs) -> Controller {
    let ovs = ovs.clone();
    let task = tokio::spawn(async move {
        let mut views = ovs.subscribe();
        loop {
            let view = views.borrow_and_update().clone();
            for interface in view.interfaces() {
                let bound = interface.external_id("iface-id").is_some();
                if bound && interface.external_id("ovn-installed").is_none() && interface.ofport() > Some(0) {
                    let pairs: AtomMap = [("ovn-installed".into(), "true".into())].into_iter().collect();
                    let operation = Operation::mutate("Interface")
                        .by_uuid(interface.uuid())
                        .set_map("external_ids", pairs)
                        .build();
                    // The interface may be gone again.
                    let _ = ovs.commit(vec![operation]).await;
                }
            }
            if views.changed().await.is_err() {
                return;
            }
        }
    });
    Controller(task)
}

pub struct Controller(tokio::task::JoinHandle<()>);

impl Drop for Controller {
    fn drop(&mut self) {
        self.0.abort();
    }
}

async fn add_gateway(host: &HostNet, ovs: &Ovs, gateway: &Namespace) {
    let veth = Veth {
        name: "gw-port",
        peer: "gw",
        peer_mac: Some("0a:00:00:00:00:01".parse().unwrap()),
        peer_namespace: Some(gateway),
        mtu: None,
    };
    host.netlink.add_veth(&veth).await.unwrap();
    host.ethtool.tx_checksum_off("gw-port").unwrap();
    gateway.run(|| EthtoolSocket::open().unwrap().tx_checksum_off("gw").unwrap()).unwrap();
    let inside = Netlink::in_namespace(gateway).await.unwrap();
    let link = inside.require_link("gw").await.unwrap();
    inside.set_up(link.index).await.unwrap();
    for net in ["10.16.0.1/16", "fd00::1/112"] {
        inside.add_address(link.index, net.parse().unwrap(), true).await.unwrap();
    }
    let port = PortSpec { bridge: BR_INT.into(), name: "gw-port".into(), ..PortSpec::default() };
    ovs.apply(|view| plan::ensure_port(view, &port)).await.unwrap();
    wait_view(ovs, "the gateway's port", |view| {
        view.interface("gw-port").is_some_and(|interface| interface.ofport() > Some(0))
    })
    .await;
}

/// A pod as the controller leaves it: number `n` has 10.16.0.(10+n).
pub fn routed_pod(n: u8) -> PodView {
    let annotations = [
        ("allocated", "true".to_owned()),
        ("routed", "true".to_owned()),
        ("ip_address", format!("10.16.0.{},fd00::{:x}", 10 + n, 0x10 + u32::from(n))),
        ("mac_address", format!("0a:58:0a:10:00:{:02x}", 10 + n)),
        ("cidr", "10.16.0.0/16,fd00::/112".to_owned()),
        ("gateway", "10.16.0.1,fd00::1".to_owned()),
        ("logical_switch", SUBNET.to_owned()),
    ];
    PodView {
        namespace: "web".into(),
        name: format!("pod-{n}"),
        uid: format!("uid-{n}"),
        annotations: annotations.map(|(key, value)| (crds::keys::pod_key("ovn", key), value)).into(),
        ..PodView::default()
    }
}

/// The IP objects that the controller writes along with the pod's annotations.
pub fn ip_objects(pod: &PodView) -> Vec<serde_json::Value> {
    let providers = pod.annotations.keys().filter_map(|key| key.strip_suffix(".kubernetes.io/mac_address"));
    let object = |provider| {
        let get = |key| pod.annotation(provider, key).unwrap_or_default();
        let owner = pod.vmi.as_ref().unwrap_or(&pod.name);
        serde_json::json!({
            "metadata": {
                "name": crds::names::pod_port(owner, &pod.namespace, provider),
                "labels": {crds::keys::NODE_NAME_LABEL: "n1"},
            },
            "spec": {
                "namespace": pod.namespace, "podName": owner, "podType": pod.vmi.as_ref().map_or("", |_| "VirtualMachine"),
                "subnet": get("logical_switch"), "ipAddress": get("ip_address"), "macAddress": get("mac_address"),
            },
        })
    };
    providers.map(object).collect()
}

/// An ADD of the pod in a namespace; container ids differ by `generation`.
pub fn request(pod: &PodView, namespace: &Namespace, generation: u8) -> CniRequest {
    let seed: u32 = pod.name.bytes().fold(17, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
    CniRequest {
        cni_type: "kube-ovn".into(),
        pod_name: pod.name.clone(),
        pod_namespace: pod.namespace.clone(),
        container_id: format!("{generation:02x}{seed:08x}{:0>54}", ""),
        net_ns: path_of(namespace),
        if_name: "eth0".into(),
        provider: "ovn".into(),
        network: "kube-ovn".into(),
        ..CniRequest::default()
    }
}

/// Addresses (with prefixes) of an interface in a namespace.
pub async fn addresses(namespace: &Namespace, name: &str) -> Vec<String> {
    let inside = Netlink::in_namespace(namespace).await.unwrap();
    let Some(link) = inside.link(name).await.unwrap() else { return Vec::new() };
    let mut nets: Vec<String> = inside
        .addresses(Some(link.index))
        .await
        .unwrap()
        .into_iter()
        .filter(|address| !address.link_scope)
        .map(|address| address.net.to_string())
        .collect();
    nets.sort();
    nets
}

/// Whether a neighbour answers from inside a namespace.
pub async fn answers(namespace: &Namespace, interface: &str, address: &str) -> bool {
    let runtime = tokio::runtime::Handle::current();
    let mut reach = namespace
        .run_async(move || daemon::host::netlink::Reachability::open_on(&runtime))
        .await
        .unwrap()
        .unwrap();
    let link = Netlink::in_namespace(namespace).await.unwrap().require_link(interface).await.unwrap();
    let address: IpAddr = address.parse().unwrap();
    reach.resolve(link.index, address, Duration::from_secs(5)).await.unwrap().is_some()
}

/// Runs `ovs-ofctl` on a bridge of the OVS that uses this database.
pub fn ofctl(server: &Server, bridge: &str, arguments: &[&str]) -> String {
    let directory = server.directory();
    let mut command = server.root().command("usr/bin/ovs-ofctl", directory).unwrap();
    let bridge = format!("unix:{}", directory.join(format!("{bridge}.mgmt")).display());
    let (verb, rest) = arguments.split_first().unwrap();
    let output = command.args(["-O", "OpenFlow14", "--no-stats", verb, &bridge]).args(rest).output().unwrap();
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}
