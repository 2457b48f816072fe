#!/bin/sh
# The server and the clients with which `weir migrate-cni` tries a node's network.
# usage: probe.sh serve | fetch ADDRESS... | api | dns
port=8080
# Several packets of the largest size, so that a wrong MTU shows.
bytes=65536

fail() {
    echo "$1" >&2
    exit 1
}

action=$1
shift
case $action in
serve)
    trap exit TERM
    for address in $(echo "$POD_IPS" | tr , ' '); do
        while :; do head -c $bytes /dev/zero | nc -lnN -w 5 "$address" $port >/dev/null || sleep 1; done &
    done
    wait
    ;;
fetch)
    for address; do
        received=$(nc -dn -w 3 "$address" $port | wc -c)
        [ "$received" = $bytes ] || fail "received $received of $bytes bytes from $address"
    done
    ;;
api) nc -z -w 3 "$KUBERNETES_SERVICE_HOST" "$KUBERNETES_SERVICE_PORT" || fail "failed to reach the Service kubernetes" ;;
dns) timeout 10 getent ahosts kubernetes.default.svc || fail "failed to resolve kubernetes.default.svc" ;;
esac
