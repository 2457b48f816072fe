#!/bin/sh
# Saves and restores a node's files for `weir migrate`. Every action can be repeated.
#
#   node.sh ACTION COPY_DIRECTORY CNI_CONFIGURATION [TEXT]
set -eu
action=$1
copy=$2
configuration=$3
# Not among the databases, whose directory Kube-OVN gives to an unprivileged user. Runtimes ignore this suffix.
saved_configuration=$configuration.${copy##*/}
cd "$(dirname "$copy")"

vsctl() {
    ovs-vsctl --timeout=10 --no-wait "$@"
}

# Only once Kube-OVN's ovn-controller runs: without this delay, its first, incomplete flows can admit denied packets.
drop_wait_before_clear() {
    managed=$(vsctl --if-exists get Open_vSwitch . external_ids:weir-wait-before-clear) || return
    [ -z "$managed" ] || vsctl remove Open_vSwitch . external_ids ovn-ofctrl-wait-before-clear="$managed"
}

# remove_chain IPTABLES TABLE CHAIN
remove_chain() {
    "$1-save" 2> /dev/null | sed -n "/^\*$2/,/^COMMIT/p" | grep -q "^:$3 " || return 0
    "$1" -w -t "$2" -S | sed -n "s/^-A \(.* -j $3\)\$/-D \1/p" | xargs -r -L 1 "$1" -w -t "$2"
    "$1" -w -t "$2" -F "$3"
    "$1" -w -t "$2" -X "$3"
}

case $action in
save-databases)
    # Whole files keep the Raft log, the schema and the owner.
    mkdir -p "$copy"
    cp -p ovnnb_db.db ovnsb_db.db "$copy"
    sync "$copy" "$copy"/*
    ;;
check-databases)
    ls "$copy/ovnnb_db.db" "$copy/ovnsb_db.db"
    ;;
restore-databases)
    for file in ovnnb_db.db ovnsb_db.db; do
        [ ! -e "$file" ] || [ -e "$copy/$file.weir" ] || mv "$file" "$copy/$file.weir"
        # A lock file that root created would keep out a server that runs as another user.
        rm -f "$file" ".$file.~lock~"
        cp -p "$copy/$file" "$file"
        sync "$file"
    done
    ;;
close-databases)
    printf %s "$4" | nft --file -
    ;;
open-databases)
    printf 'table inet weir-databases\ndelete table inet weir-databases\n' | nft --file -
    ;;
save-node)
    [ ! -e "$configuration" ] || { cp -p "$configuration" "$saved_configuration"; cat "$configuration"; }
    ;;
restore-node)
    # Kube-OVN does not overwrite an existing CNI configuration.
    [ ! -e "$saved_configuration" ] || mv "$saved_configuration" "$configuration"
    # The host firewall and the kube-proxy replacement stay, since Kube-OVN takes over neither.
    nft list tables 2> /dev/null | grep ' weir-' | grep -vE ' weir-(host|services)$' | xargs -r -L 1 nft delete
    # Kube-OVN does not know Weir's filter chains, which close the database ports to pods.
    for iptables in iptables-legacy iptables-nft ip6tables-legacy ip6tables-nft; do
        for chain in INPUT FORWARD OUTPUT SUBNET-EGRESS SUBNET-INGRESS; do
            remove_chain "$iptables" filter "OVN-$chain"
        done
        remove_chain "$iptables" nat OVN-OUTPUT
    done
    ;;
restore-switch)
    drop_wait_before_clear
    for key in $(vsctl --bare --columns=external_ids list Open_vSwitch | grep -oE '(^| )weir-[^= ]+'); do
        vsctl remove Open_vSwitch . external_ids "\"$key\""
    done
    vsctl remove Open_vSwitch . external_ids ovn-bridge ovn-enable-flow-based-tunnels
    # A set stays if Kube-OVN has not yet replaced the rules that use it.
    for set in ovn40other-node-addr ovn60other-node-addr; do
        ipset destroy $set 2> /dev/null || true
    done
    rm -rf /run/openvswitch/br-int.saved /run/openvswitch/br-int.saving
    ;;
*)
    echo "unknown action $action" >&2
    exit 2
    ;;
esac
