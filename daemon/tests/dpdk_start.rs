//! What `dpdk.sh` makes of a node's files at each start of ovs-ovn-dpdk. With the real ovsdb-server and ovs-vsctl.

use std::path::Path;
use std::process::Command;

use daemon::host::sys::Namespace;
use ovsdb::testing::real::Server;

use crate::ovs_start::vsctl;
use crate::support::new_namespace;
use crate::support::underlay::sh;

const ONE_NIC: &str = "DPDK_DEV=0000:3b:00.0\nENCAP_IP=192.0.2.11/24";
const TWO_NICS: &str = "DPDK_DEV=(\"0000:3b:00.0\" \"0000:3b:00.1\")";

struct DpdkNode {
    server: Server,
    namespace: Namespace,
    folder: tempfile::TempDir,
}

impl DpdkNode {
    /// The bridge's interface is a tap device, which outlives ovs-vswitchd.
    fn new() -> Self {
        let node = Self {
            server: Server::vswitch().unwrap(),
            namespace: new_namespace(),
            folder: tempfile::tempdir().unwrap(),
        };
        sh(&node.namespace, "ip tuntap add br-phy mode tap");
        node.vsctl("init");
        node
    }

    /// Writes a file and starts the pod. Returns its log, as an error if it fails.
    fn start(&self, file: &str, content: &str) -> Result<String, String> {
        std::fs::write(self.folder.path().join(file), format!("{content}\n")).unwrap();

        let script = ". ./supervise.sh; . ./bridges.sh; . ./dpdk.sh; forget_dpdk_settings; configure_dpdk; \
                      keep_tunnel_address";
        let mut command = Command::new("sh");
        command
            .args(["-euc", script])
            .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/scripts"))
            .env("vsctl", vsctl(&self.server))
            .env("DPDK_CONFIG_DIR", self.folder.path());
        let output = self.namespace.run(move || command.output()).unwrap().unwrap();

        let log = String::from_utf8(output.stderr).unwrap();
        if output.status.success() { Ok(log) } else { Err(log) }
    }

    fn vsctl(&self, arguments: &str) -> String {
        sh(&self.namespace, &format!("{} {arguments}", vsctl(&self.server))).trim().to_owned()
    }

    fn addresses(&self) -> Vec<String> {
        let shown = sh(&self.namespace, "ip -brief address show dev br-phy scope global");
        shown.split_whitespace().skip(2).map(str::to_owned).collect()
    }
}

#[test]
fn only_the_parentheses_of_an_array_are_removed() {
    let node = DpdkNode::new();

    node.start("config.cfg", "dpdk-extra=--lcores=(0,1)@(2,3)").unwrap();
    assert_eq!(node.vsctl("get Open_vSwitch . other_config:dpdk-extra"), "\"--lcores=(0,1)@(2,3)\"");

    node.start("ovs-dpdk-config", &format!("{TWO_NICS} # Both.\nBOND_TYPE=lacp")).unwrap();
    assert_eq!(node.vsctl("get Interface dpdk0 options:dpdk-devargs"), "\"0000:3b:00.0\"");
    assert_eq!(node.vsctl("get Interface dpdk1 options:dpdk-devargs"), "\"0000:3b:00.1\"");
}

#[test]
fn a_mistake_leaves_the_nics_and_the_address_as_they_were() {
    let node = DpdkNode::new();
    let wrong_bond = format!("{TWO_NICS}\nBOND_TYPE=lcap\nENCAP_IP=192.0.2.12/24");
    assert!(node.start("ovs-dpdk-config", &wrong_bond).unwrap_err().contains("BOND_TYPE"));
    node.start("ovs-dpdk-config", ONE_NIC).unwrap();

    let wrong_tag = format!("{ONE_NIC}\nVLAN_TAG=5000");
    let wrong_address = format!("{ONE_NIC}\nENCAP_IP=192.0.2.300/24");
    for mistake in [wrong_bond, wrong_tag, wrong_address] {
        let log = node.start("ovs-dpdk-config", &mistake);
        assert_eq!(node.vsctl("list-ports br-phy"), "dpdk0", "{mistake}");
        assert_eq!(node.addresses(), ["192.0.2.11/24"], "{mistake}");
        assert!(log.unwrap().contains("is ignored"), "{mistake}");
    }

    node.start("ovs-dpdk-config", &format!("{TWO_NICS}\nBOND_TYPE=lacp")).unwrap();
    assert_eq!(node.vsctl("list-ports br-phy"), "dpdk-bond");
}

#[test]
fn a_new_tunnel_address_replaces_only_the_old_one() {
    let node = DpdkNode::new();
    sh(&node.namespace, "ip address add 198.51.100.1/24 dev br-phy");

    for address in ["192.0.2.11/24", "192.0.2.12/24", "192.0.2.12/25", "2001:db8::12/64"] {
        node.start("ovs-dpdk-config", &format!("ENCAP_IP={address}")).unwrap();
        assert_eq!(node.addresses(), ["198.51.100.1/24", address]);
    }

    node.start("ovs-dpdk-config", "").unwrap();
    assert_eq!(node.addresses(), ["198.51.100.1/24"]);
}
