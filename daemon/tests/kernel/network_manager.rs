//! A NIC that the real NetworkManager has configured. It runs in the root file system that `WEIR_NM_ROOT` names.

use std::path::Path;
use std::process::{Command, Stdio};

use daemon::kube::ProviderNetworkView;
use daemon::node::underlay::managers::Managers;
use rstest::rstest;
use tokio_util::sync::CancellationToken;

use super::assert_reaches;
use crate::support::underlay::{Reconciler, Wire, carried, changes, plain, sh, until, until_shown};
use crate::support::{Node, Process};

/// `$0` is its `/run`, with a bus of its own. With a read-only `/sys` it does not wait for udev.
const START: &str = r#"
cd "$WEIR_NM_ROOT"
mount -t proc proc proc; mount -t sysfs -o ro sys sys; mount --bind /dev dev; mount --bind "$0" run
mount -t tmpfs state var/lib/NetworkManager; mount -t tmpfs profiles etc/NetworkManager/system-connections
mkdir run/dbus
printf '[main]\nno-auto-default=*\ndns=none\nauth-polkit=false\n' > run/settings
# A bus that changed its user would forget to end with NetworkManager.
sed '/<user>/d; s|>system.d<|>/usr/share/dbus-1/system.d<|' usr/share/dbus-1/system.conf > run/bus
exec chroot . sh -ec '
    umask 077
    nmcli --offline connection add type ethernet ifname eth1 ip4 10.9.0.11/24 gw4 10.9.0.1 ip6 fd09::11/64 gw6 fd09::1 \
        > /etc/NetworkManager/system-connections/eth1.nmconnection
    setpriv --pdeathsig KILL dbus-daemon --nosyslog --nofork --config-file=/run/bus 2> /run/bus.log &
    until [ -S /run/dbus/system_bus_socket ]; do kill -0 $!; sleep 0.1; done
    exec NetworkManager --no-daemon --config=/run/settings'
"#;
const FAR: [&str; 2] = ["10.9.0.1", "fd09::1"];

fn start(node: &Node, run: &Path) -> Process {
    let mut command = Command::new("unshare");
    command.args(["--mount", "--uts", "sh", "-euc", START]).arg(run).stdin(Stdio::null());
    Process(node.namespace.run(move || command.spawn()).unwrap().unwrap())
}

#[rstest]
#[case::usual_names(false, "br-net1", "eth1")]
#[case::swapped_names(true, "eth1", "br-net1")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make test-kernel"]
async fn network_manager_releases_a_nic_and_gets_it_back(
    #[case] swap: bool,
    #[case] bridge: &str,
    #[case] nic: &str,
) {
    let _ = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_test_writer().try_init();
    let node = Node::start().await;
    let _wire = Wire::bare(&node, "eth1").await;
    let run = tempfile::tempdir().unwrap();
    let manager = start(&node, run.path());
    let nmcli =
        format!("nsenter -t {} -m chroot $WEIR_NM_ROOT nmcli -g DEVICE,STATE device || true", manager.0.id());
    let says = |line: &str| sh(&node.namespace, &nmcli).lines().any(|said| said == line);
    let shown = || sh(&node.namespace, &format!("{nmcli}; ip addr; ip route; ip -6 route"));
    let on = |link: &str| plain(&carried(&node.namespace, link));
    let whole = || says("eth1:connected") && on("eth1").len() == 6 && !shown().contains("tentative");
    until_shown("NetworkManager has configured the NIC", whole, shown).await;
    let before = on("eth1");

    let address = format!("unix:path={}/dbus/system_bus_socket", run.path().display());
    let bus = zbus::connection::Builder::address(address.as_str()).build().await.unwrap();
    let (agent, feed, cancel) = (Reconciler::new(&node), changes(&node).await, CancellationToken::new());
    agent.put(ProviderNetworkView {
        name: "net1".into(),
        default_interface: "eth1".into(),
        exchange_link_name: swap,
        ..ProviderNetworkView::default()
    });
    let running =
        tokio::spawn(agent.start_with(&node, Managers::on(bus)).run(feed.subscribe(), cancel.clone()));
    let moved = || says(&format!("{nic}:unmanaged")) && on(nic).is_empty() && on(bridge) == before;
    until_shown("the NIC is in its bridge", moved, shown).await;
    assert_reaches(&node.namespace, &FAR, "in the bridge");

    agent.drop("net1");
    until("the record is gone", || node.ovs.view().root_external_id("weir-nic-net1").is_none()).await;
    until_shown("NetworkManager has the NIC again", || whole() && on("eth1") == before, shown).await;
    assert_reaches(&node.namespace, &FAR, "home");
    cancel.cancel();
    running.await.unwrap();
}
