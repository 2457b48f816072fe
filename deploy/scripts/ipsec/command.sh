#!/bin/sh
# Stands in for strongSwan's `ipsec` when ovs-monitor-ipsec calls it.
#
# The monitor rewrites its files in place at any time, so strongSwan reads copies, taken while the monitor waits.
set -eu
if [ "$1" = update ]; then
    cp /run/monitor/etc/ipsec.secrets /etc/ipsec.secrets
    # Dead peer detection drops the associations that a peer has lost.
    sed '/^conn %default$/a\    dpdaction=clear\n    dpddelay=15s\n    mobike=no' /run/monitor/etc/ipsec.conf > /etc/ipsec.conf.new
    mv /etc/ipsec.conf.new /etc/ipsec.conf
    # The monitor would load a new key only after the connections that need it.
    /usr/sbin/ipsec rereadsecrets || true
fi
exec /usr/sbin/ipsec "$@"
