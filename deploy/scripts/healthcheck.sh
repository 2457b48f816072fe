#!/bin/sh
# Probes of the OVN and OVS pods: `healthcheck.sh central|ovs [live]`.
# Asks the daemons over their control sockets; a remote that can't be reached is not
# this pod's fault and does not count.
#
# With `live`, for the liveness probe, a daemon that is not running passes: the start
# script restarts it, and a failure would restart the others too. One that hangs fails.
set -eu

ovs_rundir=${OVS_RUNDIR:-/var/run/openvswitch}
ovn_rundir=${OVN_RUNDIR:-/var/run/ovn}
probe=${2:-}

# expect PATTERN SOCKET COMMAND…
expect() {
    pattern=$1
    socket=$2
    shift 2
    status=0
    answer=$(ovs-appctl --timeout=4 -t "$socket" "$@") || status=$?
    # ovs-appctl exits with 1 if it cannot connect, and by SIGALRM if it gets no answer.
    if [ "$probe" = live ] && [ "$status" = 1 ]; then
        return
    fi
    [ "$status" = 0 ] && echo "$answer" | grep -q "$pattern"
}

# of FOLDER DAEMON: the control socket of a running daemon.
of() {
    echo "$1/$2.$(cat "$1/$2.pid").ctl"
}

case ${1:-},$probe in
central,) exec /kube-ovn/weir-central probe ;;
central,live) exec /kube-ovn/weir-central probe --live ;;
ovs, | ovs,live)
    expect . "$(of "$ovs_rundir" ovsdb-server)" version
    expect . "$(of "$ovs_rundir" ovs-vswitchd)" version
    expect . "$(of "$ovn_rundir" ovn-controller)" version
    ;;
*)
    echo "usage: ${0##*/} central|ovs [live]" >&2
    exit 2
    ;;
esac
