# shellcheck shell=sh disable=SC2154
# Keeps ovn-controller connected while the database members change. Source it after supervise.sh, and define
# `vsctl` (ovs-vsctl with its options) and `ovn_rundir`.

remote=''
disconnected=0

# A link leads to the certificate that all nodes shared; see keep-shared-certificate.sh.
has_own_certificate() {
    [ -f "$ovn_rundir/chassis.pem" ] && [ ! -L "$ovn_rundir/chassis.pem" ]
}

# Points ovn-controller at an external database, the current members, or their relays. It picks one at random.
set_remote() {
    scheme=tcp ports=6642 members=${OVN_MEMBERS_FILE:-/etc/weir/members}
    listed=${members%/*}/southbound
    if [ "${OVN_NODE_CERTIFICATES:-}" = true ]; then
        ports=6649 listed=''
        if has_own_certificate; then
            rm -f "$ovn_rundir/shared.pem"
        elif [ -n "$($vsctl --if-exists get Open_vSwitch . external_ids:ovn-remote)" ]; then
            # The databases of an earlier release or of Kube-OVN sign no certificate, and still serve this remote.
            return 0
        fi
    fi
    relays=$(cat "${members%/*}/relays" 2> /dev/null) || true
    case $relays in [1-8]) ports=$(seq -s , 6649 $((6648 + relays))) ;; esac
    [ "${ENABLE_SSL:-}" != true ] || scheme=ssl
    replacement=$(echo "$ports" | sed -E "s/[0-9]+/$scheme:\&:&/g")
    wanted=${OVN_SB_ADDR:-$(cat "$listed" 2> /dev/null || tr -d ' \n' < "$members" | sed -E "s/[^,]*:[^,]*/[&]/g; s/[^,]+/$replacement/g")}
    [ -n "$wanted" ] || return
    [ "$wanted" != "$remote" ] || return 0
    # A dead server is noticed after two intervals. That is urgent only if there are others to try.
    case $wanted in
    *,*,*) interval=5000 ;;
    *) interval=10000 ;;
    esac
    $vsctl set Open_vSwitch . external_ids:ovn-remote="\"$wanted\"" \
        external_ids:ovn-remote-probe-interval="${OVN_REMOTE_PROBE_INTERVAL:-$interval}" || return
    remote=$wanted
    say "the southbound database is $remote"
}

# ovn-controller rejects a cluster whose log is shorter than one it has seen, which is the case after a
# rebuild. Make it forget that once no member has been acceptable for three checks.
accept_new_cluster() {
    control=$ovn_rundir/ovn-controller.$(cat "$ovn_rundir/ovn-controller.pid" 2> /dev/null).ctl
    if [ "$(ovs-appctl --timeout=2 -t "$control" connection-status 2> /dev/null)" != "not connected" ]; then
        disconnected=0
    elif disconnected=$((disconnected + 1)) && [ "$disconnected" -ge 3 ]; then
        disconnected=0
        ovs-appctl --timeout=2 -t "$control" sb-cluster-state-reset
    fi
}
