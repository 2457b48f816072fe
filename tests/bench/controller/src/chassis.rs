//! The first node as a real chassis: ovs-vswitchd on the userspace datapath, and ovn-controller.

use std::net::Ipv4Addr;

use anyhow::Result;
use lab::api::text;
use ovsdb::testing::real::{Root, Server};
use test_support::procfs;

use crate::objects::{self, Pod};
use crate::process::Running;
use crate::rig::Rig;
use crate::rows::Contender;

pub(crate) struct Chassis {
    pub(crate) controller: Running,
    pub(crate) switch: Running,
    database: Server,
}

/// A pod with a network namespace.
pub(crate) struct Plugged {
    pub(crate) pod: Pod,
    pub(crate) netns: String,
    pub(crate) ip: Ipv4Addr,
}

fn vsctl(database: &Server, arguments: &str) -> Result<()> {
    let line = format!("--db=unix:{} --timeout=120 {arguments}", database.socket().display());
    let words: Vec<_> = line.split_whitespace().collect();
    database.root().run("usr/bin/ovs-vsctl", database.directory(), &words)?;
    Ok(())
}

impl Chassis {
    pub(crate) fn start(rig: &Rig) -> Result<Self> {
        Self::start_from(rig, &Root::from_env()?, "netdev")
    }

    /// Starts it as a contender's release does.
    pub(crate) fn start_of(rig: &Rig, contender: &Contender) -> Result<Self> {
        Self::start_from(rig, &contender.ovn, "netdev")
    }

    /// The same with a datapath that carries no traffic.
    pub(crate) fn start_silent(rig: &Rig, contender: &Contender) -> Result<Self> {
        Self::start_from(rig, &contender.ovn, "dummy")
    }

    fn start_from(rig: &Rig, root: &Root, datapath: &str) -> Result<Self> {
        let database = Server::vswitch()?;
        let name = objects::node_name(0);
        vsctl(
            &database,
            &format!(
                "--no-wait init -- set Open_vSwitch . external_ids:system-id={name} external_ids:hostname={name} \
                 external_ids:ovn-remote=unix:{} external_ids:ovn-encap-type=geneve external_ids:ovn-encap-ip={} \
                 external_ids:ovn-bridge-datapath-type={datapath} \
                 -- add-br br-int -- set Bridge br-int datapath_type={datapath} fail_mode=secure",
                rig.ovn.southbound.socket().display(),
                objects::node_ip(0),
            ),
        )?;
        let start = |program: &str, log: &str, arguments: &[&str]| {
            let mut command = root.command(program, database.directory())?;
            command.arg(format!("unix:{}", database.socket().display())).args(arguments);
            Running::start(&mut command, &rig.lab.path(format!("log/{log}-{name}.log")))
        };
        let options = ["--enable-dummy", "--disable-system"];
        let switch = start("usr/lib/openvswitch-switch/ovs-vswitchd", "ovs-vswitchd", &options)?;
        let controller = start("usr/bin/ovn-controller", "ovn-controller", &[])?;
        Ok(Self { controller, switch, database })
    }

    pub(crate) fn vsctl(&self, arguments: &str) -> Result<()> {
        vsctl(&self.database, arguments)
    }

    /// Makes ovn-controller compute all flows again.
    pub(crate) fn recompute(&self) -> Result<()> {
        let folder = self.database.directory();
        let socket = format!("--target={}/ovn-controller.{}.ctl", folder.display(), self.controller.pid());
        self.database.root().run("usr/bin/ovn-appctl", folder, &[&socket, "inc-engine/recompute"])?;
        Ok(())
    }

    /// The resident KiB of ovn-controller and ovs-vswitchd.
    pub(crate) fn kib(&self) -> Result<f64> {
        let kib =
            procfs::status(self.controller.pid(), "VmRSS")? + procfs::status(self.switch.pid(), "VmRSS")?;
        Ok(kib as f64)
    }

    /// The number of OpenFlow flows in `br-int`.
    pub(crate) fn flows(&self) -> Result<f64> {
        let folder = self.database.directory();
        let bridge = format!("unix:{}/br-int.mgmt", folder.display());
        let reply = self.database.root().run("usr/bin/ovs-ofctl", folder, &["dump-aggregate", &bridge])?;
        Ok(reply.trim().rsplit('=').next().unwrap_or_default().parse()?)
    }

    /// Gives pods interfaces that carry no traffic, so that ovn-controller installs their flows.
    pub(crate) fn bind(&self, pods: impl Iterator<Item = Pod>) -> Result<()> {
        vsctl(&self.database, &pods.map(|pod| add_port(pod, "dummy")).collect::<String>())
    }

    /// Gives a pod an interface in a namespace of the lab.
    pub(crate) async fn plug(&self, rig: &Rig, pod: Pod) -> Result<Plugged> {
        let object = rig.api.get(&format!("{}/{}", crate::api::IPS, pod.port())).await?;
        let (ip, mac) = (text(&object, "/spec/v4IpAddress"), text(&object, "/spec/macAddress"));
        let (link, netns) = (pod.name(), rig.lab.plan.netns(&pod.name()));
        vsctl(&self.database, &add_port(pod, "internal"))?;
        // An earlier chassis may have left it.
        let _ = lab::run::run("ip", ["netns", "delete", &netns]);
        for command in [
            format!("netns add {netns}"),
            format!("link set {link} netns {netns}"),
            format!("-n {netns} link set {link} address {mac} up"),
            format!("-n {netns} address add {ip}/16 dev {link}"),
            format!("-n {netns} route add default via {} dev {link} onlink", crate::rig::GATEWAY),
        ] {
            lab::run::run("ip", command.split(' '))?;
        }
        Ok(Plugged { pod, netns, ip: ip.parse()? })
    }
}

fn add_port(pod: Pod, kind: &str) -> String {
    let (link, port) = (pod.name(), pod.port());
    format!(" -- add-port br-int {link} -- set Interface {link} type={kind} external_ids:iface-id={port}")
}
