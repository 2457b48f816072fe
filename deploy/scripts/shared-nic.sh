# shellcheck shell=sh disable=SC2154 # The script that sources this one sets these variables.
#
# Prepares the userspace datapath for a NIC that carries the node's own traffic beside the tunnels.
#
# Over a veth or virtio link, other hosts send segments that are larger than the MTU and have no checksum yet. Open vSwitch
# would drop or forward them as they are, and cut the node off. It can pass them on intact, but only if it is told so
# before it opens the NIC.

# Whether the tunnels use the link with the node's address.
shares_nic() {
    [ -n "${NODE_IP:-}" ] || return 1
    [ -n "${TUNNEL_INTERFACE:-}" ] || return 0

    ip -o address show to "$NODE_IP" | cut -d ' ' -f 2 |
        grep -qxE "$(echo "$TUNNEL_INTERFACE" | tr -d ' ' | tr , '|')"
}

# The setting stays in the database.
accept_offloaded_packets() {
    if [ "$datapath" = netdev ] && [ "${DPDK:-}" != true ] && shares_nic; then
        $vsctl set Open_vSwitch . other_config:userspace-tso-enable=true
    fi
}

# The kubelet needs the API server to start the next pod. Call this between the ends of ovs-vswitchd and ovsdb-server.
release_shared_nic() {
    [ -n "${NODE_IP:-}" ] && [ "$(value Open_vSwitch . other_config:userspace-tso-enable)" = true ] || return 0

    ./kube-ovn-daemon --ovs-socket="$ovs_rundir/db.sock" --release-tunnel-nic="$NODE_IP" ||
        say "the node's addresses could not be returned to its NIC"
}
