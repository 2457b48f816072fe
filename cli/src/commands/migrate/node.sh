#!/bin/sh
# Saves and restores a node's files for `weir migrate`. Every action can be repeated.
#
#   node.sh ACTION COPY_DIRECTORY CNI_CONFIGURATION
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

# Kube-OVN's switch starts without flows, so this delay would only prolong the outage.
drop_wait_before_clear() {
    managed=$(vsctl --if-exists get Open_vSwitch . external_ids:weir-wait-before-clear) || return
    [ -z "$managed" ] || vsctl remove Open_vSwitch . external_ids ovn-ofctrl-wait-before-clear="$managed"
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
save-node)
    [ ! -e "$configuration" ] || { cp -p "$configuration" "$saved_configuration"; cat "$configuration"; }
    ;;
restore-node)
    # Kube-OVN does not overwrite an existing CNI configuration.
    [ ! -e "$saved_configuration" ] || mv "$saved_configuration" "$configuration"
    for table in ipsec tunnels load-balancers; do
        nft delete table inet "weir-$table" 2> /dev/null || true
    done
    # Kube-OVN does not know Weir's filter chains, which close the database ports to pods.
    for iptables in iptables-legacy iptables-nft ip6tables-legacy ip6tables-nft; do
        for chain in INPUT FORWARD OUTPUT SUBNET-EGRESS SUBNET-INGRESS; do
            "$iptables-save" 2> /dev/null | sed -n '/^\*filter/,/^COMMIT/p' | grep -q "^:OVN-$chain " || continue
            "$iptables" -w -S | sed -n "s/^-A \(.* -j OVN-$chain\)\$/-D \1/p" | xargs -r -L 1 "$iptables" -w
            "$iptables" -w -F "OVN-$chain"
            "$iptables" -w -X "OVN-$chain"
        done
    done
    ;;
prepare-switch)
    # Weir's switch may be down, and restore-switch repeats this.
    drop_wait_before_clear || true
    ;;
restore-switch)
    drop_wait_before_clear
    for key in $(vsctl --bare --columns=external_ids list Open_vSwitch | grep -oE '(^| )weir-[^= ]+'); do
        vsctl remove Open_vSwitch . external_ids "\"$key\""
    done
    rm -rf /run/openvswitch/br-int.saved /run/openvswitch/br-int.saving
    ;;
*)
    echo "unknown action $action" >&2
    exit 2
    ;;
esac
