#!/bin/sh
# Stands in for strongSwan's `ipsec` when ovs-monitor-ipsec calls it.
set -eu
case $1 in
update)
    # The monitor rewrites its files in place at any time, so strongSwan reads copies, taken while it waits.
    cp /run/monitor/etc/ipsec.secrets /etc/ipsec.secrets
    # - Two ends that start at once would each replace the other's association. Dead peer detection drops stale ones.
    # - ecp256 is much faster than the monitor's group, which stays for the nodes of a Kube-OVN.
    sed -e 's/^    uniqueids=yes$/    uniqueids=never/' \
        -e '/^conn %default$/a\    dpdaction=clear\n    dpddelay=15s\n    mobike=no' \
        -e 's/^\(    \(ike\|esp\)=\)\(.*\)-modp2048$/\1\3-ecp256,\3-modp2048/' \
        /run/monitor/etc/ipsec.conf > /etc/ipsec.conf.new
    mv /etc/ipsec.conf.new /etc/ipsec.conf
    # The monitor would load a new key only after the connections that need it.
    /usr/sbin/ipsec rereadsecrets || true
    ;;
status)
    # After any change, the monitor of OVS 3.5 closes every association that it sees. kube-ovn-daemon closes
    # only the outdated ones, once they have been replaced.
    exit 0
    ;;
esac
# The monitor takes any text on standard error for a failure.
exec /usr/sbin/ipsec "$@" 2>&1
