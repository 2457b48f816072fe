//! What the start script of ovs-ovn does to a database that has outlived a boot or a restart: bridges of provider networks
//! (`bridges.sh`) and the wait for restored flows (`flows.sh`). With the real ovsdb-server and ovs-vsctl.

use std::path::Path;
use std::process::{Command, Stdio};

use ovsdb::testing::real::Server;

use crate::support::underlay::sh;
use crate::support::{command_line, new_namespace};

pub(crate) fn vsctl(server: &Server) -> String {
    let command = server.root().command("usr/bin/ovs-vsctl", server.directory()).unwrap();
    format!("{} --db=unix:{} --no-wait --timeout=30", command_line(&command), server.socket().display())
}

/// Bridges and their ports, a line each.
fn bridges(server: &Server) -> Vec<String> {
    let script =
        r#"for bridge in $($vsctl list-br); do echo "$bridge:" $($vsctl list-ports "$bridge"); done"#;
    let script = format!("vsctl='{}'; {script}", vsctl(server));
    let output = Command::new("sh").args(["-ec", &script]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect()
}

/// The node of before the boot, and the links that it has now.
const BEFORE: &str = "
bridge() { # NAME EXCHANGED NIC
    $vsctl add-br $1 -- set Bridge $1 external_ids:vendor=kube-ovn external_ids:exchange-link-name=$2
    $vsctl add-port $1 $3 -- set Port $3 external_ids:vendor=kube-ovn
}
bridge br-net1 false eth1
$vsctl add-port br-net1 theirs1
$vsctl add-port br-net1 br-net1-vlan5 -- set Interface br-net1-vlan5 type=internal -- set Port br-net1-vlan5 external_ids:vendor=kube-ovn
bridge br-net2 false eth2
$vsctl add-br br-phy -- set Bridge br-phy external_ids:vendor=kube-ovn
$vsctl add-port br-phy eth0 -- set Port eth0 external_ids:vendor=kube-ovn
$vsctl add-br br-site
$vsctl add-port br-site eth3
bridge eth4 true br-net4
bridge eth5 true br-net5
$vsctl add-port eth5 to-br-int -- set Interface to-br-int type=patch options:peer=x
bridge eth6 true br-net6
$vsctl add-port eth6 theirs6
bridge eth7 true br-net7
for link in br-net2 eth4 eth7; do touch $links/$link; done
";

#[test]
fn bridges_of_a_previous_boot_release_their_nics() {
    // The NIC has its name again; OVS's own interface is there.
    let namespace = new_namespace();
    sh(&namespace, "ip link add eth4 type veth peer name end; ip tuntap add eth7 mode tap");
    let after = |datapath: &str| {
        let (server, folder) = (Server::vswitch().unwrap(), tempfile::tempdir().unwrap());
        let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/scripts");
        let run = |script: &str| {
            let (vsctl, links) = (vsctl(&server), folder.path().display());
            let script = format!(
                "vsctl='{vsctl}'; datapath={datapath}; links={links}; say() {{ :; }}; . {}/bridges.sh\n{script}",
                scripts.display()
            );
            let mut command = Command::new("sh");
            command.args(["-euc", &script]).stdin(Stdio::null());
            let output = namespace.run(move || command.output().unwrap()).unwrap();
            let said = String::from_utf8_lossy(&output.stderr).into_owned();
            assert!(output.status.success() && said.is_empty(), "{said}");
        };
        run(&format!("$vsctl init\n{BEFORE}"));
        run("free_nics");
        let once = bridges(&server);
        run("free_nics");
        assert_eq!(bridges(&server), once, "again");
        once
    };
    assert_eq!(
        after("system"),
        [
            "br-net1: br-net1-vlan5 theirs1",
            "br-net2: eth2",
            "br-phy: eth0",
            "br-site: eth3",
            "eth6: theirs6",
            "eth7: br-net7"
        ]
    );
    // Interfaces of the userspace datapath end with its process, and NICs serve the host beside it.
    assert_eq!(
        after("netdev"),
        [
            "br-net1: br-net1-vlan5 eth1 theirs1",
            "br-net2: eth2",
            "br-phy: eth0",
            "br-site: eth3",
            "eth5: br-net5 to-br-int",
            "eth6: br-net6 theirs6",
            "eth7: br-net7"
        ]
    );
}

#[test]
fn flow_restore_wait_is_set_and_cleared_and_an_operator_setting_stays() {
    let (server, namespace) = (Server::vswitch().unwrap(), new_namespace());
    let flows = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/scripts/flows.sh");
    let head = format!("set -u; vsctl='{}'; . {}", vsctl(&server), flows.display());
    let after =
        |script: &str| sh(&namespace, &format!("{head}; {script}; $vsctl get Open_vSwitch . external_ids"));
    let (operator, theirs) = (
        "$vsctl set Open_vSwitch . external_ids:ovn-ofctrl-wait-before-clear=8000",
        "{ovn-ofctrl-wait-before-clear=\"8000\"}\n",
    );
    assert!(after("$vsctl init; set_wait_before_clear").contains("ovn-ofctrl-wait-before-clear=\"5000\""));
    assert_eq!(after("drop_wait_before_clear"), "{}\n");
    assert_eq!(after(&format!("set_wait_before_clear; {operator}; drop_wait_before_clear")), theirs);
    assert_eq!(after("set_wait_before_clear"), theirs);
    assert_eq!(after("drop_wait_before_clear"), theirs);
}
