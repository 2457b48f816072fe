#!/bin/sh
# The pod ovs-ovn: ovsdb-server, ovs-vswitchd and ovn-controller of one node.
# Where tunnels end (ovn-encap-ip) is set by kube-ovn-daemon.
#
#   NODE_NAME           name of the chassis' host
#   OVN_SB_ADDR         southbound database, tcp:a:6642,tcp:b:6642; by default the members in /etc/weir/members
#   ENABLE_SSL          true: mutual TLS with the files in /var/run/tls
#   OVN_NODE_CERTIFICATES   true: instead with the certificate that kube-ovn-daemon obtains
#   OVS_DATAPATH_TYPE   system (the kernel's) or netdev (userspace)
#   TUNNEL_TYPE         geneve, vxlan or stt (removed in OVN 25.09)
#   NODE_IP, TUNNEL_INTERFACE   with netdev: the node's address and the daemon's --iface; see shared-nic.sh
#   DPDK                true: starts DPDK, with DPDK_CONFIG and DPDK_TUNNEL_BRIDGE; see dpdk.sh
#   HW_OFFLOAD          true or false: sets other_config:hw-offload; unset leaves it alone
#   OVN_WAIT_BEFORE_CLEAR   milliseconds that restored flows serve while ovn-controller computes its own
set -eu
cd "$(dirname "$0")"
. ./supervise.sh
. ./bridges.sh
. ./dpdk.sh
. ./flows.sh
. ./shared-nic.sh
. ./southbound.sh
. ./watchdog.sh

: "${NODE_NAME:?must hold the name of the node}"
datapath=${OVS_DATAPATH_TYPE:-system}
ovs_rundir=${OVS_RUNDIR:-/var/run/openvswitch}
ovn_rundir=${OVN_RUNDIR:-/var/run/ovn}
etc=${OVS_SYSCONFDIR:-/etc/openvswitch}
schemas=${OVS_PKGDATADIR:-/usr/share/openvswitch}
export OVS_RUNDIR="$ovs_rundir" OVN_RUNDIR="$ovn_rundir"
mkdir -p "$ovs_rundir" "$ovn_rundir" "$etc"

# The files of a cloned or renamed node would claim the other node's chassis and ports.
forget_other_node() {
    owner=$(value Open_vSwitch . external_ids:weir-node)
    [ -n "$owner" ] && [ "$owner" != "$NODE_NAME" ] || return 0
    say "conf.db belongs to node $owner: starting with a new system ID and an empty br-int"
    rm -rf "$etc/system-id.conf" "$ovs_rundir/br-int.saved"
    $vsctl --if-exists del-br br-int \
        -- remove Open_vSwitch . external_ids ovn-encap-ip ovn-encap-ip-default ovn-chassis-mac-mappings \
        -- remove Open_vSwitch . other_config "ovn-chassis-idx-$(value Open_vSwitch . external_ids:system-id)"
}

set_up() {
    vsctl="ovs-vsctl --db=unix:$ovs_rundir/db.sock --no-wait --timeout=30"
    $vsctl init
    forget_other_node
    if [ ! -s "$etc/system-id.conf" ]; then
        cat /proc/sys/kernel/random/uuid > "$etc/system-id.conf"
        # It names the old ID.
        rm -f "$ovn_rundir/chassis.pem"
    fi
    version=$(ovs-vswitchd --version | sed -n '1s/.* //p')
    $vsctl set Open_vSwitch . ovs_version="$version" \
        external_ids:system-id="$(cat "$etc/system-id.conf")" \
        external_ids:rundir="$ovs_rundir" \
        external_ids:hostname="$NODE_NAME" \
        external_ids:weir-node="$NODE_NAME" \
        external_ids:ovn-openflow-probe-interval="${OVN_REMOTE_OPENFLOW_INTERVAL:-180}" \
        external_ids:ovn-match-northd-version=true \
        external_ids:ovn-encap-type="${TUNNEL_TYPE:-geneve}" \
        external_ids:ovn-enable-flow-based-tunnels="${FLOW_BASED_TUNNELS:-false}" \
        external_ids:ovn-bridge=br-int \
        external_ids:ovn-bridge-datapath-type="$datapath"
    case ${HW_OFFLOAD:-} in
    '') ;;
    true | false) $vsctl set Open_vSwitch . other_config:hw-offload="$HW_OFFLOAD" ;;
    *) say "HW_OFFLOAD=$HW_OFFLOAD is ignored: it must be true or false" ;;
    esac
    forget_dpdk_settings
    [ "${DPDK:-}" != true ] || configure_dpdk
    accept_offloaded_packets
    links=/sys/class/net
    free_nics
    # Create br-int here: ovn-controller would wait for an encapsulation address, and the daemon adds ovn0
    # before setting one.
    $vsctl --may-exist add-br br-int \
        -- set Bridge br-int datapath_type="$datapath" fail_mode=secure other_config:disable-in-band=true
}

# After a reboot, the tunnels of an encrypted cluster return before kube-ovn-daemon does.
restore_ipsec_guard() {
    port=$(value Open_vSwitch . external_ids:weir-ipsec)
    [ -z "$port" ] || nft --define port="$port" --file ipsec/guard.nft
}

restore_wireguard_guard() {
    address=$(value Open_vSwitch . external_ids:weir-wireguard)
    case $address in
    '') return 0 ;;
    *:*) family=ip6 ;;
    *) family=ip ;;
    esac
    sed -e 's/[$]family/'"$family/" -e 's/[$]address/'"$address/" wireguard-guard.nft | nft --file -
}

before_restart() {
    case $1 in
    ovsdb-server) rm -f "$ovs_rundir"/ovsdb-server.*.ctl ;;
    ovs-vswitchd)
        rm -f "$ovs_rundir"/ovs-vswitchd.*.ctl
        # The flow tables are empty, so ovn-controller should fill them at once.
        drop_wait_before_clear
        # ovn-controller 26.03.1 leaves flow-restore-wait set on a gateway node. The new ovs-vswitchd would then
        # forward nothing on any bridge, which may be the node's path to the database.
        release_datapath
        ;;
    ovn-controller)
        rm -f "$ovn_rundir"/ovn-controller.*.ctl
        # The installed flows serve until the new process has computed all of its own.
        set_wait_before_clear
        ;;
    esac
}

# Only PID 1 is known to have its cgroup to itself. Resizing the container resets the setting.
separate_oom_kills() {
    [ $$ != 1 ] || disable_group_oom_kill /sys/fs/cgroup /proc/self/cgroup
}

periodically() {
    separate_oom_kills
    [ "${DPDK:-}" != true ] || keep_tunnel_address
    set_remote
    accept_new_cluster
}

stop() {
    # With --restart the chassis keeps its rows and the bridge its flows: traffic of
    # running pods is not disturbed by a restart of this pod (kernel datapath).
    # A busy ovn-controller would not handle SIGTERM either, and so delay the next pod.
    if [ -s "$ovn_rundir/ovn-controller.pid" ]; then
        ovn-appctl --timeout=5 -t "$ovn_rundir/ovn-controller.$(cat "$ovn_rundir/ovn-controller.pid").ctl" \
            exit --restart || end "$ovn_rundir/ovn-controller.pid" KILL
    fi
    hold_neighbours || true
    save_flows || say "the flows of br-int could not be saved: after a restart pods wait for ovn-controller"
    end "$ovs_rundir/ovs-vswitchd.pid"
    release_shared_nic
    end "$ovs_rundir/ovsdb-server.pid"
}

# containerd 2 allows 1,024 open files, and ovs-vswitchd needs several for each CPU.
files=$(ulimit -H -n)
ulimit -S -n $((files < 1048576 ? files : 1048576))

if [ "$datapath" = system ]; then
    modprobe -q openvswitch || say "no kernel module openvswitch: load it on the node, or set the chart value networking.datapath=netdev"
fi

rm -f "$ovs_rundir"/ovsdb-server.*.ctl "$ovs_rundir"/ovs-vswitchd.*.ctl "$ovn_rundir"/ovn-controller.*.ctl "$ovs_rundir/db.sock"
separate_oom_kills
prepare_database "$etc/conf.db" "$schemas/vswitch.ovsschema"
run ovsdb-server ovsdb-server "$etc/conf.db" \
    --remote="punix:$ovs_rundir/db.sock" \
    --remote=db:Open_vSwitch,Open_vSwitch,manager_options \
    --pidfile="$ovs_rundir/ovsdb-server.pid" \
    -vconsole:info -vsyslog:off -vfile:off
await "$ovs_rundir/db.sock"
set_up
restore_ipsec_guard
restore_wireguard_guard
hold_datapath
run ovs-vswitchd ovs-vswitchd "unix:$ovs_rundir/db.sock" \
    --pidfile="$ovs_rundir/ovs-vswitchd.pid" \
    -vconsole:info -vsyslog:off -vfile:off
restore_flows
release_neighbours
set_remote
set --
if [ "${OVN_NODE_CERTIFICATES:-}" = true ]; then
    set -- --private-key="$ovn_rundir/chassis.pem" --certificate="$ovn_rundir/chassis.pem" --ca-cert="$ovn_rundir/chassis-ca.pem"
elif [ "${ENABLE_SSL:-}" = true ]; then
    set -- --private-key=/var/run/tls/key --certificate=/var/run/tls/cert --ca-cert=/var/run/tls/cacert
fi
run ovn-controller exec_expendable ovn-controller "unix:$ovs_rundir/db.sock" "$@" \
    --pidfile="$ovn_rundir/ovn-controller.pid" \
    -vconsole:info -vsyslog:off -vfile:off
run watchdog watch_daemons "$ovs_rundir/ovsdb-server.pid" "$ovs_rundir/ovs-vswitchd.pid" "$ovn_rundir/ovn-controller.pid"

supervise stop
