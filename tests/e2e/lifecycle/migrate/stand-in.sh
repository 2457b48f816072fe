#!/bin/bash
# Mounted under the names of Kube-OVN's start scripts. Runs real databases and a real Open vSwitch.
set -eu
export OVN_RUNDIR=/var/run/ovn
log=(-vconsole:info -vsyslog:off)

# database nb|sb NAME PORT: starts a Raft member. Like Kube-OVN, it brackets even IPv4 addresses.
database() {
    local file=/etc/ovn/ovn$1_db.db first=${NODE_IPS%%,*} raft=$(($3 + 2))
    if [ ! -e "$file" ] && [ "$POD_IP" = "$first" ]; then
        ovsdb-tool create "/tmp/$1.db" "/usr/share/ovn/ovn-$1.ovsschema"
        [ "$1" = sb ] || ovsdb-tool transact /tmp/nb.db "$(cat /stand-in/northbound.json)" > /dev/null
        ovsdb-tool --election-timer=5000 create-cluster "$file" "/tmp/$1.db" "$scheme:[$POD_IP]:$raft"
    elif [ ! -e "$file" ]; then
        ovsdb-tool join-cluster "$file" "$2" "$scheme:[$POD_IP]:$raft" "$scheme:[$first]:$raft"
    fi
    # Weir turns a single member's file into a standalone one, which a rollback must undo.
    ovsdb-tool db-is-clustered "$file"
    ovsdb-server "$file" "${log[@]}" "${tls[@]}" --unixctl="$OVN_RUNDIR/ovn$1_db.ctl" \
        --remote="punix:$OVN_RUNDIR/ovn$1_db.sock" --remote="p$scheme:$3:[$POD_IP]" &
}

remotes() {
    echo "$scheme:${NODE_IPS//,/:$1,$scheme:}:$1"
}

case ${0##*/} in
start-db.sh)
    scheme=tcp tls=()
    [ "$ENABLE_SSL" = false ] || scheme=ssl tls=(-p /var/run/tls/key -c /var/run/tls/cert -C /var/run/tls/cacert)
    database nb OVN_Northbound 6641
    database sb OVN_Southbound 6642
    chmod 600 /etc/ovn/*
    ovsdb-client wait "unix:$OVN_RUNDIR/ovnnb_db.sock" OVN_Northbound connected
    ovsdb-client wait "unix:$OVN_RUNDIR/ovnsb_db.sock" OVN_Southbound connected
    ovn-northd "${log[@]}" "${tls[@]}" --ovnnb-db="$(remotes 6641)" --ovnsb-db="$(remotes 6642)" &
    ;;
start-ovs.sh)
    [ -e /etc/openvswitch/conf.db ] || ovsdb-tool create /etc/openvswitch/conf.db
    ovsdb-server /etc/openvswitch/conf.db "${log[@]}" --remote=punix:/var/run/openvswitch/db.sock &
    ovs-vsctl --retry --timeout=60 --no-wait init
    ovs-vswitchd "${log[@]}" --pidfile &
    # It outlives the agent.
    linger=2
    ovs-vsctl --may-exist add-br br-int -- set Bridge br-int datapath_type=@DATAPATH@ fail_mode=secure
    until ovs-ofctl add-flow br-int table=200,actions=drop; do sleep 0.2; done
    ovs-vsctl remove Open_vSwitch . external_ids ovn-remote
    if [ -n "${CHASSIS_IP:-}" ]; then
        id=/etc/openvswitch/system-id.conf
        [ -s $id ] || cat /proc/sys/kernel/random/uuid > $id
        ovs-vsctl set Open_vSwitch . external_ids:system-id="$(cat $id)" external_ids:ovn-remote="tcp:$OVN_DB_IPS:6642" \
            external_ids:ovn-encap-type=geneve external_ids:ovn-encap-ip="$CHASSIS_IP" external_ids:ovn-bridge-datapath-type=@DATAPATH@
    fi
    ovn-controller "${log[@]}" --pidfile &
    ;;
install-cni.sh)
    file=/etc/cni/net.d/${2#--cni-conf-name=}
    [ -e "$file" ] || echo '{"name": "chained", "cniVersion": "0.3.1",
        "plugins": [{"type": "kube-ovn"}, {"type": "portmap", "snat": false}]}' > "$file"
    exit
    ;;
esac

touch /tmp/ready
trap 'sleep ${linger:-0}; kill $(jobs -p); wait; exit' TERM
sleep infinity &
wait
