# Prepares provider bridges before ovs-vswitchd starts. Source it after defining `say` and:
#
# - vsctl: ovs-vsctl with its options
# - datapath: system or netdev
# - links: /sys/class/net
#
# After a reboot, the database still has each NIC in its bridge, but the host has put the addresses on the
# NIC. The kernel datapath would then take the NIC's packets and cut the node off, possibly from the API
# server too. So the NIC is removed from its bridge, and the daemon adds it again from its record.

# Whether a bridge's internal interface exists.
has_interface() {
    [ -e "$links/$1" ] && ip -d link show dev "$1" | grep -qwE 'openvswitch|tun'
}

value() {
    $vsctl --if-exists get "$@" | tr -d '"'
}

# Lists a bridge's ports. $2 is nics (added by Weir) or foreign (any other, except OVN's patch ports).
ports_of() {
    for port in $($vsctl list-ports "$1"); do
        case $2,$(value Port "$port" external_ids:vendor),$(value Interface "$port" type) in
            nics,kube-ovn,) echo "$port" ;;
            nics,* | foreign,kube-ovn,* | foreign,*,patch) ;;
            *) echo "$port" ;;
        esac
    done
}

free_nics() {
    for bridge in $($vsctl --bare --columns=name find Bridge external_ids:vendor=kube-ovn); do
        swapped=$(value Bridge "$bridge" external_ids:exchange-link-name)
        if [ "$swapped" = true ]; then
            # Userspace interfaces disappear with ovs-vswitchd, so a missing one does not imply a reboot.
            if has_interface "$bridge" || { [ ! -e "$links/$bridge" ] && [ "$datapath" != system ]; }; then
                continue
            fi
            # The NIC gets its original name back, which the bridge has, so the bridge must be recreated.
            if [ -z "$(ports_of "$bridge" foreign)" ]; then
                say "bridge $bridge goes: its NIC has that name"
                $vsctl --if-exists del-br "$bridge"
                continue
            fi
        elif [ -z "$swapped" ] || [ -e "$links/$bridge" ] || [ "$datapath" != system ]; then
            continue
        fi
        for port in $(ports_of "$bridge" nics); do
            say "NIC $port leaves bridge $bridge until the agent attaches it again"
            $vsctl --if-exists del-port "$bridge" "$port"
        done
    done
}
