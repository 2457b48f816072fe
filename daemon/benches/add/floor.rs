//! The lower bound of an ADD on this node: single kernel, OVS and OVN steps, timed without a daemon.
//!
//! Everything else is done before the clock starts: OVN has the logical ports, OVS is idle, and unless a step
//! creates them, the pairs exist and are silent.

use std::time::{Duration, Instant};

use cni_bench::{Series, Times};
use daemon::host::netlink::{Netlink, Veth};
use daemon::host::sys::Namespace;
use daemon::kube::PodView;
use daemon::ovs::{BR_INT, Installed, PortSpec, View, plan};

use crate::support::process::TestNode;
use crate::support::{new_namespace, userspace, wait_view};

/// After so long OVS is done with a change of ports.
const REST: Duration = Duration::from_millis(300);
/// So many times all ports come at once.
const BURSTS: usize = 5;

/// Pairs for pods that have logical ports and no interfaces.
pub(crate) struct Floor<'a> {
    machine: &'a TestNode,
    ports: Vec<PortSpec>,
    far_ends: Namespace,
}

impl<'a> Floor<'a> {
    pub(crate) async fn new(machine: &'a TestNode, pods: impl Iterator<Item = PodView>) -> Self {
        let (mut ports, far_ends) = (Vec::new(), new_namespace());
        for PodView { name, namespace, .. } in pods {
            add_pair(machine, &name, &far_ends).await;
            let external_ids = [("iface-id".to_owned(), format!("{name}.{namespace}"))].into();
            ports.push(PortSpec { bridge: BR_INT.into(), name, external_ids, ..PortSpec::default() });
        }
        Self { machine, ports, far_ends }
    }

    /// From a port's row to its `ovn-installed`.
    pub(crate) async fn one_by_one(&self) -> Series {
        let mut times = Vec::new();
        for port in self.ports.chunks(1) {
            times.push(self.install(port).await);
        }
        self.remove_ports().await;
        series(times)
    }

    /// From one transaction with all rows to the last `ovn-installed`.
    pub(crate) async fn at_once(&self) -> Series {
        let mut times = Vec::new();
        for _ in 0..BURSTS {
            times.push(self.install(&self.ports).await);
            self.remove_ports().await;
        }
        series(times)
    }

    /// Like [`Self::one_by_one`], from the creation of each pair. ovs-vswitchd reconfigures itself for a new link too.
    pub(crate) async fn with_new_pairs(&self) -> Series {
        let names: Vec<String> = self.ports.iter().map(|port| port.name.clone()).collect();
        self.machine.host.netlink.delete_links(&names).await.unwrap();
        let (mut times, far_ends) = (Vec::new(), Netlink::in_namespace(&self.far_ends).await.unwrap());
        for port in self.ports.chunks(1) {
            tokio::time::sleep(REST).await;
            let (begin, name) = (Instant::now(), &port[0].name);
            add_pair(self.machine, name, &self.far_ends).await;
            far_ends.set_up(far_ends.require_link(name).await.unwrap().index).await.unwrap();
            self.install_now(port).await;
            times.push(begin.elapsed());
        }
        self.remove_ports().await;
        series(times)
    }

    /// Times moving a pod end into another namespace, as a prepared port needs. Consumes the pairs.
    pub(crate) async fn moves(self) -> Series {
        let (here, there) = (Netlink::in_namespace(&self.far_ends).await.unwrap(), new_namespace());
        let names: Vec<String> = self.ports.into_iter().map(|port| port.name).collect();
        let mut times = Vec::new();
        for name in &names {
            let link = here.require_link(name).await.unwrap();
            let begin = Instant::now();
            here.move_link(link.index, &there, None, name).await.unwrap();
            times.push(begin.elapsed());
        }
        self.machine.host.netlink.delete_links(&names).await.unwrap();
        series(times)
    }

    async fn install(&self, ports: &[PortSpec]) -> Duration {
        tokio::time::sleep(REST).await;
        self.install_now(ports).await
    }

    async fn install_now(&self, ports: &[PortSpec]) -> Duration {
        let ovs = &self.machine.ovs;
        let rows = ports.iter().flat_map(|port| plan::ensure_port(&ovs.view(), port).unwrap()).collect();
        let installed = |view: &View| ports.iter().all(|port| view.installed(&port.name) == Installed::Yes);
        let begin = Instant::now();
        ovs.commit(rows).await.unwrap();
        wait_view(ovs, "ovn-installed", installed).await;
        begin.elapsed()
    }

    async fn remove_ports(&self) {
        let ovs = &self.machine.ovs;
        let rows = |view: &View| {
            Ok(self.ports.iter().flat_map(|port| plan::remove_port(view, &port.name)).collect())
        };
        ovs.apply(|view| plan::and_apply(view, rows)).await.unwrap();
        assert!(ovs.applied().await);
        crate::settle().await;
    }
}

async fn add_pair(machine: &TestNode, name: &str, far_ends: &Namespace) {
    let veth = Veth { name, peer: name, peer_mac: None, peer_namespace: Some(far_ends), mtu: None };
    machine.host.add_port_veth(&veth, userspace()).await.unwrap();
}

fn series(times: Vec<Duration>) -> Series {
    Series { wall: times.iter().sum(), times: Times::new(times), failures: Vec::new() }
}
