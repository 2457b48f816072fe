# Preserves br-int's OpenFlow tables across a restart of OVS. Source it after supervise.sh, and define:
#
# - vsctl: ovs-vsctl with its options
# - ovs_rundir: OVS's directory in /run, which survives the pod but not a reboot
#
# The kernel datapath keeps forwarding without ovs-vswitchd. A new ovs-vswitchd flushes it, and has empty
# tables until ovn-controller has computed all flows, which requires the southbound database.
# other_config:flow-restore-wait delays the flush until the tables are restored. OVS's own ovs-save omits
# meters, so flows that use one would be rejected.

ofctl() {
    ovs-ofctl --timeout=10 --protocols=OpenFlow15 --no-names --no-stats "$@"
}

# Call after ovn-controller has exited. Saves everything or nothing.
save_flows() {
    draft=$ovs_rundir/br-int.saving
    rm -rf "$draft" "$ovs_rundir/br-int.saved"
    mkdir "$draft" || return
    for table in tlv-map meters groups flows; do
        ofctl "dump-$table" br-int > "$draft/$table" || return
    done
    mv "$draft" "$ovs_rundir/br-int.saved"
}

# Only ovs-vswitchd answers ARP for the join gateway. If the host's entry expired meanwhile, everything that
# the host routes to pods would stop, although the kernel has the flows.
hold_neighbours() {
    ip neighbour show dev ovn0 nud reachable nud stale nud delay nud probe |
        awk '$2 == "lladdr" { print $1, $2, $3 }' >> "$ovs_rundir/ovn0.neighbours"
    set_neighbours permanent
}

# Call once ovs-vswitchd forwards again.
release_neighbours() {
    [ -e "$ovs_rundir/ovn0.neighbours" ] || return 0
    set_neighbours stale || true
    rm "$ovs_rundir/ovn0.neighbours"
}

set_neighbours() {
    sed "s/.*/neighbour change & dev ovn0 nud $1/" "$ovs_rundir/ovn0.neighbours" | ip -force -batch - 2> /dev/null
}

# Call before ovs-vswitchd starts. Also clears a flow-restore-wait left by a killed script.
hold_datapath() {
    if [ -d "$ovs_rundir/br-int.saved" ]; then
        $vsctl set Open_vSwitch . other_config:flow-restore-wait=true
    else
        release_datapath
    fi
}

release_datapath() {
    $vsctl remove Open_vSwitch . other_config flow-restore-wait
}

# Call before ovn-controller starts. The saved flows are used once, since they are stale once it runs.
restore_flows() {
    saved=$ovs_rundir/br-int.saved
    drop_wait_before_clear
    [ -d "$saved" ] || return 0
    if await_bridge && load_tables "$saved"; then
        release_datapath
        set_wait_before_clear
        say "restored $(wc -l < "$saved/flows") flows of br-int"
    else
        release_datapath
        say "the flows of br-int could not be restored: pods wait for ovn-controller"
    fi
    rm -rf "$saved"
}

# Keeps ovn-controller from replacing the restored flows with a partial set. An operator's own value is kept;
# a second key records the value that this script set.
set_wait_before_clear() {
    [ -z "$($vsctl --if-exists get Open_vSwitch . external_ids:ovn-ofctrl-wait-before-clear)" ] || return 0
    ours=${OVN_WAIT_BEFORE_CLEAR:-5000}
    $vsctl set Open_vSwitch . external_ids:ovn-ofctrl-wait-before-clear="$ours" external_ids:weir-wait-before-clear="$ours"
}

drop_wait_before_clear() {
    ours=$($vsctl --if-exists get Open_vSwitch . external_ids:weir-wait-before-clear)
    [ -z "$ours" ] ||
        $vsctl remove Open_vSwitch . external_ids ovn-ofctrl-wait-before-clear="$ours" weir-wait-before-clear
}

await_bridge() {
    deadline=$(($(date +%s) + 30))
    until ofctl probe br-int 2> /dev/null; do
        [ -z "$stopping" ] && [ "$(date +%s)" -lt "$deadline" ] || return
        sleep 0.02
    done
}

# Flows come last: they refer to the rest.
load_tables() {
    for option in $(awk '$1 ~ /^0x/ { print "{class=" $1 ",type=" $2 ",len=" $3 "}->" $4 }' "$1/tlv-map"); do
        ofctl add-tlv-map br-int "$option" || return
    done
    # A meter is printed with a line for each of its bands. ovs-ofctl adds only one, so several run at a time.
    sed '/^OFPST_/d' "$1/meters" | tr -s ' \n' , | sed 's/,meter=/ meter=/g; s/bands=,/bands=/g' |
        xargs -r -n 1 -P 8 ovs-ofctl --timeout=30 --protocols=OpenFlow15 --no-names add-meter br-int || return
    sed '/^OFPST_/d' "$1/groups" | ofctl --bundle add-groups br-int - || return
    ofctl --timeout=60 --bundle add-flows br-int "$1/flows"
}
