//! The switch that adds and removes tags for the VLAN hosts and the gateway.
//!
//! A kernel without 802.1Q support has neither VLAN links nor bridge VLAN
//! filtering, so this is a userspace Open vSwitch with a trunk to `br2`.
//! `br2` itself forwards tagged frames unchanged.

use std::env::consts::ARCH;
use std::fs;
use std::process::Command;

use anyhow::Result;

use crate::plan::Plan;
use crate::run::check;
use crate::state::Lab;
use crate::vlan::{GATEWAY, Vlan};
use crate::{control, debian, netns};

/// Creates the link between the switch and `br2`.
pub(crate) fn add_uplink(plan: &Plan) -> Result<()> {
    let switches = plan.netns("net");
    let lines = ["link add access-2 up master br2 type veth peer name uplink", "link set uplink up"];
    netns::batch(Some(&switches), &lines.map(str::to_owned))?;
    netns::disable_tx_checksum(&switches, "access-2")
}

/// Starts and configures the switch; changes nothing if it is running.
pub(crate) fn start(lab: &Lab) -> Result<()> {
    let root = debian::stable_root(&lab.cache)?;
    let folder = lab.path("access-switch");
    fs::create_dir_all(&folder)?;
    let ovs = |program: &str| {
        let libraries = root.join(format!("usr/lib/{ARCH}-linux-gnu"));
        let loader = if ARCH == "aarch64" { "ld-linux-aarch64.so.1" } else { "ld-linux-x86-64.so.2" };
        let mut command = Command::new(libraries.join(loader));
        command.arg("--library-path").arg(libraries).arg(root.join(program)).env("OVS_RUNDIR", &folder);
        command
    };
    let database = folder.join("conf.db");
    if !database.exists() {
        let schema = root.join("usr/share/openvswitch/vswitch.ovsschema");
        check(ovs("usr/bin/ovsdb-tool").arg("create").arg(&database).arg(schema))?;
    }
    let mut server = ovs("usr/sbin/ovsdb-server");
    control::launch(lab, "access-ovsdb", "net", "out", server.arg(database).arg("--remote=punix:db.sock"))?;
    let mut switch = ovs("usr/lib/openvswitch-switch/ovs-vswitchd");
    control::launch(lab, "access-vswitchd", "net", "out", switch.arg("--disable-system"))?;

    let mut setup =
        "--retry --timeout=60 -- --may-exist add-br access -- set Bridge access datapath_type=netdev \
                     -- --may-exist add-port access uplink trunks=100,200"
            .to_owned();
    for vlan in Vlan::ALL {
        for port in [format!("{}-eth0", vlan.name()), format!("{GATEWAY}-{}", vlan.name())] {
            setup += &format!(" -- --may-exist add-port access {port} tag={}", vlan.id());
        }
    }
    check(ovs("usr/bin/ovs-vsctl").args(setup.split(' ')))
}
