#!/bin/sh
# The pod ovn-ipsec: strongSwan, and ovs-monitor-ipsec, which configures it for OVN's tunnels.
# kube-ovn-daemon puts the keys into /run/ovn/ipsec.
set -eu
cd "$(dirname "$0")"
# shellcheck source=deploy/scripts/supervise.sh
. ./supervise.sh

keys=/run/ovn/ipsec
monitor=/run/monitor

# Until then, the IKE ports may belong to the pod of a Kube-OVN that is being replaced.
say "waiting for kube-ovn-daemon to obtain a certificate"
until ls "$keys"/*.crt > /dev/null 2>&1; do
    [ -z "$stopping" ] || exit 0
    sleep 0.5
done

mkdir -p "$keys/control" "$monitor/etc" "$monitor/sbin" "$monitor/usr/sbin"
rm -rf /etc/ipsec.d/cacerts
ln -s "$keys/cacerts" /etc/ipsec.d/cacerts
ln -sf "$PWD/ipsec/command.sh" "$monitor/usr/sbin/ipsec"
ln -sf "$(command -v ip)" "$monitor/sbin/ip"
echo 'config setup' > /etc/ipsec.conf

# In the foreground, it exits when charon does.
run strongswan ipsec start --nofork
until ipsec status > /dev/null 2>&1 && [ -e /run/charon.pid ]; do
    [ -z "$stopping" ] || break
    sleep 0.1
done
run ovs-monitor-ipsec /usr/share/openvswitch/scripts/ovs-monitor-ipsec unix:/run/openvswitch/db.sock \
    --ike-daemon=strongswan --no-restart-ike-daemon --root-prefix="$monitor" \
    --pidfile=/run/ovs-monitor-ipsec.pid --overwrite-pidfile -vconsole:info -vsyslog:off -vfile:off

supervise true
