#!/bin/sh
# The pod ovn-ipsec: strongSwan, and ovs-monitor-ipsec, which configures it for OVN's tunnels.
# kube-ovn-daemon puts the keys into /run/ovn/ipsec.
set -eu
cd "$(dirname "$0")"
# shellcheck source=deploy/scripts/supervise.sh
. ./supervise.sh

keys=/run/ovn/ipsec
monitor=/run/monitor

await_file() {
    until [ -n "$stopping" ] || [ -e "$1" ]; do sleep 0.1; done
}

# Has the kernel load its modules now, instead of while traffic waits for the first association.
try_esp() {
    set -- src "$1" dst "$1" proto esp spi 256
    ip xfrm state add "$@" mode transport aead 'rfc4106(gcm(aes))' "0x$(printf %072d 0)" 128 && ip xfrm state delete "$@"
}
try_esp 127.0.0.1 || say "the kernel lacks ESP with AES-GCM, so encrypted tunnels will not come up"
try_esp ::1 2> /dev/null || true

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

run ovs-monitor-ipsec /usr/share/openvswitch/scripts/ovs-monitor-ipsec unix:/run/openvswitch/db.sock \
    --ike-daemon=strongswan --no-restart-ike-daemon --root-prefix="$monitor" \
    --pidfile=/run/ovs-monitor-ipsec.pid --overwrite-pidfile -vconsole:info -vsyslog:off -vfile:off
# The daemon reports the node as ready when strongSwan answers, so that comes last.
await_file /run/ovs-monitor-ipsec.pid
run strongswan ipsec start --nofork
await_file /run/charon.pid
# The monitor may have written its configuration while strongSwan was starting.
ipsec update || true

supervise true
