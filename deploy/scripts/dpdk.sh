# shellcheck shell=sh
# Sets up a DPDK node from two optional files in /opt/ovs-config. Source it after bridges.sh, with `vsctl` defined.
#
#   config.cfg        KEY=VALUE lines for Open vSwitch's other_config. They override those in DPDK_CONFIG.
#   ovs-dpdk-config   DPDK_DEV, ENCAP_IP, BOND_TYPE and VLAN_TAG of the bridge that carries tunnels

dpdk_folder=${DPDK_CONFIG_DIR:-/opt/ovs-config}
tunnel_bridge=${DPDK_TUNNEL_BRIDGE:-br-phy}

# Prints the KEY=VALUE lines of the input, without comments, quotes and the parentheses of a shell array. Other
# parentheses stay, such as those of --lcores=(0,1)@(2,3).
settings() {
    sed -n -E "s/(^|[[:space:]])#.*//; s/[\"'\r]//g
        s/^([^=]*=)[[:space:]]*\((([^()]|\([^()]*\))*)\)[[:space:]]*\$/\1\2/; s/[[:space:]]+\$//
        s/^[[:space:]]*(export[[:space:]]+)?([A-Za-z0-9_-]+)[[:space:]]*=[[:space:]]*/\2=/p"
}

nic_setting() {
    [ ! -f "$dpdk_folder/ovs-dpdk-config" ] || settings < "$dpdk_folder/ovs-dpdk-config" | sed -n "s/^$1=//p" | tail -n 1
}

# Removes the keys of the last start, so that a deleted line has no effect.
forget_dpdk_settings() {
    for key in $(value Open_vSwitch . external_ids:weir-dpdk-keys); do
        ${vsctl:?} remove Open_vSwitch . other_config "$key"
    done
    $vsctl remove Open_vSwitch . external_ids weir-dpdk-keys
}

configure_dpdk() {
    lines=$({
        echo dpdk-init=true
        # Otherwise ovs-vswitchd names buses whose drivers the image lacks, and aborts. NICs named by MAC need it too.
        echo dpdk-probe-at-init=true
        echo "${DPDK_CONFIG:-}"
        [ ! -f "$dpdk_folder/config.cfg" ] || cat "$dpdk_folder/config.cfg"
    } | settings)
    keys=$(echo "$lines" | cut -d = -f 1 | paste -s -d ' ')
    $vsctl set Open_vSwitch . "external_ids:weir-dpdk-keys=\"$keys\""
    echo "$lines" | while IFS='=' read -r key setting; do
        $vsctl set Open_vSwitch . "other_config:$key=\"$setting\""
    done
    if add_dpdk_nics; then
        choose_tunnel_address
    elif [ -n "$(dpdk_ports)" ]; then
        say "ovs-dpdk-config is ignored: $tunnel_bridge keeps its NICs and its address"
        tunnel_address=$(value Open_vSwitch . external_ids:weir-dpdk-address)
        [ -n "$tunnel_address" ] || choose_tunnel_address
    else
        return 1
    fi
}

dpdk_ports() {
    $vsctl br-exists "$tunnel_bridge" || return 0
    for port in $($vsctl list-ports "$tunnel_bridge"); do
        first=$(value Port "$port" interfaces | tr -d '[]' | cut -d , -f 1)
        [ "$(value Interface "$first" type)" != dpdk ] || echo "$port"
    done
}

# Replaces the ports in one transaction, so a mistake changes nothing.
# Without DPDK_DEV, the daemon moves a kernel NIC into the bridge instead.
add_dpdk_nics() {
    # A comma separates PCI addresses, and also a device's arguments.
    devices=$(nic_setting DPDK_DEV | sed -E 's/,[[:space:]]*([0-9a-fA-F]+:)/ \1/g')
    [ -n "$devices" ] || return 0
    tag=$(nic_setting VLAN_TAG)
    set -- --may-exist add-br "$tunnel_bridge" \
        -- set Bridge "$tunnel_bridge" datapath_type=netdev fail_mode=standalone \
        -- set Port "$tunnel_bridge" "tag=${tag:-[]}"
    for port in $(dpdk_ports); do
        set -- "$@" -- del-port "$tunnel_bridge" "$port"
    done
    names=$(seq -f dpdk%g 0 $(($(echo "$devices" | wc -w) - 1)))
    bond=$(nic_setting BOND_TYPE)
    # shellcheck disable=SC2086 # One argument for each name.
    case $names,$bond in
    dpdk0,*) set -- "$@" -- add-port "$tunnel_bridge" dpdk0 ;;
    *,lacp) set -- "$@" -- add-bond "$tunnel_bridge" dpdk-bond $names bond_mode=balance-tcp lacp=active ;;
    *,active-backup | *,balance-slb) set -- "$@" -- add-bond "$tunnel_bridge" dpdk-bond $names bond_mode="$bond" ;;
    *)
        say "several devices in DPDK_DEV need the BOND_TYPE active-backup, balance-slb or lacp"
        return 1
        ;;
    esac
    number=0
    for device in $devices; do
        set -- "$@" -- set Interface "dpdk$number" type=dpdk "options:dpdk-devargs=\"$device\""
        number=$((number + 1))
    done
    $vsctl "$@"
}

# Sets `tunnel_address`, and removes the address of the last start if it differs: the bridge's interface outlives the pod.
choose_tunnel_address() {
    earlier=$(value Open_vSwitch . external_ids:weir-dpdk-address)
    tunnel_address=$(nic_setting ENCAP_IP)
    if [ -n "$tunnel_address" ] && ! ip address show to "$tunnel_address" > /dev/null; then
        say "ENCAP_IP=$tunnel_address is ignored: it must be an address with its prefix length"
        tunnel_address=$earlier
    fi
    [ "$tunnel_address" != "$earlier" ] || return 0

    if [ -n "$earlier" ] && ip address delete "$earlier" dev "$tunnel_bridge" 2> /dev/null; then
        say "removed the earlier ENCAP_IP $earlier from $tunnel_bridge"
    fi
    $vsctl set Open_vSwitch . "external_ids:weir-dpdk-address=\"$tunnel_address\""
}

# The bridge's interface appears some time after ovs-vswitchd starts, and may lose its address when that restarts.
keep_tunnel_address() {
    [ -n "$tunnel_address" ] && ip link show dev "$tunnel_bridge" > /dev/null 2>&1 || return 0
    ip -o address show dev "$tunnel_bridge" to "${tunnel_address%/*}" | grep -q . \
        || ip address add "$tunnel_address" dev "$tunnel_bridge"
    ip link set "$tunnel_bridge" up
}
