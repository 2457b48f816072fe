#!/bin/sh
# Probes of the OVN and OVS pods: `healthcheck.sh central|ovs [live]`.
# Asks the daemons over their control sockets; a remote that can't be reached is not
# this pod's fault and does not count.
#
# A failed liveness or startup probe restarts all daemons. So with `live`, one that is
# busy or not running passes. One that hangs fails, but the start script restarts it
# long before the kubelet acts. With STARTUP_PROBE=true, ovn-controller only has to run.
set -eu
# shellcheck source=deploy/scripts/watchdog.sh
. "$(dirname "$0")/watchdog.sh"

database=${OVS_RUNDIR:-/var/run/openvswitch}/ovsdb-server.pid
switch=${OVS_RUNDIR:-/var/run/openvswitch}/ovs-vswitchd.pid
controller=${OVN_RUNDIR:-/var/run/ovn}/ovn-controller.pid

answers() {
    ovs-appctl --timeout="$patience" -t "${1%.pid}.$(cat "$1").ctl" version > /dev/null
}

case ${1:-},${2:-} in
central,) exec /kube-ovn/weir-central probe ;;
central,live) exec /kube-ovn/weir-central probe --live ;;
ovs,)
    answers "$database" && answers "$switch" || exit 1
    answers "$controller" || { [ "${STARTUP_PROBE:-}" = true ] && is_running "$controller"; }
    ;;
ovs,live)
    examine_all "$database" "$switch" "$controller"
    if [ "$state" = stalled ]; then
        echo "$daemon does not answer and makes no progress" >&2
        exit 1
    fi
    ;;
*)
    echo "usage: ${0##*/} central|ovs [live]" >&2
    exit 2
    ;;
esac
